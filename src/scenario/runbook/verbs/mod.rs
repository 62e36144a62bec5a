//! Implements the verbs of the built-in `kubectl` and the other built-in tools, one verb per file.
//!
//! Each verb prints what the real tool would print. A verb uses only the `Target` trait, so it
//! behaves the same on every target.

mod access;
mod age;
mod apply;
mod cp;
mod create;
mod delete;
mod describe;
mod docker;
mod duration;
mod exec;
mod flags;
mod get;
mod halt;
mod helm;
mod jsonpath;
mod kinds;
mod logs;
#[cfg(test)]
pub(super) mod manual;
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

use super::{scope::Scope, tools::Tool, wire::Tag};
use crate::{
    config_file::not_under_start,
    manifest::{Object, ObjectKey},
    targets::{Applied, ContainerRef, Target},
};
pub(super) use docker::refusal as refusal_by_docker;
use flags::Args;
pub(super) use halt::Halt;
use std::{collections::BTreeMap, path::PathBuf, sync::Arc};
use tokio::sync::mpsc;

/// The effects of a call on containers.
#[derive(Clone, Debug, Default)]
pub(crate) struct Lifecycle {
    pub(crate) stopped: Vec<ContainerRef>,
    /// The containers that the call started after it stopped the others.
    pub(crate) started: Vec<ContainerRef>,
    /// The Compose services in whose containers the call ran a command.
    pub(crate) entered: Vec<ObjectKey>,
}

/// A call of a built-in tool in progress: its target, the caller's context, and its streams.
pub(super) struct Call {
    pub(super) target: Arc<dyn Target>,
    /// The caller's working directory, against which relative paths are resolved.
    pub(super) cwd: PathBuf,
    /// The caller's umask, which applies to the files that the call creates.
    pub(super) umask: u32,
    /// The caller's environment.
    pub(super) variables: BTreeMap<String, String>,
    /// Frames for the caller: standard output, standard error, or a request for standard input.
    pub(super) said: mpsc::Sender<(Tag, Vec<u8>)>,
    /// Chunks of standard input. The input ends with an empty chunk or when the channel closes.
    pub(super) input: mpsc::Receiver<Vec<u8>>,
    /// The target's report on the objects that the call applied.
    pub(super) applied: Applied,
    pub(super) lifecycle: Lifecycle,
    pub(super) scope: Scope,
}

impl Call {
    /// Whether the object is a workload that the `start` key of the config file leaves out.
    fn is_excluded(&self, object: &Object) -> bool {
        self.scope.not_started.contains(&object.key())
    }

    /// Fails if one of the objects is an excluded workload.
    fn may_start(&self, objects: &[Object]) -> Result<(), Halt> {
        match objects.iter().find(|object| self.is_excluded(object)) {
            Some(object) => Err(Halt::Refused(not_under_start(&object.subject()))),
            None => Ok(()),
        }
    }

    /// Fails if the label selector matches only excluded workloads. The command would otherwise
    /// succeed and do nothing.
    fn check_selector(&self, selector: &str) -> Result<(), Halt> {
        let selector = selector::Selector::labels(selector)?;

        let mut selected = Vec::new();
        for workload in self.scope.set.workloads() {
            let pod_template = workload.object.json.pointer(workload.template);
            if pod_template.is_some_and(|pod| selector.takes(pod)) {
                selected.push(workload.object.clone());
            }
        }

        self.without_not_started(selected)?;
        Ok(())
    }

    /// Removes the excluded workloads from the objects. Fails if that removes every workload.
    fn without_not_started(&self, objects: Vec<Object>) -> Result<Vec<Object>, Halt> {
        let (excluded, remaining): (Vec<Object>, Vec<Object>) =
            objects.into_iter().partition(|object| self.is_excluded(object));
        if !remaining.iter().any(Object::starts_pods) {
            self.may_start(&excluded)?;
        }
        Ok(remaining)
    }

    /// Sends a frame to the caller.
    async fn say(&self, tag: Tag, bytes: Vec<u8>) -> Result<(), Halt> {
        self.said.send((tag, bytes)).await.map_err(|_| Halt::Unheard)
    }

    /// Writes to standard output.
    async fn out(&self, text: impl Into<Vec<u8>>) -> Result<(), Halt> {
        self.say(Tag::Out, text.into()).await
    }

    /// Writes a line to standard output.
    async fn line(&self, text: impl Into<String>) -> Result<(), Halt> {
        self.out(text.into() + "\n").await
    }

    /// Writes a line to standard error.
    async fn warn(&self, text: impl Into<String>) -> Result<(), Halt> {
        self.say(Tag::Err, (text.into() + "\n").into_bytes()).await
    }

