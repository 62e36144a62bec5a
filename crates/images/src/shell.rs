//! Builds stand-ins for images that are used only for their shell, such as `debian` or `busybox`.
//!
//! This machine's shell runs instead, with this machine's BusyBox if the image is based on BusyBox.
//! BusyBox is one program that contains many tools, which it calls *applets*.
//!
//! This machine's BusyBox lacks some options that the images have, so this module also finds the
//! affected tools and hides them, which lets the machine's full versions run.

use super::{Image, archive, base_image};
use redis_conformance_base::image::ImageRef;
use redis_conformance_manifest::{
    Container, ObjectIndex,
    roles::{Script, ScriptCommand},
};
use redis_conformance_shell::possible_commands;
use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, Permissions},
    hash::{DefaultHasher, Hash as _, Hasher as _},
    io,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    sync::{Mutex, OnceLock, PoisonError},
};

/// Images that contain only a shell and its tools, by the last part of their repository.
const DISTRIBUTION_IMAGES: [&str; 9] = [
    "bash",
    "debian",
    "ubuntu",
    "minideb",
    "os-shell",
    "bitnami-shell",
    "fedora",
    "rockylinux",
    "ubi-minimal",
];

/// Images whose shell and tools are BusyBox.
const BUSYBOX_IMAGES: [&str; 2] = ["alpine", "busybox"];

/// Tools with options that the images have and Debian's build of BusyBox lacks.
///
/// An option that begins with a dash, such as `--preserve`, stands for itself. Otherwise each
/// letter is a short option: `nuvz` means `-n`, `-u`, `-v` and `-z`.
const MISSING_OPTIONS: [(&str, &str); 7] = [
    ("cp", "--preserve"),
    ("find", "-delete"),
    ("nc", "nuvz"),
    ("pidof", "os"),
    ("sort", "h"),
    ("tar", "--exclude"),
    ("wget", "T"),
];

/// Whether the image contains only a shell and its tools.
pub fn is_shell(image: &ImageRef) -> bool {
    DISTRIBUTION_IMAGES.contains(&short_name(image)) || is_busybox(image)
}

pub fn is_busybox(image: &ImageRef) -> bool {
    BUSYBOX_IMAGES.contains(&short_name(image))
}

/// Returns the last part of the repository: `os-shell` for `bitnami/os-shell`.
fn short_name(image: &ImageRef) -> &str {
    image.short_repository().rsplit('/').next().unwrap_or_default()
}

/// Builds the stand-in. It lacks any tool that this machine lacks, even if the real image has it.
pub(super) fn build_stand_in(image: &ImageRef) -> Image {
    let programs = if is_busybox(image) { applets().clone() } else { BTreeMap::new() };
    Image { programs, command: vec!["sh".into()], ..base_image() }
}

/// Returns the BusyBox tools that would not work for the container's commands. This machine's
/// versions run instead.
///
/// Each start of each container asks, so the scripts are read only once.
pub fn replaced_tools(set: &ObjectIndex<'_>, container: &Container<'_>) -> Vec<&'static str> {
    static ANSWERS: Mutex<BTreeMap<u64, Vec<&'static str>>> = Mutex::new(BTreeMap::new());

    // The lock stays held, because the pods of a workload start together and ask the same.
    let mut answers = ANSWERS.lock().unwrap_or_else(PoisonError::into_inner);
    let answer = answers.entry(hash_of_scripts(set, container));
    answer.or_insert_with(|| incomplete_tools(&Script::possible_commands(set, container))).clone()
}

/// Returns a hash of all that decides the commands of a container and of its init containers. It
/// is the same for each pod of a workload.
fn hash_of_scripts(set: &ObjectIndex<'_>, container: &Container<'_>) -> u64 {
    let mut hasher = DefaultHasher::new();
    let workload = container.workload;
    for reader in workload.containers().filter(|it| it.init || it.pointer == container.pointer) {
        reader.json.hash(&mut hasher);
        Script::mounted_texts(set, &reader).hash(&mut hasher);
    }
    // Variables come from these.
    for kind in ["ConfigMap", "Secret"] {
        for source in set.of_kind(kind, &workload.object.key().namespace) {
            (source.name(), &source.json["data"], &source.json["stringData"]).hash(&mut hasher);
        }
    }
    hasher.finish()
}

