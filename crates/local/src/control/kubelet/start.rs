//! Translates a container's manifest into the specification from which the runtime of the local
//! target starts its process: user, command, environment, mounts and root file system.
//!
//! An image is either the real one, pulled from a registry and unpacked, or a stand-in.
//! `image.unpacked` is `None` for a stand-in.

use super::{
    super::{
        super::runtime::{ContainerSpec, Mount, Root},
        addresses,
        json::{key_of, list, strings, text},
        store::ClusterStore,
    },
    environment::{self, ContainerEnvironment},
    security::{self, ImageUsers, ProcessUser},
    volumes::{self, PreparedVolume},
};
use redis_conformance_base::image::ImageRef;
use redis_conformance_images::Image;
use redis_conformance_manifest::{Quantity, expand_within_budget, guard::Guard};
use serde_json::Value;
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

const MAX_HOSTNAME_LENGTH: usize = 63;
const ROOT_UID: u32 = 0;
const ROOT_GID: u32 = 0;
/// The file from which scripts read their namespace. There is no token beside it, because pods
/// cannot reach an API server.
const NAMESPACE_FILE: &str = "/var/run/secrets/kubernetes.io/serviceaccount/namespace";

/// Builds the specification of a container. `pod` is the current object, including its address.
/// The error is the message of the kubelet's `CreateContainerConfigError`.
pub(super) fn specification(
    store: &ClusterStore,
    cluster_name: &str,
    pod: &Value,
    container: &Value,
    image: &Image,
    volumes: &BTreeMap<String, PreparedVolume>,
    log_file: PathBuf,
) -> Result<ContainerSpec, String> {
    let user = effective_user(pod, container, image)?;

    // Only the variables from the cluster are expanded in the command. `$(HOSTNAME)` and the
    // image's own variables stay as they are written.
    let variables = environment::for_container(store, pod, container)?;
    let command = command_line(container, image, &variables)?;

    let mut mounts = volumes::mounts(container, volumes, &|name| variables.get(name))?;
    // The bind mounts of a Compose service get writable copies of their files.
    let (uid, gid, _) = user;
    volumes::bound::mount_copies(store, cluster_name, pod, container, (uid, gid), &mut mounts)
        .map_err(|error| format!("failed to copy a bound path: {error}"))?;
    volumes::nested::make_mount_points(pod, &mounts)
        .map_err(|error| format!("failed to make a mount point in a volume: {error}"))?;

    let directory = match text(container, "/workingDir") {
        "" => image.directory.clone(),
        directory => PathBuf::from(directory),
    };
    let mut root = root_from_image(container, image, &mounts);
    add_kubelet_files(&mut root, store, pod);
    adjust_directories(&mut root, image, &directory, &mounts);

    let memory_limit = Quantity::parse_limit(&container["resources"]["limits"]["memory"]);
    Ok(ContainerSpec {
        name: format!("{}-{}", text(pod, "/metadata/name"), text(container, "/name")),
        command,
        environment: process_environment(pod, image, variables).into_pairs(),
        directory,
        user,
        capabilities: security::capabilities(container),
        no_new_privileges: container["securityContext"]["allowPrivilegeEscalation"] == false,
        root,
        mounts,
        memory: memory_limit.map(Quantity::units),
        log: log_file,
    })
}

/// Returns the user of the container's process. It is root if this machine cannot run processes as
/// other users.
fn effective_user(pod: &Value, container: &Value, image: &Image) -> Result<ProcessUser, String> {
    let group_of = |uid: u32| primary_group(image, uid);
    let image_users =
        ImageUsers { default_ids: image.user, name: non_numeric_user(image), group_of: &group_of };
    let (uid, gid, mut groups) = security::process_user(pod, container, &image_users)?;

    // As in containerd, the user also gets the groups that the image lists for it.
    if let Some(unpacked) = &image.unpacked
        && let Ok(account) = unpacked.account(&uid.to_string())
    {
        groups.extend(account.groups);
    }

    if super::can_switch_users() {
        Ok((uid, gid, groups))
    } else {
        Ok((ROOT_UID, ROOT_GID, Vec::new()))
    }
}

/// Looks up the primary group of a UID in the image's `/etc/passwd`.
fn primary_group(image: &Image, uid: u32) -> Option<u32> {
    if let Some(unpacked) = &image.unpacked {
        return unpacked.account(&uid.to_string()).ok().map(|account| account.gid);
    }
    let (passwd, _mode, _uid, _gid) = image.files.get(Path::new("/etc/passwd"))?;
    security::group_of(&String::from_utf8_lossy(passwd), uid)
}

/// Returns the `USER` of an unpacked image if it is a name, not a number.
fn non_numeric_user(image: &Image) -> Option<&str> {
    let unpacked = image.unpacked.as_ref()?;
    let name = unpacked.config().user.split(':').next().unwrap_or_default();
    let is_name = !name.is_empty() && name.parse::<u32>().is_err();
    is_name.then_some(name)
}

