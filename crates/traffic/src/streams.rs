//! Checks the writes to one stream against the stream that Redis holds after a fault.
//!
//! It checks the entries with their ids and order, the consumer groups, their deliveries and their
//! pending entries. A *write* is any command that changes the stream, including `XREADGROUP` (a
//! *delivery*) and `XACK`. A write is *acknowledged* if Redis confirmed it, which has nothing to do
//! with `XACK`. Otherwise it was refused, or its result is *unknown* because no answer came. Data
//! that Redis holds although no client wrote it is called a *phantom*.
//!
//! The writes come from the agent. If an agent died, it may have sent writes that it never
//! reported.

use super::{
    Write,
    agent::wire::{Content, EntryId, Fate, Group, StoredValue, WriteKind},
    judge::ComparisonBuilder,
};
use std::collections::{BTreeMap, BTreeSet, HashMap};

/// Counts each write as kept, lost or changed. `writes` are all writes to the key, in the order in
/// which they were sent.
pub(super) fn check_writes(
    comparison: &mut ComparisonBuilder,
    db: u32,
    key: &str,
    writes: &[&Write],
    stored: &StoredValue,
) {
    match stored {
        StoredValue::Stream { entries, groups } => {
            let stream = StoredStream {
                db,
                key,
                writes,
                entries: entries.iter().map(|(id, content)| (*id, content)).collect(),
                groups: groups.iter().map(|group| (group.name.as_str(), group)).collect(),
            };
            let acknowledged_ids = stream.check_acknowledged_entries(comparison);
            stream.check_other_entries(comparison, &acknowledged_ids);
            stream.check_groups(comparison);
        }
        StoredValue::Nothing => count_all_as_lost(comparison, writes, "the stream is gone"),
        StoredValue::String { .. } => {
            comparison.record_phantom(
                db,
                key,
                "a string is there, where a stream was written".into(),
            );
            count_all_as_lost(comparison, writes, "a string is there");
        }
        StoredValue::Other { of_type } => {
            comparison.record_phantom(
                db,
                key,
                format!("a {of_type} is there, where a stream was written"),
            );
            count_all_as_lost(comparison, writes, "something else is there");
        }
    }
}

fn count_all_as_lost(comparison: &mut ComparisonBuilder, writes: &[&Write], reason: &str) {
    for write in writes {
        match &write.fate {
            Fate::Acknowledged => {
                comparison.record_lost(
                    write,
                    format!("{} was acknowledged, {reason}", describe(&write.kind)),
                );
            }
            Fate::Unknown { .. } => {
                let is_stored = false;
                comparison.record_unanswered(is_stored);
            }
            Fate::Refused { .. } => {}
        }
    }
}

/// A stream as Redis holds it, and the writes that clients sent to it.
struct StoredStream<'a> {
    db: u32,
    key: &'a str,
    writes: &'a [&'a Write],
    entries: BTreeMap<EntryId, &'a Content>,
    groups: BTreeMap<&'a str, &'a Group>,
}

