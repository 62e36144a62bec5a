//! Writes the advice for a correction: a setting or a field that a failed step of a feature file
//! expected to have another value. For example, a step expects `appendonly yes`, and Redis runs
//! with `no`.
//!
//! If a rule knows why the value is not in force, that rule's advice comes first. Otherwise the
//! advice is to set the value, provided that this edit passes the guard. The guard rejects an edit
//! that weakens the Redis, and lists the risks of any other edit.

use super::{
    correction_edits::{
        PER_MASTER_OPTIONS, has_all_corrections, is_in_manifests, is_sentinel_option,
        server_with_setting,
    },
    guard,
    proposal::{Proposal, set_rollout_steps},
    values::point_at_values,
};
use crate::{ManifestFacts, causes, check, push_new};
use redis_conformance_base::redact::Redactor;
use redis_conformance_manifest::{Place, Releases, pointer};
use redis_conformance_verdicts::finding::{Correction, Finding, Fix};
use serde_json::Value;

/// Returns the advice for the corrections of a step that failed at `place`, and the line to edit.
/// `None` if no edit is known to be right.
pub async fn advise_corrections(
    facts: &ManifestFacts<'_>,
    requested_fix: &Fix,
    place: Option<Place>,
    releases: Option<&Releases>,
    redactor: &Redactor,
) -> Option<(Fix, Option<Place>)> {
    let mut finding = finding_with_advice(facts, requested_fix, place)?;

    // For a Helm chart, `point_at_values` adds the values that make the change. It also replaces the
    // steps that the user must take before the rollout, so these are added again afterwards.
    let rollout_steps = finding.fix.as_ref()?.steps.clone();
    if let Some(releases) = releases {
        Box::pin(point_at_values(facts, releases, &mut finding, &[], redactor)).await;
    }
    let mut fix = finding.fix?;
    for step in rollout_steps {
        push_new(&mut fix.steps, step);
    }
    Some((fix, finding.place))
}

/// Returns a finding whose fix is the advice for the corrections in `requested_fix`. `None` if no
/// edit is known to be right.
fn finding_with_advice(
    facts: &ManifestFacts<'_>,
    requested_fix: &Fix,
    place: Option<Place>,
) -> Option<Finding> {
    for correction in &requested_fix.corrections {
        // If the files have the value already, something else changes it at run time, and an edit
        // would not help.
        if is_in_manifests(facts, correction) {
            return None;
        }
        // The guard cannot judge every kind of change, such as one of the login settings.
        if !guard::understands(correction) {
            return None;
        }
    }

    // This finding only carries the corrections, so it has neither a rule id nor a text.
    let subject = facts.redis.server.id.workload.to_string();
    let finding = Finding {
        fix: Some(requested_fix.clone()),
        ..Finding::warning("", subject, String::new(), place)
    };
    if let Some(cause) = explain_ignored_setting(facts, &finding) {
        return Some(cause);
    }

    let mut sentences = Vec::new();
    for correction in &requested_fix.corrections {
        sentences.push(describe_correction(facts, correction)?);
    }
    let mut fix = requested_fix.clone();
    fix.text = format!("{} {}", requested_fix.text, sentences.join(" ")).trim().to_owned();

    // A proposal makes the edits in memory, so that the guard can judge the result.
    match Proposal::for_finding(facts.objects.manifests, facts, &finding) {
        Some(proposal) => {
            let accepted =
                guard::judge_correction(facts.objects.manifests, &proposal.after).ok()?;
            set_rollout_steps(&mut fix, accepted.cautions(), accepted.preparations);
        }
        // Scripts often write the options of Sentinel from variables, so no edit can be made. The
        // advice is given anyway, because the guard protects none of these options.
        None if is_single_sentinel_option(&requested_fix.corrections) => {}
        None => return None,
    }
    Some(Finding { fix: Some(fix), ..finding })
}

fn is_single_sentinel_option(corrections: &[Correction]) -> bool {
    matches!(corrections, [Correction::Setting { name, .. }] if is_sentinel_option(name))
}

