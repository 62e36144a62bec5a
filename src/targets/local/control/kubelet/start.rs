//! From a container's manifest to the specification of its process.

use super::{
    super::{
        super::runtime::{self, ContainerSpec, Root},
        addresses,
        json::{key_of, list, strings, text},
        store::Store,
    },
    environment::{self, Environment},
    security::{self, OfImage},
    volumes::{self, Volume},
};
use crate::{
    manifest::{ImageRef, Quantity, expand_within, guard::Guard},
    targets::image::Image,
};
use serde_json::Value;
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

/// The specification of a container; `pod` is as it is now, its address included. The error is the
/// kubelet's `CreateContainerConfigError`.
pub(super) fn specification(
    store: &Store,
    cluster: &str,
    pod: &Value,
    container: &Value,
    image: &Image,
    volumes: &BTreeMap<String, Volume>,
    log: PathBuf,
) -> Result<ContainerSpec, String> {
    let unpacked = image.unpacked.as_ref();
    let passwd = image
        .files
        .get(Path::new("/etc/passwd"))
        .map(|(content, ..)| String::from_utf8_lossy(content).into_owned());
    let group_of = |uid: u32| match unpacked {
        Some(unpacked) => unpacked.account(&uid.to_string()).ok().map(|account| account.gid),
        None => security::group_of(passwd.as_deref()?, uid),
    };
    let named =
        unpacked.map(|unpacked| unpacked.config().user.split(':').next().unwrap_or_default());
    let named = named.filter(|name| !name.is_empty() && name.parse::<u32>().is_err());
    let mut user = security::user(
        pod,
        container,
        &OfImage { user: image.user, name: named, group_of: &group_of },
    )?;
    if let Some(Ok(account)) = unpacked.map(|unpacked| unpacked.account(&user.0.to_string())) {
        // As containerd: the groups that the image has for the user come with it.
        user.2.extend(account.groups);
    }
    let single = runtime::facts().run_as_user.is_err();
    if single {
        user = (0, 0, Vec::new());
    }
    // Only what the manifests give is filled in: `$(HOSTNAME)` and the image's own variables stay
    // as they are written.
    let given = environment::of(store, pod, container)?;
    let hostname = hostname(pod);
    let guard = Guard::default();
    let words = |field: &str| -> Result<Vec<String>, String> {
        let list = list(container, &format!("/{field}")).iter().filter_map(Value::as_str);
        list.map(|word| {
            expand_within(&guard, word, &|name| given.get(name))
                .map_err(|refused| format!("`{field}` {refused}"))
        })
        .collect()
    };
    let (command, arguments) = (words("command")?, words("args")?);
    let command = match (command.is_empty(), arguments.is_empty()) {
        (true, true) => [image.entrypoint.clone(), image.command.clone()].concat(),
        (true, false) => [image.entrypoint.clone(), arguments].concat(),
        (false, _) => [command, arguments].concat(),
    };
    if command.is_empty() {
        return Err("no command specified".into());
    }
    let mut mounts = volumes::mounts(container, volumes, &|name| given.get(name))?;
    volumes::bound::mount_copies(store, cluster, pod, container, (user.0, user.1), &mut mounts)
        .map_err(|error| format!("failed to copy a bound path: {error}"))?;
    volumes::nested::make_mount_points(pod, &mounts)
        .map_err(|error| format!("failed to make a mount point in a volume: {error}"))?;
    let context = &container["securityContext"];
    let reference = ImageRef::parse(text(container, "/image"));
    let volumes = unpacked.map_or_else(
        || image.volumes_of_stand_in(&reference),
        |unpacked| unpacked.config().volumes.clone(),
    );
    let mut root = Root {
        lower: unpacked.map(|unpacked| unpacked.tree().to_owned()),
        volumes: volumes
            .into_iter()
            .filter(|volume| !mounts.iter().any(|mount| mount.target == *volume))
            .collect(),
        programs: image.programs.clone(),
        files: image.files.clone(),
        directories: image.directories.clone(),
        read_only: context["readOnlyRootFilesystem"] == true,
        kept: None,
    };
    for (path, content) in
        network_files(pod, &hostname).into_iter().chain(namespace_file(store, pod))
    {
        root.files.insert(PathBuf::from(path), (content.into_bytes(), 0o644, 0, 0));
    }
    let directory = match text(container, "/workingDir") {
        "" => image.directory.clone(),
        directory => PathBuf::from(directory),
    };
    let mounted = mounts.iter().any(|mount| directory.starts_with(&mount.target));
    if directory != Path::new("/") && !mounted && unpacked.is_none() {
        // As container engines: a working directory that is missing is made.
        root.directories.entry(directory.clone()).or_insert((0o755, 0, 0));
    }
    if single {
        for owner in root.directories.values_mut() {
            (owner.1, owner.2) = (0, 0);
        }
    }
    // What is mounted hides what the image has there.
    root.directories.retain(|path, _| !mounts.iter().any(|mount| mount.target == *path));
    let memory =
        Quantity::of_limit(&container["resources"]["limits"]["memory"]).map(Quantity::units);
    let mut environment = Environment::default();
    let own = std::iter::once(("HOSTNAME".to_owned(), hostname.clone()));
    own.chain(image.environment.iter().cloned())
        .chain(given.into_pairs())
        .for_each(|(name, value)| environment.set(name, value));
    Ok(ContainerSpec {
        name: format!("{}-{}", text(pod, "/metadata/name"), text(container, "/name")),
        command,
        environment: environment.into_pairs(),
        directory,
        user,
        capabilities: security::capabilities(container),
        no_new_privileges: context["allowPrivilegeEscalation"] == false,
        root,
        mounts,
        memory,
        log,
    })
}

