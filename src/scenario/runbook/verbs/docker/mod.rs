//! `docker` and `docker compose` for the services of a scenario. No call reaches a Docker daemon.

mod containers;
mod copy;
mod lifecycle;

use super::{Call, Halt, Tag, exec::ended, flags::Args};
use crate::manifest::Object;
use containers::{Container, Naming};
use std::path::Path;

const SUPPORTED: &str = "a procedure can use exec, restart, stop, start, cp, logs and `compose ps -q`";
/// Every verb with its flags.
pub(super) const VERBS: &[(&str, &str)] = &[
    ("exec", "interactive|i tty|t no-TTY|T no-tty env|e= workdir|w= user|u= index="),
    ("logs", "tail|n= no-color no-log-prefix index="),
    ("cp", "quiet|q index="),
    ("stop", "timeout|t= time="),
    ("start", ""),
    ("restart", "timeout|t= time= no-deps"),
    ("ps", "quiet|q all|a"),
];
/// The flags between `docker compose` and its verb.
pub(super) const COMPOSE_FLAGS: &str = "file|f= project-name|p= env-file= profile= ansi= progress=";
/// A host name follows these words of a command.
const BEFORE_HOSTS: [&str; 3] = ["-h", "replicaof", "slaveof"];

/// Runs a call of `docker`.
pub(super) async fn run(call: &mut Call, words: &[String]) -> Result<(), Halt> {
    match words {
        [first, rest @ ..] if first == "compose" => compose(call, rest).await,
        [first, rest @ ..] if first == "container" => dispatch(call, Naming::Containers, "docker", rest).await,
        _ => dispatch(call, Naming::Containers, "docker", words).await,
    }
}

/// Runs a call of `docker compose`. It must be about the project of the scenario.
pub(super) async fn compose(call: &mut Call, words: &[String]) -> Result<(), Halt> {
    let args = Args::of_docker("docker compose", words, COMPOSE_FLAGS, true)?;
    let objects = &call.scope.set.objects;
    if let Some(project) = objects.iter().find_map(Object::project_name) {
        if let Some(other) = args.one("project-name").filter(|name| *name != project) {
            let why = format!("the project of this scenario is {project}; set `name: {other}` in its Compose file");
            return Err(Halt::refused(format!("docker compose -p {other}"), why));
        }
        if let Some(other) = args.all("file").find(|file| !is_file_of(objects, Path::new(file))) {
            return Err(Halt::refused(format!("docker compose -f {other}"), "the scenario does not run this file; add it to `manifests`"));
        }
    }
    dispatch(call, Naming::Services, "docker compose", &args.words).await
}

/// Only names are compared: a runbook has the paths of its server.
fn is_file_of(objects: &[Object], file: &Path) -> bool {
    objects.iter().flat_map(Object::compose_files).any(|own| own.file_name() == file.file_name())
}

async fn dispatch(call: &mut Call, naming: Naming, program: &str, words: &[String]) -> Result<(), Halt> {
    let (verb, rest) = words.split_first().ok_or_else(|| Halt::refused(program, SUPPORTED))?;
    let command = format!("{program} {verb}");
    if !call.scope.set.objects.iter().any(Object::is_of_compose) {
        return Err(Halt::refused(command, "the scenario runs no Compose project; use `kubectl`"));
    }
    let flags = VERBS.iter().find(|(name, _)| *name == verb.as_str()).map_or("", |(_, flags)| *flags);
    let args = || Args::of_docker(&command, rest, flags, verb == "exec");
    match verb.as_str() {
        "exec" => exec(call, naming, &args()?).await,
        "logs" => logs(call, naming, &args()?).await,
        "cp" => copy::run(call, naming, &args()?).await,
        "stop" => lifecycle::stop(call, naming, &args()?).await,
        "start" => lifecycle::start(call, naming, &args()?).await,
        "restart" => lifecycle::restart(call, naming, &args()?).await,
        "ps" if naming == Naming::Services => names(call, &args()?).await,
        // Scripts ask for it to choose between `docker compose` and `docker-compose`.
        "version" | "--version" => call.line(format!("{program} of redis-conformance")).await,
        _ => Err(Halt::refused(&command, SUPPORTED)),
    }
}

