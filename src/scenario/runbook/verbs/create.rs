//! `kubectl create` and `kubectl kustomize`. The real `kubectl` generates the manifests, without a
//! cluster, and the target creates the objects.

use super::{Call, Halt, Tag, apply, flags::Args, kinds, select};
use crate::{
    manifest::{ManifestSet, Object, Place, Workload, kubectl},
    targets::{Capability, TargetError, Unsupported},
};
use std::{path::Path, process::Stdio};
use tokio::process::Command;

/// Creates objects, which must not exist yet. With `--dry-run=client`, only prints them.
pub(super) async fn run(call: &mut Call, args: Args) -> Result<(), Halt> {
    let is_dry_run = args.one("dry-run") == Some("client");
    let is_from_files = args.one("filename").is_some();
    let is_from_cron_job = args.one("from").is_some();
    if is_dry_run && !is_from_files && !is_from_cron_job {
        return hand_on(call, args).await;
    }
    if is_dry_run || args.one("output").is_some() {
        return Err(Halt::NotCarriedOut {
            what: String::from("--dry-run or --output of kubectl create with this"),
            instead: String::from("--dry-run=client -o yaml works for objects from flags"),
        });
    }

    let objects = match args.one("from") {
        Some(source) => vec![job_from_cron_job(call, &args, source).await?],
        None if is_from_files => apply::objects(call, &args).await?,
        None => objects_from_flags(call, &args).await?,
    };
    for object in &objects {
        if call.target.get(&object.key()).await?.is_some() {
            return Err(already_exists(object));
        }
    }
    call.may_start(&objects)?;

    let applied = call.target.apply(&objects).await?;

    // If the Job's container cannot run here, a later wait for the Job would time out through no
    // fault of the runbook.
    if is_from_cron_job && let Some(skipped) = applied.without_program.first() {
        let capability = Capability::Program(skipped.image.clone());
        let reason =
            skipped.reason.clone().unwrap_or_else(|| "no program here stands for it".into());
        return Err(TargetError::from(Unsupported { capability, reason }).into());
    }

    for object in &objects {
        call.line(format!("{} created", apply::label(object))).await?;
    }
    apply::say_remarks(call, applied).await
}

fn already_exists(object: &Object) -> Halt {
    let plural = match apply::known(object) {
        Ok((resource, _)) => resource.plural(),
        Err(_) => apply::label(object),
    };
    Halt::Says(format!(
        "Error from server (AlreadyExists): {plural} \"{}\" already exists",
        object.name()
    ))
}

/// Builds the Job for `kubectl create job NAME --from=cronjob/SOURCE`.
async fn job_from_cron_job(call: &Call, args: &Args, source: &str) -> Result<Object, Halt> {
    let ([new_kind, new_name], Some((source_kind, source_name))) =
        (args.words.as_slice(), source.split_once('/'))
    else {
        return Err(Halt::error("expected 'create job NAME --from=cronjob/NAME'"));
    };

    let resource = kinds::one(source_kind)?;
    let live = select::live(call, resource, args.namespace(), source_name).await?;
    let cron_job = Object::made(live.object, Place::default());

    let has_right_kinds = new_kind == "job" && resource.kind == "CronJob";
    match Workload::of(&cron_job) {
        Some(workload) if has_right_kinds => Ok(workload.as_job(new_name)),
        _ => Err(Halt::error("--from makes a job of a cronjob, and nothing else")),
    }
}

/// Has the real `kubectl` generate the objects of a command such as `create secret generic …`.
async fn objects_from_flags(call: &Call, args: &Args) -> Result<Vec<Object>, Halt> {
    let mut words = args.raw.clone();
    words.extend(["--dry-run=client", "--output=json"].map(String::from));
    let output = run_real_kubectl(call, &words).await?;

    let manifests = String::from_utf8_lossy(&output);
    let mut set = ManifestSet::parse(&manifests, "kubectl create").map_err(Halt::error)?;
    for object in &mut set.objects {
        apply::place_in(object, args.namespace())?;
    }
    Ok(set.objects)
}

/// Passes the call to the real `kubectl` and prints its output. This is all that
/// `kubectl kustomize` needs.
pub(super) async fn hand_on(call: &mut Call, args: Args) -> Result<(), Halt> {
    let output = run_real_kubectl(call, &args.raw).await?;
    call.out(output).await
}

/// Runs the real `kubectl` without a cluster, and returns its standard output.
async fn run_real_kubectl(call: &Call, words: &[String]) -> Result<Vec<u8>, Halt> {
    let Some(program) = kubectl() else {
        let message =
            "this needs the real kubectl (no cluster), and none is on the PATH: install it";
        return Err(Halt::Here(message.to_owned()));
    };
    without_cluster(call, &program, words).await
}

/// Runs a program of this machine in the caller's working directory, with an environment in which
/// it finds no cluster. Forwards its standard error and returns its standard output.
pub(super) async fn without_cluster(
    call: &Call,
    program: &Path,
    words: &[String],
) -> Result<Vec<u8>, Halt> {
    let mut command = Command::new(program);
    command
        .args(words)
        .current_dir(&call.cwd)
        .env_remove("KUBERNETES_SERVICE_HOST")
        .env_remove("HELM_KUBEAPISERVER")
        .env("KUBECONFIG", "/dev/null")
        .stdin(Stdio::null())
        .kill_on_drop(true);
    let output = command
        .output()
        .await
        .map_err(|error| Halt::Here(format!("cannot run {}: {error}", program.display())))?;

    call.say(Tag::Err, output.stderr).await?;
    match output.status.code() {
        Some(0) => Ok(output.stdout),
        Some(code) => Err(Halt::Silent(u8::try_from(code).unwrap_or(1))),
        None => Err(Halt::Silent(1)),
    }
}