/// Combines the container's `command` and `args` with the image's `ENTRYPOINT` and `CMD`.
fn command_line(
    container: &Value,
    image: &Image,
    variables: &ContainerEnvironment,
) -> Result<Vec<String>, String> {
    // The guard limits the size of `$(VARIABLE)` expansions.
    let guard = Guard::default();
    let command = expand_words(&guard, container, "command", variables)?;
    let arguments = expand_words(&guard, container, "args", variables)?;

    let words = if !command.is_empty() {
        [command, arguments].concat()
    } else if !arguments.is_empty() {
        [image.entrypoint.clone(), arguments].concat()
    } else {
        [image.entrypoint.clone(), image.command.clone()].concat()
    };
    if words.is_empty() {
        return Err("no command specified".into());
    }
    Ok(words)
}

/// Returns the container's `command` or `args` with each `$(VARIABLE)` expanded.
fn expand_words(
    guard: &Guard,
    container: &Value,
    field: &str,
    variables: &ContainerEnvironment,
) -> Result<Vec<String>, String> {
    let mut words = Vec::new();
    for word in strings(container, &format!("/{field}")) {
        let expanded = expand_within_budget(guard, &word, &|name| variables.get(name))
            .map_err(|refusal| format!("`{field}` {refusal}"))?;
        words.push(expanded);
    }
    Ok(words)
}

/// Merges `HOSTNAME`, the image's variables and the cluster's variables. Later ones win.
fn process_environment(
    pod: &Value,
    image: &Image,
    variables: ContainerEnvironment,
) -> ContainerEnvironment {
    let mut merged = ContainerEnvironment::default();
    merged.set("HOSTNAME", hostname(pod));
    for (name, value) in &image.environment {
        merged.set(name, value);
    }
    for (name, value) in variables.into_pairs() {
        merged.set(name, value);
    }
    merged
}

/// Describes the container's root file system. Its bottom layer (`lower`) is the unpacked image, if
/// there is one. No files are `kept` from an earlier run of the container.
fn root_from_image(container: &Value, image: &Image, mounts: &[Mount]) -> Root {
    let mut image_volumes = match &image.unpacked {
        Some(unpacked) => unpacked.config().volumes.clone(),
        None => image.volumes_of_stand_in(&ImageRef::parse(text(container, "/image"))),
    };
    // A `VOLUME` of the image is needed only where the pod mounts nothing of its own.
    image_volumes.retain(|path| !is_mount_target(mounts, path));

    Root {
        lower: image.unpacked.as_ref().map(|unpacked| unpacked.tree().to_owned()),
        volumes: image_volumes,
        programs: image.programs.clone(),
        files: image.files.clone(),
        directories: image.directories.clone(),
        read_only: container["securityContext"]["readOnlyRootFilesystem"] == true,
        kept: None,
    }
}

fn is_mount_target(mounts: &[Mount], path: &Path) -> bool {
    mounts.iter().any(|mount| mount.target == path)
}

/// Adds the files that the kubelet provides: those for name resolution, and the namespace file.
fn add_kubelet_files(root: &mut Root, store: &ClusterStore, pod: &Value) {
    let mut files = Vec::from(network_files(pod, &hostname(pod)));
    if mounts_service_account(store, pod) {
        files.push((NAMESPACE_FILE, text(pod, "/metadata/namespace").to_owned()));
    }

    for (path, content) in files {
        root.files.insert(PathBuf::from(path), (content.into_bytes(), 0o644, ROOT_UID, ROOT_GID));
    }
}

/// Fits the image's directories to the working directory, this machine's users and the mounts.
fn adjust_directories(root: &mut Root, image: &Image, working_directory: &Path, mounts: &[Mount]) {
    // Container runtimes create a working directory that is missing. A stand-in gets it here.
    let is_stand_in = image.unpacked.is_none();
    let is_in_volume = mounts.iter().any(|mount| working_directory.starts_with(&mount.target));
    let exists_anyway = working_directory == Path::new("/") || is_in_volume;
    if is_stand_in && !exists_anyway {
        root.directories.entry(working_directory.to_owned()).or_insert((0o755, ROOT_UID, ROOT_GID));
    }

    // If this machine has only one user for containers, root must own every directory.
    if !super::can_switch_users() {
        for (_mode, uid, gid) in root.directories.values_mut() {
            *uid = ROOT_UID;
            *gid = ROOT_GID;
        }
    }

    // A mount hides the image's directory at the same path.
    root.directories.retain(|path, _| !is_mount_target(mounts, path));
}

/// Returns `spec.hostname`, or else the pod's name, shortened to a valid host name.
pub(super) fn hostname(pod: &Value) -> String {
    let name = match text(pod, "/spec/hostname") {
        "" => text(pod, "/metadata/name"),
        configured => configured,
    };
    let shortened: String = name.chars().take(MAX_HOSTNAME_LENGTH).collect();
    shortened.trim_end_matches(['-', '.']).to_owned()
}

