//! `docker` and `docker compose` for the services of a scenario. No call reaches a Docker daemon.
//!
//! The scenario runs each Compose service as a Deployment, and each of its containers as a pod.
//! This module parses a command of a runbook (the shell commands of a scenario) and dispatches it
//! to the code that acts on those pods.
//!
//! A command that cannot be emulated is *refused*. Unlike a failure, that does not count against
//! the runbook.

mod binds;
mod containers;
mod copy;
mod dependencies;
mod exec;
mod helper;
mod lifecycle;
mod ps;
mod removal;
mod run;
mod variables;

use super::{CallError, ToolCall, flags::Args};
use crate::tools::BuiltInTool;
use containers::{ComposeContainer, DockerNameKind};
use redis_conformance_manifest::Object;
use redis_conformance_survival::fault::FaultError;
use std::path::Path;

/// Every verb with its flags. `name|n` has a short form, and a flag that ends in `=` takes a value.
pub(super) const VERBS: &[(&str, &str)] = &[
    ("exec", "interactive|i tty|t no-TTY|T no-tty env|e= workdir|w= user|u= index="),
    (
        "run",
        "rm name= no-deps interactive|i tty|t no-TTY|T no-tty env|e= workdir|w= user|u= \
         entrypoint= volume|v= volumes-from= network=",
    ),
    ("logs", "tail|n= no-color no-log-prefix index="),
    ("cp", "quiet|q index="),
    ("ps", "quiet|q all|a services status= filter|f= format="),
    ("stop", "timeout|t= time="),
    ("kill", "signal|s="),
    ("start", ""),
    ("restart", "timeout|t= time= no-deps"),
    ("rm", "force|f stop|s volumes|v"),
    ("up", "detach|d wait no-deps force-recreate no-recreate no-build remove-orphans timeout|t="),
    ("down", "volumes|v remove-orphans timeout|t="),
];

/// The entries that replace those of [`VERBS`] for `docker compose`.
///
/// For example, `docker cp` has `--quiet`, and `docker compose cp` does not. [`DOCKER_ONLY_FLAGS`]
/// cannot list that flag, because `docker compose ps` has it too.
const COMPOSE_OVERRIDES: &[(&str, &str)] =
    &[("cp", "index="), ("ps", "quiet|q all|a services status= filter= format=")];

/// The flags between `docker compose` and its verb.
pub(super) const COMPOSE_FLAGS: &str = "file|f= project-name|p= env-file= profile= ansi= progress=";

/// The flags of [`VERBS`] that plain `docker` does not know.
pub(super) const COMPOSE_ONLY_FLAGS: &[&str] = &[
    "no-TTY",
    "no-tty",
    "index",
    "no-deps",
    "no-color",
    "no-log-prefix",
    "services",
    "status",
    "stop",
];

/// The flags of [`VERBS`] that `docker compose` does not know.
pub(super) const DOCKER_ONLY_FLAGS: &[&str] = &["volumes-from", "network", "time"];

/// A parsed command line whose verb and flags are supported.
struct DockerCommand {
    /// `Services` for `docker compose`, and `Containers` for plain `docker`.
    name_kind: DockerNameKind,
    /// `docker` or `docker compose`.
    program: &'static str,
    /// The flags between `docker compose` and its verb.
    project_flags: Args,
    verb: String,
    args: Args,
}

