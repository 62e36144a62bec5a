//! Implements the verbs of the built-in `kubectl` and the other built-in tools, one verb per file.
//!
//! A runbook's calls of `kubectl`, `docker` and `helm` do not start the real programs but end up
//! here. The caller is the process that made the call.
//!
//! Each verb prints what the real tool would print. A verb uses only the `Target` trait, so it
//! behaves the same on every target.

mod age;
mod apply;
mod cp;
mod create;
mod delete;
mod describe;
mod docker;
mod duration;
mod error;
mod exec;
mod fields;
mod flags;
mod get;
mod helm;
mod jsonpath;
mod kinds;
mod logs;
#[cfg(test)]
mod manual;
mod patch;
mod pods;
mod print;
mod rollout;
mod run_pod;
mod scale;
mod select;
mod selector;
mod table;
mod wait;
mod yaml;

use super::{scope::ToolScope, tools::BuiltInTool, wire::FrameTag};
pub(super) use docker::refusal as refusal_by_docker;
pub(super) use error::CallError;
use flags::Args;
use redis_conformance_manifest::{Object, ObjectKey};
use redis_conformance_plan::config_file::not_started_message;
use redis_conformance_target::{Applied, ContainerRef, Target};
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::Arc,
};
use tokio::sync::mpsc;

/// The effects of a call on containers.
#[derive(Clone, Debug, Default)]
pub struct ContainerEffects {
    pub stopped: Vec<ContainerRef>,
    /// The containers that no longer count as stopped, because the call has started or removed
    /// them. After a restart, a container is in both lists, and this one counts.
    pub started: Vec<ContainerRef>,
    /// The Compose services in whose containers the call ran a command.
    pub entered: Vec<ObjectKey>,
    /// The call was to delete pods, and its selector matched none.
    pub has_missed_pods: bool,
}

/// A call of a built-in tool in progress: its target, the caller's context, and its streams.
pub(super) struct ToolCall {
    pub(super) target: Arc<dyn Target>,
    /// The caller's working directory, against which relative paths are resolved.
    pub(super) cwd: PathBuf,
    /// The caller's umask, which applies to the files that the call creates.
    pub(super) umask: u32,
    /// The caller's environment.
    pub(super) variables: BTreeMap<String, String>,
    /// Frames for the caller: standard output, standard error, or a request for standard input.
    pub(super) output: mpsc::Sender<(FrameTag, Vec<u8>)>,
    /// Chunks of standard input. The input ends with an empty chunk or when the channel closes.
    pub(super) input: mpsc::Receiver<Vec<u8>>,
    /// The target's report on the objects that the call applied. A verb also records here where it
    /// has behaved differently from the real tool.
    pub(super) applied: Applied,
    /// The containers that the call has stopped, started or entered.
    pub(super) container_effects: ContainerEffects,
    /// The scenario's manifests and settings.
    pub(super) scope: ToolScope,
}

impl ToolCall {
    /// Returns where this process finds the file that the caller names by this path.
    fn local_path(&self, path: &str) -> PathBuf {
        let path = self.cwd.join(path);
        match &self.scope.scratch {
            Some(scratch) => scratch.locate(&path),
            None => path,
        }
    }

    /// Refuses to write to a local path outside the scratch folder.
    fn require_writable(&self, path: &Path) -> Result<(), CallError> {
        let Some(scratch) = &self.scope.scratch else { return Ok(()) };
        match scratch.prepare_write(path) {
            Ok(true) => Ok(()),
            Ok(false) => Err(CallError::Refused(scratch.obstacle_to_write(path).to_string())),
            Err(error) => Err(CallError::error(format!("{}: {error}", path.display()))),
        }
    }

    /// Whether the object is a workload that the `start` key of the config file leaves out.
    fn is_excluded(&self, object: &Object) -> bool {
        self.scope.not_started.contains(&object.key())
    }

    /// Fails if one of the objects is an excluded workload.
    fn check_not_excluded(&self, objects: &[Object]) -> Result<(), CallError> {
        match objects.iter().find(|object| self.is_excluded(object)) {
            Some(object) => Err(CallError::Refused(not_started_message(&object.report_name()))),
            None => Ok(()),
        }
    }

    /// Fails if the label selector matches only excluded workloads. A command such as
    /// `kubectl delete pod -l app=web` would otherwise succeed and do nothing.
    fn check_selector(&self, selector: &str) -> Result<(), CallError> {
        let selector = selector::ObjectSelector::parse(selector)?;

        let mut selected = Vec::new();
        for workload in self.scope.manifests.workloads() {
            let pod_template = workload.object.json.pointer(workload.template);
            if pod_template.is_some_and(|pod| selector.matches_labels(pod)) {
                selected.push(workload.object.clone());
            }
        }

        // Only the failure matters here, and not the remaining workloads.
        self.without_excluded(selected)?;
        Ok(())
    }

