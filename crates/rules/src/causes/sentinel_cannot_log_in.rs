//! Rule: a Sentinel lacks the password of the master, or of the other Sentinels.

use crate::{
    Category, CauseRule, ManifestFacts, acl::DefaultPasswords, context::SymptomContext,
    explanation::Explanation,
};
use redis_conformance_manifest::{Edit, FactSource, Place, roles::Server};
use redis_conformance_observation::view::{Member, MonitoredMaster, ProblemKind};
use redis_conformance_verdicts::finding::Finding;

pub(super) const RULE: CauseRule = CauseRule {
    id: "sentinel-cannot-log-in",
    title: "Sentinel cannot log in to the master or to its peers",
    category: Category::Sentinel,
    explanation: "A Sentinel takes a server that refuses its login for down. It logs in to Redis \
                  with `auth-pass`, and to other Sentinels with `sentinel-pass` or its own \
                  `requirepass`.",
    fix: "Set `sentinel auth-pass` to the master's password.",
    confirm,
    check,
    // A change to healthy manifests that triggers the rule, and a similar one that does not.
    bad_and_good_example: Some([
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2\nredis.conf: requirepass example",
        "sentinel.conf: |\n  sentinel monitor m 10.0.0.1 6379 2\n  sentinel auth-pass m \
         example\nredis.conf: requirepass example",
    ]),
    repair: Some(repair),
    ..CauseRule::FALLBACK
};

/// A login of a Sentinel that seems to have failed.
struct FailedLogin<'a> {
    /// The `sentinel` option that holds the password for this login.
    option: &'static str,
    /// The option that names the ACL user for it.
    user_option: &'static str,
    /// The server that the Sentinel logs in to.
    peer: &'a Server,
    /// How messages refer to that server.
    peer_name: &'static str,
}

/// Explains a Sentinel that does not reach its master or its peers, if it lacks their password.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    if !context
        .has_problem(&[ProblemKind::SentinelWithoutMaster, ProblemKind::SentinelWithoutPeers])
    {
        return None;
    }

    context.monitors().find_map(|(sentinel, monitor)| explain_monitor(context, sentinel, monitor))
}

/// Explains a failed login of one Sentinel, if its config has a wrong password or none.
fn explain_monitor(
    context: &SymptomContext<'_>,
    sentinel: &Member,
    monitor: &MonitoredMaster,
) -> Option<Explanation> {
    let facts = context.facts;
    let sentinel_server = facts.server_of(sentinel);
    let FailedLogin { option, user_option, peer, peer_name } =
        failed_login(context, sentinel_server, monitor)?;

    let passwords = DefaultPasswords::of(facts, peer)?;
    // Another ACL user has a password of its own.
    if facts.may_set(sentinel_server, &[user_option]) {
        return None;
    }

    // Without `sentinel-pass`, a Sentinel logs in to the others with its own `requirepass`.
    let own_password = sentinel_server.config.setting("requirepass");
    let fallback = own_password.filter(|_| option == "sentinel-pass");
    let (problem, place) = match ManifestFacts::sentinel_setting(sentinel_server, option) {
        Some(login) if passwords.refuse(login) => ("has another password", login.place.clone()),
        Some(_) => return None,
        None if facts.may_set(sentinel_server, &[option]) => return None,
        None if fallback.is_some_and(|login| !passwords.refuse(login)) => return None,
        None => ("is missing", facts.place_of_monitor_line(sentinel_server)?),
    };

    let why = format!("the Sentinels cannot log in to {peer_name}: `sentinel {option}` {problem}");
    let fix = format!("Set `sentinel {option}` to the password of {peer_name}.");
    Some(
        Explanation::new(sentinel_server, why)
            .at(place)
            .with_member_states(context.view())
            .fix(fix),
    )
}