    /// Asks the caller for its standard input, and reads it to the end.
    async fn all_input(&mut self) -> Result<Vec<u8>, Halt> {
        self.say(Tag::WantInput, Vec::new()).await?;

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
/// flags are written as in [`flags::EVERYWHERE`].
macro_rules! verbs {
    ($($name:literal => $run:path, $flags:literal;)+) => {
        /// Every verb with its flags.
        const VERBS: &[(&str, &str)] = &[$(($name, $flags)),+];

        async fn dispatch(verb: &str, call: &mut Call, args: Args) -> Result<(), Halt> {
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
    "kustomize" => create::hand_on, "enable-helm load-restrictor= output|o=";
}

/// Runs one call of a built-in tool on the scenario, or refuses it.
pub(super) async fn carry_out(
    call: &mut Call,
    program: &str,
    words: &[String],
) -> Result<(), Halt> {
    match Tool::named(program) {
        Some(Tool::Kubectl) => run_kubectl(call, words).await,
        Some(Tool::Docker) => docker::carry_out(call, false, words).await,
        Some(Tool::Compose) => docker::carry_out(call, true, words).await,
        Some(Tool::Helm) => helm::run(call, words).await,
        Some(Tool::Sudo) => match without_sudo_flags(words) {
            [tool, arguments @ ..] if Tool::named(tool).is_some() => {
                Box::pin(carry_out(call, tool, arguments)).await
            }
            _ => Err(Halt::refused(
                program,
                "it would act on this machine; use it only before `docker` or `kubectl`",
            )),
        },
        Some(Tool::RedisClient) if words == ["--version"] => {
            call.line(format!("{program} of redis-conformance")).await
        }
        Some(Tool::RedisClient) => Err(redis_client_refusal(call, program)),
        Some(Tool::Outside) | None => {
            let remedy =
                "if you mean that, use the step `the command \"…\" is run on this machine`";
            Err(Halt::refused(program, format!("it would act outside the scenario; {remedy}")))
        }
    }
}

/// Skips the leading flags of `sudo` that can be ignored.
fn without_sudo_flags(words: &[String]) -> &[String] {
    const IGNORED: [&str; 4] = ["-E", "-H", "-n", "--"];
    let flag_count = words.iter().take_while(|word| IGNORED.contains(&word.as_str())).count();
    &words[flag_count..]
}

fn redis_client_refusal(call: &Call, program: &str) -> Halt {
    let is_compose = call.scope.set.objects.iter().any(Object::is_of_compose);
    let exec = if is_compose { "docker compose exec SERVICE" } else { "kubectl exec POD --" };
    Halt::refused(
        program,
        format!("it would reach a Redis outside the scenario; write `{exec} {program}`"),
    )
}

async fn run_kubectl(call: &mut Call, words: &[String]) -> Result<(), Halt> {
    let (verb, args) = parse(words)?;
    for selector in args.all("selector") {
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
fn parse(words: &[String]) -> Result<(String, Args), Halt> {
    let (verb, rest) = flags::split_verb(words)?;
    let Some((_, verb_flags)) = VERBS.iter().find(|(name, _)| *name == verb) else {
        return Err(unknown_verb(&verb));
    };
    let args = Args::parse(&verb, &rest, verb_flags)?;

    args.refuse_foreign_clusters()?;
    for restricted in RESTRICTED_FLAGS {
        if restricted.verb == verb {
            args.only(restricted.flag, restricted.values)?;
        }
    }

    if verb == "rollout"
        && let Some(subcommand) = args.words.first()
    {
        rollout::require_subcommand(subcommand)?;
    }
    if verb == "get" {
        print::Form::parse(args.one("output"))?;
    }
    Ok((verb, args))
}

/// Returns the reason that the built-in `kubectl` does not support these arguments from a script.
/// An argument with a shell variable is not reported, because its value is unknown.
pub(super) fn unsupported(words: &[String]) -> Option<String> {
    match parse(words) {
        Err(Halt::NotCarriedOut { what, instead }) if !what.contains('$') => {
            Some(format!("{what} is not supported by the built-in kubectl; {instead}"))
        }
        _ => None,
    }
}

/// Whether the verb in these arguments from a script contains a shell variable.
pub(super) fn has_variable_verb(words: &[String]) -> bool {
    flags::split_verb(words).is_ok_and(|(verb, _)| verb.contains('$'))
}

fn unknown_verb(verb: &str) -> Halt {
    let known: Vec<_> = VERBS.iter().map(|(name, _)| *name).collect();
    Halt::NotCarriedOut {
        what: format!("kubectl {verb}"),
        instead: format!("it maps {}", known.join(", ")),
    }
}