    /// Removes the excluded workloads from the objects. Fails if the objects have workloads, and
    /// all of them are excluded.
    fn without_excluded(&self, objects: Vec<Object>) -> Result<Vec<Object>, CallError> {
        let (excluded, remaining): (Vec<Object>, Vec<Object>) =
            objects.into_iter().partition(|object| self.is_excluded(object));
        let has_remaining_workload = remaining.iter().any(Object::starts_pods);
        if !has_remaining_workload && let Some(object) = excluded.first() {
            return Err(CallError::Refused(not_started_message(&object.report_name())));
        }
        Ok(remaining)
    }

    /// Sends one message, a "frame", to the caller. Its tag says what the bytes are, such as
    /// standard output.
    async fn send_frame(&self, tag: FrameTag, bytes: Vec<u8>) -> Result<(), CallError> {
        self.output.send((tag, bytes)).await.map_err(|_| CallError::CallerGone)
    }

    /// Writes to standard output.
    async fn write_stdout(&self, text: impl Into<Vec<u8>>) -> Result<(), CallError> {
        self.send_frame(FrameTag::Out, text.into()).await
    }

    /// Writes a line to standard output.
    async fn print_line(&self, text: impl Into<String>) -> Result<(), CallError> {
        self.write_stdout(text.into() + "\n").await
    }

    /// Writes a line to standard error.
    async fn warn(&self, text: impl Into<String>) -> Result<(), CallError> {
        self.send_frame(FrameTag::Err, (text.into() + "\n").into_bytes()).await
    }

    /// Asks the caller for its standard input, and reads it to the end.
    async fn read_stdin(&mut self) -> Result<Vec<u8>, CallError> {
        self.send_frame(FrameTag::WantInput, Vec::new()).await?;

        let mut input = Vec::new();
        while let Some(chunk) = self.input.recv().await {
            if chunk.is_empty() {
                break;
            }
            input.extend(chunk);
        }
        Ok(input)
    }
}

/// Defines `VERBS` and `dispatch` from entries of the form `"verb" => function, "flags";`. The
/// flags are written as in [`flags::GLOBAL_FLAGS`].
macro_rules! verbs {
    ($($name:literal => $run:path, $flags:literal;)+) => {
        /// Every verb with its flags.
        const VERBS: &[(&str, &str)] = &[$(($name, $flags)),+];

        async fn dispatch(verb: &str, call: &mut ToolCall, args: Args) -> Result<(), CallError> {
            match verb {
                $($name => $run(call, args).await,)+
                other => Err(unknown_verb(other)),
            }
        }
    };
}

verbs! {
    "get" => get::run,
        "output|o= selector|l= field-selector= all-namespaces|A no-headers show-labels \
         ignore-not-found sort-by=";
    "describe" => describe::run, "selector|l= all-namespaces|A show-events";
    "exec" => exec::run, "stdin|i tty|t container|c= quiet|q";
    "cp" => cp::run, "container|c= no-preserve retries=";
    "logs" => logs::run, "previous|p container|c= tail= selector|l= all-containers prefix";
    "wait" => wait::run,
        "for= timeout= selector|l= field-selector= all all-namespaces|A output|o=";
    "delete" => delete::run,
        "selector|l= field-selector= all all-namespaces|A wait force now grace-period= \
         timeout= cascade= ignore-not-found filename|f= kustomize|k= output|o=";
    "scale" => scale::run, "replicas= current-replicas= selector|l= all timeout=";
    "rollout" => rollout::run, "timeout= watch|w selector|l=";
    "patch" => patch::run, "patch|p= patch-file= type= output|o=";
    "apply" => apply::run,
        "filename|f= kustomize|k= recursive|R server-side force-conflicts field-manager=";
    "create" => create::run,
        "filename|f= output|o= dry-run recursive|R from-literal= from-file= from-env-file= \
         type= cert= key= image= replicas= port= append-hash from=";
    "run" => run_pod::run,
        "image= rm stdin|i tty|t attach quiet|q command restart= env= labels|l= port= \
         image-pull-policy= pod-running-timeout=";
    "label" => patch::label, "overwrite selector|l= all all-namespaces|A";
    "annotate" => patch::annotate, "overwrite selector|l= all all-namespaces|A";
    "kustomize" => create::pass_to_real_kubectl, "enable-helm load-restrictor= output|o=";
}