impl StoredStream<'_> {
    /// Checks that each acknowledged `XADD` is stored with its value and in order. Returns the ids
    /// that were acknowledged.
    fn check_acknowledged_entries(&self, comparison: &mut ComparisonBuilder) -> BTreeSet<EntryId> {
        let mut acknowledged_ids = BTreeSet::new();
        let mut highest_id = EntryId::default();
        for write in self.writes {
            // Only an acknowledged `XADD` has an entry id.
            let WriteKind::Add { content, entry: Some(id) } = &write.kind else { continue };
            acknowledged_ids.insert(*id);

            match self.entries.get(id) {
                None => comparison
                    .record_lost(write, format!("entry {id} was acknowledged and is not there")),
                Some(stored) if *stored != content => {
                    comparison.record_changed(
                        write,
                        format!("entry {id} was {content}, {stored} is there"),
                    );
                }
                // Ids must grow with each write. This one is not above an earlier write's id.
                Some(_) if *id <= highest_id => {
                    let detail = format!(
                        "entry {id} was acknowledged after {highest_id} and stands before it"
                    );
                    comparison.record_changed(write, detail);
                }
                Some(_) => comparison.record_kept(),
            }
            highest_id = highest_id.max(*id);
        }
        acknowledged_ids
    }

    /// Checks the stored entries that were never acknowledged. A write with an unknown result can
    /// explain one such entry. The rest are phantoms.
    fn check_other_entries(
        &self,
        comparison: &mut ComparisonBuilder,
        acknowledged_ids: &BTreeSet<EntryId>,
    ) {
        // The value of each `XADD` that got no answer, and whether the stream holds it.
        let mut is_stored_by_value: HashMap<&Content, bool> = HashMap::new();
        for write in self.writes.iter().filter(|write| write.is_unknown()) {
            if let WriteKind::Add { content, .. } = &write.kind {
                is_stored_by_value.insert(content, false);
            }
        }

        for (id, content) in &self.entries {
            if acknowledged_ids.contains(id) {
                continue;
            }
            match is_stored_by_value.get_mut(content) {
                Some(is_stored) if !*is_stored => *is_stored = true,
                // An earlier entry has this value too, and one write explains only one entry.
                Some(_) => {
                    comparison.record_phantom(
                        self.db,
                        self.key,
                        format!("entry {id} is there a second time"),
                    );
                }
                // An agent sent this value, and died before it could report the write.
                None if comparison.is_unreported_write(content) => {
                    let is_stored = true;
                    comparison.record_unanswered(is_stored);
                }
                None => {
                    let detail =
                        format!("entry {id} with {content} is there, and no client added it");
                    comparison.record_phantom(self.db, self.key, detail);
                }
            }
        }

        for is_stored in is_stored_by_value.into_values() {
            comparison.record_unanswered(is_stored);
        }
    }

    /// Checks the writes to each consumer group, and reports the groups that no client created.
    fn check_groups(&self, comparison: &mut ComparisonBuilder) {
        let mut histories: BTreeMap<&str, GroupHistory<'_>> = BTreeMap::new();
        for write in self.writes {
            if let Some(name) = group_name(&write.kind) {
                histories.entry(name).or_default().record(write);
            }
        }

        for (name, history) in &histories {
            let group = self.groups.get(name).copied();
            for write in &history.writes {
                self.check_group_write(comparison, write, group, history);
            }
            if let Some(group) = group {
                self.check_pending_entries(comparison, group, history);
            }
        }

        for name in self.groups.keys() {
            let has_known_creation =
                histories.get(name).is_some_and(|history| history.may_be_created);
            // An agent that died may have created the group without reporting it.
            let may_be_ours = has_known_creation || comparison.has_incomplete_workload(self.writes);
            if !may_be_ours {
                let detail = format!("group {name} is there, and no client made it");
                comparison.record_phantom(self.db, self.key, detail);
            }
        }
    }

    /// Reports each pending entry that cannot have been delivered to a client.
    fn check_pending_entries(
        &self,
        comparison: &mut ComparisonBuilder,
        group: &Group,
        history: &GroupHistory<'_>,
    ) {
        // An `XREADGROUP` that got no answer, or that a dead agent never reported, may have made
        // any entry pending.
        if history.has_unknown_delivery || comparison.has_incomplete_workload(self.writes) {
            return;
        }

        let name = &group.name;
        for id in &group.pending {
            if !history.delivered_entries.contains(id) {
                let detail = format!(
                    "entry {id} is pending in group {name}, and was delivered to no client"
                );
                comparison.record_phantom(self.db, self.key, detail);
            }
        }
    }

    /// Counts one `XGROUP CREATE`, `XREADGROUP` or `XACK`. `group` is `None` if Redis no longer has
    /// the group.
    fn check_group_write(
        &self,
        comparison: &mut ComparisonBuilder,
        write: &Write,
        group: Option<&Group>,
        history: &GroupHistory<'_>,
    ) {
        let loss = match group {
            Some(group) => self.explain_loss(comparison, write, group, history),
            None => Some("the group is gone".to_owned()),
        };

        match (&write.fate, loss) {
            (Fate::Refused { .. }, _) => {}
            (Fate::Unknown { .. }, loss) => {
                // A delivery that never happened looks like one whose reply was lost, so an unknown
                // delivery never counts as stored.
                let is_delivery = matches!(write.kind, WriteKind::Deliver { .. });
                let is_stored = loss.is_none() && !is_delivery;
                comparison.record_unanswered(is_stored);
            }
            (Fate::Acknowledged, None) => comparison.record_kept(),
            (Fate::Acknowledged, Some(loss)) => {
                comparison.record_lost(
                    write,
                    format!("{} was acknowledged, {loss}", describe(&write.kind)),
                );
            }
        }
    }

    /// Describes how the effect of a write is missing from the group. Returns `None` if the effect
    /// is intact.
    fn explain_loss(
        &self,
        comparison: &ComparisonBuilder,
        write: &Write,
        group: &Group,
        history: &GroupHistory<'_>,
    ) -> Option<String> {
        match &write.kind {
            WriteKind::Deliver { entries, .. } => {
                // A writer sends `XACK` for a delivery before it asks for the next one. So if its
                // agent died, only the last delivery can have an `XACK` that was never reported.
                let is_last = history.last_delivery == Some((write.seed, write.number));
                let agent_died = comparison.has_incomplete_workload(&[write]);
                let may_have_unreported_xack = agent_died && is_last;
                self.explain_lost_delivery(entries, group, history, may_have_unreported_xack)
            }
            WriteKind::Acknowledge { entries, .. } => {
                match entries.iter().find(|id| group.pending.contains(id)) {
                    Some(id) => Some(format!("entry {id} is pending again")),
                    None => self.explain_missing_entry(entries),
                }
            }
            WriteKind::Group { .. } if self.was_created_again(write) => {
                Some("a client had to create it again".to_owned())
            }
            WriteKind::Group { .. }
            | WriteKind::Set { .. }
            | WriteKind::Add { .. }
            | WriteKind::Request { .. } => None,
        }
    }

    /// Whether the stored group comes from a later `XGROUP CREATE` than `creation`.
    ///
    /// For example, Redis restarts without its data, and the client creates the group again. A
    /// group of that name then exists, although the write `creation` was lost.
    fn was_created_again(&self, creation: &Write) -> bool {
        let later_writes =
            self.writes.iter().filter(|write| write.sent_unix_ns > creation.sent_unix_ns);
        for write in later_writes {
            // One Redis process ran `creation` and then added this entry. If the entry survived, so
            // did the group, which is older.
            let is_same_process = write.run_id.is_some() && write.run_id == creation.run_id;
            if is_same_process
                && let WriteKind::Add { entry: Some(id), .. } = &write.kind
                && self.entries.contains_key(id)
            {
                return false;
            }

            let may_be_applied = write.is_acknowledged() || write.is_unknown();
            if may_be_applied && write.kind == creation.kind {
                return true;
            }
        }
        false
    }

    /// Describes how the group differs from one that has delivered `entries`, if it does. A
    /// delivered entry must stay pending until its `XACK`, which cannot be checked if an `XACK` may
    /// be unreported.
    fn explain_lost_delivery(
        &self,
        entries: &[EntryId],
        group: &Group,
        history: &GroupHistory<'_>,
        may_have_unreported_xack: bool,
    ) -> Option<String> {
        let highest_id = entries.iter().max()?;
        if group.last_delivered < *highest_id {
            return Some(format!("the group's last delivered entry is {}", group.last_delivered));
        }
        if let Some(explanation) = self.explain_missing_entry(entries) {
            return Some(explanation);
        }
        if may_have_unreported_xack {
            return None;
        }

        let mut should_be_pending =
            entries.iter().filter(|id| !history.xacked_entries.contains(id));
        let id = should_be_pending.find(|id| !group.pending.contains(id))?;
        Some(format!("entry {id} is not pending"))
    }

    /// Names the first of `entries` that the stream lacks. Writers never delete entries, so every
    /// delivered entry must still exist.
    fn explain_missing_entry(&self, entries: &[EntryId]) -> Option<String> {
        let id = entries.iter().find(|id| !self.entries.contains_key(id))?;
        Some(format!("entry {id} is gone"))
    }
}

