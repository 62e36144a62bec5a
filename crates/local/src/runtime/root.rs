//! Lays out a container's root file system on disk, and lists the mounts that complete it.
//!
//! There are two kinds of root. With an unpacked image, the root is an overlay over that image.
//! Without one, the container gets this machine's programs and libraries read-only, in a skeleton
//! of directories. Its own files are then in a tree in the run directory, which is removed with the
//! container. The result is a [`ContainerPlan`], which `mounts` applies.

use super::{
    ContainerSpec, Mount,
    plan::{ContainerPlan, OverlayLayers},
    virtual_env,
};
use redis_conformance_images::{skeleton, skeleton::below_root};
use std::{
    collections::BTreeMap,
    fs::{self, DirBuilder, Permissions},
    io::{self, Write},
    os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt, chown, symlink},
    path::{Path, PathBuf},
};

/// The capabilities that container engines grant by default:
/// <https://docs.docker.com/engine/containers/run/#runtime-privilege-and-linux-capabilities>.
const DEFAULT_CAPABILITIES: [&str; 14] = [
    "AUDIT_WRITE",
    "CHOWN",
    "DAC_OVERRIDE",
    "FOWNER",
    "FSETID",
    "KILL",
    "MKNOD",
    "NET_BIND_SERVICE",
    "NET_RAW",
    "SETFCAP",
    "SETGID",
    "SETPCAP",
    "SETUID",
    "SYS_CHROOT",
];
/// The top-level directories that hold this machine's programs and libraries.
const SYSTEM_DIRECTORIES: [&str; 9] =
    ["usr", "bin", "sbin", "lib", "lib32", "lib64", "libx32", "nix", "gnu"];
/// The entries of this machine's `/etc` that programs need.
const SHARED_ETC_ENTRIES: [&str; 9] = [
    "ld.so.cache",
    "ld.so.conf",
    "ld.so.conf.d",
    "ssl",
    "ca-certificates",
    "pki",
    "alternatives",
    "localtime",
    "services",
];
/// The top-level directories that an image shows only to root, or reserves for files that the
/// container or the kernel writes. A program's directory is never mounted below these.
const RESERVED_DIRECTORIES: [&str; 5] = ["root", "tmp", "dev", "proc", "run"];
/// A program's directory that would be in a reserved directory is mounted below this one instead.
/// For example, `/tmp/build/redis` appears at `/opt/tmp/build/redis`.
const RELOCATION_DIRECTORY: &str = "opt";
/// The top-level directories whose children hold much more than one program. For
/// `/home/user/redis-cli`, mounting `/home/user` would show the container all the user's files.
/// Only deeper ones are mounted.
const CROWDED_DIRECTORIES: [&str; 12] =
    ["etc", "home", "root", "tmp", "var", "run", "dev", "proc", "sys", "data", "mnt", "srv"];

const DEFAULT_HOSTS: &str = "127.0.0.1\tlocalhost\n::1\tlocalhost ip6-localhost ip6-loopback\n";

/// Lays out the root in `directory`, and returns the plan for entering it.
///
/// `has_many_users` is `false` if the user namespace maps only one user id. That user then owns
/// every file.
pub(super) fn build(
    mut spec: ContainerSpec,
    directory: &Path,
    has_many_users: bool,
    cgroup: Option<&Path>,
) -> io::Result<ContainerPlan> {
    let root = directory.join("root");
    make_directory(&root, 0o755)?;

    let unpacked_image = spec.root.lower.take();
    let (overlay, binds) = match unpacked_image {
        Some(image) => (Some(prepare_overlay(&mut spec, image, directory)?), Vec::new()),
        None => {
            let layout = RootLayout { root: root.clone(), usr_local: directory.join("local") };
            let binds = build_from_machine(&layout, &spec, has_many_users)?;
            mount_files_over_etc_volume(&mut spec, directory)?;
            (None, binds)
        }
    };

    // The plan has its mount targets relative to the root, and an absolute working directory.
    for mount in &mut spec.mounts {
        mount.target = below_root(&mount.target);
    }
    spec.directory = Path::new("/").join(&spec.directory);

    let cgroup = cgroup.map(Path::to_owned);
    Ok(ContainerPlan { root, overlay, binds, spec, set_groups: has_many_users, cgroup })
}

