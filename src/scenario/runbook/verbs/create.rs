//! `kubectl create` and `kubectl kustomize`: the real `kubectl` writes the objects, the target
//! makes them.

use super::{Call, Halt, Tag, apply, flags::Args, kinds, select};
use crate::{
    manifest::{ManifestSet, Object, Place, Workload, kubectl},
    targets::{Capability, TargetError, Unsupported},
};
use std::process::Stdio;
use tokio::process::Command;

/// Makes objects that must not be there yet; with `--dry-run=client` only writes them.
pub(super) async fn run(call: &mut Call, args: Args) -> Result<(), Halt> {
    let dry = args.one("dry-run") == Some("client");
    let from_files = args.one("filename").is_some();
    if dry && !from_files && args.one("from").is_none() {
        return hand_on(call, args).await;
    }
    if dry || args.one("output").is_some() {
        let what = String::from("--dry-run or --output of kubectl create with this");
        return Err(Halt::NotCarriedOut {
            what,
            instead: String::from("--dry-run=client -o yaml works for objects from flags"),
        });
    }
    let objects = match args.one("from") {
        Some(source) => vec![from_cron_job(call, &args, source).await?],
        None if from_files => apply::objects(call, &args).await?,
        None => from_flags(call, &args).await?,
    };
    for object in &objects {
        if call.target.get(&object.key()).await?.is_some() {
            let plural = apply::known(object)
                .map_or_else(|_| apply::label(object), |(resource, _)| resource.plural());
            return Err(Halt::Says(format!(
                "Error from server (AlreadyExists): {plural} \"{}\" already exists",
                object.name()
            )));
        }
    }
    call.may_start(&objects)?;
    let applied = call.target.apply(&objects).await?;
    // A wait for such a Job would time out, through no fault of the commands.
    if let Some(without) = applied.without_program.first().filter(|_| args.one("from").is_some()) {
        let reason =
            without.reason.clone().unwrap_or_else(|| "no program here stands for it".into());
        return Err(TargetError::from(Unsupported {
            capability: Capability::Program(without.image.clone()),
            reason,
        })
        .into());
    }
    for object in &objects {
        call.line(format!("{} created", apply::label(object))).await?;
    }
    apply::say_remarks(call, applied).await
}

/// `kubectl create job NAME --from=cronjob/SOURCE`.
async fn from_cron_job(call: &Call, args: &Args, source: &str) -> Result<Object, Halt> {
    let ([what, name], Some((kind, source))) = (args.words.as_slice(), source.split_once('/'))
    else {
        return Err(Halt::error("expected 'create job NAME --from=cronjob/NAME'"));
    };
    let resource = kinds::one(kind)?;
    let cron_job = Object::made(
        select::live(call, resource, args.namespace(), source).await?.object,
        Place::default(),
    );
    let workload = Workload::of(&cron_job).filter(|_| what == "job" && resource.kind == "CronJob");
    Ok(workload
        .ok_or_else(|| Halt::error("--from makes a job of a cronjob, and nothing else"))?
        .as_job(name))
}

async fn from_flags(call: &mut Call, args: &Args) -> Result<Vec<Object>, Halt> {
    let words =
        [args.raw.as_slice(), &["--dry-run=client", "--output=json"].map(String::from)].concat();
    let text = ask(call, &words).await?;
    let mut objects = ManifestSet::parse(&String::from_utf8_lossy(&text), "kubectl create")
        .map_err(Halt::error)?
        .objects;
    for object in &mut objects {
        apply::place_in(object, args.namespace())?;
    }
    Ok(objects)
}

/// Hands the call on to the real `kubectl`; `kubectl kustomize` needs nothing else.
pub(super) async fn hand_on(call: &mut Call, args: Args) -> Result<(), Halt> {
    let text = ask(call, &args.raw).await?;
    call.out(text).await
}

/// Runs the real `kubectl` where the caller stands, without any cluster to talk to, and gives its
/// output.
async fn ask(call: &mut Call, words: &[String]) -> Result<Vec<u8>, Halt> {
    let none = "this needs the real kubectl (no cluster), and none is on the PATH: install it";
    let program = kubectl().ok_or_else(|| Halt::Here(none.to_owned()))?;
    without_cluster(call, &program, words).await
}

/// Runs a program of this machine in the caller's folder, where it finds no cluster, and returns
/// its output.
pub(super) async fn without_cluster(
    call: &Call,
    program: &std::path::Path,
    words: &[String],
) -> Result<Vec<u8>, Halt> {
    let mut command = Command::new(program);
    command.env_remove("KUBERNETES_SERVICE_HOST").env_remove("HELM_KUBEAPISERVER");
    command
        .args(words)
        .current_dir(&call.cwd)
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
        code => Err(Halt::Silent(code.and_then(|code| u8::try_from(code).ok()).unwrap_or(1))),
    }
}
