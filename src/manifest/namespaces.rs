//! Splits a set by namespace, so that the work for one Redis does not grow with the whole tree.

use super::{ManifestSet, Roles};
use std::collections::BTreeMap;

impl ManifestSet {
    /// The objects and roles of each namespace. The set stays whole if a Sentinel monitors a Redis in another namespace.
    pub(crate) fn into_namespaces(self) -> Vec<(Self, Roles)> {
        let mut sets: BTreeMap<String, Self> = BTreeMap::new();
        for object in self.objects {
            sets.entry(object.namespace().to_owned()).or_default().objects.push(object);
        }
        let roles: Vec<Roles> = sets.values().map(Roles::of).collect();
        let is_spread = roles.iter().flat_map(|roles| &roles.sentinels).any(|sentinel| {
            let mut labels = sentinel.monitors.iter().flat_map(|monitor| monitor.host.split('.').skip(1));
            labels.any(|label| !label.is_empty() && label != sentinel.server.id.workload.namespace && sets.contains_key(label))
        });
        if !is_spread {
            return sets.into_values().zip(roles).collect();
        }
        let whole = Self { objects: sets.into_values().flat_map(|set| set.objects).collect(), remarks: Vec::new() };
        let roles = Roles::of(&whole);
        vec![(whole, roles)]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[rstest::rstest]
    #[case::own("redis.b.svc", &[1, 1])]
    #[case::other("redis.a.svc", &[2])]
    fn sentinels_stay_with_the_redis_that_they_monitor(#[case] host: &str, #[case] servers: &[usize]) {
        let pod = |namespace: &str, script: &str| {
            let spec = format!("{{containers: [{{name: redis, image: redis, command: [sh, -c, '{script}']}}]}}");
            format!("---\n{{apiVersion: v1, kind: Pod, metadata: {{name: redis, namespace: {namespace}}}, spec: {spec}}}\n")
        };
        let sentinel = format!("echo \"sentinel monitor m {host} 6379 2\" > /s.conf; redis-sentinel /s.conf");
        let set = ManifestSet::parse(&(pod("a", "redis-server") + &pod("b", &sentinel)), "a.yaml").expect("manifests");
        assert_eq!(set.into_namespaces().iter().map(|(_, roles)| roles.servers().count()).collect::<Vec<_>>(), servers);
    }
}