/// Prepares the layers over an unpacked image, and adds mounts for the pod's files to `spec`.
fn prepare_overlay(
    spec: &mut ContainerSpec,
    image: PathBuf,
    directory: &Path,
) -> io::Result<OverlayLayers> {
    let upper = directory.join("upper");
    make_directory(&upper, 0o755)?;

    // The pod's files are mounted first, so that a volume at the same path hides them.
    let mut mounts = write_pod_files(spec, &directory.join("files"))?;
    mounts.append(&mut spec.mounts);
    spec.mounts = mounts;

    let directories = std::mem::take(&mut spec.root.directories);
    Ok(OverlayLayers { lower: image, upper, directories })
}

/// Builds a root around this machine's programs, and returns the bind mounts that it needs.
fn build_from_machine(
    layout: &RootLayout,
    spec: &ContainerSpec,
    has_many_users: bool,
) -> io::Result<Vec<Mount>> {
    create_skeleton(layout)?;

    let mut binds = share_system_directories(layout)?;
    populate_etc(layout, spec, &mut binds)?;
    install_programs(layout, spec, &mut binds)?;

    create_image_content(layout, spec, has_many_users)?;
    Ok(binds)
}

/// Keeps a writable volume at `/etc` from hiding the pod's `resolv.conf` and `hosts`.
fn mount_files_over_etc_volume(spec: &mut ContainerSpec, directory: &Path) -> io::Result<()> {
    let etc = Path::new("/etc");
    let has_etc_volume = spec.mounts.iter().any(|mount| mount.target == etc && !mount.read_only);
    if !has_etc_volume {
        return Ok(());
    }

    for file in write_pod_files(spec, &directory.join("files"))? {
        let is_in_etc = file.target.parent() == Some(etc);
        let is_mounted = spec.mounts.iter().any(|mount| mount.target == file.target);
        if is_in_etc && !is_mounted {
            spec.mounts.push(file);
        }
    }
    Ok(())
}

/// Writes the files that a pod gives its containers, such as `/etc/hosts`, into `folder`. Returns
/// the mounts that lay each over the image's own file, as container engines do.
fn write_pod_files(spec: &ContainerSpec, folder: &Path) -> io::Result<Vec<Mount>> {
    let mut mounts = Vec::new();
    for (number, (path, (content, mode, ..))) in spec.root.files.iter().enumerate() {
        let source = folder.join(number.to_string());
        write_file(&source, content, *mode)?;
        mounts.push(Mount { source, target: path.clone(), read_only: false });
    }
    Ok(mounts)
}

/// The two directories on disk that make up a root without an image.
struct RootLayout {
    /// Becomes `/`.
    root: PathBuf,
    /// Becomes `/usr/local`, which belongs to the container while the rest of `/usr` is the
    /// machine's.
    usr_local: PathBuf,
}

impl RootLayout {
    /// Returns where a path of the container is on disk. Fails for a path in a system directory.
    fn path_on_disk(&self, path: &Path) -> io::Result<PathBuf> {
        let path = below_root(path);
        if let Ok(below) = path.strip_prefix("usr/local") {
            return Ok(self.usr_local.join(below));
        }

        if is_in_system_directory(&path) {
            let message = format!(
                "/{} would lie among this machine's own programs; /usr/local is the container's",
                path.display()
            );
            return Err(io::Error::new(io::ErrorKind::ReadOnlyFilesystem, message));
        }

        // `/var/run` is a link to `/run`.
        match path.strip_prefix("var/run") {
            Ok(below) => Ok(self.root.join("run").join(below)),
            Err(_) => Ok(self.root.join(&path)),
        }
    }
}

/// Whether a path without a leading slash is in one of the [`SYSTEM_DIRECTORIES`].
fn is_in_system_directory(path: &Path) -> bool {
    SYSTEM_DIRECTORIES.iter().any(|name| path.starts_with(name))
}

/// Creates the empty directories that every image has.
fn create_skeleton(layout: &RootLayout) -> io::Result<()> {
    make_directory(&layout.usr_local, 0o755)?;
    for (path, mode) in skeleton::DIRECTORIES {
        make_directory(&layout.root.join(path), mode)?;
    }
    symlink("../run", layout.root.join("var/run"))?;

    for name in ["bin", "sbin", "lib", "share", "etc"] {
        make_directory(&layout.usr_local.join(name), 0o755)?;
    }
    Ok(())
}

