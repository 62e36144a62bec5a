//! The page of the manual that lists the verbs and flags of the built-in tools.

use super::{CHOICES, Tool, VERBS, docker, flags, helm};
use std::fmt::Write as _;

/// The page, as Markdown.
pub(crate) fn page_of_tools() -> String {
    format!(
        "# kubectl and docker in a feature

In a [runbook](../guarantees/runbooks.md), `kubectl` and `docker` are not the programs of your \
         machine. They are built into redis-conformance, and act on the scenario on every target. \
         A verb or flag that is not listed here leaves the scenario with no verdict.

## kubectl

{kubectl}
Every verb takes {everywhere}. Flags that choose another cluster or user are refused: {foreign}.

`rollout` has `restart` and `status`. `get` prints `json`, `yaml`, `name`, `wide` and \
         `jsonpath=…`. These flags take only some values:

{choices}
## docker and docker compose

These act on the Compose services of the scenario, and never reach a Docker daemon. They answer to \
         the names {docker_names}, {compose_names}.

{docker}
`up` and `down` belong to `docker compose`, as do {of_compose}. Only `docker` has {of_docker}, `cp \
         --quiet`, `ps -f` and the filter `name`. `docker compose rm` needs `--force`. Before its \
         verb, `docker compose` takes {compose}. Other projects, files and containers are refused.

## Other programs

* `helm` runs what needs no cluster: {helm}. To install a chart, write `helm template … | kubectl \
         apply -f -`.
* Ignored before these tools, and refused otherwise: {sudo}.
* Refused outside `kubectl exec` and `docker exec`: {clients}.
* Refused, because they would act outside the scenario: {outside}.

Any other program is that of your machine.
",
        kubectl = table(VERBS),
        everywhere =
            flag_list(flags::EVERYWHERE.split_whitespace().filter(|flag| !is_foreign(flag))),
        foreign = flag_list(flags::FOREIGN.iter().copied()),
        choices = choices(),
        docker_names = names(Tool::Docker),
        compose_names = names(Tool::Compose),
        docker = table(docker::VERBS),
        of_compose = flag_list(docker::ONLY_OF_COMPOSE.iter().copied()),
        of_docker = flag_list(docker::ONLY_OF_DOCKER.iter().copied()),
        compose = flag_list(docker::COMPOSE_FLAGS.split_whitespace()),
        helm = code_list(helm::WITHOUT_CLUSTER),
        sudo = names(Tool::Sudo),
        clients = names(Tool::RedisClient),
        outside = names(Tool::Outside),
    )
}

fn is_foreign(flag: &str) -> bool {
    flag.split(['|', '=']).next().is_some_and(|name| flags::FOREIGN.contains(&name))
}

fn table(verbs: &[(&str, &str)]) -> String {
    let mut text = String::from("| verb | flags |\n|---|---|\n");
    for (verb, flags) in verbs {
        let _ = writeln!(text, "| `{verb}` | {} |", flag_list(flags.split_whitespace()));
    }
    text
}

fn choices() -> String {
    let mut text = String::new();
    for (verb, flag, values) in CHOICES {
        let _ = writeln!(text, "* `{verb} --{flag}`: {}", code_list(values));
    }
    text
}

/// `output|o=` becomes `--output/-o`.
fn flag_list<'a>(flags: impl Iterator<Item = &'a str>) -> String {
    code_list(flags.map(|flag| format!("--{}", flag.trim_end_matches('=').replace('|', "/-"))))
}

fn names(wanted: Tool) -> String {
    code_list(Tool::all().into_iter().filter(|(_, tool)| *tool == wanted).map(|(name, _)| name))
}

fn code_list(items: impl IntoIterator<Item = impl std::fmt::Display>) -> String {
    items.into_iter().map(|item| format!("`{item}`")).collect::<Vec<_>>().join(", ")
}
