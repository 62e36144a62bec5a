//! Notes when the answer to a step's request may differ from the one that the real image of Redis
//! would give, because it depends on the version, the modules or the kernel.
//!
//! An [`Assumption`] records how a stand-in differs from production, and its effect says how far
//! the verdict of the scenario still counts:
//!
//! * [`VerdictEffect::Decides`]: neither a pass nor a failure counts.
//! * [`VerdictEffect::Hinders`]: a pass counts, but a failure does not.
//!
//! An assumption applies only if the verdict depends on its [`VerdictTopic`], so this file also
//! marks the topics that the answers concern.

use super::{
    answer::{AnswerKind as RequestKind, RequestAnswer},
    question::{ServerQuestion, VersionPrecision},
    typed::NIL,
};
use crate::steps::{
    World,
    stage::{ScenarioStage, assumed},
    words::{StepCheck, StepCommand},
};
use redis_conformance_base::{
    assumption::{Assumption, AssumptionKind, VerdictEffect, VerdictTopic},
    image::ImageRef,
};

/// The image of Redis that a stand-in replaces, and the known differences between the two.
struct ReplacedImage {
    /// The image as the manifests write it.
    name: String,
    image: ImageRef,
    /// Whether the stand-in has another version than the image.
    runs_other_version: bool,
    /// Whether the stand-in may have a later version than the image.
    may_run_later_version: bool,
    /// The settings that are on in the manifests, and that the stand-in may run without.
    settings_turned_off: Vec<String>,
}

impl ReplacedImage {
    /// Returns `None` unless Redis runs as a stand-in.
    fn find(stage: &ScenarioStage) -> Option<Self> {
        let server = stage.redis().ok()?.role.server;
        let container = server.id;
        let manifests = stage.set().ok()?;
        let image_name = manifests
            .get(&container.workload)?
            .str_at(&format!("{}/image", container.pointer))?
            .to_owned();
        let applied = stage.applied().ok()?;
        if !assumed::is_stand_in(stage, applied, &image_name) {
            return None;
        }

        let stand_in_assumptions =
            applied.assumed.iter().filter(|assumption| assumption.kind == AssumptionKind::StandIn);
        // The subject of such an assumption may be a setting that was turned off for the stand-in.
        // Other subjects do no harm in this list, because it is only searched for settings.
        let mut settings_turned_off: Vec<String> =
            stand_in_assumptions.map(|assumption| assumption.subject.clone()).collect();
        // Before Redis 7, any `bind` turns protected mode off, while the setting still reads `yes`.
        // The stand-in imitates that with `--protected-mode no`.
        let is_before_version_7 = container.image.major().is_some_and(|major| major < 7);
        let default_if_unset = false;
        if is_before_version_7 && server.config.is_on("protected-mode", default_if_unset) {
            settings_turned_off.push("protected-mode".to_owned());
        }

        Some(Self {
            settings_turned_off,
            runs_other_version: applied.other_version(&image_name).is_some(),
            may_run_later_version: applied.may_run_later_version(&image_name),
            name: image_name,
            image: container.image,
        })
    }

    /// Builds an assumption. `difference` continues the sentence "the stand-in for IMAGE …".
    fn assumption(&self, effect: VerdictEffect, difference: &str) -> Assumption {
        let remedy =
            "run with access to the registry, or name a program under `images:` in the config file";
        let text = format!("the stand-in for {} {difference}; {remedy}", self.name);
        // The topic `Version` lasts only for the current step. So a difference that hinders excuses
        // a failure of this step alone, while one that decides applies to the whole scenario.
        let topic = if effect == VerdictEffect::Hinders {
            VerdictTopic::Version
        } else {
            VerdictTopic::Any
        };
        Assumption::new(AssumptionKind::StandIn, effect, &self.name, text).about(topic)
    }

    /// Returns an assumption if the image might have answered differently.
    fn assumption_for_answer(&self, answer: &RequestAnswer) -> Option<Assumption> {
        if let Some(name) = unknown_command_name(&answer.text) {
            if !self.image.may_have_command_after_7_0(&name, StepCommand::is_known_name(&name)) {
                return None;
            }
            let difference = format!("lacks {name}, which the image may have");
            return Some(self.assumption(VerdictEffect::Decides, &difference));
        }

        if let Some(setting) = answer.source.kind.setting() {
            if self.image.may_have_setting_after_7_0(&setting) {
                let is_unknown_to_stand_in =
                    ["", NIL].contains(&answer.text.as_str()) || answer.status.is_error();
                return is_unknown_to_stand_in
                    .then(|| self.assumption(VerdictEffect::Decides, &format!("lacks {setting}")));
            }
            let is_reported_as_off = !answer.text.contains("yes");
            if self.settings_turned_off.contains(&setting) && is_reported_as_off {
                return Some(
                    self.assumption(VerdictEffect::Decides, &format!("runs without {setting}")),
                );
            }
        }

        let command = answer.source.kind.command()?;
        self.assumption_for_command(&command, answer)
    }

