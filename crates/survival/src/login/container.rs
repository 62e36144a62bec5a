//! Reads two things from a running container that its manifests may not show: the server's port,
//! and files that are generated at the start. Both are needed to log in to the server, and both are
//! read with shell scripts.

use anyhow::Context as _;
use redis_conformance_base::wait::at_most;
use redis_conformance_target::{ContainerRef, Target};
use std::{collections::BTreeMap, time::Duration};
use tokio::io::AsyncReadExt as _;

const TIMEOUT: Duration = Duration::from_secs(10);
const MAX_OUTPUT_BYTES: u64 = 4 << 20;
/// A script that prints the command line of each process, one per line. Redis replaces its own
/// command line with a title that shows its port.
const PRINT_TITLES: &str =
    r"for p in /proc/[0-9]*/cmdline; do tr '\0' ' ' < $p; echo; done 2>/dev/null";
/// A script that prints the path and the content of each file, both terminated by a NUL byte. Each
/// argument is a file or a directory. Of a directory, only the config, ACL and PEM files are
/// printed. A file is cut off after 256 KiB.
const PRINT_FILES: &str = r#"for p in "$@"; do for f in "$p" "$p"/*.conf "$p"/*.acl "$p"/*.crt "$p"/*.key "$p"/*.pem; do
if [ -f "$f" ]; then printf '%s\000' "$f"; head -c 262144 "$f" | tr -d '\000'; printf '\000'; fi; done; done 2>/dev/null"#;

/// Returns the output of a shell script, or an empty string if the container has no shell or has
/// exited.
async fn script_output(
    target: &dyn Target,
    container: &ContainerRef,
    script: &str,
    arguments: &[&str],
) -> String {
    let command = [&["sh", "-c", script, "sh"], arguments].concat();
    let reading = read_stdout(target, container, &command);
    let result = at_most(TIMEOUT, "the container's settings", reading).await;

    match result.context("timed out").flatten() {
        Ok(output) => output,
        Err(error) => {
            tracing::debug!(%container, %error, "only the manifests are used to log in");
            String::new()
        }
    }
}

async fn read_stdout(
    target: &dyn Target,
    container: &ContainerRef,
    command: &[&str],
) -> anyhow::Result<String> {
    // `Target::exec` is not used, because it records the output in the run's evidence. The secrets
    // in this output are not yet known to the redactor, so they would not be masked there.
    let mut attached = target.attach(container, command).await?;

    let mut bytes = Vec::new();
    (&mut attached.stdout).take(MAX_OUTPUT_BYTES).read_to_end(&mut bytes).await?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// Reads these files, and the config, ACL and PEM files in these directories. Returns their
/// contents by path.
pub(super) async fn read_container_files(
    target: &dyn Target,
    container: &ContainerRef,
    paths: &[&str],
) -> BTreeMap<String, String> {
    let output = script_output(target, container, PRINT_FILES, paths).await;

    let mut contents = BTreeMap::new();
    let mut parts = output.split('\0');
    while let Some(path) = parts.next()
        && let Some(content) = parts.next()
    {
        contents.insert(path.to_owned(), content.to_owned());
    }
    contents
}

/// Returns the port in the process title of the container's server, or `None` if no server runs.
pub(super) async fn listening_port(
    target: &dyn Target,
    container: &ContainerRef,
    is_sentinel: bool,
) -> Option<u16> {
    let titles = script_output(target, container, PRINT_TITLES, &[]).await;
    titles.lines().find_map(|title| port_in_process_title(title, is_sentinel))
}

/// Returns the port in a process title such as `redis-server *:6379 [cluster]`. Returns `None` if
/// the process is not the wanted kind of server, or if its port is 0.
fn port_in_process_title(title: &str, is_sentinel: bool) -> Option<u16> {
    let (program, rest) = title.split_once(' ')?;
    let is_server = program.ends_with("-server") || program.ends_with("-sentinel");
    if !is_server || rest.contains("[sentinel]") != is_sentinel {
        return None;
    }

    let address = rest.split_whitespace().next()?;
    let (_host, port) = address.rsplit_once(':')?;
    port.parse().ok().filter(|port| *port != 0)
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
        assert_eq!(port_in_process_title(title, is_sentinel), port);
    }
}
