//! Controls the nodes of kind and k3d, which are containers in this machine's Docker.
//!
//! Through the `docker` command, it powers nodes off, loads packet filters on them, and runs
//! commands there.

use super::{
    error::cluster_failure,
    journal::Journal,
    program::{HostProgram, QUICK_COMMAND_TIMEOUT},
};
use redis_conformance_target::{TargetError, links};
use std::net::Ipv4Addr;

/// A handle for controlling the nodes of a cluster that runs in Docker.
#[derive(Clone, Debug)]
pub struct Nodes {
    docker: HostProgram,
}

impl Nodes {
    pub(super) fn new(docker: HostProgram) -> Self {
        Self { docker }
    }

    /// Returns the nodes sorted by IP address, lowest first.
    ///
    /// Docker gives a starting container the lowest free address. If the nodes are started in this
    /// order, each gets its old address back, as a real machine would, and routes to it stay valid.
    pub(super) async fn sort_by_address(&self, nodes: &[&str]) -> Result<Vec<String>, TargetError> {
        const FORMAT: &str = "{{.Name}}{{range .NetworkSettings.Networks}} {{.IPAddress}}{{end}}";

        let arguments = [&["inspect", "--format", FORMAT], nodes].concat();
        let output = self.run_docker("asking for the nodes' addresses", &arguments).await?;

        let mut addressed_nodes: Vec<_> = output.lines().map(parse_address_and_name).collect();
        addressed_nodes.sort();
        Ok(addressed_nodes.into_iter().map(|(_address, name)| name).collect())
    }

    /// Powers nodes off: all their processes end at once.
    pub(super) async fn power_off(
        &self,
        nodes: &[&str],
        journal: &Journal,
    ) -> Result<(), TargetError> {
        let arguments = [&["kill"], nodes].concat();
        self.run_fault("taking a node's power", &arguments, journal).await
    }

    /// Whether a node has the `nft` command for filtering packets.
    pub(super) async fn has_nftables(&self, node: &str) -> Result<bool, TargetError> {
        let nft_path = self.run_on_node(node, &["sh", "-c", "command -v nft || true"]).await?;
        Ok(!nft_path.trim().is_empty())
    }

    /// Loads nftables rules on a node.
    pub(super) async fn load_rules(
        &self,
        node: &str,
        rules: &str,
        journal: &Journal,
    ) -> Result<(), TargetError> {
        self.run_fault("cutting links on a node", &["exec", node, "nft", rules], journal).await
    }

    /// Removes an nftables table from a node. A missing table is not an error: a restarted node has
    /// none.
    pub(super) async fn delete_table(&self, node: &str, table: &str) -> Result<(), TargetError> {
        self.run_on_node(node, &["nft", &links::delete_table_script(table)]).await?;
        Ok(())
    }

    /// Deletes a pod's emptyDir volumes. The kubelet recreates them when it starts the pod again.
    pub(super) async fn delete_empty_dirs(
        &self,
        node: &str,
        pod_uid: &str,
    ) -> Result<(), TargetError> {
        let directory = format!("/var/lib/kubelet/pods/{pod_uid}/volumes/kubernetes.io~empty-dir");
        self.run_on_node(node, &["rm", "-rf", &directory]).await?;
        Ok(())
    }

    /// Deletes the folders whose paths begin with `prefix`.
    pub(super) async fn delete_folders(&self, node: &str, prefix: &str) -> Result<(), TargetError> {
        self.run_on_node(node, &["sh", "-c", r#"rm -rf "$1"*"#, "sh", prefix]).await?;
        Ok(())
    }

    pub(super) async fn run_on_node(
        &self,
        node: &str,
        command: &[&str],
    ) -> Result<String, TargetError> {
        self.run_docker("reaching into a node", &[&["exec", node], command].concat()).await
    }

    /// Runs a `docker` command that causes a fault. The command gets the locked journal file as its
    /// stdin, and so holds the lock even if this run is killed. `clean` waits for that lock, so it
    /// does not repair the fault before the command has ended.
    async fn run_fault(
        &self,
        action: &str,
        arguments: &[&str],
        journal: &Journal,
    ) -> Result<(), TargetError> {
        let to_target_error = |error: anyhow::Error| cluster_failure(action, error);
        let journal_lock = journal.share_lock().map_err(to_target_error)?;
        self.docker
            .run_with_stdin(journal_lock, arguments, QUICK_COMMAND_TIMEOUT)
            .await
            .map_err(to_target_error)?;
        Ok(())
    }

    /// Runs a `docker` command and returns its stdout. `action` describes the command in an error.
    async fn run_docker(&self, action: &str, arguments: &[&str]) -> Result<String, TargetError> {
        self.docker
            .run(arguments, QUICK_COMMAND_TIMEOUT)
            .await
            .map_err(|error| cluster_failure(action, error))
    }
}

/// Parses a line such as `/kind-worker 172.18.0.3`. The address comes first in the result, so that
/// results sort by it.
fn parse_address_and_name(line: &str) -> (Option<Ipv4Addr>, String) {
    let mut words = line.split_whitespace();
    let name = words.next().unwrap_or_default().trim_start_matches('/').to_owned();
    let address = words.find_map(|word| word.parse().ok());
    (address, name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_are_reported_with_their_addresses() {
        assert_eq!(
            parse_address_and_name("/kind-worker2 172.18.0.10"),
            (Some(Ipv4Addr::new(172, 18, 0, 10)), "kind-worker2".into())
        );
        assert_eq!(parse_address_and_name("/kind-worker"), (None, "kind-worker".into()));
        let mut all =
            [parse_address_and_name("/b 172.18.0.10"), parse_address_and_name("/c 172.18.0.9")];
        all.sort();
        assert_eq!(all[0].1, "c");
    }
}
