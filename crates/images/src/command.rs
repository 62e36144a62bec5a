//! Rewrites a container's `command` so that it starts the program from the config file's `images`.
//!
//! Under `images`, the user can name a program of this machine that runs in place of an image. This
//! file calls it the *configured program*. A `command` such as `/app/server` names a file of the
//! real image, and that file does not exist when a configured program replaces the image.

use super::Programs;
use redis_conformance_base::assumption::{Assumption, AssumptionKind, VerdictEffect, VerdictTopic};
use redis_conformance_manifest::{Container, Object, Workload, json};
use serde_json::Value;
use std::path::Path;

/// Interpreters and other programs that run an application's own code. This machine may have them,
/// but it does not have that code.
const LAUNCHERS: &str = "bun bundle celery deno dotnet flask gunicorn java node npm npx perl php \
                         python ruby uv uvicorn yarn";

/// The options with which a launcher takes its code from the command line.
const INLINE_CODE_OPTIONS: [&str; 2] = ["-c", "-e"];

impl Programs {
    /// Replaces the first word of each `command` that needs the real image with the configured
    /// program. Edits `outgoing`, the JSON that is applied for `object`.
    ///
    /// Returns an [`Assumption`], a difference from production, for each replaced command.
    pub fn replace_commands(&self, object: &Object, outgoing: &mut Value) -> Vec<Assumption> {
        let Some(workload) = Workload::of(object) else { return Vec::new() };

        let mut assumptions = Vec::new();
        // An init container must exit, and the configured program is usually a server.
        for container in workload.containers().filter(|container| !container.init) {
            let Some(program) = self.configured_program_name(&container) else { continue };
            if !needs_image(&container, program) {
                continue;
            }

            let pointer = format!("{}/command/0", container.pointer);
            let Some(first_word) = outgoing.pointer_mut(&pointer) else { continue };
            if *first_word == program {
                continue;
            }

            let image = json::text(container.json, "/image");
            let text = format!(
                "{program} of `images:` ran in place of the command {first_word} of {}",
                object.report_name()
            );
            // With `Helps`, a pass counts, and the report says that it may depend on this change.
            let assumption =
                Assumption::new(AssumptionKind::OwnProgram, VerdictEffect::Helps, image, text);
            assumptions.push(assumption.about(VerdictTopic::Applications));
            *first_word = program.into();
        }
        assumptions
    }

    /// Returns the file name of the program that is configured for the container's image. `None` if
    /// there is none, if it is a Redis server, or if the image is a well-known public one.
    fn configured_program_name(&self, container: &Container<'_>) -> Option<&str> {
        let configured = self.configured_for(&container.image())?;

        // A cluster pulls a public image, whichever program replaces it on this machine.
        let image = json::text(container.json, "/image");
        if configured.redis.is_some() || Self::is_published(image) {
            return None;
        }

        configured.program.file_name()?.to_str()
    }
}

/// Whether the container's command needs the real image, because it can run neither from a volume
/// nor with the tools of this machine. `program` is the file name of the configured program.
fn needs_image(container: &Container<'_>, program: &str) -> bool {
    let executable = json::text(container.json, "/command/0");
    let is_on_machine =
        ["/usr/bin", "/bin", "/usr/sbin"].iter().any(|folder| is_in_folder(executable, folder));
    if !is_on_machine {
        return !is_mounted(container, executable);
    }

    is_launcher(executable) && !has_code_to_launch(container, program)
}

/// Whether the executable is one of the [`LAUNCHERS`], ignoring a version as in `python3.12`.
fn is_launcher(executable: &str) -> bool {
    let file_name = executable.rsplit('/').next().unwrap_or(executable);
    let name = file_name.trim_end_matches(|letter: char| letter.is_ascii_digit() || letter == '.');
    LAUNCHERS.split(' ').any(|launcher| launcher == name)
}

/// Whether a launcher's code is available without the image: it is inline, it is in a volume, or it
/// is the configured program.
fn has_code_to_launch(container: &Container<'_>, program: &str) -> bool {
    let mut arguments = container
        .items("command")
        .chain(container.items("args"))
        .filter_map(|(_, word)| word.as_str())
        .skip(1);
    let code = arguments.find(|argument| selects_code(argument)).unwrap_or_default();

    INLINE_CODE_OPTIONS.contains(&code)
        || is_mounted(container, code)
        || Path::new(code) == Path::new("/usr/local/bin").join(program)
}

/// Whether a launcher's argument selects the code to run: a file, inline code or a module.
fn selects_code(argument: &str) -> bool {
    !argument.starts_with('-') || INLINE_CODE_OPTIONS.contains(&argument) || argument == "-m"
}

fn is_in_folder(program: &str, folder: &str) -> bool {
    let path = Path::new(folder).join(program);
    path.starts_with(folder) && path.is_file()
}

/// Whether `file` looks like a path, and is in one of the container's volumes.
fn is_mounted(container: &Container<'_>, file: &str) -> bool {
    if !file.contains(['/', '.']) {
        return false;
    }

    let path = Path::new(json::text(container.json, "/workingDir")).join(file);
    container
        .items("volumeMounts")
        .any(|(_, mount)| path.starts_with(json::text(mount, "/mountPath")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use redis_conformance_manifest::Place;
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