impl DockerCommand {
    /// Parses the arguments of `docker` or `docker-compose`.
    fn parse(tool: BuiltInTool, words: &[String]) -> Result<Self, CallError> {
        let (name_kind, words) = match words {
            _ if tool == BuiltInTool::Compose => (DockerNameKind::ComposeServices, words),
            [first, rest @ ..] if first == "compose" => (DockerNameKind::ComposeServices, rest),
            // `docker container stop` is another spelling of `docker stop`.
            [first, rest @ ..] if first == "container" => (DockerNameKind::DockerContainers, rest),
            _ => (DockerNameKind::DockerContainers, words),
        };
        let program = match name_kind {
            DockerNameKind::ComposeServices => "docker compose",
            DockerNameKind::DockerContainers => "docker",
        };

        // In `docker compose -f a.yaml up -d`, the flags before the verb are about the project. The
        // verb and all words after it end up in `positional`. A lone `--version` is treated as a
        // verb.
        let may_have_project_flags =
            name_kind == DockerNameKind::ComposeServices && words != ["--version"];
        let project_flags = if may_have_project_flags {
            // This makes the flags end at the first other word, which is the verb.
            let takes_command = true;
            Args::parse_docker(program, words, COMPOSE_FLAGS, takes_command)?
        } else {
            Args::from_positional(words)
        };
        let Some((verb, verb_words)) = project_flags.positional.split_first() else {
            return Err(unknown_command(program));
        };

        let program_and_verb = format!("{program} {verb}");
        let args = parse_verb_args(name_kind, &program_and_verb, verb, verb_words)?;
        refuse_flags_of_other_program(name_kind, &program_and_verb, &args)?;

        let verb = verb.clone();
        let command = Self { name_kind, program, project_flags, verb, args };
        command.refuse_unsupported_usage(&program_and_verb)?;
        Ok(command)
    }

    /// Refuses the forms of a supported verb that cannot work in a scenario.
    fn refuse_unsupported_usage(&self, program_and_verb: &str) -> Result<(), CallError> {
        let args = &self.args;
        let is_up = self.verb == "up";

        if is_up && !args.switch_or("detach", false)? && !args.switch_or("wait", false)? {
            return Err(CallError::refused(program_and_verb, "it would not return; add `-d`"));
        }
        if program_and_verb == "docker compose rm" && !args.switch_or("force", false)? {
            return Err(CallError::refused(
                program_and_verb,
                "it would ask before it removes anything; add `-f`",
            ));
        }
        if program_and_verb == "docker compose ps"
            && args.values("filter").any(|filter| filter.starts_with("name="))
        {
            return Err(CallError::refused(
                format!("{program_and_verb} --filter name"),
                "only `docker` has this filter; name the service",
            ));
        }

        let other_env_file =
            self.project_flags.values("env-file").find(|file| !Path::new(file).ends_with(".env"));
        if is_up && let Some(file) = other_env_file {
            return Err(CallError::refused(
                format!("{} --env-file {file} up", self.program),
                "the scenario has read `.env`; leave the flag out",
            ));
        }
        Ok(())
    }
}

/// Parses the words after the verb. `program_and_verb`, such as `docker stop`, is for messages.
fn parse_verb_args(
    name_kind: DockerNameKind,
    program_and_verb: &str,
    verb: &str,
    words: &[String],
) -> Result<Args, CallError> {
    if ["version", "--version"].contains(&verb) {
        return Ok(Args::default());
    }
    if name_kind == DockerNameKind::DockerContainers && ["up", "down"].contains(&verb) {
        return Err(unknown_command(program_and_verb));
    }

    let overrides: &[(&str, &str)] = match name_kind {
        DockerNameKind::ComposeServices => COMPOSE_OVERRIDES,
        DockerNameKind::DockerContainers => &[],
    };
    let Some(&(_, flags)) = overrides.iter().chain(VERBS).find(|(known, _)| *known == verb) else {
        return Err(unknown_command(program_and_verb));
    };

    let takes_command = ["exec", "run"].contains(&verb);
    Args::parse_docker(program_and_verb, words, flags, takes_command)
}

/// The real `docker` fails at a flag that only `docker compose` has, and the other way round.
fn refuse_flags_of_other_program(
    name_kind: DockerNameKind,
    program_and_verb: &str,
    args: &Args,
) -> Result<(), CallError> {
    let (foreign_flags, other_program) = match name_kind {
        DockerNameKind::DockerContainers => (COMPOSE_ONLY_FLAGS, "docker compose"),
        DockerNameKind::ComposeServices => (DOCKER_ONLY_FLAGS, "docker"),
    };
    match foreign_flags.iter().find(|flag| args.value(flag).is_some()) {
        Some(flag) => Err(CallError::refused(
            format!("{program_and_verb} --{flag}"),
            format!("only `{other_program}` has this flag; leave it out"),
        )),
        None => Ok(()),
    }
}