    /// Returns an assumption if the image and the stand-in may differ in this command, its options
    /// or the modules that it lists.
    fn assumption_for_command(
        &self,
        command: &StepCommand,
        answer: &RequestAnswer,
    ) -> Option<Assumption> {
        if self.image.lacks_command(&command.name()) {
            let difference = format!("has {}, which the image lacks", command.name());
            return Some(self.assumption(VerdictEffect::Decides, &difference));
        }
        if command.is_one_of("MODULE|LIST") && self.image.has_modules() {
            return Some(self.assumption(VerdictEffect::Decides, "lacks the modules of the image"));
        }
        if answer.text.starts_with("ERR syntax error") && self.runs_other_version {
            let difference = "has another version, which may lack an option of this command";
            return Some(self.assumption(VerdictEffect::Hinders, difference));
        }
        None
    }

    /// Returns the assumption for a check of the version. A pass counts only if the check would
    /// also pass for each version that the image's tag can stand for.
    fn assumption_for_version(&self, precision: VersionPrecision) -> Assumption {
        let tag = self.image.tag.as_deref().unwrap_or_default();
        let numbers_in_tag =
            VersionPrecision::numbers_in(tag.split('-').next().unwrap_or_default());
        // The tag `7.4` settles a check for `7` or `7.4`, but not one for `7.4.2`.
        let is_shown_by_tag = !self.runs_other_version && precision.numbers <= numbers_in_tag;
        // If the stand-in passes "at least 7", so does an image that is not older.
        let minimum_holds_for_image = precision.is_minimum && !self.may_run_later_version;

        let pass_counts = is_shown_by_tag || minimum_holds_for_image;
        let effect = if pass_counts { VerdictEffect::Hinders } else { VerdictEffect::Decides };
        self.assumption(effect, "reports its own version")
    }
}

/// Returns, in capitals, the name in an `ERR unknown command` or `ERR unknown subcommand` error.
fn unknown_command_name(text: &str) -> Option<String> {
    let (_, rest) = text
        .split_once("ERR unknown command ")
        .or_else(|| text.split_once("ERR unknown subcommand "))?;
    Some(rest.split(['\'', '`']).nth(1)?.to_uppercase())
}

/// Records the assumptions on which these answers depend. Call it for the step that gets the
/// answers, without a `check`, and again for each step that checks them.
pub(super) fn record_assumptions(
    world: &mut World,
    answers: &[RequestAnswer],
    check: Option<&StepCheck>,
) {
    let answers: Vec<&RequestAnswer> =
        answers.iter().filter(|answer| is_from_server(answer)).collect();
    let Some(first_answer) = answers.first() else {
        return;
    };

    let question = ServerQuestion::new(&first_answer.source.kind, check);
    if question.is_about_kernel() {
        world.stage.assumptions.mark_topic(VerdictTopic::Kernel);
    }
    if answers.iter().any(|answer| is_failed_script(answer)) {
        world.stage.assumptions.mark_topic(VerdictTopic::MissingFile);
    }

    if let Some(image) = ReplacedImage::find(&world.stage) {
        let mut assumptions: Vec<Assumption> =
            answers.iter().filter_map(|answer| image.assumption_for_answer(answer)).collect();
        if let Some(precision) = question.version_precision(&first_answer.text) {
            assumptions.push(image.assumption_for_version(precision));
        }
        if !assumptions.is_empty() {
            world.stage.assumptions.mark_topic(VerdictTopic::Version);
        }
        world.stage.assumptions.extend(assumptions);
    }

    // This comes last, so that a report names a known difference first.
    let is_own_feature = !world.stage.case.is_built_in();
    if is_own_feature && answers.iter().any(|answer| may_depend_on_version(&world.stage, answer)) {
        assumed::record_own_commands(&mut world.stage);
    }
}

/// Whether another major version of Redis may give another answer. Each has `PING`, and reports a
/// setting as the manifests write it.
fn may_depend_on_version(stage: &ScenarioStage, answer: &RequestAnswer) -> bool {
    let kind = &answer.source.kind;
    if let Some(name) = kind.setting() {
        return !stage.redis().is_ok_and(|redis| redis.role.server.config.setting(&name).is_some());
    }

    let is_pong = kind.is_command("PING") && !answer.status.is_error();
    !is_pong && !matches!(kind, RequestKind::Log)
}

/// Whether the answer may come from Redis or its container, and not from a file or an application.
fn is_from_server(answer: &RequestAnswer) -> bool {
    matches!(
        answer.source.kind,
        RequestKind::Command(_)
            | RequestKind::Script(_)
            | RequestKind::Setting(_)
            | RequestKind::Log
    )
}

fn is_failed_script(answer: &RequestAnswer) -> bool {
    matches!(answer.source.kind, RequestKind::Script(_)) && answer.status.is_error()
}
