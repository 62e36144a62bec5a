//! Adds a caveat to a check of a status in `INFO` that is `ok` only because Redis has never done
//! the work. An example is `rdb_last_bgsave_status` before the first snapshot.

use super::{answer::RequestAnswer, question::ServerQuestion};
use crate::steps::{World, caveat, words::StepCheck};
use redis_conformance_survival::replies;

/// A status field of `INFO` that proves nothing while another field is 0.
struct StatusField {
    name: &'static str,
    /// The field that is 0 until Redis does the work.
    counter: &'static str,
    /// Explains a counter of 0 to the user. It follows the word "although".
    meaning_of_zero: &'static str,
}

const STATUS_FIELDS: [StatusField; 3] = [
    StatusField {
        name: "aof_last_write_status",
        counter: "aof_enabled",
        meaning_of_zero: "the append-only file is off",
    },
    StatusField {
        name: "aof_last_bgrewrite_status",
        counter: "aof_rewrites",
        meaning_of_zero: "the append-only file was never rewritten",
    },
    StatusField {
        name: "rdb_last_bgsave_status",
        counter: "rdb_saves",
        meaning_of_zero: "no snapshot was taken",
    },
];

/// Adds a caveat for each status that the check selects although its counter is 0.
pub(super) fn add_caveats(world: &mut World, answers: &[RequestAnswer], check: &StepCheck) {
    for answer in answers.iter().filter(|answer| answer.source.kind.is_command("INFO")) {
        let question = ServerQuestion::new(&answer.source.kind, Some(check));
        for StatusField { name, counter, meaning_of_zero } in STATUS_FIELDS {
            if question.asks_for_any_of(&[name])
                && replies::field(&answer.text, counter) == Some("0")
            {
                let label = format!("although {meaning_of_zero}");
                let reason = format!("{name} proves nothing while {counter} is 0");
                caveat::add(world, label, reason);
            }
        }
    }
}
