//! What our `kubectl` and the other built-in tools can do: one file a verb; each says and prints
//! what the real one would.
//!
//! A verb works on `trait Target` only, so it is the same on every target.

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
    manifest::{Object, ObjectKey, Workload},
    targets::{Applied, ContainerRef, Target},
};
pub(super) use docker::refusal as refusal_by_docker;
use flags::Args;
pub(super) use halt::Halt;
use std::{collections::BTreeMap, path::PathBuf, sync::Arc};
use tokio::sync::mpsc;

/// The containers that a call has stopped, and those that it has started after that.
#[derive(Clone, Debug, Default)]
pub(crate) struct Lifecycle {
    pub(crate) stopped: Vec<ContainerRef>,
    pub(crate) started: Vec<ContainerRef>,
    /// The Compose services in whose containers it has run a command.
    pub(crate) entered: Vec<ObjectKey>,
}

/// One call of `kubectl`: where it works, where it was called, and its three streams.
pub(super) struct Call {
    /// What carries it out.
    pub(super) target: Arc<dyn Target>,
    /// Relative paths mean this directory.
    pub(super) cwd: PathBuf,
    /// What new files must not permit.
    pub(super) umask: u32,
    /// The caller's environment.
    pub(super) variables: BTreeMap<String, String>,
    /// To the caller: standard output, standard error, or that standard input is wanted.
    pub(super) said: mpsc::Sender<(Tag, Vec<u8>)>,
    /// Pieces of standard input; an empty one, or the channel's end, is its end.
    pub(super) input: mpsc::Receiver<Vec<u8>>,
    /// What applying objects has come to.
    pub(super) applied: Applied,
    pub(super) lifecycle: Lifecycle,
    pub(super) scope: Scope,
}

impl Call {
    /// Refuses workloads that the config file does not let start.
    fn may_start(&self, objects: &[Object]) -> Result<(), Halt> {
        match objects.iter().find(|object| self.scope.not_started.contains(&object.key())) {
            Some(object) => Err(Halt::Refused(not_under_start(&object.subject()))),
            None => Ok(()),
        }
    }

    /// Refuses a label selector that means only such workloads: the command would succeed and do
    /// nothing.
    fn may_select(&self, selector: &str) -> Result<(), Halt> {
        let selector = selector::Selector::labels(selector)?;
        let is_selected = |workload: &Workload<'_>| {
            workload.object.json.pointer(workload.template).is_some_and(|pod| selector.takes(pod))
        };
        let selected = self.scope.set.workloads().filter(is_selected);
        let selected: Vec<Object> = selected.map(|workload| workload.object.clone()).collect();
        self.without_not_started(selected).map(drop)
    }

    /// The objects without such workloads. It refuses them if no other workload is among the
    /// objects.
    fn without_not_started(&self, objects: Vec<Object>) -> Result<Vec<Object>, Halt> {
        let (left_out, rest): (Vec<Object>, Vec<Object>) =
            objects.into_iter().partition(|object| self.scope.not_started.contains(&object.key()));
        if !rest.iter().any(Object::starts_pods) {
            self.may_start(&left_out)?;
        }
        Ok(rest)
    }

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

    /// All of standard input, which is read only now.
    async fn all_input(&mut self) -> Result<Vec<u8>, Halt> {
        self.say(Tag::WantInput, Vec::new()).await?;
        let mut all = Vec::new();
        while let Some(piece) = self.input.recv().await.filter(|piece| !piece.is_empty()) {
            all.extend(piece);
        }
        Ok(all)
    }
}

/// The verbs: name, what it does, and its own flags, written as those of every verb.
macro_rules! verbs {
    ($($name:literal => $run:path, $flags:literal;)+) => {
        /// Every verb with its flags.
        const VERBS: &[(&str, &str)] = &[$(($name, $flags)),+];

        async fn dispatch(verb: &str, call: &mut Call, args: Args) -> Result<(), Halt> {
            match verb {
                $($name => $run(call, args).await,)+
                other => Err(unknown(other)),
            }
        }
    };
}

verbs! {
    "get" => get::run,
        "output|o= selector|l= field-selector= all-namespaces|A no-headers show-labels ignore-not-found sort-by=";
    "describe" => describe::run, "selector|l= all-namespaces|A show-events";
    "exec" => exec::run, "stdin|i tty|t container|c= quiet|q";
    "cp" => cp::run, "container|c= no-preserve retries=";
    "logs" => logs::run, "previous|p container|c= tail= selector|l= all-containers prefix";
    "wait" => wait::run, "for= timeout= selector|l= field-selector= all all-namespaces|A output|o=";
    "delete" => delete::run,
        "selector|l= field-selector= all all-namespaces|A wait force now grace-period= timeout= cascade= ignore-not-found \
         filename|f= kustomize|k= output|o=";
    "scale" => scale::run, "replicas= current-replicas= selector|l= all timeout=";
    "rollout" => rollout::run, "timeout= watch|w selector|l=";
    "patch" => patch::run, "patch|p= patch-file= type= output|o=";
    "apply" => apply::run, "filename|f= kustomize|k= recursive|R server-side force-conflicts field-manager=";
    "create" => create::run,
        "filename|f= output|o= dry-run recursive|R from-literal= from-file= from-env-file= type= cert= key= image= replicas= port= \
         append-hash from=";
    "run" => run_pod::run,
        "image= rm stdin|i tty|t attach quiet|q command restart= env= labels|l= port= image-pull-policy= pod-running-timeout=";
    "label" => patch::label, "overwrite selector|l= all all-namespaces|A";
    "annotate" => patch::annotate, "overwrite selector|l= all all-namespaces|A";
    "kustomize" => create::hand_on, "enable-helm load-restrictor= output|o=";
}