fn unknown_command(command: &str) -> CallError {
    let verbs: Vec<&str> = VERBS.iter().map(|(verb, _)| *verb).collect();
    CallError::refused(command, format!("a procedure can use {}", verbs.join(", ")))
}

/// Checks a command of a script without running it. Returns the reason if it would be refused.
///
/// Returns `None` if the command is supported. It also does so if the reason quotes a shell
/// variable, as for `docker $ACTION`, because the variable may expand to something that is
/// supported.
pub(crate) fn refusal(tool: BuiltInTool, words: &[String]) -> Option<String> {
    let Err(CallError::RefusedCommand(refused)) = DockerCommand::parse(tool, words) else {
        return None;
    };
    let message = format!("`{}` is not supported: {}", refused.command, refused.reason);
    Some(message).filter(|message| !message.contains('$'))
}

/// Runs a call of `docker` or `docker-compose`.
pub(super) async fn run_docker(
    call: &mut ToolCall,
    tool: BuiltInTool,
    words: &[String],
) -> Result<(), CallError> {
    let DockerCommand { name_kind, program, project_flags, verb, args } =
        DockerCommand::parse(tool, words)?;

    if !call.scope.manifests.objects.iter().any(Object::is_of_compose) {
        return Err(CallError::refused(
            format!("{program} {verb}"),
            "the scenario runs no Compose project; use `kubectl`",
        ));
    }
    require_own_project(&call.scope.manifests.objects, &project_flags)?;

    match verb.as_str() {
        "exec" => exec::exec(call, name_kind, &args).await,
        "run" => Box::pin(run::run(call, name_kind, &args)).await,
        "logs" => logs(call, name_kind, &args).await,
        "cp" => copy::run(call, name_kind, &args).await,
        "ps" => ps::run(call, name_kind, &args).await,
        "stop" => lifecycle::stop(call, name_kind, &args).await,
        "kill" => lifecycle::kill(call, name_kind, &args).await,
        "start" => Box::pin(lifecycle::start(call, name_kind, &args)).await,
        "restart" => Box::pin(lifecycle::restart(call, name_kind, &args)).await,
        "up" => Box::pin(lifecycle::up(call, &args)).await,
        "rm" => Box::pin(removal::rm(call, name_kind, &args)).await,
        "down" => Box::pin(removal::down(call, &args)).await,
        // Only `version` and `--version` are left, because parsing has refused any other verb.
        // Scripts ask for the version to choose between `docker compose` and `docker-compose`.
        _ => call.print_line(format!("{program} of redis-conformance")).await,
    }
}

/// Refuses a `-p` or `-f` that names another project than the one that the scenario runs.
fn require_own_project(objects: &[Object], flags: &Args) -> Result<(), CallError> {
    let Some(project) = objects.iter().find_map(|object| object.compose()?.project.as_deref())
    else {
        return Ok(());
    };

    if let Some(other) = flags.value("project-name")
        && other != project
    {
        let why = format!(
            "the project of this scenario is {project}; set `name: {other}` in its Compose file"
        );
        return Err(CallError::refused(format!("docker compose -p {other}"), why));
    }

    if let Some(other) =
        flags.values("file").find(|file| !is_project_file(objects, Path::new(file)))
    {
        return Err(CallError::refused(
            format!("docker compose -f {other}"),
            "the scenario does not run this file; add it to `manifests`",
        ));
    }
    Ok(())
}

/// Compares only file names, because a runbook uses the paths of the server it was written for.
fn is_project_file(objects: &[Object], file: &Path) -> bool {
    let services = objects.iter().filter_map(Object::compose);
    services.flat_map(|service| &service.files).any(|own| own.file_name() == file.file_name())
}