/// Returns the finding of a rule that knows why the wanted values are not in force, such as a
/// config file that Redis does not read.
fn explain_ignored_setting(
    facts: &ManifestFacts<'_>,
    correction_finding: &Finding,
) -> Option<Finding> {
    for mut cause in check(facts.objects, facts.roles, |_| facts.usage.clone()) {
        if cause.subject != correction_finding.subject
            || !causes::is_about_ignored_setting(&cause.id)
        {
            continue;
        }
        let Some(proposal) = Proposal::for_finding(facts.objects.manifests, facts, &cause) else {
            continue;
        };
        // The finding is the cause if its repair brings all wanted values into force. Only its fix
        // is shown, so the explanation goes before the text of the fix.
        if has_all_corrections(&proposal.after, facts, correction_finding) {
            cause.fix.as_mut()?.text.insert_str(0, &format!("{} ", cause.text));
            return Some(cause);
        }
    }
    None
}

/// Returns the sentence that tells the user to make this correction.
fn describe_correction(facts: &ManifestFacts<'_>, correction: &Correction) -> Option<String> {
    let (object, field_pointer, value) = match correction {
        Correction::Setting { name, value } => return describe_setting(facts, name, value),
        Correction::Field { object, pointer, value } => (object, pointer, value),
    };

    let field = pointer::dotted(&facts.objects.get(object)?.json, field_pointer);
    Some(match value {
        Some(Value::String(text)) if needs_no_quotes(text) => {
            format!("Set `{field}` of {object} to `{text}`.")
        }
        Some(value) => format!("Set `{field}` of {object} to `{value}`."),
        None => format!("Remove `{field}` from {object}."),
    })
}

/// Whether YAML reads the text as a string even without quotes.
fn needs_no_quotes(text: &str) -> bool {
    text.parse::<f64>().is_err() && !["", "true", "false", "yes", "no", "on", "off"].contains(&text)
}

fn describe_setting(facts: &ManifestFacts<'_>, name: &str, value: &str) -> Option<String> {
    if name == "quorum" {
        describe_quorum(facts, value)
    } else if PER_MASTER_OPTIONS.contains(&name) {
        let monitor = server_with_setting(facts, name)?.config.sentinel_option("monitor")?;
        // The words after `sentinel` are `monitor NAME HOST PORT QUORUM`.
        let master = monitor.values.get(1)?;
        Some(format!("Set `sentinel {name} {master} {value}`, below `sentinel monitor`."))
    } else if is_sentinel_option(name) {
        Some(format!("Set `sentinel {name} {value}`."))
    } else {
        Some(format!("Set `{name} {value}`."))
    }
}

/// Returns the sentence that tells the user to set the quorum. `None` if the value is no sensible
/// quorum for the number of Sentinels.
fn describe_quorum(facts: &ManifestFacts<'_>, value: &str) -> Option<String> {
    let sentinel_count: u64 =
        facts.sentinels().iter().map(|sentinel| sentinel.server.replicas.unwrap_or(1)).sum();
    // A quorum that needs all Sentinels cannot be reached once one of them fails.
    let highest_quorum = if sentinel_count >= 3 { sentinel_count - 1 } else { sentinel_count };
    let quorum =
        value.parse::<u64>().ok().filter(|quorum| (1..=highest_quorum).contains(quorum))?;
    Some(format!("Set the quorum, the last number of `sentinel monitor`, to {quorum}."))
}

#[cfg(test)]
mod tests {
    use super::*;
    use redis_conformance_manifest::{
        ManifestSet, ObjectIndex, ObjectKey, Roles, applications::RedisUsage,
    };
    use rstest::rstest;
    use serde_json::json;

    const MANIFESTS: &str = "apiVersion: v1
kind: ConfigMap
metadata: {name: conf}
data:
  redis.conf: |
    save 300 1
    maxmemory 8mb
  sentinel.conf: |
    sentinel monitor main redis-0.redis 6379 3
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: redis}
spec:
  replicas: 3
  serviceName: redis
  selector: {matchLabels: {app: redis}}
  template:
    metadata: {labels: {app: redis}}
    spec:
      containers:
      - name: redis
        image: redis:7.2
        args: [/conf/redis.conf]
        resources: {requests: {memory: 64Mi}, limits: {memory: 1Gi}}
        volumeMounts: [{name: conf, mountPath: /conf}, {name: data, mountPath: /data}]
      - name: sentinel
        image: redis:7.2
        command: [redis-sentinel, /conf/sentinel.conf]
        volumeMounts: [{name: conf, mountPath: /conf}]
      volumes: [{name: conf, configMap: {name: conf}}]
  volumeClaimTemplates: [{metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: \
                             {requests: {storage: 1Gi}}}}]
