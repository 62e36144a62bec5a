//! Images that are used for their shell: the shell of this machine runs in their place, and a
//! busybox where the image is made of one.

use super::{Image, base, reference::repository};
use crate::manifest::{
    Container, ImageRef, Index,
    roles::{Command, Script},
};
use std::{
    collections::BTreeMap,
    fs::{self, Permissions},
    io,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    sync::{Mutex, OnceLock, PoisonError},
};

/// Images with nothing but a shell and its tools, by the end of their repository; those of the
/// second part are made of a busybox.
const DISTRIBUTIONS: [&str; 9] = [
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
const SMALL: [&str; 2] = ["alpine", "busybox"];
/// The images have these options, and Debian's build of BusyBox leaves them out. Each is a long
/// option, or the letters of short ones.
const MISSING_OPTIONS: [(&str, &str); 7] = [
    ("cp", "--preserve"),
    ("find", "-delete"),
    ("nc", "nuvz"),
    ("pidof", "os"),
    ("sort", "h"),
    ("tar", "--exclude"),
    ("wget", "T"),
];

/// Whether an image is only a shell with its tools.
pub(crate) fn is_shell(image: &ImageRef) -> bool {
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

/// The tools of BusyBox that would not work for the commands of a container. Those of this machine
/// run in their place.
pub(crate) fn replaced_tools(set: &Index<'_>, container: &Container<'_>) -> Vec<&'static str> {
    incomplete_tools(&Script::possible_commands(set, container))
}

/// It also searches arguments and input, which `trap`, `xargs` or a shell may run. One match too
/// many only gives a record.
fn incomplete_tools(commands: &[Command]) -> Vec<&'static str> {
    let text = commands
        .iter()
        .flat_map(Command::lines)
        .collect::<Vec<_>>()
        .join("\n")
        .replace("\\\n", " ");
    let mut tools = Vec::new();

    // Only Alpine's C library knows `\d`. The stand-in has a `grep` for that.
    if text.contains("grep") && text.contains(r"\d") {
        tools.extend(["egrep", "grep"]);
    }
    for (tool, option) in MISSING_OPTIONS {
        if text.split(['\n', ';', '|', '&']).any(|command| has_option(command, tool, option)) {
            tools.push(tool);
        }
    }
    tools
}

fn has_option(command: &str, tool: &str, option: &str) -> bool {
    command
        .split([' ', '\t', '"', '\'', '=', '(', '/'])
        .skip_while(|word| *word != tool)
        .any(|word| is_option(word, option))
}

fn is_option(word: &str, option: &str) -> bool {
    match word.strip_prefix('-') {
        _ if option.starts_with('-') => word.starts_with(option),
        Some(letters) => {
            !letters.starts_with('-') && letters.contains(|letter| option.contains(letter))
        }
        None => false,
    }
}

/// Writes a copy of BusyBox below `folder` that does not know these tools, and returns its path.
///
/// The shell of a static BusyBox runs its own tools whatever PATH says, and has no option against
/// that.
pub(crate) fn busybox_without(
    busybox: &Path,
    tools: &[&str],
    folder: &Path,
) -> io::Result<PathBuf> {
    // The containers of a pod start at the same time.
    static WRITING: Mutex<()> = Mutex::new(());

    let folder = folder.join(format!("without-{}", tools.join("-")));
    let copy = folder.join("busybox");

    let _writing = WRITING.lock().unwrap_or_else(PoisonError::into_inner);
    if !copy.exists() {
        let mut program = fs::read(busybox)?;
        let names: Vec<&str> = applets().keys().map(String::as_str).collect();
        rename_applets(&mut program, &names, tools)?;
        fs::create_dir_all(&folder)?;
        let unfinished = copy.with_extension("new");
        fs::write(&unfinished, program)?;
        fs::set_permissions(&unfinished, Permissions::from_mode(0o755))?;
        fs::rename(unfinished, &copy)?;
    }
    Ok(copy)
}

/// Changes the last letter of each tool in the program's table of `names`. BusyBox searches the
/// table in order, so it stays sorted.
fn rename_applets(program: &mut [u8], names: &[&str], tools: &[&str]) -> io::Result<()> {
    for row in names.windows(3).filter(|row| tools.contains(&row[1])) {
        let entries = row.join("\0");
        let Some(start) =
            program.windows(entries.len()).position(|bytes| bytes == entries.as_bytes())
        else {
            return Err(io::Error::other(format!("its table of tools has no {}", row[1])));
        };
        let last_letter = &mut program[start + row[0].len() + row[1].len()];
        if row[2].starts_with(row[1]) {
            *last_letter -= 1;
        } else {
            *last_letter += 1;
        }
    }
    Ok(())
}

pub(crate) fn is_on_machine(tool: &str) -> bool {
    ["/usr/bin", "/bin", "/usr/sbin", "/sbin"]
        .iter()
        .any(|folder| Path::new(folder).join(tool).is_file())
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
        let set = ManifestSet {
            objects: [files, pod].map(|json| Object::made(json, Place::default())).into(),
            remarks: Vec::new(),
        };
        let redis = Workload::of(&set.objects[1])
            .and_then(|pod| pod.containers().last())
            .expect("a container");
        assert_eq!(replaced_tools(&Index::of(&set), &redis) == ["find"], expected);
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
