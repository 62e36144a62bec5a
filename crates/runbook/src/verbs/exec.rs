//! Implements `kubectl exec` for the built-in `kubectl` that runbooks call.

use super::{CallError, FrameTag, ToolCall, flags::Args, pods};

/// Runs a command in a container. It never allocates a terminal, because a runbook has none.
pub(super) async fn run(call: &mut ToolCall, args: Args) -> Result<(), CallError> {
    let [pod] = args.positional.as_slice() else {
        return Err(CallError::error(
            "exec [POD] [COMMAND] is not supported anymore. Use exec [POD] -- [COMMAND] instead",
        ));
    };
    // The command is the words after `--`.
    let command = args.words_after_dashes.as_deref().unwrap_or_default();
    if command.is_empty() {
        return Err(CallError::error("you must specify at least one command for the container"));
    }

    let pod = pods::find_pod(call, args.namespace(), pod).await?;
    let container =
        pods::choose_container(call, &pod, args.value("container"), args.namespace()).await?;
    let stdin = if args.switch_or("stdin", false)? { call.read_stdin().await? } else { Vec::new() };

    let words: Vec<_> = command.iter().map(String::as_str).collect();
    let output = call.target.exec(&container, &words, &stdin).await?;

    call.write_stdout(output.stdout).await?;
    call.send_frame(FrameTag::Err, output.stderr).await?;
    exit_code_to_result(output.code)
}

/// Turns a command's exit code into the call's result. A code outside 0 to 255 becomes 255.
pub(super) fn exit_code_to_result(code: i32) -> Result<(), CallError> {
    match u8::try_from(code) {
        Ok(0) => Ok(()),
        Ok(code) => Err(CallError::CommandFailed(code)),
        Err(_) => Err(CallError::CommandFailed(u8::MAX)),
    }
}
