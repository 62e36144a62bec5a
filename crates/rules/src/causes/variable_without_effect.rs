//! Rule: an environment variable is meant to configure Redis, but has no effect.
//!
//! The rule finds two cases, both in the manifests alone. `predict` finds variables of other
//! images, such as `REDIS_PASSWORD`, which the official image ignores. `check` finds settings such
//! as `requirepass ${PASSWORD}` in which nothing expands the variable.

use crate::{CauseRule, ManifestFacts, explanation::Explanation};
use redis_conformance_manifest::{
    Edit, FactSource, Object, Workload,
    roles::{Config, Script, Setting, Variable},
};
use redis_conformance_verdicts::finding::Finding;

pub(super) const RULE: CauseRule = CauseRule {
    id: "variable-without-effect",
    title: "A variable has no effect on Redis",
    explanation: "Variables such as `REDIS_PASSWORD` configure Bitnami's image. The official \
                  image ignores them unless a command or script passes them on. Redis itself \
                  fills in no variable: in a config file, or in an argument without a shell, \
                  `${NAME}` is just that text.",
    fix: "Pass the value as an argument of `redis-server`, or remove the variable.",
    predict,
    check,
    bad_and_good_example: Some([
        "container: {env: [{name: REDIS_PASSWORD, value: example}]}",
        "container: {env: [{name: REDIS_PASSWORD, value: example}], args: [--requirepass, \
         $(REDIS_PASSWORD)]}",
    ]),
    trial_repair: Some(trial_repair),
    ..CauseRule::FALLBACK
};

/// Variable names without `REDIS_` or `VALKEY_`, each with the setting that it stands for.
const SETTINGS_BY_VARIABLE: &[(&str, &str)] = &[
    ("PASSWORD", "requirepass"),
    ("MASTER_PASSWORD", "masterauth"),
    ("REPLICATION_MODE", "replicaof"),
    ("AOF_ENABLED", "appendonly"),
    ("APPENDONLY", "appendonly"),
    ("MAXMEMORY", "maxmemory"),
    ("MAXMEMORY_POLICY", "maxmemory-policy"),
    ("PORT_NUMBER", "port"),
];

/// A variable of the Redis container that is meant to change a setting, and does not.
struct IgnoredVariable {
    name: String,
    setting: &'static str,
}

/// Reports each variable that the official image ignores.
fn predict(facts: &ManifestFacts<'_>) -> Vec<Explanation> {
    ignored_variables(facts).iter().filter_map(|ignored| explain_ignored(facts, ignored)).collect()
}

/// Whether Redis runs the official image, and the manifests show exactly how it is started.
fn has_known_start(facts: &ManifestFacts<'_>) -> bool {
    facts.redis.server.id.image.is_official() && facts.redis.hidden_start.is_none()
}

/// Returns the variables of the Redis container that look like a setting, but that nothing passes
/// on to Redis.
fn ignored_variables(facts: &ManifestFacts<'_>) -> Vec<IgnoredVariable> {
    let server = &facts.redis.server;
    let Some(container) = facts.container(server) else { return Vec::new() };
    if !has_known_start(facts) {
        return Vec::new();
    }

    let mut ignored = Vec::new();
    for Variable { name, value, .. } in facts.objects.environment(&container) {
        let Some(setting) = intended_setting(&name) else { continue };
        // With a value such as `REDIS_AOF_ENABLED=no`, it makes no difference that it is ignored.
        let has_default_value = matches!(value.as_deref(), Some("" | "no" | "master" | "6379"));
        if has_default_value || may_be_configured(&server.config, setting) {
            continue;
        }

        let scripts = facts.scripts(server);
        if !scripts.iter().any(|script| uses_variable(container.workload, script, &name)) {
            ignored.push(IgnoredVariable { name, setting });
        }
    }
    ignored
}

/// Returns the setting that a variable such as `REDIS_PASSWORD` stands for.
fn intended_setting(variable: &str) -> Option<&'static str> {
    let suffix = variable.strip_prefix("REDIS_").or_else(|| variable.strip_prefix("VALKEY_"))?;
    let &(_, setting) =
        SETTINGS_BY_VARIABLE.iter().find(|(known_suffix, _)| *known_suffix == suffix)?;
    Some(setting)
}

/// Whether Redis may get the setting in another way: it is written, or its value cannot be read
/// from the manifests. ACL users replace `requirepass`.
fn may_be_configured(config: &Config, setting: &str) -> bool {
    let has_users = config.setting("aclfile").is_some() || config.setting("user").is_some();
    let is_replaced_by_acl = setting == "requirepass" && has_users;
    config.setting(setting).is_some() || config.unknown(setting).is_some() || is_replaced_by_acl
}

/// Whether Kubernetes, a command or a template reads the variable in the script's container.
fn uses_variable(workload: Workload<'_>, script: &Script, name: &str) -> bool {
    let Some(container) = script.container(workload) else { return false };

    // Kubernetes itself expands `$(NAME)` in `command` and `args`.
    let reference = format!("$({name})");
    let is_expanded_by_kubernetes = container
        .items("command")
        .chain(container.items("args"))
        .filter_map(|(_, word)| word.as_str())
        .any(|word| word.contains(&reference));
    let is_read_by_command = script
        .at_start()
        .chain(&script.pre_stop)
        .flat_map(|command| &command.variables)
        .any(|variable| variable == name);

    // `lines_with` also searches the mounted files, which may be templates.
    is_expanded_by_kubernetes || is_read_by_command || !script.lines_with(name).is_empty()
}

