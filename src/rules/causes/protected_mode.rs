//! Redis refuses other hosts.

use crate::{
    rules::{Facts, Rule, context::Context, explanation::Explanation},
    survival::view::ProblemKind,
};

pub(super) const RULE: Rule = Rule {
    id: "protected-mode",
    title: "Redis refuses other hosts in protected mode",
    explanation: "In protected mode, a Redis without a password accepts connections only from its \
                  own pod.",
    fix: "Set `requirepass`, or `protected-mode no`.",
    confirm,
    check,
    example: Some([
        "redis.conf: protected-mode yes",
        "redis.conf: |\n  protected-mode yes\n  requirepass example",
    ]),
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    context.problem_of(&[ProblemKind::Protected])?;
    let program = if context.member().is_some_and(|member| member.is_sentinel) {
        "Sentinel"
    } else {
        "Redis"
    };
    let why = format!("{program} serves no other pod: it is in protected mode and has no password");
    let cause = context.explain(format!("{why}; set one, or `protected-mode no`")).cause();
    // ACL users replace `requirepass`.
    let has_users = ["aclfile", "user"].iter().any(|name| context.setting(name).is_some());
    let fix = has_users.then(|| "Give the ACL user `default` a password.".to_owned());
    Some(Explanation {
        released: Some(cause),
        fix,
        ..context.explain(why).at(context.server().config.place_of("protected-mode"))
    })
}

fn check(facts: &Facts<'_>) -> Option<Explanation> {
    let server = &facts.redis.server;
    // Before Redis 7, any `bind` lifts it.
    let is_lifted = server.id.image.major().is_some_and(|major| major < 7)
        && server.config.setting("bind").is_some();
    let why = "Redis would serve no other pod: it is in protected mode and has no password";
    (facts.known("protected-mode", "no")? == "yes" && !facts.has_login() && !is_lifted)
        .then(|| facts.warn_of("protected-mode", why).fails(facts.start_source()))
}
