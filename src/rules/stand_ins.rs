//! Finds in logs what the stand-in for an image lacks, and makes the record of it.
//! `base::assumption` decides what follows.

use crate::{
    base::assumption::{Assumption, Kind},
    manifest::{ImageRef, Place, Readable, Source},
    rules::{causes::meant_setting, context::Context},
    survival::{
        observation::Observation,
        view::ProblemKind,
        wordings::{Logged, refused_lines},
    },
    targets::{Applied, image::Programs},
};

/// The programs that may have run in the place of an image.
#[derive(Clone, Copy)]
pub(crate) struct StandIn<'a> {
    image: &'a str,
    /// Its Redis has a version that the tag does not stand for.
    is_other_version: bool,
}

/// What a stand-in lacks.
pub(crate) struct Lack {
    pub(crate) record: Assumption,
    /// The output that shows it.
    line: String,
    remedy: String,
}

impl Lack {
    /// Why the container at this place was not tested, and the remedy.
    pub(crate) fn at(&self, place: &Place) -> String {
        format!("{}: {}, at {place}. {}", self.record.text, self.line, self.remedy)
    }
}

impl From<Lack> for Source {
    fn from(Lack { mut record, remedy, .. }: Lack) -> Self {
        record.text.push_str(", which the image may have");
        Self::assumed(record, remedy)
    }
}

impl<'a> StandIn<'a> {
    /// `None` if the image itself runs.
    pub(crate) fn applied(applied: &Applied, image: &'a str) -> Option<Self> {
        (!applied.pulled.contains(image))
            .then(|| Self { image, is_other_version: applied.other_version(image).is_some() })
    }

    pub(super) fn observed(observation: &Observation, image: &'a str) -> Option<Self> {
        (!observation.pulled.contains(image)).then_some(Self { image, is_other_version: false })
    }

    /// What keeps a container from starting, by the kubelet's error and the end of its log.
    pub(super) fn lacks_to_start(self, error: &str, log: &[String]) -> Option<Lack> {
        let lines = || [error].into_iter().chain(log.iter().map(String::as_str));
        let module = || {
            lines()
                .find(|line| Logged::ModuleNotOpened.is_in(line))
                .map(|line| self.lack("a module", line))
        };
        let command =
            error.contains("no such file or directory").then(|| self.lack("a program", error));
        let build = || {
            lines()
                .find(|line| Logged::NotInBuild.is_in(line))
                .map(|line| self.lack("a build option", line))
        };
        let of_redis = || module().or_else(build).or_else(|| self.lacks_setting(log));
        command
            .or_else(|| self.lacks_program(lines()))
            .or_else(of_redis)
            .or_else(|| self.lacks_library(log))
            .or_else(|| self.of_database(log))
    }

    /// A library of Python or Node that the image would bring.
    fn lacks_library(self, log: &[String]) -> Option<Lack> {
        let errors = ["ModuleNotFoundError", "Error: Cannot find module", "MODULE_NOT_FOUND"];
        let line = log.iter().find(|line| errors.iter().any(|error| line.contains(error)))?;
        if line.contains("'/usr/local/bin/") {
            let remedy = "In a script, `$0` is a link in /usr/local/bin. Its own folder is \
                          `$(dirname \"$(readlink -f \"$0\")\")`.";
            return Some(Lack { remedy: remedy.to_owned(), ..self.lack("a file", line) });
        }
        let remedy = "Put the libraries into the folder of the program, and start it from its \
                      virtual environment if it has one.";
        Some(Lack { remedy: remedy.to_owned(), ..self.lack("a library", line) })
    }

    /// The stand-in for PostgreSQL has another version and fewer extensions, so none of its crashes
    /// says anything about the image.
    fn of_database(self, log: &[String]) -> Option<Lack> {
        Programs::is_postgres(self.image)
            .then(|| self.lack("something that it needs to start", &log.join(" / ")))
    }