/// Returns the bind mounts for this machine's system directories, and creates their mount points.
/// A system directory that is a symbolic link becomes the same link in the container.
fn share_system_directories(layout: &RootLayout) -> io::Result<Vec<Mount>> {
    let mut binds = Vec::new();
    for name in SYSTEM_DIRECTORIES {
        let source = Path::new("/").join(name);
        let Ok(metadata) = fs::symlink_metadata(&source) else { continue };
        let mount_point = layout.root.join(name);
        if metadata.is_symlink() {
            symlink(fs::read_link(&source)?, mount_point)?;
            continue;
        }
        if !metadata.is_dir() {
            continue;
        }

        if !mount_point.exists() {
            make_directory(&mount_point, 0o755)?;
        }
        if name == "usr" && !Path::new("/usr/local").is_dir() {
            share_usr_by_entry(&mount_point, &mut binds)?;
        } else {
            binds.push(read_only_bind(source, name));
        }
    }

    let source = layout.usr_local.clone();
    binds.push(Mount { source, target: "usr/local".into(), read_only: false });
    // The container's `/usr/local` hides the machine's. But the machine's `ld.so.cache`, which the
    // container uses too, may name libraries in `/usr/local/lib`.
    if Path::new("/usr/local/lib").is_dir() {
        binds.push(read_only_bind("/usr/local/lib", "usr/local/lib"));
    }
    Ok(binds)
}

/// Mounts each entry of the machine's `/usr` into the container's own `usr` directory.
///
/// This is for a machine without `/usr/local`. If its `/usr` were mounted as a whole, that would be
/// read-only, and the mount point for the container's `/usr/local` could not be created.
fn share_usr_by_entry(usr: &Path, binds: &mut Vec<Mount>) -> io::Result<()> {
    for entry in fs::read_dir("/usr")? {
        let entry = entry?;
        make_directory(&usr.join(entry.file_name()), 0o755)?;
        binds.push(read_only_bind(entry.path(), Path::new("usr").join(entry.file_name())));
    }
    make_directory(&usr.join("local"), 0o755)
}

/// Fills `/etc` with default files and with entries of this machine, unless `spec` has its own.
fn populate_etc(
    layout: &RootLayout,
    spec: &ContainerSpec,
    binds: &mut Vec<Mount>,
) -> io::Result<()> {
    let etc = layout.root.join("etc");
    for (name, content) in skeleton::ETC_FILES.into_iter().chain([("hosts", DEFAULT_HOSTS)]) {
        if !spec.root.files.contains_key(&Path::new("/etc").join(name)) {
            write_file(&etc.join(name), content.as_bytes(), 0o644)?;
        }
    }

    for name in SHARED_ETC_ENTRIES {
        let source = Path::new("/etc").join(name);
        if spec.root.files.keys().any(|path| path.starts_with(&source)) {
            continue;
        }

        // Follow links: `localtime` leads to a file in `/usr`.
        let Ok(metadata) = fs::metadata(&source) else { continue };
        // Create an empty mount point of the same kind as the source.
        if metadata.is_dir() {
            make_directory(&etc.join(name), 0o755)?;
        } else {
            write_file(&etc.join(name), b"", 0o644)?;
        }
        binds.push(read_only_bind(fs::canonicalize(source)?, Path::new("etc").join(name)));
    }
    Ok(())
}

/// Creates the directories and files that `spec` lists for the image.
fn create_image_content(
    layout: &RootLayout,
    spec: &ContainerSpec,
    has_many_users: bool,
) -> io::Result<()> {
    for (path, (mode, uid, gid)) in &spec.root.directories {
        let directory = layout.path_on_disk(path)?;
        make_directory_and_parents(&directory)?;
        fs::set_permissions(&directory, Permissions::from_mode(*mode))?;
        if has_many_users {
            set_owner(&directory, *uid, *gid)?;
        }
    }

    for (path, (content, mode, uid, gid)) in &spec.root.files {
        let file = layout.path_on_disk(path)?;
        write_file(&file, content, *mode)?;
        if has_many_users {
            set_owner(&file, *uid, *gid)?;
        }
    }
    Ok(())
}

