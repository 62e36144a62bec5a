//! Implements `docker exec`. `docker run` shares the code that runs a command in a container and
//! forwards its input and output.

use super::{
    super::{CallError, FrameTag, ToolCall, exec::exit_code_to_result, flags::Args},
    containers::{self, DockerNameKind},
};
use redis_conformance_manifest::{ManifestSet, Object};
use redis_conformance_target::{ContainerRef, ExecOutput};

/// In a command, a host name follows each of these words.
const WORDS_BEFORE_HOST: [&str; 3] = ["-h", "replicaof", "slaveof"];

/// Runs `docker exec` or `docker compose exec`.
pub(super) async fn exec(
    call: &mut ToolCall,
    name_kind: DockerNameKind,
    args: &Args,
) -> Result<(), CallError> {
    let (name, command) = match args.positional.split_first() {
        Some((name, command)) if !command.is_empty() => (name, command),
        _ => return Err(CallError::error("exec needs a container and a command")),
    };

    let container = containers::named(call, name_kind, name, args).await?.remove(0);
    if !container.status().is_running() {
        return Err(CallError::error(format!("container {} is not running", container.name)));
    }
    if let Some(user) = args.value("user")
        && user.replace("root", "0") != container.user_id().to_string()
    {
        return Err(CallError::refused(
            format!("exec --user {user}"),
            "a command runs only as the user of its service; leave the flag out",
        ));
    }

    call.container_effects.entered.push(container.service.key());
    let output = execute(call, name_kind, args, &container.reference, command).await?;
    forward_output(call, output).await
}

/// Runs a command with the input, terminal, working directory and variables that the flags give it.
pub(super) async fn execute(
    call: &mut ToolCall,
    name_kind: DockerNameKind,
    args: &Args,
    container: &ContainerRef,
    command: &[String],
) -> Result<ExecOutput, CallError> {
    // `docker compose` takes service names, and unlike `docker` it forwards the input by default.
    let is_interactive_by_default = name_kind == DockerNameKind::ComposeServices;
    let is_interactive = args.switch_or("interactive", is_interactive_by_default)?;
    let stdin = if is_interactive { call.read_stdin().await? } else { Vec::new() };

    // Compose ignores `-t`. It allocates a terminal only if its own output goes to one, and a
    // script cannot read such output.
    let has_terminal =
        name_kind == DockerNameKind::DockerContainers && args.switch_or("tty", false)?;
    if has_terminal && !stdin.is_empty() {
        return Err(CallError::Message("the input device is not a TTY".into()));
    }

    let mut words = workdir_and_env_prefix(args)?;
    if has_terminal {
        // With this variable, `redis-cli` formats its replies as for a terminal.
        words.extend(["env", "FAKETTY=1"]);
    }
    for word in command {
        let is_host = words
            .last()
            .is_some_and(|previous| WORDS_BEFORE_HOST.contains(&previous.to_lowercase().as_str()));
        words.push(if is_host {
            kubernetes_host(&call.scope.manifests, word)
        } else {
            word.as_str()
        });
    }

    let output = call.target.exec(container, &words, &stdin).await?;
    Ok(if has_terminal { as_terminal_output(&output) } else { output })
}

/// Returns the name that a host of the Compose project has in the scenario. It differs only if
/// Kubernetes does not allow the original name.
fn kubernetes_host<'a>(set: &'a ManifestSet, host: &'a str) -> &'a str {
    let service = set.of_kind("Service").find(|service| service.written_name() == host);
    service.map_or(host, Object::name)
}

/// Forwards the output and the exit code of a command to the caller.
pub(super) async fn forward_output(call: &ToolCall, output: ExecOutput) -> Result<(), CallError> {
    call.write_stdout(output.stdout).await?;
    call.send_frame(FrameTag::Err, output.stderr).await?;
    exit_code_to_result(output.code).map_err(|error| CallError::Silent(error.code()))
}

/// Returns the words to put before a command so that `--workdir` and `--env` take effect.
fn workdir_and_env_prefix(args: &Args) -> Result<Vec<&str>, CallError> {
    let mut words = Vec::new();
    if let Some(folder) = args.value("workdir") {
        words.extend(["sh", "-c", r#"cd "$0" && exec "$@""#, folder]);
    }

    for variable in args.values("env") {
        if !variable.contains('=') {
            return Err(CallError::refused(
                format!("--env {variable}"),
                format!("it needs a value; write {variable}=\"${variable}\""),
            ));
        }
        words.extend(["env", variable]);
    }
    Ok(words)
}

/// Changes the output as a terminal would. A terminal has one stream, and puts a carriage return
/// before each line feed, even in binary data.
fn as_terminal_output(output: &ExecOutput) -> ExecOutput {
    let mut stdout = Vec::new();
    for byte in output.stderr.iter().chain(&output.stdout) {
        if *byte == b'\n' {
            stdout.push(b'\r');
        }
        stdout.push(*byte);
    }
    ExecOutput { code: output.code, stdout, stderr: Vec::new() }
}