/// Returns the tools that the commands use in a way that this machine's BusyBox does not support.
///
/// Also searches arguments and standard input, because `trap`, `xargs` or a shell may run them. A
/// false match only adds a needless note to the report.
fn incomplete_tools(commands: &[ScriptCommand]) -> Vec<&'static str> {
    let lines: Vec<_> = commands.iter().flat_map(ScriptCommand::lines).collect();
    let script = lines.join("\n").replace("\\\n", " ");
    let mut tools = Vec::new();

    // `grep '\d'` matches a digit only with Alpine's C library. So BusyBox's `grep` is hidden, and
    // the stand-in's wrapper for `grep`, which understands `\d`, runs instead.
    if script.contains("grep") && script.contains(r"\d") {
        tools.extend(["egrep", "grep"]);
    }

    let lines: BTreeSet<&str> = script.lines().collect();
    for (tool, _) in MISSING_OPTIONS {
        let with_tool = lines.iter().copied().filter(|line| line.contains(tool));
        let calls: Vec<_> = with_tool.flat_map(possible_commands).collect();
        // In `check='nc -z'`, the tool follows the name of a variable.
        let names_tool = |word: &String| word.rsplit(['=', '/']).next() == Some(tool);
        let mut rests =
            calls.iter().filter_map(|it| it.words.get(it.words.iter().position(names_tool)?..));
        if rests.any(|arguments| busybox_lacks_option(tool, arguments)) {
            tools.push(tool);
        }
    }
    tools
}

/// Whether one of the arguments is an option that the tool lacks in Debian's build of BusyBox.
pub(super) fn busybox_lacks_option(tool: &str, arguments: &[impl AsRef<str>]) -> bool {
    let missing = MISSING_OPTIONS.iter().find(|(name, _)| *name == tool);
    missing.is_some_and(|(_, option)| arguments.iter().any(|it| is_option(it.as_ref(), option)))
}

/// Whether the word sets `option`, which has one of the two forms of [`MISSING_OPTIONS`].
fn is_option(word: &str, option: &str) -> bool {
    if option.starts_with('-') {
        return word.starts_with(option);
    }

    let Some(letters) = word.strip_prefix('-') else { return false };
    !letters.starts_with('-') && letters.contains(|letter| option.contains(letter))
}

/// Writes a copy of BusyBox below `folder` that does not know these tools, and returns its path.
///
/// The shell of a static BusyBox prefers its built-in tools to those in `PATH`, and no option turns
/// that off.
pub fn busybox_without(busybox: &Path, tools: &[&str], folder: &Path) -> io::Result<PathBuf> {
    // The containers of a pod start at the same time, and may ask for the same copy.
    static WRITE_LOCK: Mutex<()> = Mutex::new(());

    let folder = folder.join(format!("without-{}", tools.join("-")));
    let copy = folder.join("busybox");

    let _guard = WRITE_LOCK.lock().unwrap_or_else(PoisonError::into_inner);
    if copy.exists() {
        return Ok(copy);
    }

    let mut program = fs::read(busybox)?;
    let applet_names: Vec<&str> = applets().keys().map(String::as_str).collect();
    rename_applets(&mut program, &applet_names, tools)?;

    fs::create_dir_all(&folder)?;
    let unfinished = copy.with_extension("new");
    fs::write(&unfinished, program)?;
    fs::set_permissions(&unfinished, Permissions::from_mode(0o755))?;
    fs::rename(unfinished, &copy)?;
    Ok(copy)
}

/// Hides `tools` in a BusyBox binary by changing the last letter of their names.
///
/// The binary has a sorted table of all `applet_names`, separated by NUL bytes. BusyBox relies on
/// the order when it searches the table, so the new names keep it.
fn rename_applets(program: &mut [u8], applet_names: &[&str], tools: &[&str]) -> io::Result<()> {
    for neighbours in applet_names.windows(3) {
        let &[previous, tool, next] = neighbours else { continue };
        if !tools.contains(&tool) {
            continue;
        }

        // The name alone may also occur outside the table, so search for it with its neighbours.
        let needle = neighbours.join("\0");
        let position = program.windows(needle.len()).position(|bytes| bytes == needle.as_bytes());
        let Some(start) = position else {
            return Err(io::Error::other(format!("its table of tools has no {tool}")));
        };

        let tool_start = start + previous.len() + 1;
        let last_letter = &mut program[tool_start + tool.len() - 1];
        if next.starts_with(tool) {
            // `find` becomes `finc`, because `fine` would sort after its neighbour `findfs`.
            *last_letter -= 1;
        } else {
            // `sort` becomes `soru`.
            *last_letter += 1;
        }
    }
    Ok(())
}

