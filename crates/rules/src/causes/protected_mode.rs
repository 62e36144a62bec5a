//! Rule: Redis or Sentinel is in protected mode, and refuses connections from other hosts.

use crate::{CauseRule, ManifestFacts, context::SymptomContext, explanation::Explanation};
use redis_conformance_observation::view::ProblemKind;

pub(super) const RULE: CauseRule = CauseRule {
    id: "protected-mode",
    title: "Redis refuses other hosts in protected mode",
    explanation: "In protected mode, a Redis without a password accepts connections only from its \
                  own pod.",
    fix: "Set `requirepass`, or `protected-mode no`.",
    confirm,
    check,
    // A change to healthy manifests that triggers the rule, and a similar one that does not.
    bad_and_good_example: Some([
        "redis.conf: protected-mode yes",
        "redis.conf: |\n  protected-mode yes\n  requirepass example",
    ]),
    ..CauseRule::FALLBACK
};

/// Explains a server that refused a connection because of protected mode.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    if !context.has_problem(&[ProblemKind::Protected]) {
        return None;
    }

    let is_sentinel = context.affected_member().is_some_and(|member| member.is_sentinel);
    let program = if is_sentinel { "Sentinel" } else { "Redis" };
    let why = format!(
        "{program} serves no other {}: it is in protected mode and has no password",
        context.facts.words().pod
    );
    let cause_with_advice =
        context.explain(format!("{why}; set one, or `protected-mode no`")).cause();
    let place = context.server().config.place_of("protected-mode");
    let explanation =
        Explanation { reported_cause: Some(cause_with_advice), ..context.explain(why).at(place) };

    // ACL users replace `requirepass`.
    let has_users = ["aclfile", "user"].iter().any(|name| context.place_of_setting(name).is_some());
    if has_users {
        return Some(explanation.fix("Give the ACL user `default` a password."));
    }
    Some(explanation)
}

/// Warns if the manifests set `protected-mode yes` without a password.
fn check(facts: &ManifestFacts<'_>) -> Option<Explanation> {
    if facts.known_setting_or("protected-mode", "no")? != "yes" || facts.has_login() {
        return None;
    }

    // Before Redis 7, any `bind` turns protected mode off.
    let server = &facts.redis.server;
    let is_before_7 = server.id.image.major().is_some_and(|major| major < 7);
    if is_before_7 && server.config.setting("bind").is_some() {
        return None;
    }

    let why = facts
        .words()
        .fill("Redis would serve no other {pod}: it is in protected mode and has no password");
    Some(facts.blame_setting("protected-mode", why).mark_as_failure(facts.settings_source()))
}
