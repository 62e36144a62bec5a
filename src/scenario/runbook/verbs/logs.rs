//! `kubectl logs`.

use super::{
    Call, Halt,
    access::{list, name, namespace, text},
    flags::Args,
    pods, select,
};
use crate::targets::{ContainerRef, status::ContainerStatus};
use serde_json::Value;

/// The number of lines shown for each container if pods are chosen by `-l` and there is no
/// `--tail`.
const DEFAULT_TAIL_WITH_SELECTOR: i64 = 10;

/// Prints the logs of containers.
pub(super) async fn run(call: &mut Call, args: Args) -> Result<(), Halt> {
    // A negative `--tail` means all lines.
    let mut tail = args.number("tail")?.filter(|tail| *tail >= 0);

    let pods = match (args.words.as_slice(), args.one("selector")) {
        ([], Some(_)) => {
            if args.one("tail").is_none() {
                tail = Some(DEFAULT_TAIL_WITH_SELECTOR);
            }
            let (selected, _) = select::all(call, &args, &[String::from("pods")]).await?;
            selected.into_iter().map(|live| live.object).collect()
        }
        ([pod], None) => vec![pods::pod(call, args.namespace(), pod).await?],
        ([pod, container], None) if args.one("container").is_none() => {
            let pod = pods::pod(call, args.namespace(), pod).await?;
            let container = pods::container(call, &pod, Some(container), args.namespace()).await?;
            return print_log(call, &args, &pod, container, tail).await;
        }
        _ => return Err(Halt::error("expected 'logs [-f] [-p] (POD | TYPE/NAME) [-c CONTAINER]'")),
    };
    if pods.is_empty() {
        return call.warn(format!("No resources found in {} namespace.", args.namespace())).await;
    }

    for pod in &pods {
        let containers = if args.is("all-containers", false)? {
            all_containers(pod)
        } else {
            vec![pods::container(call, pod, args.one("container"), args.namespace()).await?]
        };
        for container in containers {
            print_log(call, &args, pod, container, tail).await?;
        }
    }
    Ok(())
}

/// Returns the pod's init containers, followed by its other containers.
fn all_containers(pod: &Value) -> Vec<ContainerRef> {
    let mut containers = Vec::new();
    for spec in list(pod, "/spec/initContainers").iter().chain(list(pod, "/spec/containers")) {
        containers.push(ContainerRef {
            namespace: namespace(pod).to_owned(),
            pod: name(pod).to_owned(),
            container: text(spec, "/name").to_owned(),
        });
    }
    containers
}

/// Prints the last `tail` lines of a container's log, or the whole log if `tail` is `None`.
async fn print_log(
    call: &Call,
    args: &Args,
    pod: &Value,
    container: ContainerRef,
    tail: Option<i64>,
) -> Result<(), Halt> {
    let previous = args.is("previous", false)?;
    if previous && ContainerStatus::of(pod, &container.container).restarts == 0 {
        let message = format!(
            "previous terminated container \"{}\" in pod \"{}\" not found",
            container.container, container.pod
        );
        return Err(Halt::Says(format!("Error from server (BadRequest): {message}")));
    }

    let log = call.target.logs(&container, previous).await?;
    let lines: Vec<_> = log.split_inclusive(|byte| *byte == b'\n').collect();
    let max_lines = tail.and_then(|tail| usize::try_from(tail).ok()).unwrap_or(usize::MAX);
    let first_line = lines.len().saturating_sub(max_lines);

    let mut output = Vec::new();
    for line in &lines[first_line..] {
        if args.is("prefix", false)? {
            output.extend(format!("[pod/{}/{}] ", container.pod, container.container).into_bytes());
        }
        output.extend_from_slice(line);
    }
    call.out(output).await
}