async fn exec(call: &mut Call, naming: Naming, args: &Args) -> Result<(), Halt> {
    let words = args.words.split_first().filter(|(_, command)| !command.is_empty());
    let (name, command) = words.ok_or_else(|| Halt::error("exec needs a container and a command"))?;
    let container = containers::named(call, naming, name, args).await?.remove(0);
    if !container.status().is_running() {
        return Err(Halt::error(format!("container {} is not running", container.name)));
    }
    let mut words = exec_prefix(&container, args)?;
    let stdin = if args.is("interactive", naming == Naming::Services)? { call.all_input().await? } else { Vec::new() };
    for word in command {
        let is_host = words.last().is_some_and(|before| BEFORE_HOSTS.contains(&before.to_lowercase().as_str()));
        // A host whose name Kubernetes does not allow has a substitute here.
        let service = call.scope.set.of_kind("Service").find(|service| is_host && service.written_name() == word);
        words.push(service.map_or(word.as_str(), Object::name));
    }
    let output = call.target.exec(&container.reference, &words, &stdin).await?;
    call.out(output.stdout).await?;
    call.say(Tag::Err, output.stderr).await?;
    ended(output.code).map_err(|halt| Halt::Silent(halt.code()))
}

/// The words before a command that give it its folder and its variables.
fn exec_prefix<'a>(container: &Container, args: &'a Args) -> Result<Vec<&'a str>, Halt> {
    if let Some(user) = args.one("user").filter(|user| user.replace("root", "0") != container.user().to_string()) {
        return Err(Halt::refused(format!("exec --user {user}"), "a command runs only as the user of its service; leave the flag out"));
    }
    let mut words = Vec::new();
    if let Some(folder) = args.one("workdir") {
        words.extend(["sh", "-c", r#"cd "$0" && exec "$@""#, folder]);
    }
    for variable in args.all("env") {
        if !variable.contains('=') {
            return Err(Halt::refused(format!("exec --env {variable}"), format!("it needs a value; write {variable}=\"${variable}\"")));
        }
        words.extend(["env", variable]);
    }
    Ok(words)
}

async fn logs(call: &Call, naming: Naming, args: &Args) -> Result<(), Halt> {
    // Docker takes anything but a count for `all`.
    let tail = args.one("tail").and_then(|tail| tail.parse().ok()).unwrap_or(usize::MAX);
    let has_prefix = naming == Naming::Services && !args.is("no-log-prefix", false)?;
    for container in containers::chosen(call, naming, args).await? {
        let restarts = container.status().restarts;
        // Docker has one log for all starts of a container. A target keeps the last two.
        let mut log = if restarts > 0 { call.target.logs(&container.reference, true).await? } else { Vec::new() };
        log.extend(call.target.logs(&container.reference, false).await?);
        let log = String::from_utf8_lossy(&log);
        let count = log.lines().count();
        if restarts > 1 && count < tail {
            return Err(Halt::refused("logs", format!("only the last two starts of {} have a log; add --tail {count}", container.name)));
        }
        let prefix = if has_prefix { format!("{}  | ", container.name) } else { String::new() };
        let shown: String = log.lines().skip(count.saturating_sub(tail)).flat_map(|line| [prefix.as_str(), line, "\n"]).collect();
        call.out(shown).await?;
    }
    Ok(())
}

/// `docker compose ps -q`. The name of a container serves as its id.
async fn names(call: &Call, args: &Args) -> Result<(), Halt> {
    if !args.is("quiet", false)? {
        return Err(Halt::refused("docker compose ps", SUPPORTED));
    }
    for container in containers::chosen(call, Naming::Services, args).await? {
        if args.is("all", false)? || container.status().is_running() {
            call.line(container.name).await?;
        }
    }
    Ok(())
}
