//! `docker exec`, and the streams of a command in a container.

use super::{
    super::{Call, Halt, Tag, exec::ended, flags::Args},
    containers::{self, Naming},
};
use crate::{
    manifest::Object,
    targets::{ContainerRef, ExecOutput},
};

/// A host name follows these words of a command.
const BEFORE_HOSTS: [&str; 3] = ["-h", "replicaof", "slaveof"];

pub(super) async fn exec(call: &mut Call, naming: Naming, args: &Args) -> Result<(), Halt> {
    let words = args.words.split_first().filter(|(_, command)| !command.is_empty());
    let (name, command) =
        words.ok_or_else(|| Halt::error("exec needs a container and a command"))?;
    let container = containers::named(call, naming, name, args).await?.remove(0);
    if !container.status().is_running() {
        return Err(Halt::error(format!("container {} is not running", container.name)));
    }
    if let Some(user) =
        args.one("user").filter(|user| user.replace("root", "0") != container.user().to_string())
    {
        return Err(Halt::refused(
            format!("exec --user {user}"),
            "a command runs only as the user of its service; leave the flag out",
        ));
    }

    call.lifecycle.entered.push(container.service.key());
    let output = execute(call, naming, args, &container.reference, command).await?;
    show(call, output).await
}

/// Runs a command with the input, terminal, folder and variables that the flags give it.
pub(super) async fn execute(
    call: &mut Call,
    naming: Naming,
    args: &Args,
    container: &ContainerRef,
    command: &[String],
) -> Result<ExecOutput, Halt> {
    let stdin = if args.is("interactive", naming == Naming::Services)? {
        call.all_input().await?
    } else {
        Vec::new()
    };
    // Compose ignores `-t`. It gives a terminal only to output that goes to one, which a script
    // cannot read.
    let has_terminal = naming == Naming::Containers && args.is("tty", false)?;
    if has_terminal && !stdin.is_empty() {
        return Err(Halt::Says("the input device is not a TTY".into()));
    }

    let mut words = prefix(args)?;
    if has_terminal {
        // With this variable, `redis-cli` formats its replies as for a terminal.
        words.extend(["env", "FAKETTY=1"]);
    }
    for word in command {
        let is_host = words
            .last()
            .is_some_and(|before| BEFORE_HOSTS.contains(&before.to_lowercase().as_str()));
        // A host whose name Kubernetes does not allow has a substitute here.
        let service = call
            .scope
            .set
            .of_kind("Service")
            .find(|service| is_host && service.written_name() == word);
        words.push(service.map_or(word.as_str(), Object::name));
    }

    let output = call.target.exec(container, &words, &stdin).await?;
    Ok(if has_terminal { through_terminal(&output) } else { output })
}

/// Passes the output and the exit code of a command on.
pub(super) async fn show(call: &Call, output: ExecOutput) -> Result<(), Halt> {
    call.out(output.stdout).await?;
    call.say(Tag::Err, output.stderr).await?;
    ended(output.code).map_err(|halt| Halt::Silent(halt.code()))
}

/// The words before a command that give it its folder and its variables.
fn prefix(args: &Args) -> Result<Vec<&str>, Halt> {
    let mut words = Vec::new();
    if let Some(folder) = args.one("workdir") {
        words.extend(["sh", "-c", r#"cd "$0" && exec "$@""#, folder]);
    }
    for variable in args.all("env") {
        if !variable.contains('=') {
            return Err(Halt::refused(
                format!("--env {variable}"),
                format!("it needs a value; write {variable}=\"${variable}\""),
            ));
        }
        words.extend(["env", variable]);
    }
    Ok(words)
}

/// A terminal has one stream, and puts a carriage return before each line feed, also in binary
/// data.
fn through_terminal(output: &ExecOutput) -> ExecOutput {
    let mut stdout = Vec::new();
    for byte in output.stderr.iter().chain(&output.stdout) {
        if *byte == b'\n' {
            stdout.push(b'\r');
        }
        stdout.push(*byte);
    }
    ExecOutput { code: output.code, stdout, stderr: Vec::new() }
}