/// A summary of the writes that clients sent to one consumer group.
#[derive(Default)]
struct GroupHistory<'a> {
    writes: Vec<&'a Write>,
    /// Whether a client sent an `XGROUP CREATE` that was not refused.
    may_be_created: bool,
    /// The entries of each acknowledged `XREADGROUP`.
    delivered_entries: BTreeSet<EntryId>,
    /// The entries of each `XACK` that succeeded or may have succeeded.
    xacked_entries: BTreeSet<EntryId>,
    /// Whether an `XREADGROUP` got no answer, so that any entry may have been delivered.
    has_unknown_delivery: bool,
    /// The seed and the number of the last acknowledged delivery. Together they identify that
    /// write.
    last_delivery: Option<(u64, u64)>,
}

impl<'a> GroupHistory<'a> {
    fn record(&mut self, write: &'a Write) {
        self.writes.push(write);
        match (&write.kind, &write.fate) {
            (WriteKind::Group { .. }, Fate::Acknowledged | Fate::Unknown { .. }) => {
                self.may_be_created = true;
            }
            (WriteKind::Deliver { entries, .. }, Fate::Acknowledged) => {
                self.delivered_entries.extend(entries);
                self.last_delivery = Some((write.seed, write.number));
            }
            (WriteKind::Deliver { .. }, Fate::Unknown { .. }) => self.has_unknown_delivery = true,
            (WriteKind::Acknowledge { entries, .. }, Fate::Acknowledged | Fate::Unknown { .. }) => {
                self.xacked_entries.extend(entries);
            }
            _ => {}
        }
    }
}

/// Returns the consumer group that a write addresses, or `None` for `SET` and `XADD`.
fn group_name(kind: &WriteKind) -> Option<&str> {
    match kind {
        WriteKind::Group { group }
        | WriteKind::Deliver { group, .. }
        | WriteKind::Acknowledge { group, .. } => Some(group.as_str()),
        WriteKind::Set { .. } | WriteKind::Add { .. } | WriteKind::Request { .. } => None,
    }
}

fn describe(kind: &WriteKind) -> String {
    match kind {
        WriteKind::Set { content } => content.to_string(),
        WriteKind::Add { content, entry } => {
            format!("entry {} with {content}", entry.unwrap_or_default())
        }
        WriteKind::Group { group } => format!("group {group}"),
        WriteKind::Request { service, .. } => format!("a request to {service}"),
        WriteKind::Deliver { group, entries } => {
            format!("the delivery of {} to group {group}", join_ids(entries))
        }
        WriteKind::Acknowledge { group, entries } => {
            format!("group {group}'s acknowledgement of {}", join_ids(entries))
        }
    }
}

fn join_ids(ids: &[EntryId]) -> String {
    ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}
