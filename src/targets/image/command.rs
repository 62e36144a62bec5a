//! Starts a program of `images` in a container whose `command` names a program of the image.

use super::Programs;
use crate::{
    base::assumption::{Assumption, Effect, Kind, Topic},
    manifest::{Container, Object, Workload, json},
};
use serde_json::Value;
use std::path::Path;

/// Programs that run an application's own code. This machine may have them, but it does not have
/// that code.
const LAUNCHERS: &str = "bun bundle celery deno dotnet flask gunicorn java node npm npx perl php \
                         python ruby uv uvicorn yarn";

impl Programs {
    /// Puts the configured program in the place of the first word of each `command` that needs the
    /// image.
    pub(in crate::targets) fn replace_commands(
        &self,
        object: &Object,
        outgoing: &mut Value,
    ) -> Vec<Assumption> {
        let mut records = Vec::new();
        // An init container must end, and the program is usually a server.
        for container in Workload::of(object)
            .iter()
            .flat_map(Workload::containers)
            .filter(|container| !container.init)
        {
            // A cluster pulls a published image, whatever stands in for it here.
            let is_published = || Self::is_published(json::text(container.json, "/image"));
            let chosen = self
                .chosen_for(&container.image())
                .filter(|chosen| chosen.redis.is_none() && !is_published());
            let Some(name) = chosen.and_then(|chosen| chosen.program.file_name()?.to_str()) else {
                continue;
            };
            if needs_image(&container, name)
                && let Some(first) =
                    outgoing.pointer_mut(&format!("{}/command/0", container.pointer))
                && *first != name
            {
                let text = format!(
                    "{name} of `images:` ran in place of the command {first} of {}",
                    object.subject()
                );
                records.push(
                    Assumption::new(
                        Kind::OwnProgram,
                        Effect::Helps,
                        json::text(container.json, "/image"),
                        text,
                    )
                    .about(Topic::Applications),
                );
                *first = name.into();
            }
        }
        records
    }
}

/// Whether the command can run neither from a volume nor with the tools of this machine.
fn needs_image(container: &Container<'_>, program: &str) -> bool {
    let first = json::text(container.json, "/command/0");
    let name = first
        .rsplit('/')
        .next()
        .unwrap_or(first)
        .trim_end_matches(|letter: char| letter.is_ascii_digit() || letter == '.');
    let is_on_machine =
        ["/usr/bin", "/bin", "/usr/sbin"].iter().any(|folder| is_in_folder(first, folder));
    if !is_on_machine {
        return !is_mounted(container, first);
    }
    let words = container
        .items("command")
        .chain(container.items("args"))
        .filter_map(|(_, word)| word.as_str());
    let code = words
        .skip(1)
        .find(|word| !word.starts_with('-') || ["-c", "-e", "-m"].contains(word))
        .unwrap_or_default();
    let has_code = ["-c", "-e"].contains(&code)
        || is_mounted(container, code)
        || Path::new(code) == Path::new("/usr/local/bin").join(program);
    LAUNCHERS.split(' ').any(|launcher| launcher == name) && !has_code
}

fn is_in_folder(program: &str, folder: &str) -> bool {
    let path = Path::new(folder).join(program);
    path.starts_with(folder) && path.is_file()
}

fn is_mounted(container: &Container<'_>, file: &str) -> bool {
    let path = Path::new(json::text(container.json, "/workingDir")).join(file);
    file.contains(['/', '.'])
        && container
            .items("volumeMounts")
            .any(|(_, mount)| path.starts_with(json::text(mount, "/mountPath")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manifest::Place;
    use serde_json::json;

    #[rstest::rstest]
    #[case("/app/server --port 80", "shop-api --port 80")]
    #[case("python3 -m shop", "shop-api -m shop")]
    #[case("perl shop.pl /scripts/settings", "shop-api shop.pl /scripts/settings")]
    #[case("perl /scripts/job.pl", "perl /scripts/job.pl")]
    #[case("/scripts/start.sh", "/scripts/start.sh")]
    #[case("/bin/sh -c shop-api", "/bin/sh -c shop-api")]
    #[case("sleep 5", "sleep 5")]
    fn only_a_program_of_the_image_is_replaced(#[case] written: &str, #[case] started: &str) {
        let words = |line: &str| json!(Vec::from_iter(line.split(' ')));
        let container = json!({"image": "shop:1", "command": words(written), "volumeMounts": [{"mountPath": "/scripts"}]});
        let mut pod =
            json!({"apiVersion": "v1", "kind": "Pod", "spec": {"containers": [container]}});
        let records = Programs::none()
            .with("shop", "/opt/shop-api")
            .replace_commands(&Object::made(pod.clone(), Place::default()), &mut pod);
        assert_eq!(pod["spec"]["containers"][0]["command"], words(started));
        assert_eq!(records.is_empty(), written == started);
    }
}
