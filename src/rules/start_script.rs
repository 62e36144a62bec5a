//! Writes the shell lines with which a Redis takes its role from the Sentinels at each start.

use crate::{
    manifest::{Edit, roles::Sentinel},
    rules::Facts,
    verdicts::finding::Finding,
};

/// What the script does. Asking alone is not enough: until a failover ends, the Sentinels name the
/// master that is gone.
pub(crate) const ADVICE: &str = "At each start, ask the Sentinels for the master. Follow it once \
                                 it answers: until their failover ends they name the old address, \
                                 so ask again. `redis-conformance fix` tries such a script.";

/// The epoch is read before the address, and so are the replicas: a failover that ends between two
/// questions then costs one more round.
const ASK: &str = r#"# Follow the master of the latest failover. A Sentinel that has just started may name an earlier one.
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

/// A round without answers changes nothing. The time is the Sentinels', so it goes on if a probe
/// restarts the container.
const WAIT: &str = r#"  # That master is down. Let the Sentinels promote a replica that is up and has been in sync: it may have newer data.
  [ -z "$replicas" ] || successors=$(echo "$replicas" | sed -n '/^flags$/{n;h;}; /^master-link-down-time$/{n;H;}; /^slave-priority$/{n;/^0$/d;g;/-/d;/down/d;/disconnected/d;p;}')
  [ -n "$successors" ] && [ $silent_ms -lt @SECONDS@000 ] || break
  echo "Waiting for the Sentinels to replace $current"
  sleep 1
done"#;

/// How long a Sentinel does nothing after it was held up, for example by DNS.
const TILT_MS: u64 = 30_000;

pub(super) fn follow_sentinels(facts: &Facts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    let server = &facts.redis.server;
    if facts.lines(server).iter().any(|(line, _)| line.starts_with("ask_sentinel()")) {
        return None;
    }
    let lines = script(facts)?;
    let starts = facts.script_lines(server);
    if starts.is_empty() {
        return Some(vec![facts.wrap(server, &lines, "$role", Clone::clone)?]);
    }
    let mut edits = Vec::new();
    for (line, place) in starts {
        edits.push(facts.append(server, &line, &place, "${role:-}"));
        edits.push(Edit::Insert { place, lines: lines.clone() });
    }
    Some(edits)
}

/// It leaves options of Redis in `$role`.
fn script(facts: &Facts<'_>) -> Option<Vec<String>> {
    let server = &facts.redis.server;
    let mut lines = Vec::new();
    if !facts.redis.replicates {
        lines.push(format!(
            "case $HOSTNAME in *-0) ;; *) role='--replicaof {} {}' ;; esac",
            facts.pod_name(server, 0)?,
            server.port
        ));
    }
    // The first process of a container ignores a signal that it does not handle.
    let is_replaced = facts.script_lines(server).iter().all(|(line, _)| line.contains("exec "));
    if is_replaced && !facts.may_run(server, |command| command.program() == "trap") {
        lines.push("trap exit TERM".to_owned());
    }
    let sentinel = *facts.sentinels().first()?;
    lines.extend(filled_in(ASK, facts, sentinel)?.lines().map(str::to_owned));
    lines.extend(choose_role(facts));
    lines.extend(filled_in(WAIT, facts, sentinel)?.lines().map(str::to_owned));
    Some(lines)
}

fn filled_in(template: &str, facts: &Facts<'_>, sentinel: &Sentinel) -> Option<String> {
    let server = &sentinel.server;
    let monitor = sentinel.monitors.first()?;
    let pods: Option<Vec<String>> =
        (0..server.replicas?).map(|ordinal| facts.pod_name(server, ordinal)).collect();
    let hosts = pods
        .map(|pods| pods.join(" "))
        .or_else(|| Some(server.services.first()?.key.name.clone()))?;
    // Sentinels repeat a failed election after twice the failover timeout. Only a Redis without its
    // data waits for that.
    let retry_ms = if keeps_data(facts) { 0 } else { monitor.failover_timeout.saturating_mul(2) };
    let longest_ms = retry_ms.saturating_add(monitor.down_after).saturating_add(TILT_MS);
    let text = template
        .replace("@PORT@", &server.port.to_string())
        .replace("@SECONDS@", &(longest_ms / 1000).to_string());
    // A master that resumes needs the other half to load its data and answer.
    let text = text.replace("@MARGIN@", &(monitor.down_after / 2).to_string());
    Some(text.replace("@HOSTS@", &hosts).replace("@NAME@", &monitor.name))
}

fn keeps_data(facts: &Facts<'_>) -> bool {
    facts.is_persistent() && facts.persistence().is_some_and(|(append_only, _)| append_only)
}

/// Sets the role for the master in `$current`, and leaves the loop if Redis can start in it.
fn choose_role(facts: &Facts<'_>) -> Vec<String> {
    let port = facts.redis.server.port;
    let keeps_data = keeps_data(facts);
    // A promoted replica that restarts without its data must not stay master: it would wipe the
    // others.
    let own_role = if keeps_data || !facts.redis.replicates { "--replicaof no one" } else { "" };
    // A master with its data resumes at once, unless the Sentinels may be about to replace it, or
    // would not see it return.
    let resume = if keeps_data && is_reachable_before_ready(facts) {
        "; [ -n \"$failover\" ] || break"
    } else {
        ""
    };
    let follow = format!("role=\"--replicaof $current {port}\"");
    let answers = format!("timeout 1 redis-cli -h $current -p {port} ping >/dev/null 2>&1");
    let mut lines = vec![
        "  [ -n \"$current\" ] || break".to_owned(),
        format!("  case $current in $(hostname -i)|$HOSTNAME.*) role='{own_role}'{resume} ;;"),
    ];
    match separate_master(facts) {
        // Sentinels answer with an address, which is lost when the master's pod is replaced.
        Some(first) => lines.extend([
            "    # Keep the configured name, unless another Redis is master and answers."
                .to_owned(),
            format!("    *) role=; getent hosts {first} | grep -qwF $current && break"),
            format!("       {answers} && {follow} && break ;;"),
        ]),
        None => lines.push(format!("    *) {follow}; {answers} && break ;;")),
    }
    lines.push("  esac".to_owned());
    lines
}

/// Whether the name of a pod resolves as soon as it runs.
fn is_reachable_before_ready(facts: &Facts<'_>) -> bool {
    let service =
        facts.object().and_then(|workload| facts.service(workload.str_at("/spec/serviceName")?));
    service.is_none_or(|service| service.json["spec"]["publishNotReadyAddresses"] == true)
        || facts.value("readinessProbe").is_none()
}

/// The name by which these replicas follow a master of another workload.
fn separate_master<'a>(facts: &Facts<'a>) -> Option<&'a str> {
    let server = &facts.redis.server;
    let host = server.config.setting("replicaof")?.values.first()?.split(' ').next()?;
    (!server.is_behind(host) && facts.roles.redis.iter().any(|redis| redis.server.is_behind(host)))
        .then_some(host)
}
