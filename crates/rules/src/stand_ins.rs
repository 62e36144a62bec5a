//! Recognises failures that come from the stand-in for an image, and not from the manifests.
//!
//! A stand-in may lack a tool, a module or a setting that the image has. This file finds such a
//! *gap* in logs and records it as an assumption. `base::assumption` decides whether the failure
//! then counts as "not tested".

use crate::{causes::meant_setting, context::SymptomContext, line_ends};
use redis_conformance_base::{
    assumption::{Assumption, AssumptionKind},
    image::{FileCompatibility, ImageRef},
};
use redis_conformance_manifest::{FactSource, Place};
use redis_conformance_observation::{
    observation::EventObservation,
    view::{Member, ProblemKind},
    wordings::{Logged, refused_lines},
};
use redis_conformance_target::Applied;

/// The exit codes of a process that was stopped: by a graceful exit, by SIGKILL and by SIGTERM.
const STOP_EXIT_CODES: [i32; 3] = [0, 137, 143];

/// The programs that may have run in the place of an image.
#[derive(Clone, Copy)]
pub struct ImageStandIn<'a> {
    image: &'a str,
    /// Whether the stand-in's Redis has a version that the image's tag does not stand for.
    is_other_version: bool,
}

/// Something that a stand-in lacks, and that the real image may have.
pub struct StandInGap {
    /// The gap as a difference between this run and production.
    pub assumption: Assumption,
    /// The line of output that shows what is missing.
    line: String,
    /// The sentences that tell the user how to get the container tested.
    remedy: String,
}

impl StandInGap {
    /// Returns a message that says why the container at this location was not tested, and what to
    /// do about it.
    pub fn message_at(&self, place: &Place) -> String {
        format!("{}: {}, at {place}. {}", self.assumption.text, self.line, self.remedy)
    }
}

impl From<StandInGap> for FactSource {
    fn from(gap: StandInGap) -> Self {
        let mut assumption = gap.assumption;
        assumption.text.push_str(", which the image may have");
        Self::assumed(assumption, gap.remedy)
    }
}

impl<'a> ImageStandIn<'a> {
    /// Returns the stand-in for an image of applied manifests, or `None` if the image itself runs.
    pub fn for_applied_image(applied: &Applied, image: &'a str) -> Option<Self> {
        if applied.pulled.contains(image) {
            return None;
        }
        Some(Self { image, is_other_version: applied.other_version(image).is_some() })
    }

    /// Returns the stand-in for an image of an observed run, or `None` if the image itself ran.
    pub(super) fn for_observed_image(
        observation: &EventObservation,
        image: &'a str,
    ) -> Option<Self> {
        if observation.pulled.contains(image) {
            return None;
        }
        Some(Self { image, is_other_version: false })
    }

    /// Finds what the stand-in lacks to start a container, from the kubelet's error and the end of
    /// the container's log.
    pub(super) fn find_start_gap(self, error: &str, log: &[String]) -> Option<StandInGap> {
        if error.contains("no such file or directory") {
            return Some(self.gap("a program", error));
        }

        let mut lines = vec![error];
        lines.extend(log.iter().map(String::as_str));
        if let Some(gap) = self.find_missing_start_command(lines.iter().copied()) {
            return Some(gap);
        }
        if let Some(line) = lines.iter().find(|line| Logged::ModuleNotOpened.is_in(line)) {
            return Some(self.gap("a module", line));
        }
        if let Some(line) = lines.iter().find(|line| Logged::NotInBuild.is_in(line)) {
            return Some(self.gap("a build option", line));
        }

        self.find_missing_setting(log)
            .or_else(|| self.find_missing_library(log))
            .or_else(|| self.find_postgres_gap(log))
    }