    /// A command that a start script does not find. The image may have it at any path.
    pub(crate) fn lacks_program<'l>(self, log: impl IntoIterator<Item = &'l str>) -> Option<Lack> {
        log.into_iter().find_map(|line| {
            self.lacks_tool([line]).or_else(|| Some(self.lack(not_found(line)?, line)))
        })
    }

    /// A command that a probe or a hook does not find. A script at another path must come from the
    /// manifests.
    pub(super) fn lacks_tool<'l>(self, output: impl IntoIterator<Item = &'l str>) -> Option<Lack> {
        output.into_iter().find_map(|line| {
            if self.lacks_shell_feature(line) {
                return Some(self.lack("a shell feature", line));
            }
            let tool =
                not_found(line).filter(|tool| !tool.contains('/') || tool.contains("bin/"))?;
            let is_main_program = line.contains(": executable file not found")
                && ImageRef::parse(self.image).family().is_none();
            let otherwise = if is_main_program {
                format!(
                    "name a program called {tool} under `images:` in the config file. It sees \
                     only its own folder"
                )
            } else {
                format!("install {tool} on this machine")
            };
            Some(Lack {
                remedy: format!("Run with access to the registry, or {otherwise}."),
                ..self.lack(tool, line)
            })
        })
    }

    /// Whether dash, the `sh` of this machine, refuses what the `sh` of the image may take. Dash
    /// has `pipefail` since Debian 13.
    fn lacks_shell_feature(self, line: &str) -> bool {
        let is_of = |systems: &[&str]| systems.iter().any(|name| self.image.contains(name));
        line.contains(": Bad substitution") && is_of(&["alpine", "busybox"])
            || line.contains(": Illegal option -o pipefail")
                && !is_of(&["buster", "bullseye", "bookworm"])
    }

    /// Redis 8 names all settings that it refuses. One typing error among them stops the image too.
    fn lacks_setting(self, log: &[String]) -> Option<Lack> {
        let error = log.iter().find(|line| Logged::UnknownSetting.is_in(line))?;
        let names: Vec<&str> = log
            .iter()
            .flat_map(|line| refused_lines(line))
            .filter_map(|line| line.split([' ', '\'']).next())
            .collect();
        let may_exist = |name: &&str| {
            let is_name = name.chars().all(|letter| letter.is_ascii_lowercase() || letter == '-')
                && name.contains('-');
            let is_plausible = ["primaryauth", "primaryuser", "lookahead"].contains(name)
                || is_name && meant_setting(name).is_none();
            self.is_other_version && is_plausible || ImageRef::parse(self.image).adds_setting(name)
        };
        let first = names.first().filter(|_| names.iter().all(may_exist))?;
        Some(self.lack(&format!("the setting {first}"), error.trim_end_matches(':')))
    }

    fn lack(self, what: &str, line: &str) -> Lack {
        let remedy = "Run with access to the registry, or name a program under `images:` in the \
                      config file."
            .to_owned();
        let record = Assumption::hindering(
            Kind::StandIn,
            self.image,
            format!("the stand-in for {} lacks {what}", self.image),
        );
        Lack { record, line: line.to_owned(), remedy }
    }
}

/// The command that a shell or the container runtime does not find.
fn not_found(line: &str) -> Option<&str> {
    let of_shell = [": not found", ": command not found"]
        .iter()
        .find_map(|end| line.trim_end().strip_suffix(end));
    let before = of_shell.or_else(|| Some(line.split_once(": executable file not found")?.0))?;
    Some(before.rsplit(' ').next()?.trim_matches('"'))
}

/// How a symptom is known.
pub(super) fn source(context: &Context<'_>) -> Source {
    let lack =
        tool_of_probe(context).or_else(|| data_format(context)).or_else(|| protected_mode(context));
    lack.map(Source::from).or_else(|| plugin_policy(context)).unwrap_or(Source::Observed)
}

/// The server refuses other hosts, and that of the image may not: before Redis 7 a `bind` admits
/// them, and a vendor has its own default.
fn protected_mode(context: &Context<'_>) -> Option<Lack> {
    let problem = context.problem_of(&[ProblemKind::Protected])?;
    let server = context.server();
    let may_bind =
        server.config.setting("bind").is_some() || server.config.unknown("bind").is_some();
    let is_open_by_bind = server.id.image.major().is_some_and(|major| major < 7) && may_bind;
    let is_left_to_vendor =
        !server.id.image.is_official() && !context.facts.may_set(server, &["protected-mode"]);
    if !is_open_by_bind && !is_left_to_vendor {
        return None;
    }

    let image = context.facts.container(server)?.json["image"].as_str()?;
    Some(
        StandIn::observed(context.observation, image)?
            .lack("an exception from protected mode", &problem.text),
    )
}

/// The servers never reached each other, and a policy that the run does not enforce may allow that.
fn plugin_policy(context: &Context<'_>) -> Option<Source> {
    use ProblemKind::{
        ClusterSplit, NoMaster, ReplicaNotSynced, SentinelWithoutMaster, SentinelWithoutPeers,
        SeveralMasters,
    };
    let why = context
        .facts
        .usage
        .unknown_policy
        .as_ref()
        .filter(|_| !context.observation.before.problems.is_empty())?;
    let is_apart = context.is(&[
        ClusterSplit,
        NoMaster,
        ReplicaNotSynced,
        SentinelWithoutMaster,
        SentinelWithoutPeers,
        SeveralMasters,
    ]);
    let may_wait_for_a_peer = context.is(&[ProblemKind::NotReady]) && context.facts.is_replicated();
    let lacks_dns =
        context.crash().is_some_and(|crash| Logged::UnresolvedMaster.is_in(&crash.text));
    let record = Assumption::hindering(
        Kind::Ignored,
        "a policy",
        format!("a NetworkPolicy isolates Redis, and {why}"),
    );
    let remedy = "Pass a NetworkPolicy that allows the same traffic with `--with FILE`.";
    (is_apart || may_wait_for_a_peer || lacks_dns).then(|| Source::assumed(record, remedy))
}