/// The pod's host name.
pub(super) fn hostname(pod: &Value) -> String {
    let own = text(pod, "/spec/hostname");
    let name = if own.is_empty() { text(pod, "/metadata/name") } else { own };
    name.chars().take(63).collect::<String>().trim_end_matches(['-', '.']).to_owned()
}

/// The file of the service account from which scripts read their namespace. There is no token
/// beside it, since pods reach no API server.
fn namespace_file(store: &Store, pod: &Value) -> Option<(&'static str, String)> {
    let namespace = text(pod, "/metadata/namespace");
    let account =
        store.get(&key_of("ServiceAccount", namespace, text(pod, "/spec/serviceAccountName")));
    let wanted = pod["spec"]["automountServiceAccountToken"]
        .as_bool()
        .or_else(|| account?["automountServiceAccountToken"].as_bool());
    wanted
        .unwrap_or(true)
        .then(|| ("/var/run/secrets/kubernetes.io/serviceaccount/namespace", namespace.to_owned()))
}

fn network_files(pod: &Value, hostname: &str) -> [(&'static str, String); 3] {
    let namespace = text(pod, "/metadata/namespace");
    let subdomain = text(pod, "/spec/subdomain");
    let own = if subdomain.is_empty() {
        hostname.to_owned()
    } else {
        format!("{hostname}.{subdomain}.{namespace}.svc.cluster.local\t{hostname}")
    };
    let mut hosts = format!(
        "# Kubernetes-managed hosts file.\n127.0.0.1\tlocalhost\n::1\tlocalhost ip6-localhost \
         ip6-loopback\n{}\t{own}\n",
        text(pod, "/status/podIP")
    );
    for alias in list(pod, "/spec/hostAliases") {
        hosts.push_str(&format!(
            "{}\t{}\n",
            text(alias, "/ip"),
            strings(alias, "/hostnames").join("\t")
        ));
    }
    [
        ("/etc/hosts", hosts),
        ("/etc/hostname", format!("{hostname}\n")),
        ("/etc/resolv.conf", resolver(pod)),
    ]
}

/// `dnsPolicy` and `dnsConfig` as the resolver's file.
fn resolver(pod: &Value) -> String {
    let namespace = text(pod, "/metadata/namespace");
    let (mut servers, mut search, mut options) = match text(pod, "/spec/dnsPolicy") {
        "None" => (Vec::new(), Vec::new(), Vec::new()),
        // The node's own resolver; no node here has one.
        "Default" => (vec!["127.0.0.1".to_owned()], Vec::new(), Vec::new()),
        _ => (
            vec![addresses::DNS.to_string()],
            vec![
                format!("{namespace}.svc.cluster.local"),
                "svc.cluster.local".to_owned(),
                "cluster.local".to_owned(),
            ],
            vec!["ndots:5".to_owned()],
        ),
    };
    let config = &pod["spec"]["dnsConfig"];
    servers.extend(strings(config, "/nameservers"));
    search.extend(strings(config, "/searches"));
    for option in list(config, "/options") {
        let (name, value) = (text(option, "/name"), text(option, "/value"));
        options.retain(|other: &String| other.split(':').next() != Some(name));
        options.push(if value.is_empty() { name.to_owned() } else { format!("{name}:{value}") });
    }
    let line = |word: &str, values: &[String]| {
        if values.is_empty() { String::new() } else { format!("{word} {}\n", values.join(" ")) }
    };
    let servers: String = servers.iter().map(|server| format!("nameserver {server}\n")).collect();
    format!("{}{servers}{}", line("search", &search), line("options", &options))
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
            resolver(&pod),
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
