//! Checks that Docker works, and that the kernel on which it runs has what kind and k3d need.

use super::{
    Host, HostCheck, HostCheckStatus,
    pods::MAX_NAMESPACES,
    programs::{ProgramVersion, installed},
};
use crate::remedy;

/// The environment variable that names the image of kind's nodes.
pub const NODE_IMAGE_VARIABLE: &str = "REDIS_CONFORMANCE_NODE_IMAGE";

/// The number of nodes in `ci/k3d.yaml`. `ci/kind.yaml` has one less.
pub(crate) const NODES: u64 = 7;

/// A kernel setting that limits inotify. All nodes share root's limits.
struct InotifyLimit {
    name: &'static str,
    /// The amount that one node and its pods need.
    per_node: u64,
    /// The value that kind's manual recommends.
    recommended: u64,
}

const INOTIFY: [InotifyLimit; 2] = [
    InotifyLimit { name: "fs.inotify.max_user_instances", per_node: 32, recommended: 512 },
    InotifyLimit { name: "fs.inotify.max_user_watches", per_node: 2048, recommended: 524_288 },
];

pub const CLIENT: HostCheck = HostCheck {
    name: "docker",
    purpose: "builds and loads images for the targets docker, kind and k3d",
    run: |host| installed(host, "docker", &["--version"], host.os().install_docker()),
};

pub const DAEMON: HostCheck = HostCheck {
    name: "docker daemon",
    purpose: "runs the containers of those targets",
    run: daemon,
};

pub const KIND: HostCheck = HostCheck {
    name: "kind",
    purpose: "creates the cluster for --target kind",
    run: |host| installed(host, "kind", &["version"], &host.os().install("kind", remedy::KIND)),
};

pub const K3D: HostCheck = HostCheck {
    name: "k3d",
    purpose: "creates the cluster for --target k3d",
    run: |host| installed(host, "k3d", &["version"], &host.os().install("k3d", remedy::K3D)),
};

pub const USER_NAMESPACES: HostCheck = HostCheck {
    name: "docker namespaces",
    purpose: "with --target docker, each pod has its own namespaces inside the container",
    run: |host| unknown_if_other_kernel(host, user_namespaces(host)),
};

pub const INOTIFY_LIMITS: HostCheck = HostCheck {
    name: "inotify",
    purpose: "the nodes of kind and k3d share these limits, and do not join without them",
    run: |host| unknown_if_other_kernel(host, inotify_limits(host)),
};

pub const BR_NETFILTER: HostCheck = HostCheck {
    name: "br_netfilter",
    purpose: "on k3d, Services and network policies between the pods of one node",
    run: |host| unknown_if_other_kernel(host, br_netfilter(host)),
};

pub const CGROUP_V2: HostCheck =
    HostCheck { name: "cgroup v2", purpose: "Kubernetes 1.35 and later on kind", run: cgroup_v2 };

fn daemon(host: &dyn Host) -> HostCheckStatus {
    if host.find("docker").is_none() {
        // The check of the client says that Docker is missing, and how to install it.
        return (CLIENT.run)(host);
    }
    match host.run("docker", &["version", "--format", "{{.Server.Version}}"]) {
        Ok(version) => HostCheckStatus::Works(version),
        Err(reason) => HostCheckStatus::fails(
            format!("Docker does not answer ({reason})"),
            format!("start it with {}", host.os().start_docker()),
        ),
    }
}

/// Replaces a `status` other than `Works` with `Unknown` if Docker runs on another kernel. This
/// machine's settings say nothing about a remote Docker, or one in a virtual machine.
fn unknown_if_other_kernel(host: &dyn Host, status: HostCheckStatus) -> HostCheckStatus {
    // Only Linux has this file. On macOS, Docker always runs in a virtual machine.
    let Some(host_kernel) = host.read("/proc/sys/kernel/osrelease") else {
        return HostCheckStatus::Unknown("Docker runs on another kernel".into());
    };
    if matches!(status, HostCheckStatus::Works(_)) {
        return status;
    }
    match docker_info(host, "KernelVersion") {
        Some(docker_kernel) if docker_kernel != host_kernel.trim() => {
            HostCheckStatus::Unknown(format!("Docker runs on another kernel, {docker_kernel}"))
        }
        _ => status,
    }
}