    /// Finds a missing Python or Node library that the image would bring.
    fn find_missing_library(self, log: &[String]) -> Option<StandInGap> {
        let errors = ["ModuleNotFoundError", "Error: Cannot find module", "MODULE_NOT_FOUND"];
        let line = log.iter().find(|line| errors.iter().any(|error| line.contains(error)))?;

        // A script has looked for a file beside `$0`. In a stand-in, `$0` is only a link in that
        // folder, so the file is not there.
        if line.contains("'/usr/local/bin/") {
            let remedy = "In a script, `$0` is a link in /usr/local/bin. Its own folder is \
                          `$(dirname \"$(readlink -f \"$0\")\")`.";
            return Some(StandInGap { remedy: remedy.to_owned(), ..self.gap("a file", line) });
        }

        let remedy = "Put the libraries into the folder of the program, and start it from its \
                      virtual environment if it has one.";
        Some(StandInGap { remedy: remedy.to_owned(), ..self.gap("a library", line) })
    }

    /// Blames every crash of PostgreSQL on the stand-in. The stand-in has another version and fewer
    /// extensions, so none of its crashes says anything about the image.
    fn find_postgres_gap(self, log: &[String]) -> Option<StandInGap> {
        if !ImageRef::parse(self.image).is_postgres() {
            return None;
        }
        Some(self.gap("something that it needs to start", &log.join(" / ")))
    }

    /// Finds a command that a start script could not find, whatever its path is: the image may have
    /// even `/opt/vendor/run.sh`. [`Self::find_missing_tool`] is stricter.
    pub fn find_missing_start_command<'l>(
        self,
        log: impl IntoIterator<Item = &'l str>,
    ) -> Option<StandInGap> {
        for line in log {
            if let Some(gap) = self.find_missing_tool([line]) {
                return Some(gap);
            }
            if let Some(command) = missing_command(line) {
                return Some(self.gap(command, line));
            }
        }
        None
    }

    /// Finds a command or a shell feature that a probe or a hook could not use. A command counts
    /// only if it has no path (`curl`) or is in a `bin` folder. A script such as `/health/ping.sh`
    /// must come from the manifests, so its absence is their fault.
    pub(super) fn find_missing_tool<'l>(
        self,
        output: impl IntoIterator<Item = &'l str>,
    ) -> Option<StandInGap> {
        for line in output {
            if self.lacks_shell_feature(line) {
                return Some(self.gap("a shell feature", line));
            }
            if let Some(tool) = missing_command(line)
                && (!tool.contains('/') || tool.contains("bin/"))
            {
                let remedy = self.remedy_for_tool(tool, line);
                return Some(StandInGap { remedy, ..self.gap(tool, line) });
            }
        }
        None
    }

    fn remedy_for_tool(self, tool: &str, line: &str) -> String {
        // The container runtime, and not a shell, reports the container's own command in these
        // words. An image has a family only if it comes from a known vendor of Redis.
        let is_main_program = line.contains(": executable file not found")
            && ImageRef::parse(self.image).family().is_none();
        let alternative = if is_main_program {
            format!(
                "name a program called {tool} under `images:` in the config file. It sees only \
                 its own folder"
            )
        } else {
            format!("install {tool} on this machine")
        };
        format!("Run with access to the registry, or {alternative}.")
    }

    /// Whether dash, the `sh` of this machine, refuses something that the image's `sh` may accept.
    fn lacks_shell_feature(self, line: &str) -> bool {
        let is_based_on = |systems: &[&str]| systems.iter().any(|name| self.image.contains(name));
        // The `sh` of BusyBox accepts forms such as `${NAME:0:3}`, and dash does not.
        let lacks_substitution =
            line.contains(": Bad substitution") && is_based_on(&["alpine", "busybox"]);
        // Dash has `pipefail` only since Debian 13, so an image of an older Debian fails too.
        let is_older_debian = is_based_on(&["buster", "bullseye", "bookworm"]);
        let lacks_pipefail = line.contains(": Illegal option -o pipefail") && !is_older_debian;
        lacks_substitution || lacks_pipefail
    }

    /// Finds a setting that the stand-in refuses, and that the image's Redis may know.
    fn find_missing_setting(self, log: &[String]) -> Option<StandInGap> {
        let error_line = log.iter().find(|line| Logged::UnknownSetting.is_in(line))?;
        let refused_names: Vec<&str> = log
            .iter()
            .flat_map(|line| refused_lines(line))
            .filter_map(|line| line.split([' ', '\'']).next())
            .collect();
        let first_name = refused_names.first()?;

        // Redis 8 names all settings that it refuses. If one of them is a typo, the real image
        // would not start either.
        if !refused_names.iter().all(|name| self.image_may_know(name)) {
            return None;
        }
        Some(self.gap(&format!("the setting {first_name}"), error_line.trim_end_matches(':')))
    }

    /// Whether the Redis in the real image may accept a setting that the stand-in refuses.
    fn image_may_know(self, setting: &str) -> bool {
        let image = ImageRef::parse(self.image);
        let may_be_other_version = self.is_other_version || image.may_have_unlisted_settings();
        (may_be_other_version && is_plausible_setting(setting))
            || image.may_have_setting_after_oldest_version(setting)
    }

    /// Returns the gap that the stand-in lacks `missing`, as the log line `line` shows. The gap has
    /// the usual remedy.
    fn gap(self, missing: &str, line: &str) -> StandInGap {
        let remedy = "Run with access to the registry, or name a program under `images:` in the \
                      config file.";
        let text = format!("the stand-in for {} lacks {missing}", self.image);
        let assumption = Assumption::hindering(AssumptionKind::StandIn, self.image, text);
        StandInGap { assumption, line: line.to_owned(), remedy: remedy.to_owned() }
    }
}

