//! The official image ignores the variables of other images.

use crate::{
    manifest::{
        Edit, Source, Workload,
        roles::{Script, Variable},
    },
    rules::{Facts, Rule, explanation::Explanation},
    verdicts::finding::Finding,
};

pub(super) const RULE: Rule = Rule {
    id: "variable-without-effect",
    title: "A variable has no effect on Redis",
    explanation: "Variables such as `REDIS_PASSWORD` configure Bitnami's image. The official \
                  image ignores them unless a command or script passes them on. Redis itself \
                  fills in no variable: in a config file, or in an argument without a shell, \
                  `${NAME}` is just that text.",
    fix: "Pass the value as an argument of `redis-server`, or remove the variable.",
    predict,
    check: unfilled,
    example: Some([
        "container: {env: [{name: REDIS_PASSWORD, value: example}]}",
        "container: {env: [{name: REDIS_PASSWORD, value: example}], args: [--requirepass, \
         $(REDIS_PASSWORD)]}",
    ]),
    sketch: Some(sketch),
    ..Rule::UNKNOWN
};

/// Variables without their prefix, each with the setting that it is meant to make.
const VARIABLES: &[(&str, &str)] = &[
    ("PASSWORD", "requirepass"),
    ("MASTER_PASSWORD", "masterauth"),
    ("REPLICATION_MODE", "replicaof"),
    ("AOF_ENABLED", "appendonly"),
    ("APPENDONLY", "appendonly"),
    ("MAXMEMORY", "maxmemory"),
    ("MAXMEMORY_POLICY", "maxmemory-policy"),
    ("PORT_NUMBER", "port"),
];

/// The variables that are meant to make a setting and do not, each with that setting.
fn ignored(facts: &Facts<'_>) -> Vec<(Variable, &'static str)> {
    let server = &facts.redis.server;
    let is_official = server.id.image.is_official();
    let Some(container) =
        facts.container(server).filter(|_| is_official && facts.redis.hidden_start.is_none())
    else {
        return Vec::new();
    };
    let has_users =
        server.config.setting("aclfile").or_else(|| server.config.setting("user")).is_some();
    let with_setting = |variable: Variable| {
        let name = &variable.name;
        let suffix = name.strip_prefix("REDIS_").or_else(|| name.strip_prefix("VALKEY_"))?;
        let &(_, setting) = VARIABLES.iter().find(|(known, _)| *known == suffix)?;
        let is_default = matches!(variable.value.as_deref(), Some("" | "no" | "master" | "6379"));
        let is_set = server.config.setting(setting).is_some()
            || server.config.unknown(setting).is_some()
            || setting == "requirepass" && has_users;
        let is_ignored = !is_default
            && !is_set
            && !facts.scripts(server).iter().any(|script| uses(container.workload, script, name));
        is_ignored.then_some((variable, setting))
    };
    facts.set.environment(&container).into_iter().filter_map(with_setting).collect()
}

/// Whether Kubernetes, a command or a template takes the value of the variable.
fn uses(workload: Workload<'_>, script: &Script, name: &str) -> bool {
    let Some(container) = script.container(workload) else { return false };
    let reference = format!("$({name})");
    let mut words = ["command", "args"]
        .into_iter()
        .flat_map(|field| container.items(field))
        .filter_map(|(_, word)| word.as_str());
    let mut variables =
        script.at_start().chain(&script.pre_stop).flat_map(|command| &command.variables);
    words.any(|word| word.contains(&reference))
        || variables.any(|variable| variable == name)
        || !script.lines_with(name).is_empty()
}

fn predict(facts: &Facts<'_>) -> Vec<Explanation> {
    let server = &facts.redis.server;
    let explain = |(Variable { name, .. }, setting): (Variable, &str)| {
        let container = facts.container(server)?;
        // The line of the value may hold a password, and a report shows the line.
        let entry = container.items("env").find(|(_, entry)| entry["name"] == name.as_str());
        let place = entry
            .map(|(pointer, _)| container.workload.object.place_of(&format!("{pointer}/name")))
            .or_else(|| facts.field(server, "envFrom"));
        let why = format!(
            "Redis may run without {setting}: the official image ignores {name}, and no command \
             or script refers to it"
        );
        let first =
            if setting == "appendonly" { " Run `CONFIG SET appendonly yes` first." } else { "" };
        let explanation = Explanation::new(server, why)
            .at(place)
            .fix(format!("Pass `--{setting}` to `redis-server`.{first}"));
        Some(Explanation {
            endangers_data: !matches!(setting, "requirepass" | "masterauth" | "port"),
            ..explanation
        })
    };
    ignored(facts).into_iter().filter_map(explain).collect()
}

/// Passes each variable on. No variable names the master of a replica.
fn sketch(facts: &Facts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    let all = Some(ignored(facts))
        .filter(|all| !all.is_empty() && all.iter().all(|(_, setting)| *setting != "replicaof"))?;
    let words: Vec<String> = all
        .iter()
        .flat_map(|(variable, setting)| [format!("--{setting}"), format!("$({})", variable.name)])
        .collect();
    facts.add_arguments(&facts.redis.server, &Vec::from_iter(words.iter().map(String::as_str)))
}

/// A setting that Redis gets as the name of a variable of its container.
fn unfilled(facts: &Facts<'_>) -> Option<Explanation> {
    let (server, config) = (&facts.redis.server, &facts.redis.server.config);
    let settings = config
        .names()
        .flat_map(|name| config.settings(name).iter().map(move |setting| (name, setting)));
    let mut candidates = settings
        .filter(|(_, setting)| setting.values.iter().any(|value| value.starts_with('$')))
        .peekable();
    candidates
        .peek()
        .filter(|_| server.id.image.is_official() && facts.redis.hidden_start.is_none())?;
    let container = facts.container(server)?;
    let (environment, mut files) =
        (facts.set.environment(&container), facts.set.mounted_files(&container));
    files.retain(|file| config.files.contains(&file.path));
    let has_script = facts.has_start_script();
    candidates.find_map(|(name, setting)| {
        // A script can edit a file of the host, but none of a ConfigMap.
        let is_in_file = files.iter().any(|file| file.has_line(&setting.place))
            && !(has_script && facts.is_compose(server));
        let mut names = setting
            .values
            .iter()
            .filter_map(|value| Some(value.strip_prefix('$')?.trim_matches(['{', '}', '(', ')'])));
        let variable =
            names.find(|name| environment.iter().any(|variable| variable.name == *name))?;
        (is_in_file || !has_script && !setting.open).then(|| {
            let why = format!(
                "{name} is the text of a placeholder and not the value of {variable}: Redis fills \
                 in no variable, and no script does"
            );
            let fix = if facts.is_compose(server) {
                format!(
                    "Pass `--{name}` in `command`, where Compose fills in variables with one \
                     dollar sign."
                )
            } else {
                format!("Pass `--{name}` and `$({variable})` in `args`.")
            };
            facts
                .warn(why)
                .at(setting.place.clone())
                .fix(fix)
                .rests_on(Source::inferred("no tool fills it in before it is deployed"))
        })
    })
}