/// Returns a field of `docker info`, or `None` if it is empty. Old clients print an empty field if
/// the daemon does not answer.
fn docker_info(host: &dyn Host, field: &str) -> Option<String> {
    let output =
        host.run("docker", &["info", "--format", &format!("{field}={{{{.{field}}}}}")]).ok()?;
    output.strip_prefix(&format!("{field}=")).filter(|value| !value.is_empty()).map(Into::into)
}

fn user_namespaces(host: &dyn Host) -> HostCheckStatus {
    match host.sysctl(MAX_NAMESPACES) {
        Some(0) => HostCheckStatus::fails(
            format!("{MAX_NAMESPACES} is 0"),
            format!("run `sudo sysctl -w {MAX_NAMESPACES}=15000`"),
        ),
        Some(limit) => HostCheckStatus::Works(format!("{MAX_NAMESPACES} is {limit}")),
        None => HostCheckStatus::Unknown(format!("{MAX_NAMESPACES} cannot be read")),
    }
}

fn inotify_limits(host: &dyn Host) -> HostCheckStatus {
    let mut current_values = Vec::new();
    let mut too_low = Vec::new();
    let mut recommended_settings = Vec::new();
    for InotifyLimit { name, per_node, recommended } in INOTIFY {
        let Some(limit) = host.sysctl(name) else {
            return HostCheckStatus::Unknown(format!("{name} cannot be read"));
        };
        current_values.push(format!("{name} is {limit}"));
        if limit < per_node * NODES {
            too_low.push(format!("{name} is {limit}, and {NODES} nodes need {}", per_node * NODES));
            recommended_settings.push(format!("{name}={recommended}"));
        }
    }

    if too_low.is_empty() {
        return HostCheckStatus::Works(current_values.join(", "));
    }
    HostCheckStatus::fails(
        too_low.join("; "),
        format!("run `sudo sysctl -w {}`", recommended_settings.join(" ")),
    )
}

/// Checks that the kernel module is loaded. Since version 27.3 Docker no longer loads it, and k3d's
/// nodes cannot load it themselves.
fn br_netfilter(host: &dyn Host) -> HostCheckStatus {
    // This setting exists only while the module is loaded.
    match host.sysctl("net.bridge.bridge-nf-call-iptables") {
        Some(_) => HostCheckStatus::Works("loaded".into()),
        None => HostCheckStatus::fails(
            "the kernel module br_netfilter is not loaded",
            "run `sudo modprobe br_netfilter`",
        ),
    }
}

/// Whether kind's nodes run Kubernetes 1.35 or later, whose kubelet refuses cgroup v1. That is
/// kind's default since 0.31. Returns `None` if the version is unknown.
fn nodes_need_cgroup_v2(host: &dyn Host) -> Option<bool> {
    if let Some(image) = host.variable(NODE_IMAGE_VARIABLE) {
        let (_, tag) = image.rsplit_once(":v")?;
        let (kubernetes_version, _) = ProgramVersion::find(tag)?;
        return Some(kubernetes_version >= ProgramVersion(1, 35));
    }

    let output = host.run("kind", &["version"]).ok()?;
    let (kind_version, _) = ProgramVersion::find(&output)?;
    Some(kind_version >= ProgramVersion(0, 31))
}

