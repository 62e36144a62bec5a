//! Records the answers that a stand-in cannot give for its image: those that depend on its version,
//! its modules or the kernel.

use super::{
    answer::{Answer, Kind as Request},
    question::{Question, Version},
    typed::NIL,
};
use crate::{
    base::assumption::{Assumption, Effect, Kind, Topic},
    manifest::ImageRef,
    scenario::steps::{
        World,
        stage::{Stage, assumed},
        words::{Check, Command},
    },
};

/// The image of Redis, for which programs of this machine run.
struct StandIn {
    written: String,
    image: ImageRef,
    is_other_version: bool,
    may_be_later: bool,
    /// The settings that are on in the manifests, and that the stand-in may run without.
    turned_off: Vec<String>,
}

impl StandIn {
    fn of(stage: &Stage) -> Option<Self> {
        let server = stage.redis().ok()?.role.server;
        let id = server.id;
        let written = stage
            .set()
            .ok()?
            .get(&id.workload)?
            .str_at(&format!("{}/image", id.pointer))?
            .to_owned();
        let applied = stage
            .applied()
            .ok()
            .filter(|applied| assumed::is_stand_in(stage, applied, &written))?;

        let records = applied.assumed.iter().filter(|record| record.kind == Kind::StandIn);
        let mut turned_off: Vec<String> = records.map(|record| record.subject.clone()).collect();
        if id.image.major().is_some_and(|major| major < 7)
            && server.config.is_on("protected-mode", false)
        {
            turned_off.push("protected-mode".to_owned());
        }
        Some(Self {
            turned_off,
            is_other_version: applied.other_version(&written).is_some(),
            may_be_later: applied.may_run_later_version(&written),
            written,
            image: id.image,
        })
    }

    fn record(&self, effect: Effect, difference: &str) -> Assumption {
        let remedy =
            "run with access to the registry, or name a program under `images:` in the config file";
        let text = format!("the stand-in for {} {difference}; {remedy}", self.written);
        let topic = if effect == Effect::Hinders { Topic::Version } else { Topic::Any };
        Assumption::new(Kind::StandIn, effect, &self.written, text).about(topic)
    }

    fn of_answer(&self, answer: &Answer) -> Option<Assumption> {
        let command = answer.origin.kind.command();
        if let Some(name) = unknown_name(&answer.text) {
            return self.image.may_add_command(&name, Command::is_name(&name)).then(|| {
                self.record(Effect::Decides, &format!("lacks {name}, which the image may have"))
            });
        }
        if let Some(setting) =
            answer.origin.kind.setting().filter(|setting| self.image.may_add_setting(setting))
        {
            return (["", NIL].contains(&answer.text.as_str()) || answer.status.is_error())
                .then(|| self.record(Effect::Decides, &format!("lacks {setting}")));
        }
        if let Some(setting) =
            answer.origin.kind.setting().filter(|setting| self.turned_off.contains(setting))
            && !answer.text.contains("yes")
        {
            return Some(self.record(Effect::Decides, &format!("runs without {setting}")));
        }
        let command = command?;
        if self.image.lacks_command(&command.name()) {
            return Some(self.record(
                Effect::Decides,
                &format!("has {}, which the image lacks", command.name()),
            ));
        }
        if command.is("MODULE|LIST") && self.image.has_modules() {
            return Some(self.record(Effect::Decides, "lacks the modules of the image"));
        }
        let may_be_new_option =
            answer.text.starts_with("ERR syntax error") && self.is_other_version;
        may_be_new_option.then(|| {
            self.record(
                Effect::Hinders,
                "has another version, which may lack an option of this command",
            )
        })
    }

    /// A pass counts only if it is true of each version that the tag can stand for.
    fn of_version(&self, asked: Version) -> Assumption {
        let tag = self.image.tag.as_deref().unwrap_or_default();
        let is_shown_by_tag = !self.is_other_version
            && asked.numbers <= Version::numbers_in(tag.split('-').next().unwrap_or_default());
        let holds_for_image = is_shown_by_tag || asked.is_minimum && !self.may_be_later;
        self.record(
            if holds_for_image { Effect::Hinders } else { Effect::Decides },
            "reports its own version",
        )
    }
}

/// The command or subcommand that an error of Redis calls unknown, in capitals.
fn unknown_name(text: &str) -> Option<String> {
    let (_, rest) = text
        .split_once("ERR unknown command ")
        .or_else(|| text.split_once("ERR unknown subcommand "))?;
    Some(rest.split(['\'', '`']).nth(1)?.to_uppercase())
}

/// Call it for the step that gets these answers, and for each step that checks them.
pub(super) fn record(world: &mut World, answers: &[Answer], check: Option<&Check>) {
    let is_of_server = |answer: &&Answer| {
        matches!(
            answer.origin.kind,
            Request::Command(_) | Request::Script(_) | Request::Setting(_) | Request::Log
        )
    };
    let answers: Vec<&Answer> = answers.iter().filter(is_of_server).collect();
    let Some(first) = answers.first() else { return };
    let question = Question::of(&first.origin.kind, check);
    if question.is_about_kernel() {
        world.stage.assumed.touch(Topic::Kernel);
    }
    if answers
        .iter()
        .any(|answer| matches!(answer.origin.kind, Request::Script(_)) && answer.status.is_error())
    {
        world.stage.assumed.touch(Topic::MissingFile);
    }
    let Some(stand_in) = StandIn::of(&world.stage) else { return };
    let mut records: Vec<Assumption> =
        answers.iter().filter_map(|answer| stand_in.of_answer(answer)).collect();
    records.extend(question.version(&first.text).map(|asked| stand_in.of_version(asked)));
    if !records.is_empty() {
        world.stage.assumed.touch(Topic::Version);
    }
    world.stage.assumed.extend(records);
}
