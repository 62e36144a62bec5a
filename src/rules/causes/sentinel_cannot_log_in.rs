//! A Sentinel lacks the password of the master or of its peers.

use crate::{
    manifest::{Edit, Place, Source},
    rules::{Category, Facts, Rule, context::Context, explanation::Explanation},
    survival::view::ProblemKind,
    verdicts::finding::Finding,
};

pub(super) const RULE: Rule = Rule {
    id: "sentinel-cannot-log-in",
    title: "Sentinel cannot log in to the master or to its peers",
    category: Category::Sentinel,
    explanation: "A Sentinel takes a server that refuses its login for down. It logs in to Redis \
                  with `auth-pass`, and to other Sentinels with `sentinel-pass` or its own \
                  `requirepass`.",
    fix: "Set `sentinel auth-pass` to the master's password.",
    confirm,
    check,
    example: Some([
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2\nredis.conf: requirepass example",
        "sentinel.conf: |\n  sentinel monitor m 10.0.0.1 6379 2\n  sentinel auth-pass m \
         example\nredis.conf: requirepass example",
    ]),
    repair: Some(repair),
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    let problem = context
        .problem_of(&[ProblemKind::SentinelWithoutMaster, ProblemKind::SentinelWithoutPeers])?;
    context.monitors().find_map(|(member, monitor)| {
        let (facts, server) = (context.facts, context.facts.server_of(member));
        // A Sentinel learns the run id from INFO, which needs a login.
        let (setting, peer, whom) = if monitor.run_id.is_empty() {
            let mut masters =
                context.view().masters().map(|(master, _)| (master, facts.server_of(master)));
            let name = monitor.host.split('.').next()?;
            let (_, peer) = masters.find(|(master, peer)| {
                monitor.names(master)
                    || peer.services.iter().any(|service| service.key.name == name)
            })?;
            ("auth-pass", peer, "the master")
        } else if problem.kind == ProblemKind::SentinelWithoutPeers
            && monitor.other_sentinels > 0
            && monitor.reachable_sentinels.is_empty()
        {
            ("sentinel-pass", server, "the other Sentinels")
        } else {
            return None;
        };
        let required = peer
            .config
            .setting("requirepass")
            .filter(|required| required.values.iter().any(|value| !value.is_empty()))?;
        if facts.may_set(server, &["auth-user", "sentinel-user"]) {
            return None;
        }
        let (fault, place) = match Facts::sentinel_setting(server, setting) {
            Some(given)
                if !given.open
                    && !required.open
                    && given.values.last() != required.values.last() =>
            {
                ("has another password", given.place.clone())
            }
            None if setting == "auth-pass" && !facts.may_set(server, &[setting]) => {
                ("is missing", facts.monitor_line(server)?)
            }
            _ => return None,
        };
        let why = format!("the Sentinels cannot log in to {whom}: `sentinel {setting}` {fault}");
        Some(
            Explanation::new(server, why)
                .at(place)
                .roles(context.view())
                .fix(format!("Set `sentinel {setting}` to the password of {whom}.")),
        )
    })
}

fn check(facts: &Facts<'_>) -> Option<Explanation> {
    facts.redis.password.as_ref()?;
    let has_login = |server| {
        facts.may_set(server, &["auth-pass"])
            || Facts::sentinel_setting(server, "auth-pass").is_some()
    };
    let sentinel = facts
        .sentinels()
        .into_iter()
        .find(|sentinel| !sentinel.monitors.is_empty() && !has_login(&sentinel.server))?;
    let why = "the Sentinels could not log in to the master: `sentinel auth-pass` is missing";
    Some(
        Explanation::new(&sentinel.server, why)
            .at(facts.monitor_line(&sentinel.server))
            .fails(Source::inferred("nothing sets it later")),
    )
}

/// Only where both config files are written alike, so that the password, or what stands for it,
/// means the same in each.
fn repair(facts: &Facts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    let (missing, sentinel) = (check(facts)?.place?, *facts.sentinels().first()?);
    let lines = facts.lines(&facts.redis.server);
    let written = lines.iter().find_map(|(line, place)| {
        line.strip_prefix("requirepass ").filter(|_| place.file == missing.file)
    })?;
    let (line, _) = facts
        .lines(&sentinel.server)
        .into_iter()
        .find(|(line, _)| line.starts_with("sentinel monitor"))?;
    let below = Place { line: missing.line + 1, ..missing };
    let has_more = facts
        .lines(&sentinel.server)
        .iter()
        .any(|(_, place)| (&place.file, place.line) == (&below.file, below.line));
    let added = format!("sentinel auth-pass {} {written}", line.split_whitespace().nth(2)?);
    has_more.then(|| vec![Edit::Insert { place: below, lines: vec![added] }])
}