/// A tool that a probe or a hook of the server that is down does not find.
fn tool_of_probe(context: &Context<'_>) -> Option<Lack> {
    context.problem_of(&[ProblemKind::Crash, ProblemKind::NotReady])?;
    let was_stopped =
        |(reason, code): &(String, _)| reason != "OOMKilled" && matches!(code, 0 | 137 | 143);
    let member =
        context.member().filter(|member| member.last_exit.as_ref().is_none_or(was_stopped))?;
    let image = context.facts.container(context.server())?.json["image"].as_str()?;
    let warnings =
        context.observation.warnings.iter().filter(|warning| warning.object == member.pod);
    StandIn::observed(context.observation, image)?
        .lacks_tool(warnings.flat_map(|warning| warning.message.lines()))
}

/// The new Redis refuses files that its image reads, as Redis 7.0 does in the place of `redis:7`.
fn data_format(context: &Context<'_>) -> Option<Lack> {
    let [old, new] = &context.observation.upgrade.as_ref()?.images;
    let line = context.logs().find_map(|log| log.find(Logged::UnreadableFormat))?;
    let is_readable =
        ImageRef::parse(new).reads_files_of(&ImageRef::parse(old)) == Some(Readable::Yes);
    Some(
        StandIn::observed(context.observation, new)
            .filter(|_| is_readable)?
            .lack("support for these files", line),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[rstest::rstest]
    #[case("redis:alpine", "/ping.sh: 2: set: Illegal option -o pipefail", true)]
    #[case("busybox:1.36", "sh: 1: Bad substitution", true)]
    #[case("redis:7-bookworm", "/ping.sh: 2: set: Illegal option -o pipefail", false)]
    #[case("redis:alpine", "/ping.sh: 2: set: Illegal option -o typo", false)]
    #[case("valkey/valkey:8.1.4", "/init.sh: 2: set: Illegal option -o pipefail", true)]
    #[case("valkey/valkey:8.1.4", "sh: 1: Bad substitution", false)]
    fn dash_does_not_stand_for_another_shell(
        #[case] image: &str,
        #[case] line: &str,
        #[case] lacks: bool,
    ) {
        let stand_in = StandIn { image, is_other_version: false };
        assert_eq!(stand_in.lacks_tool([line]).is_some(), lacks);
    }

    #[rstest::rstest]
    #[case::another_version("redis:8.4", true, &["new-setting"], true)]
    #[case::the_same_version("redis:8.2", false, &["new-setting"], false)]
    #[case::a_typing_error("redis:8.4", true, &["maxmemory-polcy"], false)]
    #[case::a_typing_error_too("redis:8.4", true, &["new-setting", "maxmemory-polcy"], false)]
    #[case::a_later_version_of_the_tag("redis:7", false, &["hide-user-data-from-log"], true)]
    #[case::a_later_tag("redis:7.0", false, &["hide-user-data-from-log"], false)]
    #[case::of_a_bundled_module("redis:8.2", false, &["search-timeout"], true)]
    #[case::without_that_module("redis:7", false, &["search-timeout"], false)]
    fn the_image_may_know_a_refused_setting(
        #[case] image: &str,
        #[case] is_other_version: bool,
        #[case] names: &[&str],
        #[case] expected: bool,
        #[values(
            "Bad directive or wrong number of arguments",
            "Unresolved Configuration(s) Detected:"
        )]
        error: &str,
    ) {
        let log: Vec<String> =
            names.iter().map(|name| format!(">>> '{name} 1'")).chain([error.to_owned()]).collect();
        assert_eq!(
            StandIn { image, is_other_version }.lacks_to_start("", &log).is_some(),
            expected
        );
    }

    #[rstest::rstest]
    #[case("express", "Put the libraries")]
    #[case("/usr/local/bin/src/index.js", "readlink -f")]
    fn a_missing_module_of_node_is_named(#[case] module: &str, #[case] remedy: &str) {
        let error = format!("Error: Cannot find module '{module}'");
        let trace = "    at Module._load (node:internal/modules/cjs/loader:1038:27)\n".repeat(20);
        let log = format!(
            "{error}\n{trace}  code: 'MODULE_NOT_FOUND',\n  requireStack: []\n}}\n\nNode.js \
             v20.20.2\n"
        );
        let stand_in = StandIn { image: "shop:1", is_other_version: false };
        let lack = stand_in.lacks_to_start("", &crate::rules::crash::end_of(&log)).expect("a lack");
        assert_eq!(lack.line, error);
        assert!(lack.remedy.contains(remedy), "{}", lack.remedy);
    }

    #[test]
    fn the_image_may_be_built_with_another_allocator() {
        let log = [
            ">>> 'activedefrag yes'",
            "Active defragmentation cannot be enabled: it requires a Redis server compiled with",
        ]
        .map(Into::into);
        assert!(
            StandIn { image: "redis:7", is_other_version: false }
                .lacks_to_start("", &log)
                .is_some()
        );
    }
}