/// Whether a name looks like a real setting of some version, and not like a typo.
fn is_plausible_setting(name: &str) -> bool {
    // These are real settings, although they lack the usual hyphen.
    if ["primaryauth", "primaryuser", "lookahead"].contains(&name) {
        return true;
    }

    let has_usual_form = name.contains('-')
        && name.chars().all(|letter| letter.is_ascii_lowercase() || letter == '-');
    // `meant_setting` returns the common setting of which the name is a misspelling.
    has_usual_form && meant_setting(name).is_none()
}

/// Returns the command that a shell or the container runtime reports as not found in this line,
/// such as `curl` in `sh: 1: curl: not found`.
fn missing_command(line: &str) -> Option<&str> {
    // No image has such a command.
    if line_ends::misses_command_with_carriage_return(line) {
        return None;
    }

    let shell_error = [": not found", ": command not found"]
        .iter()
        .find_map(|suffix| line.trim_end().strip_suffix(suffix));
    let before_error = match shell_error {
        Some(before) => before,
        None => line.split_once(": executable file not found")?.0,
    };

    let last_word = before_error.rsplit(' ').next()?;
    Some(last_word.trim_matches('"'))
}

/// Returns how certain it is that a symptom (something that went wrong in a run) also occurs in
/// production. It counts as observed, unless it may come from a stand-in or from a network policy
/// that the run does not enforce.
pub(super) fn symptom_source(context: &SymptomContext<'_>) -> FactSource {
    let gap = missing_probe_tool(context)
        .or_else(|| unsupported_data_format(context))
        .or_else(|| stricter_protected_mode(context));
    match gap {
        Some(gap) => FactSource::from(gap),
        None => unenforced_policy(context).unwrap_or(FactSource::Observed),
    }
}

/// Detects a stand-in whose protected mode refuses other hosts, where the real image may admit
/// them. That happens in two cases: the image has a Redis before 7, in which a `bind` setting lifts
/// protected mode, or it is a vendor's image, which has its own default.
fn stricter_protected_mode(context: &SymptomContext<'_>) -> Option<StandInGap> {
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
    let stand_in = ImageStandIn::for_observed_image(context.observation, image)?;
    Some(stand_in.gap("an exception from protected mode", &problem.text))
}

