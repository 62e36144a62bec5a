//! Implements `kubectl create` and `kubectl kustomize` for the built-in `kubectl` that runbooks
//! call.
//!
//! The real `kubectl` generates the manifests, without a cluster. The objects are then created on
//! the target.

use super::{CallError, FrameTag, ToolCall, apply, flags::Args, kinds, select};
use crate::scratch::{READ_ONLY_ERROR, WRITE_REMEDY};
use redis_conformance_base::capability::Capability;
use redis_conformance_manifest::{ManifestSet, Object, Place, Workload, kubectl};
use redis_conformance_target::{TargetError, Unsupported};
use std::{collections::BTreeSet, path::Path, process::Stdio};

/// Creates objects, which must not exist yet. With `--dry-run=client`, only prints them.
pub(super) async fn run(call: &mut ToolCall, args: Args) -> Result<(), CallError> {
    let is_dry_run = args.value("dry-run") == Some("client");
    let is_from_files = args.value("filename").is_some();
    let is_from_cron_job = args.value("from").is_some();
    if is_dry_run && !is_from_files && !is_from_cron_job {
        return pass_to_real_kubectl(call, args).await;
    }
    if is_dry_run || args.value("output").is_some() {
        return Err(CallError::Unsupported {
            what: String::from("--dry-run or --output of kubectl create with this"),
            instead: String::from("--dry-run=client -o yaml works for objects from flags"),
        });
    }

    let objects = match args.value("from") {
        Some(source) => vec![job_from_cron_job(call, &args, source).await?],
        None if is_from_files => apply::load_objects(call, &args).await?,
        None => objects_from_flags(call, &args).await?,
    };
    for object in &objects {
        if call.target.get(&object.key()).await?.is_some() {
            return Err(already_exists(object));
        }
    }
    // The key `start` of the config file may exclude some workloads from the scenario.
    call.check_not_excluded(&objects)?;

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
        call.print_line(format!("{} created", apply::kubectl_name(object))).await?;
    }
    apply::report_applied(call, applied).await
}

fn already_exists(object: &Object) -> CallError {
    let plural = match apply::resource_and_key(object) {
        Ok((resource, _)) => resource.plural(),
        Err(_) => apply::kubectl_name(object),
    };
    CallError::Message(format!(
        "Error from server (AlreadyExists): {plural} \"{}\" already exists",
        object.name()
    ))
}

/// Builds the Job for `kubectl create job NAME --from=cronjob/SOURCE`.
async fn job_from_cron_job(
    call: &ToolCall,
    args: &Args,
    source: &str,
) -> Result<Object, CallError> {
    let ([new_kind, new_name], Some((source_kind, source_name))) =
        (args.positional.as_slice(), source.split_once('/'))
    else {
        return Err(CallError::error("expected 'create job NAME --from=cronjob/NAME'"));
    };

    let resource = kinds::resolve(source_kind)?;
    let live = select::get_live_object(call, resource, args.namespace(), source_name).await?;
    let cron_job = Object::made(live.object, Place::default());

    let has_right_kinds = new_kind == "job" && resource.kind == "CronJob";
    match Workload::of(&cron_job) {
        Some(workload) if has_right_kinds => Ok(workload.as_job(new_name)),
        _ => Err(CallError::error("--from makes a job of a cronjob, and nothing else")),
    }
}

/// Has the real `kubectl` generate the objects of a command such as `create secret generic …`.
async fn objects_from_flags(call: &ToolCall, args: &Args) -> Result<Vec<Object>, CallError> {
    let mut arguments = args.unparsed.clone();
    arguments.extend(["--dry-run=client", "--output=json"].map(String::from));
    let output = run_real_kubectl(call, &arguments).await?;

    let manifests = String::from_utf8_lossy(&output);
    let mut manifest_set =
        ManifestSet::parse(&manifests, "kubectl create").map_err(CallError::error)?;
    for object in &mut manifest_set.objects {
        apply::assign_namespace(object, args.namespace())?;
    }
    Ok(manifest_set.objects)
}

/// Passes the call to the real `kubectl` and prints its output. This is all that
/// `kubectl kustomize` needs.
pub(super) async fn pass_to_real_kubectl(call: &mut ToolCall, args: Args) -> Result<(), CallError> {
    let output = run_real_kubectl(call, &args.unparsed).await?;
    call.write_stdout(output).await
}

/// Runs the real `kubectl` without a cluster, and returns its standard output.
async fn run_real_kubectl(call: &ToolCall, arguments: &[String]) -> Result<Vec<u8>, CallError> {
    let Some(program) = kubectl() else {
        let message =
            "this needs the real kubectl (no cluster), and none is on the PATH: install it";
        return Err(CallError::HostProblem(message.to_owned()));
    };
    run_without_cluster(call, &program, arguments).await
}

/// Runs a program of this machine in the caller's working directory, with an environment in which
/// it finds no cluster. Forwards its standard error and returns its standard output.
pub(super) async fn run_without_cluster(
    call: &ToolCall,
    program: &Path,
    arguments: &[String],
) -> Result<Vec<u8>, CallError> {
    let host_problem =
        |error| CallError::HostProblem(format!("cannot run {}: {error}", program.display()));

    // The program keeps the user's `HOME`, because a version manager needs that to find it.
    let replaced_tools = BTreeSet::new();
    let (mut command, launch) =
        call.scope.command(program, &call.cwd, replaced_tools).map_err(host_problem)?;
    command
        .args(arguments)
        .env_remove("KUBERNETES_SERVICE_HOST")
        .env_remove("HELM_KUBEAPISERVER")
        .env("KUBECONFIG", "/dev/null")
        .stdin(Stdio::null())
        .kill_on_drop(true);
    let output = command.output().await.map_err(host_problem)?;

    let stderr = String::from_utf8_lossy(&output.stderr);
    launch.check(&stderr).map_err(host_problem)?;
    // Go writes this message in lower case.
    if !output.status.success() && stderr.contains(&READ_ONLY_ERROR.to_lowercase()) {
        return Err(CallError::Refused(format!("{}; {WRITE_REMEDY}", stderr.trim())));
    }

    call.send_frame(FrameTag::Err, output.stderr).await?;
    match output.status.code() {
        Some(0) => Ok(output.stdout),
        Some(code) => Err(CallError::Silent(u8::try_from(code).unwrap_or(1))),
        None => Err(CallError::Silent(1)),
    }
}
