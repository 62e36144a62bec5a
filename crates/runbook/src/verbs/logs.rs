//! `logs` of the built-in `kubectl`, which answers the shell commands of a scenario.

use super::{
    CallError, ToolCall,
    fields::{list, name, namespace, text},
    flags::Args,
    pods, select,
};
use redis_conformance_target::{ContainerRef, status::ContainerStatus};
use serde_json::Value;

/// The number of lines shown for each container if pods are chosen by `-l` and there is no
/// `--tail`.
const DEFAULT_TAIL_WITH_SELECTOR: i64 = 10;

/// Prints the logs of containers.
pub(super) async fn run(call: &mut ToolCall, args: Args) -> Result<(), CallError> {
    // A negative `--tail` means all lines.
    let mut tail = args.number("tail")?.filter(|tail| *tail >= 0);

    let pods = match (args.positional.as_slice(), args.value("selector")) {
        ([], Some(_)) => {
            if args.value("tail").is_none() {
                tail = Some(DEFAULT_TAIL_WITH_SELECTOR);
            }
            let (selected, _not_found) =
                select::find_objects(call, &args, &[String::from("pods")]).await?;
            selected.into_iter().map(|pod| pod.object).collect()
        }
        ([pod], None) => vec![pods::find_pod(call, args.namespace(), pod).await?],
        ([pod, container], None) if args.value("container").is_none() => {
            let pod = pods::find_pod(call, args.namespace(), pod).await?;
            let container =
                pods::choose_container(call, &pod, Some(container), args.namespace()).await?;
            return print_log(call, &args, &pod, container, tail).await;
        }
        _ => {
            return Err(CallError::error(
                "expected 'logs [-f] [-p] (POD | TYPE/NAME) [-c CONTAINER]'",
            ));
        }
    };
    if pods.is_empty() {
        return call.warn(format!("No resources found in {} namespace.", args.namespace())).await;
    }

    for pod in &pods {
        let containers = if args.switch_or("all-containers", false)? {
            all_containers(pod)
        } else {
            vec![
                pods::choose_container(call, pod, args.value("container"), args.namespace())
                    .await?,
            ]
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
    call: &ToolCall,
    args: &Args,
    pod: &Value,
    container: ContainerRef,
    tail: Option<i64>,
) -> Result<(), CallError> {
    let previous = args.switch_or("previous", false)?;
    if previous && ContainerStatus::for_container(pod, &container.container).restarts == 0 {
        let message = format!(
            "previous terminated container \"{}\" in pod \"{}\" not found",
            container.container, container.pod
        );
        return Err(CallError::Message(format!("Error from server (BadRequest): {message}")));
    }

    let log = call.target.logs(&container, previous).await?;
    let lines: Vec<_> = log.split_inclusive(|byte| *byte == b'\n').collect();
    let max_lines = tail.and_then(|tail| usize::try_from(tail).ok()).unwrap_or(usize::MAX);
    let first_line = lines.len().saturating_sub(max_lines);

    let mut output = Vec::new();
    for line in &lines[first_line..] {
        if args.switch_or("prefix", false)? {
            output.extend(format!("[pod/{}/{}] ", container.pod, container.container).into_bytes());
        }
        output.extend_from_slice(line);
    }
    call.write_stdout(output).await
}
