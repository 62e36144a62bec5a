//! `kubectl exec`.

use super::{Call, Halt, Tag, flags::Args, pods};

/// Runs a command in a container. It never allocates a terminal, because a runbook has none.
pub(super) async fn run(call: &mut Call, args: Args) -> Result<(), Halt> {
    let [pod] = args.words.as_slice() else {
        return Err(Halt::error(
            "exec [POD] [COMMAND] is not supported anymore. Use exec [POD] -- [COMMAND] instead",
        ));
    };
    let command = args.command.as_deref().unwrap_or_default();
    if command.is_empty() {
        return Err(Halt::error("you must specify at least one command for the container"));
    }

    let pod = pods::pod(call, args.namespace(), pod).await?;
    let container = pods::container(call, &pod, args.one("container"), args.namespace()).await?;
    let stdin = if args.is("stdin", false)? { call.all_input().await? } else { Vec::new() };

    let words: Vec<_> = command.iter().map(String::as_str).collect();
    let output = call.target.exec(&container, &words, &stdin).await?;

    call.out(output.stdout).await?;
    call.say(Tag::Err, output.stderr).await?;
    ended(output.code)
}

/// Turns a command's exit code into the call's result. A code outside 0 to 255 becomes 255.
pub(super) fn ended(code: i32) -> Result<(), Halt> {
    match u8::try_from(code) {
        Ok(0) => Ok(()),
        Ok(code) => Err(Halt::Command(code)),
        Err(_) => Err(Halt::Command(u8::MAX)),
    }
}
