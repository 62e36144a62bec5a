//! Finds the checks of a status in `INFO` that is `ok` because Redis has never done the work.

use super::{answer::Answer, question::Question};
use crate::{
    scenario::steps::{World, caveat, words::Check},
    survival::replies,
};

/// A field, the field that is 0 while the first one says nothing, and what that means.
const IDLE: [(&str, &str, &str); 3] = [
    ("aof_last_write_status", "aof_enabled", "the append-only file is off"),
    ("aof_last_bgrewrite_status", "aof_rewrites", "the append-only file was never rewritten"),
    ("rdb_last_bgsave_status", "rdb_saves", "no snapshot was taken"),
];

pub(super) fn record(world: &mut World, answers: &[Answer], check: &Check) {
    for answer in answers.iter().filter(|answer| answer.origin.kind.is("INFO")) {
        let question = Question::of(&answer.origin.kind, Some(check));
        for (field, counter, meaning) in IDLE {
            if question.selects(&[field]) && replies::field(&answer.text, counter) == Some("0") {
                caveat::add(
                    world,
                    format!("although {meaning}"),
                    format!("{field} proves nothing while {counter} is 0"),
                );
            }
        }
    }
}