/// Runs one call of a built-in tool on the scenario, or refuses it.
pub(super) async fn run_tool(
    call: &mut ToolCall,
    program: &str,
    words: &[String],
) -> Result<(), CallError> {
    match BuiltInTool::named(program) {
        Some(BuiltInTool::Kubectl) => run_kubectl(call, words).await,
        Some(tool @ (BuiltInTool::Docker | BuiltInTool::Compose)) => {
            docker::run_docker(call, tool, words).await
        }
        Some(BuiltInTool::Helm) => helm::run(call, words).await,
        Some(BuiltInTool::Sudo) => match without_sudo_flags(words) {
            [tool, arguments @ ..] if BuiltInTool::named(tool).is_some() => {
                Box::pin(run_tool(call, tool, arguments)).await
            }
            _ => Err(CallError::refused(
                program,
                "it would act on this machine; use it only before `docker` or `kubectl`",
            )),
        },
        // A client such as `redis-cli` may only print its version, which reaches no server.
        Some(BuiltInTool::RedisClient) if words == ["--version"] => {
            call.print_line(format!("{program} of redis-conformance")).await
        }
        Some(BuiltInTool::RedisClient) => Err(redis_client_refusal(call, program)),
        Some(BuiltInTool::Outside) | None => {
            let remedy =
                "if you mean that, use the step `the command \"…\" is run on this machine`";
            Err(CallError::refused(program, format!("it would act outside the scenario; {remedy}")))
        }
    }
}

/// Skips the leading flags of `sudo` that can be ignored.
fn without_sudo_flags(words: &[String]) -> &[String] {
    const IGNORED: [&str; 4] = ["-E", "-H", "-n", "--"];
    let flag_count = words.iter().take_while(|word| IGNORED.contains(&word.as_str())).count();
    &words[flag_count..]
}

fn redis_client_refusal(call: &ToolCall, program: &str) -> CallError {
    let exec = call.scope.manifests.platform().words.exec;
    CallError::refused(
        program,
        format!("it would reach a Redis outside the scenario; write `{exec} {program}`"),
    )
}

async fn run_kubectl(call: &mut ToolCall, words: &[String]) -> Result<(), CallError> {
    let (verb, args) = parse(words)?;
    for selector in args.values("selector") {
        call.check_selector(selector)?;
    }
    dispatch(&verb, call, args).await
}

/// A flag for which we support only some of the values that the real `kubectl` accepts.
struct RestrictedFlag {
    verb: &'static str,
    flag: &'static str,
    values: &'static [&'static str],
}

const RESTRICTED_FLAGS: [RestrictedFlag; 7] = [
    RestrictedFlag { verb: "create", flag: "dry-run", values: &["client", "none"] },
    RestrictedFlag { verb: "delete", flag: "cascade", values: &["background"] },
    RestrictedFlag { verb: "delete", flag: "output", values: &["name"] },
    RestrictedFlag { verb: "patch", flag: "type", values: &["merge", "strategic"] },
    RestrictedFlag { verb: "patch", flag: "output", values: &["name"] },
    RestrictedFlag { verb: "run", flag: "restart", values: &["Always", "OnFailure", "Never"] },
    RestrictedFlag { verb: "wait", flag: "output", values: &["name"] },
];

/// Parses the command line of `kubectl` into its verb and arguments. Fails if the command line
/// alone shows that the call is unsupported.
fn parse(words: &[String]) -> Result<(String, Args), CallError> {
    let (verb, rest) = flags::split_verb(words)?;
    let Some((_, verb_flags)) = VERBS.iter().find(|(name, _)| *name == verb) else {
        return Err(unknown_verb(&verb));
    };
    let args = Args::parse(&verb, &rest, verb_flags)?;

    args.refuse_foreign_clusters()?;
    for restricted in RESTRICTED_FLAGS {
        if restricted.verb == verb {
            args.require_one_of(restricted.flag, restricted.values)?;
        }
    }

    if verb == "rollout"
        && let Some(subcommand) = args.positional.first()
    {
        rollout::require_subcommand(subcommand)?;
    }
    // The format is parsed here only to fail if it is not supported.
    if verb == "get" {
        print::OutputFormat::parse(args.value("output"))?;
    }
    Ok((verb, args))
}

/// Checks a `kubectl` command of a script without running it. Returns the reason if the built-in
/// `kubectl` does not support it.
///
/// An argument with a shell variable, as in `kubectl $VERB`, is not reported, because its value is
/// unknown.
pub(super) fn refusal_by_kubectl(words: &[String]) -> Option<String> {
    match parse(words) {
        Err(CallError::Unsupported { what, instead }) if !what.contains('$') => {
            Some(format!("{what} is not supported by the built-in kubectl; {instead}"))
        }
        _ => None,
    }
}

/// Whether the verb in these arguments from a script contains a shell variable.
pub(super) fn has_variable_verb(words: &[String]) -> bool {
    flags::split_verb(words).is_ok_and(|(verb, _)| verb.contains('$'))
}

fn unknown_verb(verb: &str) -> CallError {
    let known: Vec<_> = VERBS.iter().map(|(name, _)| *name).collect();
    CallError::Unsupported {
        what: format!("kubectl {verb}"),
        instead: format!("it maps {}", known.join(", ")),
    }
}
