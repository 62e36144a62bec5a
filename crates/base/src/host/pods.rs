//! Checks what this machine needs to run pods as local processes: nftables, namespaces, a uid range
//! and cgroups. For each failure it finds the remedy that fits the machine.

use super::{Host, HostCheck, HostCheckStatus, id_ranges};
use std::path::Path;

/// Ubuntu's AppArmor takes all capabilities from a user namespace whose creator has neither a
/// profile nor `CAP_SYS_ADMIN`.
const APPARMOR_RESTRICTS: &str = "kernel.apparmor_restrict_unprivileged_userns";
/// Debian's switch for the user namespaces of processes without `CAP_SYS_ADMIN`.
const UNPRIVILEGED_CLONE: &str = "kernel.unprivileged_userns_clone";
pub(super) const MAX_NAMESPACES: &str = "user.max_user_namespaces";

/// The note that a report shows once if containers with a memory limit ran without a cgroup.
pub const POLLED_LIMITS_NOTE: &str = "Memory limits were only polled, which misses short peaks: \
                                        this run has no cgroup. `redis-conformance doctor` shows \
                                        the fix.";

/// The remedy for a container whose top cgroup has processes. A cgroup passes its controllers on
/// only if it has no processes of its own.
const EMPTY_TOP_CGROUP: &str = "move this container's processes out of its top cgroup:\n  (cd \
                                /sys/fs/cgroup; mkdir -p job; xargs -rn1 <cgroup.procs \
                                >job/cgroup.procs; echo +memory >cgroup.subtree_control)";

/// The result of an attempt to enter new namespaces as a run does.
#[derive(Debug, serde::Serialize, serde::Deserialize)]
#[serde(tag = "outcome", rename_all = "kebab-case", rename_all_fields = "kebab-case")]
pub enum NamespaceTrial {
    /// The namespaces were entered.
    Entered {
        /// Why processes cannot change to another user id. `None` if they can.
        no_other_users: Option<String>,
        /// Why memory cannot be limited. `None` if it can.
        no_memory_limits: Option<String>,
    },
    /// The kernel refused.
    Refused { reason: String },
    /// It failed for another reason.
    Failed { reason: String },
}

pub const NFT: HostCheck = HostCheck {
    name: "nft",
    purpose: "Services and network policies",
    run: |host| match host.find("nft") {
        Some(path) => HostCheckStatus::Works(path.display().to_string()),
        None => HostCheckStatus::fails(
            "nft is not installed",
            "install it with `sudo apt-get install nftables`",
        ),
    },
};

pub const NAMESPACES: HostCheck = HostCheck {
    name: "namespaces",
    purpose: "each pod runs in its own namespaces",
    run: |host| match host.trial() {
        Some(NamespaceTrial::Entered { .. }) => {
            HostCheckStatus::Works("this program may create them".into())
        }
        Some(NamespaceTrial::Refused { reason }) => {
            HostCheckStatus::fails(reason, namespaces_remedy(host))
        }
        Some(NamespaceTrial::Failed { reason }) => {
            HostCheckStatus::fails(reason, "fix that, or add `--target docker`")
        }
        None => HostCheckStatus::Unknown("not tried".into()),
    },
};

pub const UID_RANGE: HostCheck = HostCheck {
    name: "uid range",
    purpose: "the official Redis image changes its user, and so may a manifest (capability \
              run-as-user)",
    run: uid_range,
};

pub const MEMORY_LIMITS: HostCheck = HostCheck {
    name: "memory limits",
    purpose: "a container that exceeds its memory limit is killed (capability memory-limit)",
    run: |host| match host.trial() {
        Some(NamespaceTrial::Entered { no_memory_limits: None, .. }) => {
            HostCheckStatus::Works("a cgroup with a limit can be created".into())
        }
        Some(NamespaceTrial::Entered { no_memory_limits: Some(reason), .. }) => {
            HostCheckStatus::fails(reason, cgroup_remedy(host))
        }
        _ => HostCheckStatus::Unknown("not tried without namespaces".into()),
    },
};

/// Checks that the user has a range of additional user ids for containers, and could use it in the
/// namespaces. Root needs no such range.
fn uid_range(host: &dyn Host) -> HostCheckStatus {
    let range = if is_root(host) {
        Ok("root".into())
    } else {
        id_ranges::find(host).map(|[(start, count), _gids]| format!("{count} ids from {start}"))
    };
    match (range, host.trial()) {
        (Err(failure), _) => HostCheckStatus::Fails(failure),
        (Ok(_), Some(NamespaceTrial::Entered { no_other_users: Some(reason), .. })) => {
            // A failure of `newuidmap` already ends with the remedy, which must not appear twice.
            let remedy = uid_range_remedy(host);
            HostCheckStatus::fails(reason.trim_end_matches(&format!("; {remedy}")), remedy)
        }
        (Ok(range), _) => HostCheckStatus::Works(range),
    }
}