/// Detects servers that never reached each other, although a policy that the run does not enforce
/// may allow their traffic.
fn unenforced_policy(context: &SymptomContext<'_>) -> Option<FactSource> {
    let why_unknown = context.facts.usage.unknown_policy.as_ref()?;
    // If the servers reached each other before the fault, no policy is in their way.
    let was_healthy = context.observation.before.problems.is_empty();
    if was_healthy {
        return None;
    }

    let servers_are_apart = context.has_problem(&[
        ProblemKind::ClusterSplit,
        ProblemKind::NoMaster,
        ProblemKind::ReplicaNotSynced,
        ProblemKind::SentinelWithoutMaster,
        ProblemKind::SentinelWithoutPeers,
        ProblemKind::SeveralMasters,
    ]);
    let may_wait_for_a_peer =
        context.has_problem(&[ProblemKind::NotReady]) && context.facts.is_replicated();
    let lacks_dns =
        context.crash().is_some_and(|crash| Logged::UnresolvedMaster.is_in(&crash.text));
    let may_be_blocked = servers_are_apart || may_wait_for_a_peer || lacks_dns;
    if !may_be_blocked {
        return None;
    }

    let text = format!("a NetworkPolicy isolates Redis, and {why_unknown}");
    let assumption = Assumption::hindering(AssumptionKind::Ignored, "a policy", text);
    let remedy = "Pass a NetworkPolicy that allows the same traffic with `--with FILE`.";
    Some(FactSource::assumed(assumption, remedy))
}

/// Detects a server that is down because its probe or hook does not find a tool.
fn missing_probe_tool(context: &SymptomContext<'_>) -> Option<StandInGap> {
    if !context.has_problem(&[ProblemKind::Crash, ProblemKind::NotReady]) {
        return None;
    }
    let member = context.affected_member()?;
    // A failing probe makes the kubelet stop the container. A crash has some other cause.
    if failed_by_itself(member) || line_ends::breaks_a_handler(context.facts, context.server()) {
        return None;
    }

    let image = context.facts.container(context.server())?.json["image"].as_str()?;
    let stand_in = ImageStandIn::for_observed_image(context.observation, image)?;
    let warnings =
        context.observation.warnings.iter().filter(|warning| warning.object == member.pod);
    stand_in.find_missing_tool(warnings.flat_map(|warning| warning.message.lines()))
}

/// Whether a Redis or Sentinel container last ended in an error or out of memory, rather than being
/// stopped.
fn failed_by_itself(member: &Member) -> bool {
    let Some((reason, exit_code)) = &member.last_exit else { return false };
    reason == "OOMKilled" || !STOP_EXIT_CODES.contains(exit_code)
}

/// Detects a stand-in that refuses data files after an upgrade, although the new image reads them.
/// That happens, for example, when a local Redis 7.0 stands in for `redis:7`.
fn unsupported_data_format(context: &SymptomContext<'_>) -> Option<StandInGap> {
    let [old_image, new_image] = &context.observation.upgrade.as_ref()?.images;
    let line = context.logs().find_map(|log| log.find(Logged::UnreadableFormat))?;
    let compatibility = ImageRef::parse(new_image).reads_files_of(&ImageRef::parse(old_image));
    if compatibility != Some(FileCompatibility::Yes) {
        return None;
    }

    let stand_in = ImageStandIn::for_observed_image(context.observation, new_image)?;
    Some(stand_in.gap("support for these files", line))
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
        let stand_in = ImageStandIn { image, is_other_version: false };
        assert_eq!(stand_in.find_missing_tool([line]).is_some(), lacks);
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
            ImageStandIn { image, is_other_version }.find_start_gap("", &log).is_some(),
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
        let stand_in = ImageStandIn { image: "shop:1", is_other_version: false };
        let lack = stand_in.find_start_gap("", &crate::crash::log_excerpt(&log)).expect("a lack");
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
            ImageStandIn { image: "redis:7", is_other_version: false }
                .find_start_gap("", &log)
                .is_some()
        );
    }
}