/// Runs one call on the scenario, or refuses it.
pub(super) async fn carry_out(
    call: &mut Call,
    program: &str,
    words: &[String],
) -> Result<(), Halt> {
    match Tool::named(program) {
        Some(Tool::Kubectl) => kubectl(call, words).await,
        Some(Tool::Docker) => docker::carry_out(call, false, words).await,
        Some(Tool::Compose) => docker::carry_out(call, true, words).await,
        Some(Tool::Helm) => helm::run(call, words).await,
        Some(Tool::Sudo) => {
            let flags = words
                .iter()
                .take_while(|word| ["-E", "-H", "-n", "--"].contains(&word.as_str()))
                .count();
            match words[flags..].split_first().filter(|(tool, _)| Tool::named(tool).is_some()) {
                Some((tool, words)) => Box::pin(carry_out(call, tool, words)).await,
                None => Err(Halt::refused(
                    program,
                    "it would act on this machine; use it only before `docker` or `kubectl`",
                )),
            }
        }
        Some(Tool::RedisClient) if words == ["--version"] => {
            call.line(format!("{program} of redis-conformance")).await
        }
        Some(Tool::RedisClient) => {
            let is_compose = call.scope.set.objects.iter().any(Object::is_of_compose);
            let exec =
                if is_compose { "docker compose exec SERVICE" } else { "kubectl exec POD --" };
            Err(Halt::refused(
                program,
                format!("it would reach a Redis outside the scenario; write `{exec} {program}`"),
            ))
        }
        Some(Tool::Outside) | None => {
            let remedy =
                "if you mean that, use the step `the command \"…\" is run on this machine`";
            Err(Halt::refused(program, format!("it would act outside the scenario; {remedy}")))
        }
    }
}

async fn kubectl(call: &mut Call, words: &[String]) -> Result<(), Halt> {
    let (verb, args) = parse(words)?;
    args.all("selector").try_for_each(|selector| call.may_select(selector))?;
    dispatch(&verb, call, args).await
}

/// The flags of a verb that take only some of their values.
const CHOICES: [(&str, &str, &[&str]); 7] = [
    ("create", "dry-run", &["client", "none"]),
    ("delete", "cascade", &["background"]),
    ("delete", "output", &["name"]),
    ("patch", "type", &["merge", "strategic"]),
    ("patch", "output", &["name"]),
    ("run", "restart", &["Always", "OnFailure", "Never"]),
    ("wait", "output", &["name"]),
];

/// Reads a call of `kubectl`, and refuses what its words show to be unsupported.
fn parse(words: &[String]) -> Result<(String, Args), Halt> {
    let (verb, rest) = flags::split_verb(words)?;
    let (_, flags) = VERBS.iter().find(|(name, _)| *name == verb).ok_or_else(|| unknown(&verb))?;
    let args = Args::parse(&verb, &rest, flags)?;
    args.refuse_foreign_clusters()?;
    for (_, flag, values) in CHOICES.iter().filter(|(name, ..)| *name == verb) {
        args.only(flag, values)?;
    }
    match (verb.as_str(), args.words.first()) {
        ("rollout", Some(subcommand)) => rollout::require_subcommand(subcommand)?,
        ("get", _) => print::Form::parse(args.one("output")).map(drop)?,
        _ => {}
    }
    Ok((verb, args))
}

/// Why `kubectl` would refuse these words of a script. A word with a variable may stand for
/// anything.
pub(super) fn unsupported(words: &[String]) -> Option<String> {
    match parse(words) {
        Err(Halt::NotCarriedOut { what, instead }) if !what.contains('$') => {
            Some(format!("{what} is not supported by the built-in kubectl; {instead}"))
        }
        _ => None,
    }
}

pub(super) fn has_variable_verb(words: &[String]) -> bool {
    flags::split_verb(words).is_ok_and(|(verb, _)| verb.contains('$'))
}

fn unknown(verb: &str) -> Halt {
    let known: Vec<_> = VERBS.iter().map(|(name, _)| *name).collect();
    Halt::NotCarriedOut {
        what: format!("kubectl {verb}"),
        instead: format!("it maps {}", known.join(", ")),
    }
}