fn is_container(host: &dyn Host) -> bool {
    is_pod(host)
        || ["/.dockerenv", "/run/.containerenv"]
            .iter()
            .any(|marker_file| host.read(marker_file).is_some())
}

fn is_pod(host: &dyn Host) -> bool {
    host.variable("KUBERNETES_SERVICE_HOST").is_some()
}

fn is_root(host: &dyn Host) -> bool {
    let (uid, _name) = host.user();
    uid == 0
}

/// Says how to make the container in which this program runs a privileged one.
fn privileged_remedy(host: &dyn Host) -> &'static str {
    if is_pod(host) {
        "give this container `securityContext: {privileged: true}`"
    } else {
        "start this container with `--privileged`"
    }
}

/// The remedy for a user who has a uid range and cannot use it. In a container, a setuid
/// `newuidmap` lacks `CAP_SYS_ADMIN`.
pub fn uid_range_remedy(host: &dyn Host) -> &'static str {
    if is_root(host) {
        "give this container or user namespace 65536 user ids"
    } else if is_container(host) {
        "run it with `sudo -E`, or start this container with the capability SYS_ADMIN"
    } else {
        "run it with `sudo -E`, or add `--target docker`"
    }
}

/// How to get a cgroup in which memory can be limited.
fn cgroup_remedy(host: &dyn Host) -> String {
    let is_writable = host
        .read("/proc/self/mounts")
        .is_some_and(|mounts| mounts.contains(" /sys/fs/cgroup cgroup2 rw"));
    // The machine's real top cgroup has no `cgroup.type`. If the file exists, the top cgroup that
    // this process sees is that of a container.
    let is_in_cgroup_namespace = host.read("/sys/fs/cgroup/cgroup.type").is_some();
    if is_root(host) && is_writable && is_in_cgroup_namespace {
        return EMPTY_TOP_CGROUP.into();
    }

    if is_container(host) {
        let remedy = privileged_remedy(host);
        if is_root(host) { remedy.into() } else { format!("{remedy}, and run it with `sudo -E`") }
    } else if is_root(host) {
        "mount /sys/fs/cgroup writable, with the memory controller; a container \
                          must be privileged"
            .into()
    } else {
        "run as root, or in a delegated cgroup: `systemd-run --user --scope -p \
                           Delegate=yes redis-conformance …`"
            .into()
    }
}

/// The commands that allow namespaces, after the kernel has refused them.
pub fn namespaces_remedy(host: &dyn Host) -> String {
    let apparmor_restricts = host.sysctl(APPARMOR_RESTRICTS) == Some(1);
    let debian_switch_is_off = host.sysctl(UNPRIVILEGED_CLONE) == Some(0);
    if host.sysctl(MAX_NAMESPACES) == Some(0) {
        format!("run `sudo sysctl -w {MAX_NAMESPACES}=15000`")
    } else if is_pod(host) {
        privileged_remedy(host).into()
    } else if is_container(host) {
        // Neither restriction applies to a process with SYS_ADMIN. A user other than root needs it
        // in any case, and would otherwise get namespaces but no uid range.
        let needs_sys_admin = apparmor_restricts || debian_switch_is_off || !is_root(host);
        let capability = if needs_sys_admin { " --cap-add SYS_ADMIN" } else { "" };
        let options = "--security-opt seccomp=unconfined --security-opt apparmor=unconfined \
                       --security-opt systempaths=unconfined";
        format!("start this container with `{options}{capability}`")
    } else if debian_switch_is_off {
        format!("run `sudo sysctl -w {UNPRIVILEGED_CLONE}=1`")
    } else if apparmor_restricts {
        let profile = apparmor_command(&host.program());
        format!(
            "AppArmor restricts them. Allow them for this program:\n  {profile}\nor for all \
             programs, until the next boot:\n  sudo sysctl -w {APPARMOR_RESTRICTS}=0"
        )
    } else if is_root(host) {
        "if this is a container, start it as a privileged one".into()
    } else {
        "add `--target docker`, or run as root. A container must be privileged".into()
    }
}

