//! More than one Redis of a replicated set stays master.

use crate::{
    manifest::{Edit, Place, roles::Command},
    rules::{Facts, Rule, context::Context, explanation::Explanation},
    survival::{Event, result::SymptomKind, view::ProblemKind},
    verdicts::finding::Finding,
};

pub(super) const RULE: Rule = Rule {
    id: "second-master",
    explanation: "A pod that always starts as master does so after a failover too. Clients then write to two data sets.",
    fix: "At each start, follow the current master: ask the Sentinels for it. The Redis that becomes a replica loses its data.",
    confirm,
    predict,
    example: Some([
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2\ncontainer: {args: [sh, -c, '[ $HOSTNAME = redis-0 ] || set -- --replicaof redis-0.redis 6379; exec redis-server $@']}",
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2\ncontainer: {args: [sh, -c, 'exec redis-server --replicaof $(redis-cli -h redis -p 26379 sentinel get-master-addr-by-name m)']}",
    ]),
    repair: Some(repair),
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    context.problem_of(&[ProblemKind::SeveralMasters])?;
    let view = context.view();
    let pods: Vec<&str> = view.masters().map(|(member, _)| member.pod.as_str()).collect();
    let (extra, _) = view.masters().min_by_key(|(member, _)| view.monitors().filter(|(_, monitor)| monitor.names(member)).count())?;
    let count = if pods.len() == 2 { "two".to_owned() } else { pods.len().to_string() };
    let when = if matches!(context.symptom.kind, SymptomKind::Unhealthy(_)) { "run from the start" } else { "remain after the event" };
    let server = context.facts.server_of(extra);
    let why = format!("{count} masters {when} ({}): {} follows no other Redis, so the data is split", pods.join(", "), extra.pod);
    Some(Explanation::new(server, why).at(context.facts.mention(server, &["replicaof", "slaveof"])).roles(view).endangers_data())
}

/// A run may miss the fault, for example with only two pods.
fn predict(facts: &Facts<'_>) -> Vec<Explanation> {
    let server = &facts.redis.server;
    let is_fixed = facts.redis.replicates && facts.pods() > 1 && !facts.sentinels().is_empty();
    let why = "the first master would start as master again after a failover: nothing asks the Sentinels at the start";
    Vec::from_iter(
        (is_fixed && !asks_sentinels(facts))
            .then(|| facts.warn(why).at(facts.mention(server, &["replicaof", "slaveof"])).of_event(Event::Failover)),
    )
}

/// Whether a command that runs at the start asks a Sentinel. Their port in a config file, or their own start script, does not count.
fn asks_sentinels(facts: &Facts<'_>) -> bool {
    facts.may_run(&facts.redis.server, is_question)
}

pub(super) fn is_question(command: &Command) -> bool {
    const QUESTIONS: &[&str] = &[
        "get-master-addr-by-name",
        "get-primary-addr-by-name",
        "sentinel master",
        "sentinel masters",
        "sentinel primary",
        "info sentinel",
    ];
    let has_address = command.words.iter().chain(&command.output).any(|word| word.ends_with(":26379") || word.ends_with("/26379"));
    let has_port = (command.is_redis_cli() || command.program() == "nc") && command.has_argument("26379");
    let only_waits = command.has_argument("ping") || command.arguments().iter().any(|word| word.starts_with("-z"));
    let connects = (has_address || has_port) && !only_waits;
    connects || QUESTIONS.iter().any(|question| command.is_given(question))
}

pub(super) fn repair(facts: &Facts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    let (server, sentinel) = (&facts.redis.server, *facts.sentinels().first()?);
    let (name, theirs, port) = (&sentinel.monitors.first()?.name, &sentinel.server, server.port);
    let pods: Option<Vec<String>> = (0..theirs.replicas?).map(|ordinal| facts.pod_name(theirs, ordinal)).collect();
    let hosts = pods.map(|pods| pods.join(" ")).or_else(|| Some(theirs.services.first()?.key.name.clone()))?;
    // A promoted replica that restarts without its data must not stay master: it would wipe the others.
    let keeps_data = facts.is_persistent() && facts.persistence().is_some_and(|(append_only, _)| append_only);
    let own_role = if keeps_data || !facts.redis.replicates { "--replicaof no one" } else { "" };
    let mut lines = vec![
        "# Follow the master that the Sentinels name, if any of them is up.".to_owned(),
        format!("for sentinel in {hosts}; do"),
        format!(
            "  current=$(timeout 1 redis-cli -h $sentinel -p {} sentinel get-master-addr-by-name {name} 2>/dev/null | head -n 1)",
            theirs.port
        ),
        "  case $current in ''|*' '*) continue ;; esac".into(),
    ];
    let follow = format!("role=\"--replicaof $current {port}\"");
    if let Some(first) = separate_master(facts) {
        if own_role.is_empty() {
            lines.push(
                "  # If they name this pod, it keeps its configured role: as master without its data it would wipe the others.".into(),
            );
            lines.push("  # Sentinels replace a master that has become a replica.".into());
        }
        // Sentinels answer with an address, which is lost when the master's pod is replaced.
        let checks = [
            format!("  case $current in $(hostname -i)|$HOSTNAME.*) role='{own_role}'; break ;; esac"),
            "  # Keep the configured name, unless another Redis is master and answers.".to_owned(),
            format!("  getent hosts {first} | grep -qwF $current && break"),
            format!("  timeout 1 redis-cli -h $current -p {port} ping >/dev/null 2>&1 && {follow}"),
        ];
        lines.extend(checks);
    } else {
        lines.extend([format!("  {follow}"), format!("  case $current in $(hostname -i)|$HOSTNAME.*) role='{own_role}' ;; esac")]);
    }
    lines.extend(["  break".into(), "done".into()]);
    if !facts.redis.replicates {
        lines.insert(1, format!("case $HOSTNAME in *-0) ;; *) role='--replicaof {} {port}' ;; esac", facts.pod_name(server, 0)?));
    }
    let starts = facts.script_lines(server);
    if starts.is_empty() {
        return Some(vec![facts.wrap(server, &lines, "$role", Clone::clone)?]);
    }
    let edits = |(line, place): &(String, Place)| {
        [facts.append(server, line, place, "${role:-}"), Edit::Insert { place: place.clone(), lines: lines.clone() }]
    };
    Some(starts.iter().flat_map(edits).collect())
}

/// The name by which these replicas follow a master of another workload.
fn separate_master<'a>(facts: &Facts<'a>) -> Option<&'a str> {
    let server = &facts.redis.server;
    let host = server.config.setting("replicaof")?.values.first()?.split(' ').next()?;
    (!server.is_behind(host) && facts.roles.redis.iter().any(|redis| redis.server.is_behind(host))).then_some(host)
}
