//! The arithmetic of a Deployment's rollout: how far the new ReplicaSet may grow and the old ones
//! may shrink in one step.
//!
//! The *new* ReplicaSet has the current pod template, and all others are *old*.

use serde_json::Value;

/// How far a rollout may deviate from the desired number of replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct RolloutLimits {
    /// How many pods may exist beyond the desired number.
    pub(super) surge: i64,
    /// How many pods may be unavailable.
    pub(super) unavailable: i64,
}

impl RolloutLimits {
    /// Resolves `maxSurge` (rounded up) and `maxUnavailable` (rounded down).
    pub(super) fn from_strategy(replicas: i64, strategy: &Value) -> Self {
        if strategy["type"] == "Recreate" {
            return Self { surge: 0, unavailable: replicas };
        }

        let settings = &strategy["rollingUpdate"];
        let surge =
            resolve_int_or_percent(&settings["maxSurge"], replicas, Rounding::Up).unwrap_or(1);
        let unavailable =
            resolve_int_or_percent(&settings["maxUnavailable"], replicas, Rounding::Down)
                .unwrap_or(1)
                .min(replicas);

        // With both limits at zero, the rollout could never move.
        if surge == 0 && unavailable == 0 {
            return Self { surge, unavailable: 1 };
        }
        Self { surge, unavailable }
    }
}

/// How a percentage is rounded to a whole number of pods.
#[derive(Clone, Copy)]
pub(super) enum Rounding {
    Up,
    Down,
}

/// Resolves a field that holds a number or a percentage of `total`. Returns `None` if it holds
/// neither.
pub(super) fn resolve_int_or_percent(value: &Value, total: i64, rounding: Rounding) -> Option<i64> {
    match value {
        Value::Number(number) => number.as_i64(),
        Value::String(text) => {
            let percent: i64 = text.strip_suffix('%')?.parse().ok()?;
            let hundredths = percent * total;
            Some(match rounding {
                Rounding::Up => (hundredths + 99).div_euclid(100),
                Rounding::Down => hundredths.div_euclid(100),
            })
        }
        _ => None,
    }
}

/// The pod counts of one ReplicaSet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ReplicaCounts {
    /// `spec.replicas`.
    pub(super) desired: i64,
    /// `status.availableReplicas`.
    pub(super) available: i64,
}

/// Returns the next size of the new ReplicaSet, given its `current` size and the total size of the
/// old ones.
pub(super) fn new_size(replicas: i64, limits: RolloutLimits, current: i64, old_total: i64) -> i64 {
    if current >= replicas {
        return replicas;
    }
    let headroom = replicas + limits.surge - (current + old_total);
    if headroom <= 0 { current } else { current + headroom.min(replicas - current) }
}

/// Returns the sizes of the old ReplicaSets (oldest first) after one step of scaling down.
pub(super) fn old_sizes(
    replicas: i64,
    limits: RolloutLimits,
    new: ReplicaCounts,
    old: &[ReplicaCounts],
) -> Vec<i64> {
    let mut sizes: Vec<i64> = old.iter().map(|set| set.desired).collect();
    let total = new.desired + sizes.iter().sum::<i64>();
    let min_available = replicas - limits.unavailable;
    let new_unavailable = (new.desired - new.available).max(0);
    let mut removable = total - min_available - new_unavailable;
    if removable <= 0 {
        return sizes;
    }

    // Unhealthy pods go first.
    for (size, set) in sizes.iter_mut().zip(old) {
        let unhealthy = (*size - set.available).clamp(0, removable);
        *size -= unhealthy;
        removable -= unhealthy;
    }

    // Then healthy pods go, as long as the minimum number stays available.
    let available = new.available + old.iter().map(|set| set.available).sum::<i64>();
    let mut above_minimum = available - min_available;
    for size in &mut sizes {
        let removed = (*size).clamp(0, above_minimum.max(0));
        *size -= removed;
        above_minimum -= removed;
    }
    sizes
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;
    use serde_json::json;

    #[rstest]
    #[case(1, json!("25%"), json!("25%"), 1, 0)]
    #[case(3, json!("25%"), json!("25%"), 1, 0)]
    #[case(4, json!("25%"), json!("25%"), 1, 1)]
    #[case(1, json!(0), json!("25%"), 0, 1)]
    #[case(2, json!(0), json!(1), 0, 1)]
    #[case(10, json!("30%"), json!("30%"), 3, 3)]
    fn surge_rounds_up_and_unavailable_rounds_down(
        #[case] replicas: i64,
        #[case] surge: Value,
        #[case] unavailable: Value,
        #[case] more: i64,
        #[case] fewer: i64,
    ) {
        let strategy = json!({ "type": "RollingUpdate", "rollingUpdate": { "maxSurge": surge, "maxUnavailable": unavailable } });
        assert_eq!(
            RolloutLimits::from_strategy(replicas, &strategy),
            RolloutLimits { surge: more, unavailable: fewer }
        );
    }

    #[test]
    fn one_replica_with_a_surge_runs_two_until_the_new_one_is_available() {
        let limits = RolloutLimits { surge: 1, unavailable: 0 };
        assert_eq!(new_size(1, limits, 0, 1), 1);
        let old = [ReplicaCounts { desired: 1, available: 1 }];
        assert_eq!(old_sizes(1, limits, ReplicaCounts { desired: 1, available: 0 }, &old), [1]);
        assert_eq!(old_sizes(1, limits, ReplicaCounts { desired: 1, available: 1 }, &old), [0]);
    }

    #[test]
    fn without_a_surge_the_old_pod_goes_first() {
        let limits = RolloutLimits { surge: 0, unavailable: 1 };
        assert_eq!(new_size(1, limits, 0, 1), 0);
        assert_eq!(
            old_sizes(
                1,
                limits,
                ReplicaCounts { desired: 0, available: 0 },
                &[ReplicaCounts { desired: 1, available: 1 }]
            ),
            [0]
        );
    }

    #[test]
    fn unhealthy_pods_of_old_sets_go_first() {
        let limits = RolloutLimits { surge: 1, unavailable: 0 };
        let old = [
            ReplicaCounts { desired: 2, available: 1 },
            ReplicaCounts { desired: 2, available: 2 },
        ];
        assert_eq!(old_sizes(3, limits, ReplicaCounts { desired: 0, available: 0 }, &old), [1, 2]);
    }
}
