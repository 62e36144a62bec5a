//! Generates the page of the manual that lists the verbs and flags of the built-in tools. These
//! replace `kubectl`, `docker` and others in the shell commands of a scenario.

use super::{BuiltInTool, RESTRICTED_FLAGS, RestrictedFlag, VERBS, docker, flags, helm};
use std::fmt::Write as _;

#[test]
fn the_page_of_tools_is_current() {
    let origin = "<!-- Generated from crates/runbook/src/verbs/; run UPDATE=1 cargo test --lib \
                  verbs::manual to update it. -->";
    let page = format!("{origin}\n{}", page_of_tools());
    redis_conformance_testing::same_as_file("docs/reference/kubectl-and-docker.md", &page);
}

/// Returns the page as Markdown.
fn page_of_tools() -> String {
    let global_flags = flags::GLOBAL_FLAGS.split_whitespace().filter(|flag| !selects_cluster(flag));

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

Any other program is that of your machine. Like `cp` and `run --volume`, it [works on a copy of your files](../guarantees/runbooks.md#your-files-stay-as-they-are). Helm starts without your chart repositories, so a block adds those that it needs.
",
        kubectl = verb_table(VERBS),
        everywhere = flag_list(global_flags),
        foreign = flag_list(flags::CLUSTER_FLAGS.iter().copied()),
        choices = restricted_flag_list(),
        docker_names = program_names(BuiltInTool::Docker),
        compose_names = program_names(BuiltInTool::Compose),
        docker = verb_table(docker::VERBS),
        of_compose = flag_list(docker::COMPOSE_ONLY_FLAGS.iter().copied()),
        of_docker = flag_list(docker::DOCKER_ONLY_FLAGS.iter().copied()),
        compose = flag_list(docker::COMPOSE_FLAGS.split_whitespace()),
        helm = code_list(helm::WITHOUT_CLUSTER),
        sudo = program_names(BuiltInTool::Sudo),
        clients = program_names(BuiltInTool::RedisClient),
        outside = program_names(BuiltInTool::Outside),
    )
}

/// Whether a flag such as `server|s=` selects another cluster or user.
fn selects_cluster(flag: &str) -> bool {
    flag.split(['|', '=']).next().is_some_and(|name| flags::CLUSTER_FLAGS.contains(&name))
}

fn verb_table(verbs: &[(&str, &str)]) -> String {
    let mut text = String::from("| verb | flags |\n|---|---|\n");
    for (verb, flags) in verbs {
        let _ = writeln!(text, "| `{verb}` | {} |", flag_list(flags.split_whitespace()));
    }
    text
}

fn restricted_flag_list() -> String {
    let mut text = String::new();
    for RestrictedFlag { verb, flag, values } in RESTRICTED_FLAGS {
        let _ = writeln!(text, "* `{verb} --{flag}`: {}", code_list(values));
    }
    text
}

/// Lists flags as users write them: `output|o=` becomes `--output/-o`.
fn flag_list<'a>(flags: impl Iterator<Item = &'a str>) -> String {
    code_list(flags.map(|flag| format!("--{}", flag.trim_end_matches('=').replace('|', "/-"))))
}

/// Lists the names of the programs that a tool replaces.
fn program_names(wanted: BuiltInTool) -> String {
    code_list(
        BuiltInTool::all().into_iter().filter(|(_, tool)| *tool == wanted).map(|(name, _)| name),
    )
}

/// Puts each item in backticks, and joins the items with commas.
fn code_list(items: impl IntoIterator<Item = impl std::fmt::Display>) -> String {
    items.into_iter().map(|item| format!("`{item}`")).collect::<Vec<_>>().join(", ")
}
