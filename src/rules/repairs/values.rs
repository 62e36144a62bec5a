//! Repairs a Helm release through the value that decides a finding.

use crate::manifest::{Edit, InForce, pointer};
use serde_json::Value;

/// Words in the keys of values that protect a Redis. No repair changes them.
const PROTECTING: [&str; 7] = ["auth", "password", "secret", "acl", "tls", "ssl", "networkpolic"];
/// The rules that ask for a volume, and those that ask for persistence. Charts put both behind a switch.
const ASK_FOR_VOLUME: [&str; 2] = ["data-on-no-volume", "data-on-temporary-volume"];
const ASK_FOR_PERSISTENCE: [&str; 2] = ["persistence-off", "snapshot-only"];

/// Changes the value with this dotted key as the rule's edits would change what it renders.
pub(super) fn change(values: &InForce<'_>, rule: &str, key: &str, edits: &[Edit]) -> Option<Vec<Edit>> {
    let (at, old, place) = values.all().find(|(at, ..)| pointer::dotted(&Value::Null, at) == key)?;
    let new = wanted(rule, &key.to_lowercase(), old, edits)?;
    match edits {
        // One line of a text changes, and the others stay as they are written.
        [Edit::Replace { after, from, to, .. }, ..] if old.as_str().is_some_and(|text| text.contains('\n')) => {
            Some(vec![Edit::replace(place, after, from, to)])
        }
        _ => values.edits([(at.to_owned(), new)].into_iter().chain(missing_size(values, at).filter(|_| old.is_boolean())).collect()),
    }
}

/// Turns on a volume whose switch has no effect without a size.
pub(super) fn turn_on_volume(values: &InForce<'_>, rule: &str) -> Option<Vec<Edit>> {
    let is_off = |at: &str, old: &Value| at.ends_with("/enabled") && wanted(rule, &at.to_lowercase(), old, &[]) == Some(true.into());
    let switches = values.all().filter(|(at, old, _)| ASK_FOR_VOLUME.contains(&rule) && is_off(at, old));
    let (at, size) = switches.filter_map(|(at, ..)| Some((at, missing_size(values, at)?))).min_by_key(|(at, _)| at.matches('/').count())?;
    values.edits(vec![(at.to_owned(), true.into()), size])
}

/// The empty size beside a switch, with a value for it.
fn missing_size(values: &InForce<'_>, switch: &str) -> Option<(String, Value)> {
    let is_size = |at: &str| pointer::parent(at) == pointer::parent(switch) && at.to_lowercase().ends_with("size");
    let (at, ..) = values.all().find(|(at, old, _)| is_size(at) && (old.is_null() || *old == ""))?;
    Some((at.to_owned(), "1Gi".into()))
}

/// For a switch the position that the rule asks for, and for another value what the rule would write.
fn wanted(rule: &str, key: &str, old: &Value, edits: &[Edit]) -> Option<Value> {
    // The first word may be the name of a subchart, such as `authentik`.
    if key.rsplit(['.', '/']).take(2).any(|part| PROTECTING.iter().any(|word| part.contains(word))) {
        return None;
    }
    let has = |words: &[&str]| words.iter().any(|word| key.contains(word));
    let new = match (old, edits) {
        (Value::Bool(_), _) if !ASK_FOR_VOLUME.contains(&rule) && !ASK_FOR_PERSISTENCE.contains(&rule) => return None,
        (Value::Bool(_), _) if has(&["ephemeral", "emptydir", "disable"]) => false.into(),
        (Value::Bool(_), _) => has(&["persist", "durab", "storage", "volume", "pvc", "aof", "append"]).then_some(true)?.into(),
        (Value::String(text), [Edit::Replace { from, to, .. }, ..]) => text.replacen(from, to, 1).into(),
        (Value::Number(number), [Edit::Replace { from, to, .. }, ..]) if number.to_string() == *from => to.parse::<u64>().ok()?.into(),
        (_, [Edit::Set { keys, value: value @ (Value::String(_) | Value::Number(_)), .. }]) if keys.is_empty() => value.clone(),
        _ => return None,
    };
    Some(new).filter(|new| new != old)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[rstest::rstest]
    #[case::the_password("replica-cannot-log-in", "auth.enabled", true, false)]
    #[case::tls("clients-cannot-connect", "redis.tls.enabled", true, false)]
    #[case::a_policy("policy-blocks-replication", "networkpolicy.enabled", true, false)]
    #[case::a_switch_that_the_rule_does_not_ask_for("probe-kills-redis", "livenessprobe.enabled", true, false)]
    #[case::persistence_that_is_on("data-on-no-volume", "persistence.enabled", true, false)]
    #[case::persistence_that_is_off("data-on-temporary-volume", "authentik.persistence.enabled", false, true)]
    #[case::its_opposite("data-on-temporary-volume", "ephemeral", true, true)]
    fn a_switch_flips_only_as_the_rule_asks(#[case] rule: &str, #[case] key: &str, #[case] position: bool, #[case] flips: bool) {
        assert_eq!(wanted(rule, key, &position.into(), &[]), flips.then(|| (!position).into()));
    }
}