/// Installs the programs of `spec`, usually in `/usr/local/bin`.
///
/// Where possible, a program is a link into its own directory, so that it finds the files beside
/// it. A program that this machine keeps from other users is copied instead, because every user can
/// run the programs of an image.
fn install_programs(
    layout: &RootLayout,
    spec: &ContainerSpec,
    binds: &mut Vec<Mount>,
) -> io::Result<()> {
    let mut copies = BTreeMap::new();
    for (name, path) in &spec.root.programs {
        let program = fs::canonicalize(path).map_err(|error| {
            io::Error::new(error.kind(), format!("the program {}: {error}", path.display()))
        })?;
        // A name such as `/bin/sh` is a path of its own, which `join` keeps as it is.
        let target = below_root(&Path::new("/usr/local/bin").join(name));
        if is_already_in_place(&program, &target) {
            continue;
        }
        let target_on_disk = match target.strip_prefix("usr/local") {
            Ok(below) => layout.usr_local.join(below),
            Err(_) => layout.root.join(&target),
        };

        let directory_mount = program_directory_mount(&program, spec);
        let program_directory = directory_mount.as_ref().map(|mount| mount.source.as_path());
        // A Python script needs its virtual environment at the original path.
        let python_folders = virtual_env::required_folders(&program, program_directory);

        if !is_runnable_by_all(program_directory, &program)? {
            copy_program(program, target_on_disk, &mut copies)?;
        } else if let Some(mount) = bind_containing(binds, &program) {
            // The container already sees the program, for example in `/usr/bin`.
            symlink(path_in_container(&program, &mount.source, &mount.target)?, target_on_disk)?;
        } else if let Some(mount) = directory_mount {
            // Mount the program's directory, such as `/opt/redis`, and link into it.
            make_directory_and_parents(&layout.root.join(&mount.target))?;
            symlink(path_in_container(&program, &mount.source, &mount.target)?, target_on_disk)?;
            binds.push(mount);
        } else {
            // Mount only the program itself, over an empty file.
            write_file(&target_on_disk, b"", 0o755)?;
            binds.push(read_only_bind(program, target));
        }

        share_at_same_paths(layout, python_folders, binds)?;
    }
    Ok(())
}

/// Whether the container already sees `program` at `target`, through a system directory.
fn is_already_in_place(program: &Path, target: &Path) -> bool {
    let is_shared = !target.starts_with("usr/local") && is_in_system_directory(target);
    is_shared && program == Path::new("/").join(target)
}

/// Returns the read-only mount through which the container sees `program`, if there is one.
fn bind_containing<'a>(binds: &'a [Mount], program: &Path) -> Option<&'a Mount> {
    // The container's own `/usr/local` hides the machine's.
    if program.starts_with("/usr/local") {
        return None;
    }
    binds.iter().find(|bind| bind.read_only && program.starts_with(&bind.source))
}

/// Copies `program` to `destination`. `copies` maps each program to its first copy, so that further
/// names of the program can be hard links.
fn copy_program(
    program: PathBuf,
    destination: PathBuf,
    copies: &mut BTreeMap<PathBuf, PathBuf>,
) -> io::Result<()> {
    if let Some(first_copy) = copies.get(&program) {
        return fs::hard_link(first_copy, &destination);
    }
    fs::copy(&program, &destination)?;
    fs::set_permissions(&destination, Permissions::from_mode(0o755))?;
    copies.insert(program, destination);
    Ok(())
}

/// Mounts folders of this machine at their own paths, unless the container sees them there already.
fn share_at_same_paths(
    layout: &RootLayout,
    machine_folders: Vec<PathBuf>,
    binds: &mut Vec<Mount>,
) -> io::Result<()> {
    for folder in machine_folders {
        let target = below_root(&folder);
        let is_mounted = binds.iter().any(|bind| target.starts_with(&bind.target));
        if is_in_system_directory(&target) || is_mounted {
            continue;
        }
        make_directory_and_parents(&layout.root.join(&target))?;
        binds.push(read_only_bind(folder, target));
    }
    Ok(())
}

/// Returns the container's path of `program`, given that `source` is mounted at `target`.
fn path_in_container(program: &Path, source: &Path, target: &Path) -> io::Result<PathBuf> {
    let below = program.strip_prefix(source).map_err(io::Error::other)?;
    // If the program itself is mounted, `below` is empty and `join` leaves a trailing slash, with
    // which the path would lead nowhere. Collecting the components removes it.
    Ok(Path::new("/").join(target).join(below).components().collect())
}