/// Whether the tool is in one of this machine's system folders.
pub fn is_installed_on_host(tool: &str) -> bool {
    ["/usr/bin", "/bin", "/usr/sbin", "/sbin"]
        .iter()
        .any(|folder| Path::new(folder).join(tool).is_file())
}

/// Returns a map from each tool of this machine's BusyBox to the path of that BusyBox. The map is
/// empty if there is no usable BusyBox.
pub fn applets() -> &'static BTreeMap<String, PathBuf> {
    static APPLETS: OnceLock<BTreeMap<String, PathBuf>> = OnceLock::new();
    APPLETS.get_or_init(find_applets)
}

fn find_applets() -> BTreeMap<String, PathBuf> {
    let Ok(busybox) = which::which("busybox") else { return BTreeMap::new() };
    let paths = archive::tools::applets(&busybox).unwrap_or_else(|error| {
        tracing::debug!(%error, "a busybox that is not used");
        Vec::new()
    });

    paths
        .iter()
        .filter_map(|path| path.file_name()?.to_str())
        .map(|name| (name.to_owned(), busybox.clone()))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use redis_conformance_manifest::{ManifestSet, Object, Place, Workload};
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
        let commands =
            redis_conformance_manifest::roles::commands_of(&["sh", "-c", script].map(Into::into));
        assert_eq!(!incomplete_tools(&commands).is_empty(), expected);
    }

    #[test]
    fn renamed_tools_keep_their_order() {
        let names = ["fgrep", "find", "findfs", "nbd-client", "nc", "netstat"];
        let mut program = format!("find\0{}", names.join("\0")).into_bytes();
        rename_applets(&mut program, &names, &["find", "nc"]).expect("a table");
        assert_eq!(program, b"find\0fgrep\0finc\0findfs\0nbd-client\0nd\0netstat");
        assert!(rename_applets(&mut program, &names, &["nc"]).is_err());
    }

    #[rstest::rstest]
    #[case("scripts", true)]
    #[case("others", false)]
    fn a_script_counts_if_an_init_container_could_copy_it(
        #[case] mounted: &str,
        #[case] expected: bool,
    ) {
        let files = json!({"kind": "ConfigMap", "metadata": {"name": "scripts"}, "data": {"start": "find /data -delete"}});
        let pod = json!({"kind": "Pod", "metadata": {"name": "redis"}, "spec": {
            "volumes": [{"name": "files", "configMap": {"name": mounted}}],
            "initContainers": [{"name": "copy", "volumeMounts": [{"name": "files", "mountPath": "/files"}]}],
            "containers": [{"name": "redis"}],
        }});
        let set =
            ManifestSet::of([files, pod].map(|json| Object::made(json, Place::default())).into());
        let redis = Workload::of(&set.objects[1])
            .and_then(|pod| pod.containers().last())
            .expect("a container");
        assert_eq!(replaced_tools(&ObjectIndex::new(&set), &redis) == ["find"], expected);
    }

    #[test]
    fn the_same_pod_is_read_again_with_other_variables() {
        let tools_with = |options: &str| {
            let variables = json!({"kind": "ConfigMap", "metadata": {"name": "options"}, "data": {"OPTIONS": options}});
            let pod = json!({"kind": "Pod", "metadata": {"name": "wait"}, "spec": {"containers": [{
                "name": "wait",
                "command": ["sh", "-c", "nc $OPTIONS redis 6379"],
                "envFrom": [{"configMapRef": {"name": "options"}}],
            }]}});
            let objects = [variables, pod].map(|json| Object::made(json, Place::default())).into();
            let set = ManifestSet::of(objects);
            let container = Workload::of(&set.objects[1]).and_then(|pod| pod.containers().next());
            replaced_tools(&ObjectIndex::new(&set), &container.expect("a container"))
        };
        assert_eq!([tools_with("-z"), tools_with("-w1")], [vec!["nc"], vec![]]);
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