impl From<FaultError> for CallError {
    fn from(error: FaultError) -> Self {
        match error {
            FaultError::Target(error) => error.into(),
            other => Self::HostProblem(other.to_string()),
        }
    }
}

/// Runs `docker logs` or `docker compose logs`.
async fn logs(call: &ToolCall, name_kind: DockerNameKind, args: &Args) -> Result<(), CallError> {
    // `tail` is the number of lines to print. Docker prints all lines if the flag is missing or is
    // not a count.
    let tail = args.value("tail").and_then(|tail| tail.parse().ok()).unwrap_or(usize::MAX);
    let has_prefix =
        name_kind == DockerNameKind::ComposeServices && !args.switch_or("no-log-prefix", false)?;

    for container in containers::from_args(call, name_kind, args).await? {
        let restarts = container.status().restarts;
        let log = log_of_last_two_starts(call, &container).await?;

        let line_count = log.lines().count();
        // Docker has one log for all starts of a container. After a second restart, the oldest
        // lines are lost here, so refuse a command that asks for more lines than remain.
        let has_lost_lines = restarts > 1;
        if has_lost_lines && line_count < tail {
            let why = format!(
                "only the last two starts of {} have a log; add --tail {line_count}",
                container.name
            );
            return Err(CallError::refused("logs", why));
        }

        let prefix = if has_prefix { format!("{}  | ", container.name) } else { String::new() };
        let output: String = log
            .lines()
            .skip(line_count.saturating_sub(tail))
            .flat_map(|line| [prefix.as_str(), line, "\n"])
            .collect();
        call.write_stdout(output).await?;
    }
    Ok(())
}

/// Returns the log of the container's current start, preceded by that of its previous start if it
/// has restarted. No older log is kept.
async fn log_of_last_two_starts(
    call: &ToolCall,
    container: &ComposeContainer,
) -> Result<String, CallError> {
    // The values for the flag of `Target::logs` that asks for the previous start.
    const PREVIOUS_START: bool = true;
    const CURRENT_START: bool = false;

    let mut log = Vec::new();
    if container.status().restarts > 0 {
        log.extend(call.target.logs(&container.reference, PREVIOUS_START).await?);
    }
    log.extend(call.target.logs(&container.reference, CURRENT_START).await?);
    Ok(String::from_utf8_lossy(&log).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[rstest::rstest]
    #[case(
        "exec -T shop-redis-1 redis-cli SAVE",
        Some("`docker exec --no-TTY` is not supported: only `docker compose` has this flag")
    )]
    #[case(
        "compose run --network shop_default redis true",
        Some("`docker compose run --network` is not supported: only `docker` has")
    )]
    #[case("compose cp -q redis:/data/dump.rdb .", Some("`docker compose cp -q` is not supported"))]
    #[case("compose ps -f status=running", Some("`docker compose ps -f` is not supported"))]
    #[case(
        "compose ps --filter name=redis",
        Some("`docker compose ps --filter name` is not supported")
    )]
    #[case("compose rm redis", Some("`docker compose rm` is not supported: it would ask"))]
    #[case("compose ps -q --filter status=running", None)]
    #[case("compose rm -fv redis", None)]
    #[case("ps -f name=redis", None)]
    #[case("cp -q shop-redis-1:/data/dump.rdb .", None)]
    #[case("compose exec -T redis redis-cli SAVE", None)]
    #[case("exec shop-redis-1 tar -T list", None)]
    #[case("kill -s KILL shop-redis-1", None)]
    fn a_flag_of_the_other_program_is_refused(#[case] line: &str, #[case] start: Option<&str>) {
        let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
        let reason = refusal(BuiltInTool::Docker, &words);
        assert_eq!(reason.is_some(), start.is_some(), "{reason:?}");
        assert!(reason.unwrap_or_default().starts_with(start.unwrap_or_default()));
    }
}
