//! `kubectl scale`.

use super::{
    Call, Halt,
    access::number,
    flags::Args,
    select::{self, Found},
};
use serde_json::{Value, json};

/// Sets the number of replicas of each selected workload.
pub(super) async fn run(call: &mut Call, args: Args) -> Result<(), Halt> {
    let Some(replicas) = args.number("replicas")?.filter(|replicas| *replicas >= 0) else {
        return Err(Halt::error(
            "The --replicas=COUNT flag is required, and COUNT must be greater than or equal to 0",
        ));
    };

    let workloads = select::present(call, &args, &args.words).await?;
    if workloads.is_empty() {
        return Err(Halt::error("no objects passed to scale"));
    }

    for workload in &workloads {
        check_preconditions(&args, workload)?;

        let patch = json!({ "spec": { "replicas": replicas } });
        let patched = call.target.patch(&workload.key(), &patch).await?;
        let actual = number(&patched, "/spec/replicas");
        if actual != replicas {
            return Err(Halt::error(format!(
                "{} was scaled to {replicas} replicas and has {actual}",
                workload.label()
            )));
        }
        call.line(format!("{} scaled", workload.label())).await?;
    }
    Ok(())
}

/// Fails if the object's kind cannot be scaled, or if its size differs from `--current-replicas`.
fn check_preconditions(args: &Args, workload: &Found) -> Result<(), Halt> {
    if !["Deployment", "StatefulSet", "ReplicaSet"].contains(&workload.resource.kind) {
        return Err(Halt::error(format!("{} cannot be scaled", workload.label())));
    }

    // A negative `--current-replicas` means no precondition.
    let current = workload.object.pointer("/spec/replicas").and_then(Value::as_i64).unwrap_or(1);
    if let Some(expected) = args.number("current-replicas")?
        && expected >= 0
        && expected != current
    {
        return Err(Halt::error(format!("Expected replicas to be {expected}, was {current}")));
    }
    Ok(())
}
