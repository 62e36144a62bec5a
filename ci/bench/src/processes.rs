//! Who took the processors, from the samples of `ci/bench/kind`.

use std::{cmp::Reverse, collections::BTreeMap};

/// Ticks of `/proc` in a second.
const HERTZ: u64 = 100;
/// What a process belongs to, by the start of its name.
const GROUPS: [(&str, &[&str]); 6] = [
    (
        "kubelets, containerd and systemd",
        &["kubelet", "containerd", "ctr", "systemd", "dbus", "pause"],
    ),
    (
        "API server, etcd, controllers",
        &["kube-apiserver", "etcd", "kube-controller", "kube-scheduler", "local-path"],
    ),
    ("network and DNS", &["kube-proxy", "kindnetd", "coredns"]),
    ("kernel threads and Docker", &["kworker", "ksoftirqd", "rcu", "docker"]),
    ("this program and its clients", &["redis-conforman", "conform-node"]),
    ("Redis", &["redis-server", "redis-sentinel"]),
];

/// The share of each group in the processor time of the whole run.
pub(crate) fn table(samples: &str) -> String {
    let mut machine: Vec<Vec<u64>> = Vec::new();
    // By pid and name: the ticks before the run, and the latest.
    let mut processes: BTreeMap<(&str, &str), (u64, u64)> = BTreeMap::new();
    for line in samples.lines() {
        if let Some(fields) = line.strip_prefix("cpu ") {
            machine.push(
                fields.split_whitespace().take(8).filter_map(|field| field.parse().ok()).collect(),
            );
        } else if let [pid, ticks, name] = line.splitn(3, ' ').collect::<Vec<_>>()[..]
            && let Ok(ticks) = ticks.parse()
        {
            // A kernel thread is named after its current work.
            let known = processes.entry((pid, name.split('/').next().unwrap_or(name)));
            known.or_insert((if machine.len() == 1 { ticks } else { 0 }, 0)).1 = ticks;
        }
    }
    let (Some(first), Some(last)) = (machine.first(), machine.last()) else { return String::new() };
    let spent: Vec<u64> =
        first.iter().zip(last).map(|(first, last)| last.saturating_sub(*first)).collect();
    let all: u64 = spent.iter().sum();
    let idle: u64 = spent.iter().skip(3).take(2).sum();
    let mut groups = BTreeMap::from([("idle", idle)]);
    for ((_, name), (before, after)) in processes {
        let group =
            GROUPS.iter().find(|(_, names)| names.iter().any(|start| name.starts_with(start)));
        *groups.entry(group.map_or("applications and others", |(group, _)| group)).or_default() +=
            after.saturating_sub(before);
    }
    groups.insert("short processes: runc, probes, CNI", all.saturating_sub(groups.values().sum()));
    let mut rows = Vec::from_iter(groups);
    rows.sort_by_key(|(_, ticks)| Reverse(*ticks));
    let row = |(group, ticks): &(&str, u64)| {
        format!("  {group:<36} {:>6} s {:>3} %\n", ticks / HERTZ, 100 * ticks / all.max(1))
    };
    rows.iter().map(row).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_time_within_the_run_counts_and_the_rest_is_of_short_processes() {
        let samples = "cpu  0 0 0 0 0 0 0 0\n1 900 dockerd\ncpu  600 0 200 200 0 0 0 0\n1 1000 dockerd\n2 400 kubelet\n";
        let rows: Vec<String> = table(samples)
            .lines()
            .map(|line| line.split_whitespace().collect::<Vec<_>>().join(" "))
            .collect();
        let short = "short processes: runc, probes, CNI 3 s 30 %";
        assert_eq!(
            rows,
            [
                "kubelets, containerd and systemd 4 s 40 %",
                short,
                "idle 2 s 20 %",
                "kernel threads and Docker 1 s 10 %"
            ]
        );
    }
}
