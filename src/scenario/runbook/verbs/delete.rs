//! `kubectl delete`: deletes objects by name, selector or file, and waits until they are gone.

use super::{
    Call, Halt,
    access::{name, text},
    apply,
    duration::A_WEEK,
    flags::Args,
    select::{self, Found},
    wait::{Goal, reached},
};
use std::time::Duration;

/// Deletes the objects that exist. Fails afterwards if some of the named objects did not.
pub(super) async fn run(call: &mut Call, args: Args) -> Result<(), Halt> {
    let (existing, mut not_found) = find_objects(call, &args).await?;
    let force = args.is("force", false)?;
    let grace = grace_period(&args, force)?;
    if args.is("ignore-not-found", false)? {
        not_found.clear();
    }

    let has_kind_and_name = args.words.len() >= 2;
    if existing.is_empty() && not_found.is_empty() && !has_kind_and_name {
        call.line("No resources found").await?;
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
        let line = if args.one("output").is_some() {
            live.label()
        } else if force {
            format!("{} \"{}\" force deleted", live.resource.singular(), name(&live.object))
        } else {
            format!("{} \"{}\" deleted", live.resource.singular(), name(&live.object))
        };
        call.line(line).await?;
    }

    if args.is("wait", true)? {
        let timeout = args.time("timeout")?.filter(|timeout| !timeout.is_zero()).unwrap_or(A_WEEK);
        for live in &existing {
            gone(call, live, timeout).await?;
        }
    }

    for error in &not_found {
        call.warn(error.to_string()).await?;
    }
    if not_found.is_empty() { Ok(()) } else { Err(Halt::Silent(1)) }
}

/// Returns the live objects that the arguments name, and an error for each that does not exist.
async fn find_objects(call: &mut Call, args: &Args) -> Result<(Vec<Found>, Vec<Halt>), Halt> {
    let names_manifests = args.one("filename").is_some() || args.one("kustomize").is_some();
    if !names_manifests {
        // A whole kind is deleted only with a selector or `--all`.
        select::narrowed(args)?;
        return select::all(call, args, &args.words).await;
    }

    let mut existing = Vec::new();
    let mut not_found = Vec::new();
    for manifest in apply::objects(call, args).await? {
        let (resource, key) = apply::known(&manifest)?;
        match call.target.get(&key).await? {
            Some(object) => existing.push(Found { resource, object }),
            None => not_found.push(Halt::not_found(&resource.plural(), &key.name)),
        }
    }
    Ok((existing, not_found))
}

/// Returns the grace period that the flags ask for. `None` means the object's own.
fn grace_period(args: &Args, force: bool) -> Result<Option<Duration>, Halt> {
    if args.is("now", false)? {
        return Ok(Some(Duration::from_secs(1)));
    }

    // A negative value counts as not given.
    let seconds = args.number("grace-period")?.and_then(|seconds| u64::try_from(seconds).ok());
    match seconds {
        Some(0) if !force => Err(Halt::error(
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
pub(super) async fn gone(call: &Call, deleted: &Found, timeout: Duration) -> Result<(), Halt> {
    let key = deleted.key();
    let uid = text(&deleted.object, "/metadata/uid");
    match reached(call, &Goal::Deleted, &key, uid, timeout).await {
        Err(Halt::TimedOut(_)) => Err(Halt::error(format!(
            "timed out waiting for the condition on {}/{}",
            deleted.resource.plural, key.name
        ))),
        other => other,
    }
}