fn explain_ignored(facts: &ManifestFacts<'_>, ignored: &IgnoredVariable) -> Option<Explanation> {
    let name = ignored.name.as_str();
    let setting = ignored.setting;
    let server = &facts.redis.server;
    let container = facts.container(server)?;

    // Point at the variable's name: a report shows the line, and the value may be a password.
    let env_entry = container.items("env").find(|(_, entry)| entry["name"] == name);
    let place = match env_entry {
        Some((pointer, _)) => Some(container.workload.object.place_of(&format!("{pointer}/name"))),
        None => facts.place_of_field(server, "envFrom"),
    };

    let message = format!(
        "Redis may run without {setting}: the official image ignores {name}, and no command or \
         script refers to it"
    );
    let caution =
        if setting == "appendonly" { " Run `CONFIG SET appendonly yes` first." } else { "" };
    let fix = format!("Pass `--{setting}` to `redis-server`.{caution}");
    Some(Explanation {
        // The other settings change which data Redis loads or keeps, as `maxmemory` does.
        fix_endangers_data: !matches!(setting, "requirepass" | "masterauth" | "port"),
        ..Explanation::new(server, message).at(place).fix(fix)
    })
}

/// Returns the edits that pass each ignored variable to Redis as an argument. They are only tried
/// in memory, to test the rule's advice.
fn trial_repair(facts: &ManifestFacts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    // `replicaof` needs the master's address, which none of these variables holds.
    let ignored = ignored_variables(facts);
    if ignored.is_empty() || ignored.iter().any(|variable| variable.setting == "replicaof") {
        return None;
    }

    let mut arguments = Vec::new();
    for IgnoredVariable { name, setting } in ignored {
        arguments.push(format!("--{setting}"));
        arguments.push(format!("$({name})"));
    }
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    facts.add_arguments(&facts.redis.server, &arguments)
}

/// Warns about a setting whose value refers to a variable of the container that nothing expands.
fn check(facts: &ManifestFacts<'_>) -> Option<Explanation> {
    let server = &facts.redis.server;
    let candidates = settings_with_placeholder(&server.config);
    if candidates.is_empty() || !has_known_start(facts) {
        return None;
    }

    let container = facts.container(server)?;
    let environment = facts.objects.environment(&container);
    let mut config_files = facts.objects.mounted_files(&container);
    config_files.retain(|file| server.config.files.contains(&file.path));
    let has_script = facts.has_start_script();
    // A script can edit a file that Compose mounts from the host, but not one from a ConfigMap.
    let may_edit_files = has_script && facts.platform(server).mounts_host_files;

    for (setting_name, setting) in candidates {
        let Some(variable) = referenced_variable(setting, &environment) else { continue };
        let is_in_unedited_file =
            !may_edit_files && config_files.iter().any(|file| file.has_line(&setting.place));
        // Without a script, nothing expands `--requirepass $PASSWORD`. But if the setting is
        // `open`, only the running container knows its value, so the `$` may not reach Redis.
        let is_passed_verbatim = !has_script && !setting.open;
        if is_in_unedited_file || is_passed_verbatim {
            return Some(explain_placeholder(facts, setting_name, setting, variable));
        }
    }
    None
}

/// Returns the name and line of each setting that has a value beginning with `$`.
fn settings_with_placeholder(config: &Config) -> Vec<(&str, &Setting)> {
    let mut settings = Vec::new();
    for name in config.names() {
        for setting in config.settings(name) {
            if setting.values.iter().any(|value| value.starts_with('$')) {
                settings.push((name, setting));
            }
        }
    }
    settings
}

/// Returns the first variable of the environment that the setting refers to as `$NAME`, `${NAME}`
/// or `$(NAME)`.
fn referenced_variable<'s>(setting: &'s Setting, environment: &[Variable]) -> Option<&'s str> {
    setting
        .values
        .iter()
        .filter_map(|value| value.strip_prefix('$'))
        .map(|reference| reference.trim_matches(['{', '}', '(', ')']))
        .find(|name| environment.iter().any(|variable| variable.name == *name))
}

/// Explains a setting whose value is the unexpanded reference to `variable`.
fn explain_placeholder(
    facts: &ManifestFacts<'_>,
    setting_name: &str,
    setting: &Setting,
    variable: &str,
) -> Explanation {
    let message = format!(
        "{setting_name} is the text of a placeholder and not the value of {variable}: Redis \
         fills in no variable, and no script does"
    );
    let fix = if facts.redis_workload().is_some_and(Object::is_of_compose) {
        format!(
            "Pass `--{setting_name}` in `command`, where Compose fills in variables with one \
             dollar sign."
        )
    } else {
        format!("Pass `--{setting_name}` and `$({variable})` in `args`.")
    };

    let source = FactSource::inferred("no tool fills it in before it is deployed");
    facts.blame_redis(message).at(setting.place.clone()).fix(fix).with_fact_source(source)
}
