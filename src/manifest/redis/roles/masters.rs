//! The masters that the config of a replica or Sentinel names.

use super::Server;

impl Server {
    /// The hosts in its `replicaof` and `sentinel monitor` lines.
    pub(crate) fn configured_masters(&self) -> impl Iterator<Item = &String> {
        let monitors = self.config.settings("sentinel").iter().filter(|line| line.values.first().is_some_and(|word| word == "monitor"));
        self.config
            .settings("replicaof")
            .iter()
            .filter_map(|line| line.values.first())
            .chain(monitors.filter_map(|line| line.values.get(2)))
    }

    /// Whether the host names one of its Services or a pod of its StatefulSet, or is its fixed address.
    pub(crate) fn is_behind(&self, host: &str) -> bool {
        if self.address.is_some_and(|address| address.to_string() == host) {
            return true;
        }
        let first = host.split('.').next().unwrap_or(host);
        let is_pod = first.rsplit_once('-').is_some_and(|(name, number)| name == self.id.workload.name && number.parse::<u32>().is_ok());
        is_pod && self.id.workload.kind == "StatefulSet" || self.services.iter().any(|service| service.key.name == first)
    }

    pub(crate) fn names_as_master(&self, other: &Self) -> bool {
        self.configured_masters().any(|host| other.is_behind(host))
    }
}