/// Returns the command that installs an AppArmor profile. The profile allows this program to create
/// user namespaces, and restricts nothing.
fn apparmor_command(program: &Path) -> String {
    let path = program.to_string_lossy();
    // Cargo has a hash in the folder and the name of a test program, which changes with the
    // dependencies. It becomes `*`, so that the profile fits later builds too.
    let is_hash = |end: &str| end.len() == 16 && end.chars().all(|digit| digit.is_ascii_hexdigit());
    let path = match path.rsplit_once('-') {
        Some((_, end)) if is_hash(end) => path.replace(end, "*"),
        _ => path.into_owned(),
    };

    // A character such as `{` or `'` means something to AppArmor or to the shell, so it becomes the
    // wildcard `*`.
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "/._- ".contains(letter);
    let parts: Vec<&str> = path.split(|letter| !is_plain(letter)).collect();
    let mut pattern = parts.join("*");
    while pattern.contains("**") {
        pattern = pattern.replace("**", "*");
    }

    let words: Vec<&str> = path
        .split(|letter: char| !letter.is_ascii_alphanumeric())
        .filter(|word| !word.is_empty())
        .collect();
    let name = words.join(".");
    format!(
        "echo 'abi <abi/4.0>, profile {name} \"{pattern}\" flags=(unconfined) {{ userns, }}' | \
         sudo tee /etc/apparmor.d/{name} | sudo apparmor_parser -r"
    )
}

#[cfg(test)]
mod tests {
    use super::{super::recorded::RecordedHost, *};
    use redis_conformance_testing::recorded_host;
    use rstest::rstest;

    #[rstest]
    #[case(
        "/home/ann/.cargo/bin/redis-conformance",
        r#"home.ann.cargo.bin.redis.conformance "/home/ann/.cargo/bin/redis-conformance""#
    )]
    #[case(
        "/shop/target/debug/build/shop/0123456789abcdef/out/redis-0123456789abcdef",
        r#"shop.target.debug.build.shop.out.redis "/shop/target/debug/build/shop/*/out/redis-*""#
    )]
    #[case("/home/jörg/it's {a} b/rc", r#"home.j.rg.it.s.a.b.rc "/home/j*rg/it*s *a* b/rc""#)]
    #[case("/home/李明/rc", r#"home.rc "/home/*/rc""#)]
    fn the_profile_names_this_program(#[case] program: &str, #[case] expected: &str) {
        let command = apparmor_command(Path::new(program));
        assert!(command.contains(&format!("profile {expected} flags")), "{command}");
    }

    #[rstest]
    #[case(
        "debian-12",
        "/proc/sys/kernel/unprivileged_userns_clone",
        "`sudo sysctl -w kernel.unprivileged_userns_clone=1`"
    )]
    #[case(
        "ubuntu-24.04",
        "/proc/sys/user/max_user_namespaces",
        "`sudo sysctl -w user.max_user_namespaces=15000`"
    )]
    #[case("debian-12", "/.dockerenv", "systempaths=unconfined --cap-add SYS_ADMIN`")]
    #[case("ubuntu-24.04", "/.dockerenv", "systempaths=unconfined --cap-add SYS_ADMIN`")]
    fn the_remedy_fits_what_forbids_namespaces(
        #[case] host: &str,
        #[case] file: &str,
        #[case] expected: &str,
    ) {
        let remedy = namespaces_remedy(&recorded_host::<RecordedHost>(host).with_file(file, "0"));
        assert!(remedy.ends_with(expected), "{remedy}");
    }

    #[test]
    fn root_gets_the_remedy_of_its_kind_of_container() {
        let root = || recorded_host::<RecordedHost>("debian-12").with_root();
        let docker = root().with_file("/.dockerenv", "");
        assert!(namespaces_remedy(&docker).ends_with("systempaths=unconfined`"));
        assert!(cgroup_remedy(&docker).ends_with("`--privileged`"));

        let mounts = "cgroup /sys/fs/cgroup cgroup2 rw,nosuid 0 0";
        let privileged = docker
            .with_file("/proc/self/mounts", mounts)
            .with_file("/sys/fs/cgroup/cgroup.type", "domain");
        assert_eq!(cgroup_remedy(&privileged), EMPTY_TOP_CGROUP);

        let mut pod = root();
        pod.variables.insert("KUBERNETES_SERVICE_HOST".into(), "10.96.0.1".into());
        assert!(
            namespaces_remedy(&pod).contains("securityContext")
                && cgroup_remedy(&pod).contains("securityContext")
        );
        assert!(
            !namespaces_remedy(&root()).contains("root")
                && !cgroup_remedy(&root()).contains("root")
        );
    }
}
