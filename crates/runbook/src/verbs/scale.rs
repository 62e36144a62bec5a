//! `scale` of the built-in `kubectl`, which answers the shell commands of a scenario.

use super::{
    CallError, ToolCall,
    fields::number,
    flags::Args,
    select::{self, SelectedObject},
};
use serde_json::{Value, json};

/// Sets the number of replicas of each selected workload.
pub(super) async fn run(call: &mut ToolCall, args: Args) -> Result<(), CallError> {
    let Some(replicas) = args.number("replicas")?.filter(|replicas| *replicas >= 0) else {
        return Err(CallError::error(
            "The --replicas=COUNT flag is required, and COUNT must be greater than or equal to 0",
        ));
    };

    let workloads = select::find_existing_objects(call, &args, &args.positional).await?;
    if workloads.is_empty() {
        return Err(CallError::error("no objects passed to scale"));
    }

    for workload in &workloads {
        check_preconditions(&args, workload)?;

        let patch = json!({ "spec": { "replicas": replicas } });
        let patched = call.target.patch(&workload.key(), &patch).await?;
        let actual = number(&patched, "/spec/replicas");
        if actual != replicas {
            return Err(CallError::error(format!(
                "{} was scaled to {replicas} replicas and has {actual}",
                workload.label()
            )));
        }
        call.print_line(format!("{} scaled", workload.label())).await?;
    }
    Ok(())
}

/// Fails if the object's kind cannot be scaled, or if its size differs from `--current-replicas`.
fn check_preconditions(args: &Args, workload: &SelectedObject) -> Result<(), CallError> {
    if !["Deployment", "StatefulSet", "ReplicaSet"].contains(&workload.resource.kind) {
        return Err(CallError::error(format!("{} cannot be scaled", workload.label())));
    }

    // A negative `--current-replicas` means no precondition.
    let current = workload.object.pointer("/spec/replicas").and_then(Value::as_i64).unwrap_or(1);
    if let Some(expected) = args.number("current-replicas")?
        && expected >= 0
        && expected != current
    {
        return Err(CallError::error(format!("Expected replicas to be {expected}, was {current}")));
    }
    Ok(())
}