fn cgroup_v2(host: &dyn Host) -> HostCheckStatus {
    let Some(cgroup_version) = docker_info(host, "CgroupVersion") else {
        return HostCheckStatus::Unknown("Docker names no cgroup version".into());
    };
    if cgroup_version != "1" {
        return HostCheckStatus::Works(format!("Docker uses cgroup v{cgroup_version}"));
    }

    match nodes_need_cgroup_v2(host) {
        Some(true) => HostCheckStatus::fails(
            "Docker uses cgroup v1, on which Kubernetes 1.35 and later do not start",
            format!(
                "run `export {NODE_IMAGE_VARIABLE}=kindest/node:v1.34.3`, or boot with \
                 `systemd.unified_cgroup_hierarchy=1`"
            ),
        ),
        Some(false) => {
            HostCheckStatus::Works("not needed: the nodes run a Kubernetes before 1.35".into())
        }
        None => HostCheckStatus::Unknown(
            "Docker uses cgroup v1, and the nodes' version of Kubernetes is unknown".into(),
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::{super::recorded::RecordedHost, *};
    use redis_conformance_testing::recorded_host;
    use rstest::rstest;

    #[rstest]
    #[case::this_kernel("6.8.0-79-generic", false)]
    #[case::docker_desktop("6.10.14-linuxkit", true)]
    fn low_limits_stop_only_a_docker_on_this_kernel(#[case] kernel: &str, #[case] goes_on: bool) {
        let command = "docker info --format KernelVersion={{.KernelVersion}}";
        let host = recorded_host::<RecordedHost>("ubuntu-24.04")
            .with_command(command, &format!("KernelVersion={kernel}"));
        assert_eq!(
            super::super::require(&host, &[&INOTIFY_LIMITS, &BR_NETFILTER]).is_ok(),
            goes_on
        );
    }

    #[test]
    fn the_remedy_lowers_no_limit() {
        let host = recorded_host::<RecordedHost>("hosted-runner")
            .with_file("/proc/sys/fs/inotify/max_user_watches", "8192");
        let HostCheckStatus::Fails(failure) = inotify_limits(&host) else {
            panic!("8192 watches are too few")
        };
        assert_eq!(failure.remedy, "run `sudo sysctl -w fs.inotify.max_user_watches=524288`");
    }

    #[rstest]
    #[case("kind v0.31.0 go1.25.5 linux/amd64", None, false)]
    #[case("kind v0.30.0 go1.24.6 linux/amd64", None, true)]
    #[case("kind v0.31.0 go1.25.5 linux/amd64", Some("kindest/node:v1.34.3@sha256:08"), true)]
    #[case("kind v0.30.0 go1.24.6 linux/amd64", Some("localhost:5000/node:v1.35.0"), false)]
    #[case("kind v0.31.0 go1.25.5 linux/amd64", Some("our-node"), true)]
    fn cgroup_v1_stops_only_a_kubernetes_that_refuses_it(
        #[case] kind: &str,
        #[case] image: Option<&str>,
        #[case] goes_on: bool,
    ) {
        let command = "docker info --format CgroupVersion={{.CgroupVersion}}";
        let mut host = recorded_host::<RecordedHost>("hosted-runner")
            .with_command(command, "CgroupVersion=1")
            .with_command("kind version", kind);
        host.variables.extend(image.map(|image| (NODE_IMAGE_VARIABLE.into(), image.into())));
        assert_eq!(super::super::require(&host, &[&CGROUP_V2]).is_ok(), goes_on);
    }

    #[test]
    fn the_limits_are_for_the_nodes_of_both_clusters() {
        let (kind, k3d) =
            (include_str!("../../../../ci/kind.yaml"), include_str!("../../../../ci/k3d.yaml"));
        assert_eq!(kind.matches("- role:").count() as u64, NODES - 1);
        assert!(k3d.contains(&format!("servers: 1\nagents: {}\n", NODES - 1)));
    }

    #[test]
    fn bootstrap_raises_the_same_limits() {
        for InotifyLimit { name, per_node, recommended } in INOTIFY {
            let line = format!("raise_limit {name} {} {recommended}\n", per_node * NODES);
            assert!(
                include_str!("../../../../ci/bootstrap").contains(&line),
                "ci/bootstrap lacks: {line}"
            );
        }
    }
}