/// Whether every user may read and run `program`, and reach it from the mounted `directory`.
fn is_runnable_by_all(directory: Option<&Path>, program: &Path) -> io::Result<bool> {
    const OTHERS_SEARCH: u32 = 0o001;
    const OTHERS_READ_AND_EXECUTE: u32 = 0o005;

    if let Some(directory) = directory {
        for parent in program.ancestors().skip(1).take_while(|path| path.starts_with(directory)) {
            if file_mode(parent)? & OTHERS_SEARCH == 0 {
                return Ok(false);
            }
        }
    }
    Ok(file_mode(program)? & OTHERS_READ_AND_EXECUTE == OTHERS_READ_AND_EXECUTE)
}

/// Returns the mount for the directory that belongs to `program`: its own, or the parent of its
/// `bin`. Returns `None` if that mount would expose too much of the machine, or hide files of the
/// container.
fn program_directory_mount(program: &Path, spec: &ContainerSpec) -> Option<Mount> {
    let mut directory = program.parent()?;
    if matches!(directory.file_name()?.to_str(), Some("bin" | "sbin")) {
        directory = directory.parent()?;
    }

    let relative = below_root(directory);
    let depth = relative.components().count();
    let top_level = relative.components().next()?.as_os_str().to_str()?;
    // `/opt/redis` may be mounted, but neither `/opt` nor `/home/user`.
    let min_depth = if CROWDED_DIRECTORIES.contains(&top_level) { 3 } else { 2 };
    if depth < min_depth || relative.starts_with("usr/local") {
        return None;
    }

    let target = if RESERVED_DIRECTORIES.contains(&top_level) {
        Path::new(RELOCATION_DIRECTORY).join(&relative)
    } else {
        relative.clone()
    };
    let overlaps_directory = spec.root.directories.keys().any(|path| overlaps(path, &target));
    let overlaps_volume = spec.mounts.iter().any(|mount| overlaps(&mount.target, &target));
    if overlaps_directory || overlaps_volume {
        return None;
    }
    Some(read_only_bind(directory, target))
}

/// Whether one of the two paths contains the other. `target` has no leading slash.
fn overlaps(container_path: &Path, target: &Path) -> bool {
    let path = below_root(container_path);
    path.starts_with(target) || target.starts_with(&path)
}

fn read_only_bind(source: impl Into<PathBuf>, target: impl Into<PathBuf>) -> Mount {
    Mount { source: source.into(), target: target.into(), read_only: true }
}

fn make_directory(path: &Path, mode: u32) -> io::Result<()> {
    DirBuilder::new().mode(mode).create(path)?;
    // Restore the bits that the umask has removed.
    fs::set_permissions(path, Permissions::from_mode(mode))
}

/// Creates a directory and its missing parents, readable for every user.
fn make_directory_and_parents(path: &Path) -> io::Result<()> {
    if path.is_dir() {
        return Ok(());
    }
    if let Some(parent) = path.parent() {
        make_directory_and_parents(parent)?;
    }
    make_directory(path, 0o755)
}

fn write_file(path: &Path, content: &[u8], mode: u32) -> io::Result<()> {
    if let Some(parent) = path.parent() {
        make_directory_and_parents(parent)?;
    }
    let mut file =
        fs::File::options().create(true).truncate(true).write(true).mode(0o600).open(path)?;
    file.write_all(content)?;
    file.set_permissions(Permissions::from_mode(mode))
}

fn file_mode(path: &Path) -> io::Result<u32> {
    Ok(fs::metadata(path)?.permissions().mode())
}

fn set_owner(path: &Path, uid: u32, gid: u32) -> io::Result<()> {
    // This process is root in its user namespace, so its new files already belong to root.
    if uid == 0 && gid == 0 {
        return Ok(());
    }
    chown(path, Some(uid), Some(gid)).map_err(|error| {
        io::Error::new(error.kind(), format!("giving {} to {uid}:{gid}: {error}", path.display()))
    })
}

/// Returns a container's capabilities: the default set without `dropped`, plus `added`.
///
/// A name may have the prefix `CAP_`, and `ALL` stands for every capability.
pub(super) fn capabilities(dropped: &[String], added: &[String]) -> Vec<String> {
    let dropped: Vec<String> = dropped.iter().map(|name| normalize_capability(name)).collect();
    let added: Vec<String> = added.iter().map(|name| normalize_capability(name)).collect();
    let includes_all = |names: &[String]| names.iter().any(|name| name == "ALL");

    let mut granted: Vec<String> = if includes_all(&added) {
        caps::all()
            .iter()
            .map(|capability| capability.to_string().trim_start_matches("CAP_").to_owned())
            .collect()
    } else if includes_all(&dropped) {
        Vec::new()
    } else {
        DEFAULT_CAPABILITIES.map(str::to_owned).into()
    };

    granted.retain(|name| !dropped.contains(name));
    granted.extend(added.into_iter().filter(|name| name != "ALL"));
    granted.sort();
    granted.dedup();
    granted
}

