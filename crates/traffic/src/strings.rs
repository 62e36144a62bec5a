//! Checks the writes to one string key against the value that Redis holds after a fault.
//!
//! The key must hold the value of the last acknowledged write, or that of a later write whose
//! result is *unknown* because no answer came. A value that no client wrote is called a *phantom*.
//! The writes come from the agent.

use super::{
    Write,
    agent::wire::{Content, StoredValue, WriteKind},
    judge::ComparisonBuilder,
};

/// Counts each write as kept, lost or changed. `writes` are all writes to the key, in the order in
/// which they were sent.
pub(super) fn check_writes(
    comparison: &mut ComparisonBuilder,
    db: u32,
    key: &str,
    writes: &[&Write],
    stored: &StoredValue,
) {
    let stored_content = match stored {
        StoredValue::Nothing => None,
        StoredValue::String { content } => Some(content),
        StoredValue::Stream { .. } => {
            return check_wrong_type(comparison, db, key, writes, "stream");
        }
        StoredValue::Other { of_type } => {
            return check_wrong_type(comparison, db, key, writes, of_type);
        }
    };

    let stored_write = stored_content.and_then(|content| find_write(writes, content));
    for write in writes.iter().filter(|write| write.is_unknown()) {
        let is_stored = stored_write == Some(*write);
        comparison.record_unanswered(is_stored);
    }

    let acknowledged: Vec<&Write> =
        writes.iter().copied().filter(|write| write.is_acknowledged()).collect();
    let Some(content) = stored_content else {
        for write in acknowledged {
            comparison.record_lost(
                write,
                format!("{} was acknowledged, the key is gone", describe(write)),
            );
        }
        return;
    };

    match stored_write {
        Some(write) if write.is_acknowledged() || write.is_unknown() => {
            check_rollback(comparison, &acknowledged, write);
        }
        // An agent wrote the value and died before it could report the write.
        None if comparison.is_unreported_write(content) => {
            let is_stored = true;
            comparison.record_unanswered(is_stored);
            for _ in &acknowledged {
                comparison.record_kept();
            }
        }
        _ => {
            let reason =
                if stored_write.is_some() { "was refused" } else { "was sent by no client" };
            comparison.record_phantom(db, key, format!("{content} is there, and {reason}"));
            count_last_as_changed(comparison, &acknowledged, content);
        }
    }
}

/// Returns the write that set this value. Values are unique, so there is at most one.
fn find_write<'a>(writes: &[&'a Write], content: &Content) -> Option<&'a Write> {
    writes.iter().copied().find(|write| written_value(write) == Some(content))
}

/// Counts the writes up to `stored_write` as kept, because they were only overwritten. Later ones
/// were rolled back, and count as lost.
fn check_rollback(
    comparison: &mut ComparisonBuilder,
    acknowledged: &[&Write],
    stored_write: &Write,
) {
    for write in acknowledged {
        if write.sent_unix_ns <= stored_write.sent_unix_ns {
            comparison.record_kept();
        } else {
            let detail = format!(
                "{} was acknowledged, the earlier {} is there",
                describe(write),
                describe(stored_write)
            );
            comparison.record_lost(write, detail);
        }
    }
}

/// Counts the last acknowledged write as changed to `content`, and the ones before it as kept.
fn count_last_as_changed(
    comparison: &mut ComparisonBuilder,
    acknowledged: &[&Write],
    content: &Content,
) {
    let Some((last, overwritten)) = acknowledged.split_last() else { return };

    for _ in overwritten {
        comparison.record_kept();
    }
    comparison
        .record_changed(last, format!("{} was acknowledged, {content} is there", describe(last)));
}

/// Counts the writes to a key that now holds something other than a string.
fn check_wrong_type(
    comparison: &mut ComparisonBuilder,
    db: u32,
    key: &str,
    writes: &[&Write],
    type_name: &str,
) {
    comparison.record_phantom(
        db,
        key,
        format!("a {type_name} is there, where only strings were written"),
    );

    for write in writes {
        if write.is_acknowledged() {
            let detail = format!("{} was acknowledged, a {type_name} is there", describe(write));
            comparison.record_changed(write, detail);
        } else if write.is_unknown() {
            let is_stored = false;
            comparison.record_unanswered(is_stored);
        }
    }
}

/// Returns the value of a `SET`, or `None` for any other write.
fn written_value(write: &Write) -> Option<&Content> {
    if let WriteKind::Set { content } = &write.kind { Some(content) } else { None }
}

fn describe(write: &Write) -> String {
    written_value(write).map_or_else(String::new, ToString::to_string)
}
