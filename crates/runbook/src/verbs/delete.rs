//! Implements `kubectl delete` for the built-in `kubectl` that runbooks call. It deletes objects by
//! name, selector or file, and waits until they are gone.

use super::{
    CallError, ToolCall, apply,
    duration::LONGEST_WAIT,
    fields::{name, text},
    flags::Args,
    select::{self, SelectedObject},
    wait::{WaitCondition, wait_for_object},
};
use std::time::Duration;

/// Deletes the objects that exist. Fails afterwards if some of the named objects did not.
pub(super) async fn run(call: &mut ToolCall, args: Args) -> Result<(), CallError> {
    let (existing, mut not_found) = find_objects(call, &args).await?;
    let force = args.switch_or("force", false)?;
    let grace = grace_period(&args, force)?;
    if args.switch_or("ignore-not-found", false)? {
        not_found.clear();
    }

    let has_kind_and_name = args.positional.len() >= 2;
    if existing.is_empty() && not_found.is_empty() && !has_kind_and_name {
        call.container_effects.has_missed_pods =
            args.positional.iter().any(|kind| matches!(kind.as_str(), "po" | "pod" | "pods"));
        call.print_line("No resources found").await?;
    }
    if force {
        call.warn(
            "Warning: Immediate deletion does not wait for confirmation that the running resource \
             has been terminated. The resource may continue to run on the cluster indefinitely.",
        )
        .await?;
    }

    for live in &existing {
        call.target.delete(&live.key(), grace).await?;
        let line = if args.value("output").is_some() {
            live.label()
        } else if force {
            format!("{} \"{}\" force deleted", live.resource.singular(), name(&live.object))
        } else {
            format!("{} \"{}\" deleted", live.resource.singular(), name(&live.object))
        };
        call.print_line(line).await?;
    }

    if args.switch_or("wait", true)? {
        let timeout =
            args.duration("timeout")?.filter(|timeout| !timeout.is_zero()).unwrap_or(LONGEST_WAIT);
        for live in &existing {
            wait_until_deleted(call, live, timeout).await?;
        }
    }

    for error in &not_found {
        call.warn(error.to_string()).await?;
    }
    // The errors are printed already, so only the exit code 1 is left to report.
    if not_found.is_empty() { Ok(()) } else { Err(CallError::Silent(1)) }
}

/// Returns the live objects that the arguments name, and an error for each that does not exist.
async fn find_objects(
    call: &mut ToolCall,
    args: &Args,
) -> Result<(Vec<SelectedObject>, Vec<CallError>), CallError> {
    let names_manifests = args.value("filename").is_some() || args.value("kustomize").is_some();
    if !names_manifests {
        // A whole kind is deleted only with a selector or `--all`.
        select::parse_narrowed_query(args)?;
        return select::find_objects(call, args, &args.positional).await;
    }

    let mut existing = Vec::new();
    let mut not_found = Vec::new();
    for manifest in apply::load_objects(call, args).await? {
        let (resource, key) = apply::resource_and_key(&manifest)?;
        match call.target.get(&key).await? {
            Some(object) => existing.push(SelectedObject { resource, object }),
            None => not_found.push(CallError::not_found(&resource.plural(), &key.name)),
        }
    }
    Ok((existing, not_found))
}

/// Returns the grace period that the flags ask for. `None` means the object's own.
fn grace_period(args: &Args, force: bool) -> Result<Option<Duration>, CallError> {
    if args.switch_or("now", false)? {
        return Ok(Some(Duration::from_secs(1)));
    }

    // A negative value counts as not given.
    let seconds = args.number("grace-period")?.and_then(|seconds| u64::try_from(seconds).ok());
    match seconds {
        Some(0) if !force => Err(CallError::error(
            "--grace-period=0 needs --force, or the pod may run on unseen; --grace-period=1 needs \
             none",
        )),
        Some(seconds) => Ok(Some(Duration::from_secs(seconds))),
        None if force => Ok(Some(Duration::ZERO)),
        None => Ok(None),
    }
}

/// Waits until the object is gone. A new object with the same name does not count, because it has
/// another UID.
pub(super) async fn wait_until_deleted(
    call: &ToolCall,
    deleted: &SelectedObject,
    timeout: Duration,
) -> Result<(), CallError> {
    let key = deleted.key();
    let uid = text(&deleted.object, "/metadata/uid");
    match wait_for_object(call, &WaitCondition::Deleted, &key, uid, timeout).await {
        Err(CallError::TimedOut(_)) => Err(CallError::error(format!(
            "timed out waiting for the condition on {}/{}",
            deleted.resource.plural, key.name
        ))),
        other => other,
    }
}