/// Returns a capability's name in upper case and without `CAP_`.
fn normalize_capability(name: &str) -> String {
    let name = name.to_ascii_uppercase();
    name.strip_prefix("CAP_").unwrap_or(&name).to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    fn strings(names: &[&str]) -> Vec<String> {
        names.iter().map(|name| (*name).to_owned()).collect()
    }

    #[rstest]
    #[case(&[], &[], 14)]
    #[case(&["ALL"], &[], 0)]
    #[case(&["all"], &["NET_BIND_SERVICE"], 1)]
    #[case(&["CAP_CHOWN"], &[], 13)]
    #[case(&[], &["SYS_ADMIN", "CAP_CHOWN"], 15)]
    fn capabilities_are_the_usual_ones_changed(
        #[case] drop: &[&str],
        #[case] add: &[&str],
        #[case] count: usize,
    ) {
        assert_eq!(capabilities(&strings(drop), &strings(add)).len(), count);
    }

    #[rstest]
    #[case("/tmp/tools", "/opt/tools/program")]
    #[case("/tmp/tools/program", "/opt/tools")]
    fn a_program_is_seen_below_what_is_shown_of_it(
        #[case] directory: &str,
        #[case] expected: &str,
    ) {
        let seen = path_in_container(
            Path::new("/tmp/tools/program"),
            Path::new(directory),
            Path::new("opt/tools"),
        )
        .expect("below it");
        assert_eq!(seen.to_str(), Some(expected));
    }

    #[rstest]
    #[case("/opt/tools/bin/redis-server", Some(("/opt/tools", "opt/tools")))]
    #[case("/work/project/target/debug/program", Some(("/work/project/target/debug", "work/project/target/debug")))]
    #[case("/root/tools/redis/bin/program", Some(("/root/tools/redis", "opt/root/tools/redis")))]
    #[case("/root/.cargo/bin/program", None)]
    #[case("/root/.cache/target/debug/program", Some(("/root/.cache/target/debug", "opt/root/.cache/target/debug")))]
    #[case("/tmp/checkout/target/program", Some(("/tmp/checkout/target", "opt/tmp/checkout/target")))]
    #[case("/tmp/program", None)]
    #[case("/usr/local/bin/program", None)]
    #[case("/home/ann/program", None)]
    #[case("/program", None)]
    fn a_program_brings_its_directory_unless_that_shows_too_much(
        #[case] program: &str,
        #[case] expected: Option<(&str, &str)>,
    ) {
        let spec = ContainerSpec::example(&["true"]);
        let expected = expected.map(|(directory, target)| read_only_bind(directory, target));
        assert_eq!(program_directory_mount(Path::new(program), &spec), expected);
    }

    #[rstest]
    #[case(0o755, 0o755, true)]
    #[case(0o700, 0o755, false)]
    #[case(0o755, 0o700, false)]
    #[case(0o711, 0o755, true)]
    #[case(0o755, 0o711, false)]
    fn a_program_is_open_when_every_user_can_get_there_and_read_and_run_it(
        #[case] directory: u32,
        #[case] program: u32,
        #[case] open: bool,
    ) -> io::Result<()> {
        let root = tempfile::tempdir()?;
        let (prefix, bin) = (root.path().join("prefix"), root.path().join("prefix/bin"));
        fs::create_dir_all(&bin)?;
        fs::write(bin.join("program"), "")?;
        fs::set_permissions(bin.join("program"), Permissions::from_mode(program))?;
        fs::set_permissions(&bin, Permissions::from_mode(0o755))?;
        fs::set_permissions(&prefix, Permissions::from_mode(directory))?;
        let (shown, alone) = (
            is_runnable_by_all(Some(&prefix), &bin.join("program"))?,
            is_runnable_by_all(None, &bin.join("program"))?,
        );
        assert_eq!((shown, alone), (open, program == 0o755));
        Ok(())
    }
}
