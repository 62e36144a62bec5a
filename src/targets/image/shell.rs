//! Images that are used for their shell: the shell of this machine runs in their place, and a busybox where the image is made of one.

use super::{Image, base, reference::repository};
use crate::manifest::ImageRef;
use serde_json::Value;
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::OnceLock,
};

/// Images with nothing but a shell and its tools, by the end of their repository; those of the second part are made of a busybox.
const DISTRIBUTIONS: [&str; 9] =
    ["bash", "debian", "ubuntu", "minideb", "os-shell", "bitnami-shell", "fedora", "rockylinux", "ubi-minimal"];
const SMALL: [&str; 2] = ["alpine", "busybox"];
/// The images have these options, and Debian's build of BusyBox leaves them out. Each is a long option, or the letters of short ones.
const MISSING_OPTIONS: [(&str, &str); 7] =
    [("cp", "--preserve"), ("find", "-delete"), ("nc", "nuvz"), ("pidof", "os"), ("sort", "h"), ("tar", "--exclude"), ("wget", "T")];

/// Whether an image is only a shell with its tools.
pub(super) fn is_shell(image: &ImageRef) -> bool {
    let name = repository(image).rsplit('/').next().unwrap_or_default();
    DISTRIBUTIONS.contains(&name) || SMALL.contains(&name)
}

pub(crate) fn is_busybox(image: &ImageRef) -> bool {
    SMALL.contains(&repository(image).rsplit('/').next().unwrap_or_default())
}

/// What runs in its place. A tool that this machine lacks is missing, although the image has it.
pub(super) fn shell(image: &ImageRef) -> Image {
    let programs = if is_busybox(image) { applets().clone() } else { BTreeMap::new() };
    Image { programs, command: vec!["sh".into()], ..base() }
}

/// The tools of BusyBox for a pod of Alpine, given its spec and the data of the ConfigMaps beside it.
pub(crate) fn applets_for<'v>(mut scripts: impl Iterator<Item = &'v Value>) -> &'static BTreeMap<String, PathBuf> {
    static NONE: BTreeMap<String, PathBuf> = BTreeMap::new();
    if applets().is_empty() || scripts.any(needs_other_tools) { &NONE } else { applets() }
}

fn needs_other_tools(script: &Value) -> bool {
    let json = script.to_string();
    // Only Alpine's C library knows `\d`. The stand-in has a `grep` for that, which the shell of a static BusyBox would pass over.
    let needs_own_grep = json.contains("grep") && json.contains(r"\\d");
    needs_own_grep || json.replace(r"\\\n", " ").replace(r"\n", ";").split([';', '|', '&']).any(has_missing_option)
}

fn has_missing_option(command: &str) -> bool {
    for (tool, option) in MISSING_OPTIONS {
        let mut arguments = command.split([' ', '"', ',', '(', '/']).skip_while(|word| *word != tool);
        if arguments.any(|word| is_option(word, option)) {
            return true;
        }
    }
    false
}

fn is_option(word: &str, option: &str) -> bool {
    match word.strip_prefix('-') {
        _ if option.starts_with('-') => word.starts_with(option),
        Some(letters) => !letters.starts_with('-') && letters.contains(|letter| option.contains(letter)),
        None => false,
    }
}

/// Whether a tool of BusyBox stays for a script that needs those of this machine: it is complete, and the machine has none of its name.
pub(crate) fn fills_a_gap(tool: &str) -> bool {
    MISSING_OPTIONS.iter().all(|(incomplete, _)| *incomplete != tool) && !is_on_machine(tool)
}

pub(crate) fn is_on_machine(tool: &str) -> bool {
    ["/usr/bin", "/bin", "/usr/sbin", "/sbin"].iter().any(|folder| Path::new(folder).join(tool).is_file())
}

/// The tools that the busybox of this machine plays; none where there is no busybox.
pub(crate) fn applets() -> &'static BTreeMap<String, PathBuf> {
    static APPLETS: OnceLock<BTreeMap<String, PathBuf>> = OnceLock::new();
    APPLETS.get_or_init(|| {
        let Ok(busybox) = which::which("busybox") else { return BTreeMap::new() };
        let names = super::archive::tools::applets(&busybox).unwrap_or_else(|error| {
            tracing::debug!(%error, "a busybox that is not used");
            Vec::new()
        });
        let name = |path: &Path| Some(path.file_name()?.to_str()?.to_owned());
        names.iter().filter_map(|path| Some((name(path)?, busybox.clone()))).collect()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[rstest::rstest]
    #[case("true\nuntil nc -vz redis 6379; do sleep 1; done", true)]
    #[case("find /data \\\n -type f -delete", true)]
    #[case("echo PING | nc -w 1 redis 6379 | grep -v a", false)]
    #[case("find /data\necho -delete", false)]
    fn an_option_counts_only_for_its_tool(#[case] script: &str, #[case] expected: bool) {
        assert_eq!(needs_other_tools(&Value::from(script)), expected);
    }

    #[rstest::rstest]
    #[case("busybox:1.36", true)]
    #[case("docker.io/library/alpine", true)]
    #[case("docker.io/bitnami/os-shell:12", true)]
    #[case("redis:7-alpine", false)]
    #[case("alpine/git", false)]
    fn an_image_of_a_shell_is_known_by_its_name(#[case] image: &str, #[case] expected: bool) {
        assert_eq!(is_shell(&ImageRef::parse(image)), expected);
    }
}
