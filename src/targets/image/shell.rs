//! Images that are used for their shell: the shell of this machine runs in their place, and a busybox where the image is made of one.

use super::{Image, base, reference::repository};
use crate::manifest::{
    Container, ImageRef, Index,
    roles::{Command, Script},
};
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

/// The tools of BusyBox for a container of Alpine; none if one of its commands would not work with them.
pub(crate) fn applets_for(set: &Index<'_>, container: &Container<'_>) -> &'static BTreeMap<String, PathBuf> {
    static NONE: BTreeMap<String, PathBuf> = BTreeMap::new();
    if applets().is_empty() || needs_other_tools(&Script::possible_commands(set, container)) { &NONE } else { applets() }
}

/// It also searches arguments and input, which `trap`, `xargs` or a shell may run. One match too many only gives a record.
fn needs_other_tools(commands: &[Command]) -> bool {
    let text = commands.iter().flat_map(Command::lines).collect::<Vec<_>>().join("\n").replace("\\\n", " ");
    // Only Alpine's C library knows `\d`. The stand-in has a `grep` for that, which the shell of a static BusyBox would pass over.
    let needs_own_grep = text.contains("grep") && text.contains(r"\d");
    needs_own_grep || text.split(['\n', ';', '|', '&']).any(has_missing_option)
}

fn has_missing_option(command: &str) -> bool {
    for (tool, option) in MISSING_OPTIONS {
        let mut arguments = command.split([' ', '\t', '"', '\'', '=', '(', '/']).skip_while(|word| *word != tool);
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
    use crate::manifest::{ManifestSet, Object, Place, Workload};
    use serde_json::json;

    #[rstest::rstest]
    #[case("true\nuntil nc -vz redis 6379; do sleep 1; done", true)]
    #[case("find /data \\\n -type f -delete", true)]
    #[case("echo PING | nc -w 1 redis 6379 | grep -v a", false)]
    #[case("find /data\necho -delete", false)]
    #[case("# nc -z redis\necho then nc -z redis", false)]
    #[case("ls | xargs /bin/cp --preserve=mode -t a", true)]
    #[case(r#"a="$(hostname | grep -E '^redis-\d')""#, true)]
    #[case("check='nc -z'; $check redis 6379", true)]
    #[case("eval 'find /data -delete'", true)]
    #[case("trap 'sync;find /data -delete' TERM", true)]
    #[case("sh <<EOF\nfind /data -delete\nEOF", true)]
    #[case("if a; then C='find /data -delete'; else C=true; fi; $C", true)]
    #[case(r#"m() { egrep "$1"; }; m 'redis-\d'"#, true)]
    #[case("R=$(echo PING | nc -w 1 redis 6379 | grep -v a)", false)]
    fn an_option_counts_only_for_its_tool(#[case] script: &str, #[case] expected: bool) {
        let commands = crate::manifest::roles::commands_of(&["sh", "-c", script].map(Into::into));
        assert_eq!(needs_other_tools(&commands), expected);
    }

    #[rstest::rstest]
    #[case("scripts", true)]
    #[case("others", false)]
    fn a_script_counts_if_an_init_container_could_copy_it(#[case] mounted: &str, #[case] expected: bool) {
        let files = json!({"kind": "ConfigMap", "metadata": {"name": "scripts"}, "data": {"start": "find /data -delete"}});
        let pod = json!({"kind": "Pod", "metadata": {"name": "redis"}, "spec": {
            "volumes": [{"name": "files", "configMap": {"name": mounted}}],
            "initContainers": [{"name": "copy", "volumeMounts": [{"name": "files", "mountPath": "/files"}]}],
            "containers": [{"name": "redis"}],
        }});
        let set = ManifestSet { objects: [files, pod].map(|json| Object::made(json, Place::default())).into(), remarks: Vec::new() };
        let redis = Workload::of(&set.objects[1]).and_then(|pod| pod.containers().last()).expect("a container");
        assert_eq!(needs_other_tools(&Script::possible_commands(&Index::of(&set), &redis)), expected);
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