/// Infers from a Sentinel's report which of its logins failed, if any.
fn failed_login<'a>(
    context: &SymptomContext<'a>,
    sentinel_server: &'a Server,
    monitor: &MonitoredMaster,
) -> Option<FailedLogin<'a>> {
    // A Sentinel learns the master's run id from INFO, which needs a login.
    if monitor.run_id.is_empty() {
        let master = monitored_master(context, monitor)?;
        return Some(FailedLogin {
            option: "auth-pass",
            user_option: "auth-user",
            peer: master,
            peer_name: "the master",
        });
    }

    let reaches_no_peer = monitor.other_sentinels > 0 && monitor.reachable_sentinels.is_empty();
    if !context.has_problem(&[ProblemKind::SentinelWithoutPeers]) || !reaches_no_peer {
        return None;
    }

    // The other Sentinels are taken to have the same config as this one.
    Some(FailedLogin {
        option: "sentinel-pass",
        user_option: "sentinel-user",
        peer: sentinel_server,
        peer_name: "the other Sentinels",
    })
}

/// Returns the master that the monitor names, either directly or through a Service.
fn monitored_master<'a>(
    context: &SymptomContext<'a>,
    monitor: &MonitoredMaster,
) -> Option<&'a Server> {
    let service_name = monitor.host.split('.').next()?;
    for (master, _) in context.view().masters() {
        let server = context.facts.server_of(master);
        let is_behind_service =
            server.services.iter().any(|service| service.key.name == service_name);
        if monitor.points_to(master) || is_behind_service {
            return Some(server);
        }
    }
    None
}

/// Warns if Redis has a password, and one of its Sentinels has a `sentinel monitor` line but no
/// `auth-pass`.
fn check(facts: &ManifestFacts<'_>) -> Option<Explanation> {
    if !facts.asks_for_login() {
        return None;
    }

    let sentinel = facts.sentinels().into_iter().find(|sentinel| {
        !sentinel.monitors.is_empty() && !may_have_auth_pass(facts, &sentinel.server)
    })?;

    let why = "the Sentinels could not log in to the master: `sentinel auth-pass` is missing";
    let explanation =
        Explanation::new(&sentinel.server, why).at(facts.place_of_monitor_line(&sentinel.server));
    let assumption = "nothing sets it later";
    Some(explanation.mark_as_failure(FactSource::inferred(assumption)))
}

fn may_have_auth_pass(facts: &ManifestFacts<'_>, server: &Server) -> bool {
    facts.may_set(server, &["auth-pass"])
        || ManifestFacts::sentinel_setting(server, "auth-pass").is_some()
}

/// Adds `sentinel auth-pass` below the `sentinel monitor` line.
fn repair(facts: &ManifestFacts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    // The warning of `check` points at the `sentinel monitor` line.
    let monitor_place = check(facts)?.place?;
    let sentinel = *facts.sentinels().first()?;

    // Both configs must be in one manifest file, so that the password, or a placeholder for it,
    // means the same in each.
    let redis_lines = facts.command_and_file_lines(&facts.redis.server);
    let password = redis_lines
        .iter()
        .filter(|(_, place)| place.file == monitor_place.file)
        .find_map(|(line, _)| line.strip_prefix("requirepass "))?;

    let sentinel_lines = facts.command_and_file_lines(&sentinel.server);
    let (monitor_line, _) =
        sentinel_lines.iter().find(|(line, _)| line.starts_with("sentinel monitor"))?;
    let master_name = monitor_line.split_whitespace().nth(2)?;

    // `Edit::Insert` inserts above an existing line, so the config must go on after this one.
    let place_below = Place { line: monitor_place.line + 1, ..monitor_place };
    let has_line_below = sentinel_lines
        .iter()
        .any(|(_, place)| place.file == place_below.file && place.line == place_below.line);
    if !has_line_below {
        return None;
    }

    let new_line = format!("sentinel auth-pass {master_name} {password}");
    Some(vec![Edit::Insert { place: place_below, lines: vec![new_line] }])
}
