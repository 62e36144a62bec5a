//! Parses what Redis and Sentinel report about themselves: the replies to `INFO`, `ROLE`,
//! `CLUSTER NODES` and `SENTINEL`. The results go into the types of `view`.

use redis_conformance_observation::view::{ClusterNode, MonitoredMaster, RedisStatus};
use redis_conformance_traffic::{Answer, Reply, Value};
use std::collections::BTreeMap;

/// Returns the value of a field of `INFO`.
pub fn field<'i>(info: &'i str, name: &str) -> Option<&'i str> {
    info.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':')).map(str::trim)
}

/// Returns the items of an array reply, or an empty slice for any other reply.
pub(super) fn items(reply: &Reply) -> &[Value] {
    if let Answer::Value(Value::Array(items)) = &reply.answer { items } else { &[] }
}

/// Converts an array of alternating names and values to a map.
pub(super) fn pairs(items: &[Value]) -> BTreeMap<String, String> {
    items.as_chunks().0.iter().filter_map(|[name, value]| name.text().zip(value.text())).collect()
}

/// Returns the entries of a reply to `SENTINEL MASTERS`, `SLAVES` or `SENTINELS`.
pub(super) fn entries(reply: &Reply) -> impl Iterator<Item = BTreeMap<String, String>> {
    items(reply).iter().filter_map(Value::array).map(pairs)
}

/// Parses `INFO replication`.
pub(super) fn parse_replication_info(info: &str) -> RedisStatus {
    let number = |name| field(info, name).and_then(|value| value.parse().ok()).unwrap_or(0);
    RedisStatus {
        follows: field(info, "master_host").map(Into::into),
        link_up: field(info, "master_link_status") == Some("up"),
        idle_s: number("master_last_io_seconds_ago"),
        never_promoted: field(info, "slave_priority") == Some("0"),
        replication_id: field(info, "master_replid").unwrap_or_default().into(),
        offset: number("master_repl_offset"),
        ..RedisStatus::default()
    }
}

/// Parses `ROLE`, for a Redis that does not offer `INFO`.
///
/// A master replies `master, offset, replicas`. A replica replies
/// `slave, host, port, link state, offset`.
pub(super) fn parse_role(items: &[Value]) -> RedisStatus {
    let text = |index: usize| items.get(index).and_then(Value::text);
    let is_replica = text(0).as_deref() == Some("slave");
    let offset_index = if is_replica { 4 } else { 1 };
    let offset = items.get(offset_index).and_then(Value::int);

    RedisStatus {
        follows: if is_replica { text(1) } else { None },
        link_up: text(3).as_deref() == Some("connected"),
        offset: offset.and_then(|offset| u64::try_from(offset).ok()).unwrap_or(0),
        ..RedisStatus::default()
    }
}

/// Parses `CLUSTER NODES`. A link that is down becomes the flag `disconnected`.
pub(super) fn cluster_nodes(text: &str) -> Vec<ClusterNode> {
    text.lines().filter_map(cluster_node).collect()
}

fn cluster_node(line: &str) -> Option<ClusterNode> {
    let words: Vec<&str> = line.split_whitespace().collect();
    let [id, address, flags, _master, _ping, _pong, epoch, link, slots @ ..] = &words[..] else {
        return None;
    };

    // The address has the form `ip:port@bus-port`.
    let (ip, _port) = address.split('@').next()?.rsplit_once(':')?;
    Some(ClusterNode {
        id: (*id).into(),
        ip: ip.into(),
        flags: if *link == "connected" { (*flags).into() } else { format!("{flags},{link}") },
        epoch: epoch.parse().ok()?,
        slots: slots.iter().copied().filter_map(slot_range).collect(),
    })
}

/// Parses `0-5460`, or a single slot such as `7`, into the first and the last slot.
fn slot_range(word: &str) -> Option<(u16, u16)> {
    let (first, last) = word.split_once('-').unwrap_or((word, word));
    let first: u16 = first.parse().ok()?;
    let last: u16 = last.parse().ok()?;
    (first <= last).then_some((first, last))
}

