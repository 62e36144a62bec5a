//! Parses what Redis and Sentinel report about themselves.

use super::view::{ClusterNode, Monitor, Redis};
use crate::survival::traffic::{Answer, Reply, Value};
use std::collections::BTreeMap;

/// A field of `INFO`.
pub(crate) fn field<'i>(info: &'i str, name: &str) -> Option<&'i str> {
    info.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':')).map(str::trim)
}

/// The items of an array reply; none for any other reply.
pub(super) fn items(reply: &Reply) -> &[Value] {
    if let Answer::Value(Value::Array(items)) = &reply.answer { items } else { &[] }
}

/// An array of names and values in turn.
pub(super) fn pairs(items: &[Value]) -> BTreeMap<String, String> {
    items.chunks_exact(2).filter_map(|pair| pair[0].text().zip(pair[1].text())).collect()
}

/// The entries of `SENTINEL MASTERS`, `SLAVES` or `SENTINELS`.
pub(super) fn entries(reply: &Reply) -> impl Iterator<Item = BTreeMap<String, String>> {
    items(reply).iter().filter_map(Value::array).map(pairs)
}

/// Parses `INFO replication`.
pub(super) fn replication(info: &str) -> Redis {
    let number = |name| field(info, name).and_then(|value| value.parse().ok()).unwrap_or(0);
    Redis {
        follows: field(info, "master_host").map(Into::into),
        link_up: field(info, "master_link_status") == Some("up"),
        idle_s: number("master_last_io_seconds_ago"),
        never_promoted: field(info, "slave_priority") == Some("0"),
        replication_id: field(info, "master_replid").unwrap_or_default().into(),
        offset: number("master_repl_offset"),
        ..Redis::default()
    }
}

/// Parses `ROLE`, for a Redis that does not offer `INFO`.
pub(super) fn role(role: &[Value]) -> Redis {
    let text = |index: usize| role.get(index).and_then(Value::text);
    let is_replica = text(0).as_deref() == Some("slave");
    let offset = role
        .get(if is_replica { 4 } else { 1 })
        .and_then(Value::int)
        .and_then(|offset| offset.try_into().ok())
        .unwrap_or(0);
    Redis {
        follows: text(1).filter(|_| is_replica),
        link_up: text(3).as_deref() == Some("connected"),
        offset,
        ..Redis::default()
    }
}

/// Parses `CLUSTER NODES`. A link that is down becomes the flag `disconnected`.
pub(super) fn cluster_nodes(text: &str) -> Vec<ClusterNode> {
    let range = |word: &&str| {
        let (first, last) = word.split_once('-').unwrap_or((word, word));
        first.parse().ok().zip(last.parse().ok()).filter(|(first, last)| first <= last)
    };
    let node = |line: &str| {
        let words: Vec<&str> = line.split_whitespace().collect();
        let [id, address, flags, _, _, _, epoch, link, slots @ ..] = &words[..] else {
            return None;
        };
        Some(ClusterNode {
            id: (*id).into(),
            ip: address.split('@').next()?.rsplit_once(':')?.0.into(),
            flags: if *link == "connected" { (*flags).into() } else { format!("{flags},{link}") },
            epoch: epoch.parse().ok()?,
            slots: slots.iter().filter_map(range).collect(),
        })
    };
    text.lines().filter_map(node).collect()
}

/// Whether a Sentinel reaches this replica or peer.
///
/// Sentinels learn of each other through the master, and flag a new peer only after
/// `down-after-milliseconds`. Until its first reply, the unanswered ping and the "last reply" both
/// date from its discovery.
fn is_reachable(entry: &BTreeMap<String, String>) -> bool {
    const SAME_MOMENT_MS: u64 = 10;
    let age = |name: &str| entry.get(name).and_then(|ms| ms.parse::<u64>().ok()).unwrap_or(0);
    let (ping, reply) = (age("last-ping-sent"), age("last-ok-ping-reply"));
    let has_replied = ping == 0 || reply > ping + SAME_MOMENT_MS;
    has_replied
        && entry
            .get("flags")
            .is_some_and(|flags| !flags.contains("s_down") && !flags.contains("disconnected"))
}

/// Combines an entry of `SENTINEL MASTERS` with that master's replicas and Sentinels.
pub(super) fn monitor(
    master: &BTreeMap<String, String>,
    replicas: &Reply,
    sentinels: &Reply,
) -> Monitor {
    let text = |name: &str| master.get(name).cloned().unwrap_or_default();
    let number = |name| text(name).parse().unwrap_or(0);
    let reachable = |reply| {
        entries(reply).filter(is_reachable).filter_map(|mut entry| entry.remove("runid")).collect()
    };
    let peers = entries(replicas).chain(entries(sentinels)).filter(is_reachable);
    let silence = |entry: &BTreeMap<String, String>| {
        entry.get("last-ok-ping-reply").and_then(|ms| ms.parse().ok()).unwrap_or(u64::MAX)
    };
    Monitor {
        longest_silence_ms: peers.map(|peer| silence(&peer)).fold(silence(master), u64::max),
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
        reachable_sentinels: reachable(sentinels),
        reachable_replicas: reachable(replicas),
    }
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
        #![proptest_config(crate::seeded(256))]

        #[test]
        fn a_cluster_node_is_read_back(ip in "(10\\.0\\.0\\.[0-9]|fd00::[0-9])?", host in "(,r-0)?", first in 0..8000u16, last in 8000..16384u16) {
            let nodes = cluster_nodes(&format!("a {ip}:6379@16379{host} master - 0 1 2 disconnected 7 {first}-{last} [9->-b]\ncut off"));
            let node = ClusterNode { id: "a".into(), ip, flags: "master,disconnected".into(), epoch: 2, slots: vec![(7, 7), (first, last)] };
            prop_assert_eq!(nodes, [node]);
        }

        #[test]
        fn a_field_is_not_taken_for_one_with_a_longer_name(id in "[0-9a-f]{40}", offset: u64) {
            let redis = replication(&format!("role:master\r\nmaster_replid2:0\r\nmaster_replid:{id}\r\nmaster_repl_offset:{offset}\r\n"));
            prop_assert_eq!(redis, Redis { replication_id: id, offset, ..Redis::default() });
        }
    }
}
