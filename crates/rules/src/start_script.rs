//! Writes the shell lines with which a Redis takes its role from the Sentinels at each start. Rules
//! use these lines as their repair, which the command `fix` adds to the manifests.
//!
//! Without them, a restarted Redis takes the role in its config, which may be out of date after a
//! failover. The script is one loop of three parts: [`ASK_SENTINELS`], the lines of
//! [`choose_role`], and [`WAIT_FOR_FAILOVER`]. [`fill_template`] replaces placeholders such as
//! `@PORT@`.
//!
//! The parts share these shell variables:
//!
//! * `current`: the address of the master.
//! * `latest`: the highest config epoch so far. The epoch rises with each failover.
//! * `silent_ms`: how long that master has not answered the Sentinel.
//! * `failover`: not empty if the master has been silent so long that a failover may be near.
//! * `successors`: not empty if the Sentinels know a replica that they could promote.
//! * `role`: the result, as options for `redis-server`.

use crate::ManifestFacts;
use redis_conformance_manifest::{Edit, roles::Sentinel};
use redis_conformance_verdicts::finding::Finding;

/// The advice that describes the script to the user. Asking once is not enough: until a failover
/// ends, the Sentinels name the master that is gone.
pub const ADVICE: &str = "At each start, ask the Sentinels for the master. Follow it once \
                                 it answers: until their failover ends they name the old address, \
                                 so ask again. `redis-conformance fix` tries such a script.";

/// Opens the loop, and asks each Sentinel for the master. `sed -n '/^FIELD$/{n;p;}'` prints the
/// value of a field, which `redis-cli` puts on the line after its name.
///
/// The order of the queries matters: the epoch and the replicas are read before the address. If a
/// failover ends in between, the script has the new address, and at worst waits one more round.
const ASK_SENTINELS: &str = r#"# Follow the master of the latest failover. A Sentinel that has just started may name an earlier one.
ask_sentinel() { timeout 1 redis-cli -h $sentinel -p @PORT@ sentinel "$@" 2>/dev/null || true; }
current= latest=0 successors= failover=
for attempt in $(seq @SECONDS@); do
  replicas=
  for sentinel in @HOSTS@; do
    monitored=$(ask_sentinel master @NAME@)
    epoch=$(echo "$monitored" | sed -n '/^config-epoch$/{n;p;}')
    [ -n "$epoch" ] && [ $epoch -ge $latest ] || continue
    silent_ms=$(echo "$monitored" | sed -n '/^last-ok-ping-reply$/{n;p;}')
    [ $silent_ms -lt @MARGIN@ ] || failover=near
    replicas=$replicas$(ask_sentinel replicas @NAME@)
    named=$(ask_sentinel get-master-addr-by-name @NAME@ | sed -n 1p)
    [ -z "$named" ] || current=$named latest=$epoch
  done"#;

/// Closes the loop, and repeats it while the Sentinels may still promote a replica.
///
/// The `sed` script selects the replicas that are up, have been in sync, and have a priority other
/// than 0. For each replica it collects `flags` and `master-link-down-time`, which is negative if
/// the replica was never in sync. It prints them unless they have `-`, `down` or `disconnected`.
///
/// A round in which no Sentinel answers keeps the values of the round before. The time limit
/// applies to `silent_ms`, which the Sentinels measure. So the limit does not start over if a probe
/// restarts the container.
const WAIT_FOR_FAILOVER: &str = r#"  # That master is down. Let the Sentinels promote a replica that is up and has been in sync: it may have newer data.
  [ -z "$replicas" ] || successors=$(echo "$replicas" | sed -n '/^flags$/{n;h;}; /^master-link-down-time$/{n;H;}; /^slave-priority$/{n;/^0$/d;g;/-/d;/down/d;/disconnected/d;p;}')
  [ -n "$successors" ] && [ $silent_ms -lt @SECONDS@000 ] || break
  echo "Waiting for the Sentinels to replace $current"
  sleep 1
done"#;

/// How long a Sentinel stays in TILT mode, in which it does nothing. It enters that mode after it
/// has stalled, for example on a DNS lookup.
const TILT_MS: u64 = 30_000;

/// Returns the edits that run the script before Redis starts. `None` if the manifests already have
/// the script, or if it cannot be written for them.
pub(super) fn follow_sentinels(facts: &ManifestFacts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    let server = &facts.redis.server;
    let has_script_already = facts
        .command_and_file_lines(server)
        .iter()
        .any(|(line, _)| line.starts_with("ask_sentinel()"));
    if has_script_already {
        return None;
    }

    let new_lines = build_script(facts)?;
    let start_lines = facts.start_lines_in_script(server);
    if start_lines.is_empty() {
        // No script starts Redis yet, so its command is wrapped in one.
        // `Clone::clone` leaves each word of that command as it is.
        return Some(vec![facts.wrap_in_script(server, &new_lines, "$role", Clone::clone)?]);
    }

    let mut edits = Vec::new();
    for (line, place) in start_lines {
        edits.push(facts.append_to_line(server, &line, &place, "${role:-}"));
        edits.push(Edit::Insert { place, lines: new_lines.clone() });
    }
    Some(edits)
}