/// Combines an entry of `SENTINEL MASTERS` with that master's replicas and Sentinels.
pub(super) fn parse_monitored_master(
    master: &BTreeMap<String, String>,
    replicas: &Reply,
    sentinels: &Reply,
) -> MonitoredMaster {
    let text = |name: &str| master.get(name).cloned().unwrap_or_default();
    let number = |name: &str| entry_number(master, name).unwrap_or(0);

    let peers = entries(replicas).chain(entries(sentinels)).filter(is_reachable);
    let longest_silence_ms = peers.map(|peer| silence_ms(&peer)).fold(silence_ms(master), u64::max);

    MonitoredMaster {
        name: text("name"),
        host: text("ip"),
        run_id: text("runid"),
        flags: text("flags"),
        quorum: number("quorum"),
        epoch: number("config-epoch"),
        down_after_ms: number("down-after-milliseconds"),
        failover_timeout_ms: number("failover-timeout"),
        other_sentinels: number("num-other-sentinels"),
        replicas: number("num-slaves"),
        reachable_sentinels: reachable_ids(sentinels),
        reachable_replicas: reachable_ids(replicas),
        longest_silence_ms,
    }
}

/// Returns the run ids of the reachable servers in a reply to `SENTINEL SLAVES` or `SENTINELS`.
fn reachable_ids(reply: &Reply) -> Vec<String> {
    entries(reply).filter(is_reachable).filter_map(|mut entry| entry.remove("runid")).collect()
}

/// Whether a Sentinel reaches this replica or peer.
///
/// The flags alone do not show that. Sentinels learn of each other through the master, and flag a
/// new peer as down only after `down-after-milliseconds`. Until the peer's first reply, the
/// unanswered ping and the "last reply" both date from the peer's discovery. So two equal ages mean
/// that the peer has never replied.
fn is_reachable(entry: &BTreeMap<String, String>) -> bool {
    const SAME_MOMENT_MS: u64 = 10;

    let ping_age_ms = entry_number(entry, "last-ping-sent").unwrap_or(0);
    let reply_age_ms = entry_number(entry, "last-ok-ping-reply").unwrap_or(0);
    let has_replied = ping_age_ms == 0 || reply_age_ms > ping_age_ms + SAME_MOMENT_MS;

    let Some(flags) = entry.get("flags") else { return false };
    has_replied && !flags.contains("s_down") && !flags.contains("disconnected")
}

/// Returns the time since the server last answered the Sentinel's ping, or `u64::MAX` if unknown.
fn silence_ms(entry: &BTreeMap<String, String>) -> u64 {
    entry_number(entry, "last-ok-ping-reply").unwrap_or(u64::MAX)
}

fn entry_number(entry: &BTreeMap<String, String>, name: &str) -> Option<u64> {
    entry.get(name)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[rstest::rstest]
    #[case::has_replied("sentinel", 0, 400, true)]
    #[case::has_replied_and_is_pinged_again("sentinel", 3, 1040, true)]
    #[case::has_never_replied("sentinel", 1800, 1800, false)]
    #[case::is_down("s_down,sentinel", 6000, 7000, false)]
    fn a_peer_is_reachable_once_it_has_replied(
        #[case] flags: &str,
        #[case] ping: u64,
        #[case] reply: u64,
        #[case] expected: bool,
    ) {
        let entry = [
            ("flags", flags.into()),
            ("last-ping-sent", ping.to_string()),
            ("last-ok-ping-reply", reply.to_string()),
        ];
        assert_eq!(is_reachable(&entry.map(|(name, value)| (name.into(), value)).into()), expected);
    }

    proptest! {
        #![proptest_config(redis_conformance_testing::seeded(256))]

        #[test]
        fn a_cluster_node_is_read_back(ip in "(10\\.0\\.0\\.[0-9]|fd00::[0-9])?", host in "(,r-0)?", first in 0..8000u16, last in 8000..16384u16) {
            let nodes = cluster_nodes(&format!("a {ip}:6379@16379{host} master - 0 1 2 disconnected 7 {first}-{last} [9->-b]\ncut off"));
            let node = ClusterNode { id: "a".into(), ip, flags: "master,disconnected".into(), epoch: 2, slots: vec![(7, 7), (first, last)] };
            prop_assert_eq!(nodes, [node]);
        }

        #[test]
        fn a_field_is_not_taken_for_one_with_a_longer_name(id in "[0-9a-f]{40}", offset: u64) {
            let redis = parse_replication_info(&format!("role:master\r\nmaster_replid2:0\r\nmaster_replid:{id}\r\nmaster_repl_offset:{offset}\r\n"));
            prop_assert_eq!(redis, RedisStatus { replication_id: id, offset, ..RedisStatus::default() });
        }
    }
}