/// Reads `automountServiceAccountToken` from the pod, or else from its ServiceAccount.
fn mounts_service_account(store: &ClusterStore, pod: &Value) -> bool {
    let namespace = text(pod, "/metadata/namespace");
    let account_name = text(pod, "/spec/serviceAccountName");
    let account = store.get(&key_of("ServiceAccount", namespace, account_name));

    let pod_setting = pod["spec"]["automountServiceAccountToken"].as_bool();
    let account_setting =
        account.and_then(|account| account["automountServiceAccountToken"].as_bool());
    pod_setting.or(account_setting).unwrap_or(true)
}

/// Returns the path and content of each file that configures name resolution.
fn network_files(pod: &Value, hostname: &str) -> [(&'static str, String); 3] {
    [
        ("/etc/hosts", hosts_file(pod, hostname)),
        ("/etc/hostname", format!("{hostname}\n")),
        ("/etc/resolv.conf", resolv_conf(pod)),
    ]
}

fn hosts_file(pod: &Value, hostname: &str) -> String {
    let namespace = text(pod, "/metadata/namespace");
    let subdomain = text(pod, "/spec/subdomain");
    let pod_names = if subdomain.is_empty() {
        hostname.to_owned()
    } else {
        format!("{hostname}.{subdomain}.{namespace}.svc.cluster.local\t{hostname}")
    };

    let mut hosts = format!(
        "# Kubernetes-managed hosts file.\n127.0.0.1\tlocalhost\n::1\tlocalhost ip6-localhost \
         ip6-loopback\n{}\t{pod_names}\n",
        text(pod, "/status/podIP")
    );
    for alias in list(pod, "/spec/hostAliases") {
        let address = text(alias, "/ip");
        let names = strings(alias, "/hostnames").join("\t");
        hosts.push_str(&format!("{address}\t{names}\n"));
    }
    hosts
}

/// Renders `/etc/resolv.conf` from the pod's `dnsPolicy` and `dnsConfig`.
fn resolv_conf(pod: &Value) -> String {
    let mut servers: Vec<String> = Vec::new();
    let mut search: Vec<String> = Vec::new();
    let mut options: Vec<String> = Vec::new();
    match text(pod, "/spec/dnsPolicy") {
        "None" => {}
        // This policy uses the node's own resolver. No node here has one, so the pod gets an
        // address at which no cluster DNS answers.
        "Default" => servers.push("127.0.0.1".to_owned()),
        _ => {
            let namespace = text(pod, "/metadata/namespace");
            servers.push(addresses::DNS_SERVER_IP.to_string());
            search.push(format!("{namespace}.svc.cluster.local"));
            search.push("svc.cluster.local".to_owned());
            search.push("cluster.local".to_owned());
            options.push("ndots:5".to_owned());
        }
    }

    let config = &pod["spec"]["dnsConfig"];
    servers.extend(strings(config, "/nameservers"));
    search.extend(strings(config, "/searches"));
    for option in list(config, "/options") {
        let name = text(option, "/name");
        let value = text(option, "/value");
        // An option replaces an earlier one of the same name, as `ndots:2` does `ndots:5`.
        options.retain(|other| other.split(':').next() != Some(name));
        options.push(if value.is_empty() { name.to_owned() } else { format!("{name}:{value}") });
    }

    let search_line = resolv_conf_line("search", &search);
    let server_lines: String =
        servers.iter().map(|server| format!("nameserver {server}\n")).collect();
    let options_line = resolv_conf_line("options", &options);
    format!("{search_line}{server_lines}{options_line}")
}

/// Returns the line for a keyword, or an empty string if there are no values.
fn resolv_conf_line(keyword: &str, values: &[String]) -> String {
    if values.is_empty() { String::new() } else { format!("{keyword} {}\n", values.join(" ")) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_pod_may_change_how_it_resolves() {
        let config =
            json!({ "options": [{ "name": "ndots", "value": "1" }], "searches": ["example.org"] });
        let pod = json!({ "metadata": { "namespace": "n" }, "spec": { "dnsConfig": config } });
        assert_eq!(
            resolv_conf(&pod),
            "search n.svc.cluster.local svc.cluster.local cluster.local example.org\nnameserver \
             10.96.0.10\noptions ndots:1\n"
        );
    }

    #[test]
    fn a_pod_with_a_subdomain_knows_its_full_name() {
        let pod = json!({ "metadata": { "name": "redis-0", "namespace": "n" }, "spec": { "hostname": "redis-0", "subdomain": "redis" }, "status": { "podIP": "10.244.0.2" } });
        let [(_, hosts), _, (_, resolver)] = network_files(&pod, &hostname(&pod));
        assert!(hosts.ends_with("10.244.0.2\tredis-0.redis.n.svc.cluster.local\tredis-0\n"));
        assert!(resolver.starts_with(
            "search n.svc.cluster.local svc.cluster.local cluster.local\nnameserver 10.96.0.10\n"
        ));
    }
}