/// Returns the lines of the script. It leaves the options for Redis in `$role`.
fn build_script(facts: &ManifestFacts<'_>) -> Option<Vec<String>> {
    let server = &facts.redis.server;
    let mut lines = Vec::new();
    if !facts.redis.replicates {
        // The config names no master, so by default each other pod follows pod 0.
        lines.push(format!(
            "case $HOSTNAME in *-0) ;; *) role='--replicaof {} {}' ;; esac",
            facts.pod_dns_name(server, 0)?,
            server.port
        ));
    }

    // Until it runs `exec`, the shell is the container's first process, which ignores a signal that
    // it does not handle. Without the trap, a pod that waits in the loop would not stop at SIGTERM.
    let execs_redis =
        facts.start_lines_in_script(server).iter().all(|(line, _)| line.contains("exec "));
    if execs_redis && !facts.may_run(server, |command| command.program() == "trap") {
        lines.push("trap exit TERM".to_owned());
    }

    let sentinel = *facts.sentinels().first()?;
    lines.extend(fill_template(ASK_SENTINELS, facts, sentinel)?);
    lines.extend(choose_role(facts));
    lines.extend(fill_template(WAIT_FOR_FAILOVER, facts, sentinel)?);
    Some(lines)
}

/// Returns the lines of a template with its placeholders replaced.
fn fill_template(
    template: &str,
    facts: &ManifestFacts<'_>,
    sentinel: &Sentinel,
) -> Option<Vec<String>> {
    let server = &sentinel.server;
    let monitor = sentinel.monitors.first()?;
    let pod_names: Option<Vec<String>> =
        (0..server.replicas?).map(|ordinal| facts.pod_dns_name(server, ordinal)).collect();
    let hosts = match pod_names {
        Some(names) => names.join(" "),
        None => server.services.first()?.key.name.clone(),
    };

    // Sentinels repeat a failed election after twice the failover timeout. A Redis that has lost
    // its data waits for that second election too, because a replica has the only copy.
    let retry_ms = if keeps_data(facts) { 0 } else { monitor.failover_timeout.saturating_mul(2) };
    let longest_wait_ms = retry_ms.saturating_add(monitor.down_after).saturating_add(TILT_MS);

    // The Sentinels start a failover after `down-after-milliseconds` of silence. A restarted master
    // may resume its role only within the first half of that time. It needs the second half to load
    // its data and answer them.
    let margin_ms = monitor.down_after / 2;

    let text = template
        .replace("@PORT@", &server.port.to_string())
        .replace("@SECONDS@", &(longest_wait_ms / 1000).to_string())
        .replace("@MARGIN@", &margin_ms.to_string())
        .replace("@HOSTS@", &hosts)
        .replace("@NAME@", &monitor.name);
    Some(text.lines().map(str::to_owned).collect())
}

/// Whether Redis has an append-only file on a persistent volume.
fn keeps_data(facts: &ManifestFacts<'_>) -> bool {
    facts.is_persistent() && facts.persistence().is_some_and(|(append_only, _)| append_only)
}

/// Returns the lines that set the role, given the master's address in `$current`. They leave the
/// loop if Redis can start in that role.
fn choose_role(facts: &ManifestFacts<'_>) -> Vec<String> {
    let port = facts.redis.server.port;
    let keeps_data = keeps_data(facts);

    // `own_role` applies if the Sentinels name this very pod as the master. A promoted replica that
    // restarts without its data must not stay master: its replicas would copy the empty data set.
    // So it gets no option, and follows the `replicaof` of its config.
    let own_role = if keeps_data || !facts.redis.replicates { "--replicaof no one" } else { "" };

    // A master that still has its data leaves the loop at once, unless the Sentinels may be about
    // to replace it, or would not see it return.
    let resume_as_master = if keeps_data && is_reachable_before_ready(facts) {
        "; [ -n \"$failover\" ] || break"
    } else {
        ""
    };

    let follow_master = format!("role=\"--replicaof $current {port}\"");
    let master_answers = format!("timeout 1 redis-cli -h $current -p {port} ping >/dev/null 2>&1");
    let mut lines = vec![
        "  [ -n \"$current\" ] || break".to_owned(),
        format!(
            "  case $current in $(hostname -i)|$HOSTNAME.*) role='{own_role}'{resume_as_master} ;;"
        ),
    ];
    match master_in_other_workload(facts) {
        // The config names the master by a host name, and the Sentinels by an IP address. The
        // address is lost when the master's pod is replaced, so the name is kept while both agree.
        Some(master) => lines.extend([
            "    # Keep the configured name, unless another Redis is master and answers."
                .to_owned(),
            format!("    *) role=; getent hosts {master} | grep -qwF $current && break"),
            format!("       {master_answers} && {follow_master} && break ;;"),
        ]),
        None => lines.push(format!("    *) {follow_master}; {master_answers} && break ;;")),
    }
    lines.push("  esac".to_owned());
    lines
}

/// Whether the DNS name of a Redis pod resolves as soon as the pod runs, and not only once it is
/// ready.
fn is_reachable_before_ready(facts: &ManifestFacts<'_>) -> bool {
    let service = facts
        .redis_workload()
        .and_then(|workload| facts.service(workload.str_at("/spec/serviceName")?));
    service.is_none_or(|service| service.json["spec"]["publishNotReadyAddresses"] == true)
        || facts.field_value("readinessProbe").is_none()
}

/// Returns the host in `replicaof`, if it leads to a master in another workload.
fn master_in_other_workload<'a>(facts: &ManifestFacts<'a>) -> Option<&'a str> {
    let server = &facts.redis.server;
    let replicaof = server.config.setting("replicaof")?;
    let host = replicaof.values.first()?.split(' ').next()?;
    if server.is_reached_by(host) {
        return None;
    }

    let leads_to_redis = facts.roles.redis.iter().any(|redis| redis.server.is_reached_by(host));
    leads_to_redis.then_some(host)
}
