//! Rule: a probe or a Compose healthcheck does not have the password of Redis.

use crate::{CauseRule, ManifestFacts, context::SymptomContext, explanation::Explanation};
use redis_conformance_manifest::roles::ScriptCommand;
use redis_conformance_observation::view::ProblemKind;

pub(super) const RULE: CauseRule = CauseRule {
    id: "probe-cannot-log-in",
    title: "A health check cannot log in to Redis",
    explanation: "`redis-cli ping` prints `NOAUTH` and exits with 0. A probe or healthcheck that \
                  cannot log in passes in any state of Redis, or never if it waits for `PONG`.",
    fix: "Give it the password of Redis in `REDISCLI_AUTH`, and let it pass only on `PONG`: \
          `redis-cli ping | grep -q PONG`.",
    predict,
    confirm,
    // A change to healthy manifests that triggers the rule, and a similar one that does not.
    bad_and_good_example: Some([
        "redis.conf: requirepass example\ncontainer: {readinessProbe: {exec: {command: \
         [redis-cli, -a, other, ping]}}}",
        "redis.conf: requirepass example\ncontainer: {readinessProbe: {exec: {command: \
         [redis-cli, -a, example, ping]}}}",
    ]),
    ..CauseRule::FALLBACK
};

/// Explains a server that is not ready or is restarted, if it has refused one of its probes.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    let problem = context.problem_of(&[ProblemKind::NotReady, ProblemKind::Crash])?;
    let mut probes = context.observation.refused_probes.iter();
    let probe =
        probes.find(|probe| probe.pod == problem.pod && probe.container == problem.container)?;

    let why = format!(
        "the {} never passes: it does not log in with the right password, so the server refuses it",
        probe.field
    );
    Some(context.explain(why).at(context.place_of_field(&probe.field)))
}

/// Reports the first probe that cannot log in. A Redis with ACL users is not checked.
fn predict(facts: &ManifestFacts<'_>) -> Vec<Explanation> {
    let has_users =
        ["user", "aclfile"].iter().any(|name| facts.redis.server.config.setting(name).is_some());
    if has_users || facts.redis.password.is_none() {
        return Vec::new();
    }

    let password = facts.known_setting_or("requirepass", "");
    ["readinessProbe", "livenessProbe", "startupProbe"]
        .into_iter()
        .filter_map(|probe| explain(facts, probe, password))
        .take(1)
        .collect()
}

/// Explains why the probe cannot log in. `password` is `None` if the manifests do not show it.
fn explain(facts: &ManifestFacts<'_>, probe: &str, password: Option<&str>) -> Option<Explanation> {
    let needs_pong = facts.needs_pong(probe)?;
    let wrong_login = describe_wrong_login(facts, probe, password, needs_pong)?;

    let name = if facts.redis_workload()?.is_of_compose() { "healthcheck" } else { probe };
    let effect = if needs_pong { "never passes" } else { "passes whatever state Redis is in" };
    Some(
        facts.blame_field(
            probe,
            format!("the {name} gets NOAUTH and {effect}: it has {wrong_login}"),
        ),
    )
}

/// Describes what the probe sends instead of the password. Returns `None` if the probe may be able
/// to log in, or if its failure is harmless.
fn describe_wrong_login(
    facts: &ManifestFacts<'_>,
    probe: &str,
    password: Option<&str>,
    needs_pong: bool,
) -> Option<String> {
    let server = &facts.redis.server;
    let commands = facts.probe_commands(probe);
    // The first command calls a script if the probe runs in a shell.
    let has_shell = commands.first()?.calls_recorded_script;
    let redis_cli = commands.iter().find(|command| command.is_redis_cli())?;
    let sent_password = redis_cli.redis_cli()?.password();
    let environment = facts.objects.environment(&facts.container(server)?);

    if let Some(argument) = sent_password
        && sent_password != password
        && let Some(description) = describe_unexpanded_variable(facts, argument, has_shell)
    {
        return Some(description);
    }

    let password = password?;
    if commands.iter().any(|command| may_log_in(command, password)) {
        return None;
    }
    if sent_password.is_some() {
        return Some("another password than Redis".to_owned());
    }

    // A probe without a password still shows that the process runs, and is common. It is harmless
    // unless it keeps a pod from being ready, or another Compose service waits for it.
    let has_auth_variable = environment.iter().any(|variable| variable.name.ends_with("CLI_AUTH"));
    let does_harm = match facts.redis_workload()?.compose() {
        Some(service) => service.is_awaited(),
        None => {
            needs_pong && !commands.iter().any(|command| command.words.join(" ").contains("NOAUTH"))
        }
    };
    (does_harm && !has_auth_variable).then(|| "no password".to_owned())
}

/// Whether a command has the password, an unknown value, a URL with a login, or another way to log
/// in.
fn may_log_in(command: &ScriptCommand, password: &str) -> bool {
    let has_login =
        |word: &String| word == password || word.contains(['$', '@']) || word.contains("CLI_AUTH=");
    command.contains_words("AUTH") || command.arguments().iter().any(has_login)
}

/// Describes the password argument, if it refers to a variable of the container and neither a shell
/// nor Kubernetes expands that reference.
fn describe_unexpanded_variable(
    facts: &ManifestFacts<'_>,
    argument: &str,
    has_shell: bool,
) -> Option<String> {
    let container = facts.container(&facts.redis.server)?;
    let name = argument.strip_prefix('$')?.trim_matches(['$', '{', '}', '(', ')']);
    if !facts.objects.environment(&container).iter().any(|variable| variable.name == name) {
        return None;
    }

    // Kubernetes expands `$(NAME)`. The other forms need a shell.
    if !argument.starts_with("$(") {
        if has_shell {
            return None;
        }
        return Some(format!("the variable {name} and no shell that fills it in"));
    }

    let has_literal_value = container
        .items("env")
        .any(|(_, variable)| variable["name"] == name && variable["value"].is_string());
    if has_literal_value {
        return None;
    }
    Some(format!(
        "the variable {name}, and in a probe Kubernetes fills in only variables with a literal \
         value"
    ))
}
