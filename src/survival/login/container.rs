//! Reads from a running container what its manifests leave open: the server's port and generated
//! files.

use crate::{
    base::wait::at_most,
    targets::{ContainerRef, Target},
};
use anyhow::Context as _;
use std::{collections::BTreeMap, time::Duration};
use tokio::io::AsyncReadExt as _;

const TIMEOUT: Duration = Duration::from_secs(10);
const MAX_BYTES: u64 = 4 << 20;
const PRINT_TITLES: &str =
    r"for p in /proc/[0-9]*/cmdline; do tr '\0' ' ' < $p; echo; done 2>/dev/null";
const PRINT_FILES: &str = r#"for p in "$@"; do for f in "$p" "$p"/*.conf "$p"/*.acl "$p"/*.crt "$p"/*.key "$p"/*.pem; do
if [ -f "$f" ]; then printf '%s\000' "$f"; head -c 262144 "$f" | tr -d '\000'; printf '\000'; fi; done; done 2>/dev/null"#;

/// The output of a shell script; empty if the container has no shell or has ended.
async fn output(
    target: &dyn Target,
    container: &ContainerRef,
    script: &str,
    arguments: &[&str],
) -> String {
    let read = async {
        // Not `exec`: its output goes into the evidence before the redactor knows the secrets in
        // it.
        let mut attached =
            target.attach(container, &[&["sh", "-c", script, "sh"], arguments].concat()).await?;
        let mut bytes = Vec::new();
        (&mut attached.stdout).take(MAX_BYTES).read_to_end(&mut bytes).await?;
        anyhow::Ok(String::from_utf8_lossy(&bytes).into_owned())
    };
    let output =
        at_most(TIMEOUT, "the container's settings", read).await.context("timed out").flatten();
    output
        .inspect_err(
            |error| tracing::debug!(%container, %error, "only the manifests are used to log in"),
        )
        .unwrap_or_default()
}

/// Path → content of these files, and of the config, ACL and PEM files in these directories.
pub(super) async fn files(
    target: &dyn Target,
    container: &ContainerRef,
    paths: &[&str],
) -> BTreeMap<String, String> {
    let output = output(target, container, PRINT_FILES, paths).await;
    let parts: Vec<&str> = output.split('\0').collect();
    parts.chunks_exact(2).map(|file| (file[0].to_owned(), file[1].to_owned())).collect()
}

/// The port of the container's server, from its process title; `None` if none runs.
pub(super) async fn listening_port(
    target: &dyn Target,
    container: &ContainerRef,
    is_sentinel: bool,
) -> Option<u16> {
    output(target, container, PRINT_TITLES, &[])
        .await
        .lines()
        .find_map(|title| port_in(title, is_sentinel))
}

/// The port in `redis-server *:6379 [cluster]`.
fn port_in(title: &str, is_sentinel: bool) -> Option<u16> {
    let (program, rest) = title.split_once(' ')?;
    if !program.ends_with("-server") && !program.ends_with("-sentinel")
        || rest.contains("[sentinel]") != is_sentinel
    {
        return None;
    }
    rest.split_whitespace().next()?.rsplit_once(':')?.1.parse().ok().filter(|port| *port != 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[rstest::rstest]
    #[case("redis-server *:6379 ", false, Some(6379))]
    #[case("/usr/bin/redis-server 0.0.0.0:7000 [cluster]", false, Some(7000))]
    #[case("redis-server *:26379 [sentinel]", true, Some(26379))]
    #[case("redis-server *:26379 [sentinel]", false, None)]
    #[case("redis-server *:0", false, None)]
    #[case("redis-server /etc/redis.conf", false, None)]
    #[case("sh -c exec redis-server", false, None)]
    fn a_server_shows_its_port_in_its_title(
        #[case] title: &str,
        #[case] is_sentinel: bool,
        #[case] port: Option<u16>,
    ) {
        assert_eq!(port_in(title, is_sentinel), port);
    }
}