";
    const LIMIT: &str = "/spec/template/spec/containers/0/resources/limits/memory";

    fn setting(name: &str, value: &str) -> Correction {
        Correction::Setting { name: name.into(), value: value.into() }
    }

    fn field(pointer: &str, value: Value) -> Correction {
        let object = ObjectKey {
            kind: "StatefulSet".into(),
            namespace: "default".into(),
            name: "redis".into(),
        };
        Correction::Field { object, pointer: pointer.into(), value: Some(value) }
    }

    fn advice(manifests: &str, correction: Correction) -> Option<Fix> {
        let set = ManifestSet::parse(manifests, "a.yaml").expect("manifests");
        let roles = Roles::of(&set);
        let index = ObjectIndex::new(&set);
        let usage = RedisUsage::default();
        let facts = ManifestFacts::new(&index, &roles, &roles.redis[0], &usage);
        finding_with_advice(
            &facts,
            &Fix { corrections: vec![correction], ..Fix::advice(String::new(), true) },
            None,
        )?
        .fix
    }

    #[rstest]
    #[case(setting("maxmemory", "16mb"), "Set `maxmemory 16mb`.", "")]
    #[case(setting("maxmemory", "4mb"), "Set `maxmemory 4mb`.", "below 4 MiB")]
    #[case(setting("timeout", "300"), "Set `timeout 300`.", "")]
    #[case(setting("save", "60 5"), "Set `save 60 5`.", "")]
    #[case(setting("appendonly", "yes"), "Set `appendonly yes`.", "CONFIG SET appendonly yes")]
    #[case(setting("quorum", "2"), "`sentinel monitor`, to 2.", "")]
    #[case(setting("failover-timeout", "9000"), "`sentinel failover-timeout main 9000`", "")]
    #[case(field(LIMIT, json!("2Gi")), "containers[0].resources.limits.memory", "")]
    #[case(field(LIMIT, json!("128Mi")), "128Mi", "below 128 MiB")]
    #[case(field("/spec/volumeClaimTemplates/0/spec/resources/requests/storage", json!("2Gi")), "2Gi", "--cascade=orphan")]
    fn a_caution_comes_from_the_edit(
        #[case] correction: Correction,
        #[case] text: &str,
        #[case] caution: &str,
    ) {
        let fix = advice(MANIFESTS, correction).expect("advice");
        assert!(fix.text.contains(text) && fix.steps.concat().contains(caution), "{fix:?}");
        assert_eq!(fix.safe_for_existing_data, caution.is_empty(), "{fix:?}");
    }

    #[rstest]
    #[case::already_so(setting("maxmemory", "8388608"))]
    #[case::less_persistence(setting("appendfsync", "no"))]
    #[case::unreachable_quorum(setting("quorum", "4"))]
    #[case::fewer_replicas(field("/spec/replicas", json!(1)))]
    #[case::limit_below_request(field(LIMIT, json!("32Mi")))]
    #[case::open_port(setting("protected-mode", "no"))]
    #[case::host_network(field("/spec/template/spec/hostNetwork", json!(true)))]
    #[case::deleted_claims(field("/spec/persistentVolumeClaimRetentionPolicy/whenDeleted", json!("Delete")))]
    #[case::immutable(field("/spec/serviceName", json!("other")))]
    #[case::another_object(field("/metadata/name", json!("other")))]
    fn an_edit_that_is_useless_or_harmful_is_not_advised(#[case] correction: Correction) {
        assert_eq!(advice(MANIFESTS, correction), None);
    }

    #[test]
    fn a_quorum_of_all_sentinels_is_not_advised() {
        assert_eq!(advice(&MANIFESTS.replace("6379 3", "6379 2"), setting("quorum", "3")), None);
    }

    #[test]
    fn the_rule_that_knows_why_a_value_is_not_in_force_comes_first() {
        let unread = MANIFESTS.replace("args: [/conf/redis.conf]", "args: [--hz, '20']");
        let fix = advice(&unread, setting("maxmemory", "8mb")).expect("advice");
        assert!(fix.text.contains("first argument"), "{fix:?}");
    }

    #[test]
    fn the_line_of_a_setting_is_its_own_or_that_of_its_config_file() {
        let roles = Roles::of(&ManifestSet::parse(MANIFESTS, "a.yaml").expect("manifests"));
        assert_eq!(
            ["maxmemory", "appendonly"]
                .map(|name| roles.redis[0].server.place_of_setting(name).line),
            [7, 5]
        );
        assert_eq!(roles.sentinels[0].server.place_of_setting("quorum").line, 9);
    }
}
