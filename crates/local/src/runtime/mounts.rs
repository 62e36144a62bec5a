//! Sets up the mounts of a container.
//!
//! This runs in the container's first process, in its own mount namespace, before that process
//! becomes the command. The module `root` has prepared the files on disk and the [`ContainerPlan`].
//!
//! A kept root is one that is reused when the container restarts, so that its files survive.

use super::{
    Mount,
    plan::{ContainerPlan, OverlayLayers},
};
use nix::{
    mount::{MntFlags, MsFlags, mount, umount2},
    sys::statvfs::{FsFlags, statvfs},
    unistd::{chdir, pivot_root},
};
use redis_conformance_images::skeleton::below_root;
use std::{
    fs, io,
    os::unix::fs::{PermissionsExt as _, lchown, symlink},
    path::{Path, PathBuf},
    process::Command,
};

/// An omitted argument of `mount`.
const NONE: Option<&str> = None;
/// The options that container engines use for `/dev/shm`.
const SHARED_MEMORY_OPTIONS: &str = "mode=1777,size=65536k";
/// The entries of `/proc` that can change the machine. If the container's root is the machine's
/// root, it would pass their owner checks, so they are made read-only.
const PROC_READ_ONLY: [&str; 5] = ["sys", "bus", "fs", "irq", "sysrq-trigger"];
/// The entries of `/proc` that expose the machine, and are therefore hidden.
const PROC_MASKED: [&str; 5] = ["kcore", "keys", "timer_list", "sched_debug", "kmsg"];

/// Returns a function for `map_err` that prefixes the error with `action` and keeps its kind.
fn with_action<E: Into<io::Error>>(action: impl Into<String>) -> impl FnOnce(E) -> io::Error {
    let action = action.into();
    move |error| {
        let error = error.into();
        io::Error::new(error.kind(), format!("{action}: {error}"))
    }
}

/// Builds the container's file system and makes it `/`.
///
/// The caller must be in a mount namespace of its own whose mounts are private.
pub(super) fn enter(plan: &ContainerPlan) -> io::Result<()> {
    let root = &plan.root;
    mount_root(plan)?;
    for Mount { source, target, read_only } in &plan.binds {
        bind(source, &root.join(target), *read_only)?;
    }

    mount_dev(&root.join("dev"))?;
    mount_proc(&root.join("proc"))?;
    mount_sys(&root.join("sys"))?;
    mount_cgroup_files(&root.join("sys/fs/cgroup"), plan.spec.memory)?;

    // A volume's source can be reached only while the old root is there. Its target can be looked
    // up only afterwards, or a link such as `/var/run -> ../run` would lead into the old root. So
    // each volume is first mounted in /dev, and moved from there.
    let volumes = &plan.spec.mounts;
    stage_volumes(volumes, root)?;
    switch_root(root)?;
    move_volumes_into_place(volumes)?;

    // All directories must be created before the root becomes read-only.
    if plan.spec.root.read_only {
        let writable_directories = &plan.spec.root.volumes;
        keep_writable(writable_directories)?;
    }
    create_working_directory(&plan.spec.directory)?;
    if plan.spec.root.read_only {
        remount_read_only(Path::new("/"))?;
        // Without an image, `/usr/local` is a writable mount of its own.
        if plan.overlay.is_none() {
            remount_read_only(Path::new("/usr/local"))?;
        }
    }
    Ok(())
}

/// Turns the plan's root into a mount point, with the image's files if there is an image.
fn mount_root(plan: &ContainerPlan) -> io::Result<()> {
    let root = &plan.root;
    let Some(overlay) = &plan.overlay else { return bind_writable(root, root) };

    // An earlier start has left either the upper layer of its overlay, or a copy of the image.
    let has_earlier_overlay = overlay.upper.join("files").exists();
    let is_first_start = !has_earlier_overlay && is_empty_directory(root)?;
    let is_kept = plan.spec.root.kept.is_some();
    mount_image(overlay, root, is_kept)?;
    create_system_directories(root)?;
    // Only a new root gets its directories restored. A kept one has the container's own changes,
    // such as a link in place of `/data`, which may lead out of the root.
    if is_first_start {
        restore_directories(overlay, root)?;
    }
    Ok(())
}

fn is_empty_directory(path: &Path) -> io::Result<bool> {
    Ok(fs::read_dir(path)?.next().is_none())
}

/// Mounts a writable view of the image at `root`, preferably as an overlay.
///
/// If this disk cannot hold an overlay's upper layer, as inside Docker, that layer is put in
/// memory. The last resort is a copy of the image. Files that are kept for the next start cannot be
/// in memory, so with `is_kept` the copy is the only fallback.
fn mount_image(overlay: &OverlayLayers, root: &Path, is_kept: bool) -> io::Result<()> {
    let OverlayLayers { lower, upper, .. } = overlay;

    let holds_earlier_copy = !is_empty_directory(root)?;
    if holds_earlier_copy {
        return bind_writable(root, root);
    }

    // First choice: an overlay with its upper layer on disk.
    let Err(error) = mount_overlay(lower, upper, root) else { return Ok(()) };
    if is_kept {
        tracing::debug!(%error, "a container's files are a copy of its image");
        return mount_copy(lower, root);
    }

    // Second choice: the same overlay with its upper layer in memory.
    tracing::debug!(%error, "a container's files are kept in memory");
    mount_tmpfs(upper, MsFlags::MS_NOSUID | MsFlags::MS_NODEV, "mode=755")
        .map_err(with_action("mounting memory for a container's files"))?;
    let Err(error) = mount_overlay(lower, upper, root) else { return Ok(()) };

    tracing::debug!(%error, "a container's files are a copy of its image");
    umount2(upper, MntFlags::MNT_DETACH).map_err(with_action("letting go of memory"))?;
    mount_copy(lower, root)
}

/// Mounts an overlay of `image` at `root`. The container's changes go below `writable`.
fn mount_overlay(image: &Path, writable: &Path, root: &Path) -> io::Result<()> {
    let upper = writable.join("files");
    let work = writable.join("work");
    for path in [&upper, &work] {
        fs::create_dir_all(path).map_err(with_action("making the container's files"))?;
    }
    // The merged root has the owner and the mode of the upper one.
    fs::set_permissions(&upper, fs::metadata(image)?.permissions())?;

    let options = format!(
        "lowerdir={},upperdir={},workdir={},userxattr",
        escape_overlay_path(image),
        escape_overlay_path(&upper),
        escape_overlay_path(&work)
    );
    let action = format!("laying a container's files over the image {}", image.display());
    mount(Some("overlay"), root, Some("overlay"), MsFlags::empty(), Some(options.as_str()))
        .map_err(with_action(action))
}

/// Escapes the characters that are separators in the options of an overlay mount.
fn escape_overlay_path(path: &Path) -> String {
    path.display().to_string().replace('\\', "\\\\").replace(',', "\\,").replace(':', "\\:")
}

/// Copies `image` to `root` and mounts it there. Kernels before 5.11 allow ordinary users no
/// overlays.
fn mount_copy(image: &Path, root: &Path) -> io::Result<()> {
    let output = Command::new("cp")
        .args(["--archive", "--reflink=auto", "--no-target-directory"])
        .args([image, root])
        .output()
        .map_err(with_action("copying the image for a container"))?;
    if !output.status.success() {
        let stderr = String::from_utf8_lossy(&output.stderr).trim().to_owned();
        return Err(io::Error::other(format!("copying the image for a container: {stderr}")));
    }
    bind_writable(root, root)
}

/// Makes sure that an image has `/run`, and real directories at `/dev`, `/proc` and `/sys`.
fn create_system_directories(root: &Path) -> io::Result<()> {
    // An image may link `/var/run` to a `/run` that it lacks.
    if fs::symlink_metadata(root.join("run")).is_err() {
        fs::create_dir(root.join("run")).map_err(with_action("making /run"))?;
    }

    for name in ["dev", "proc", "sys"] {
        let path = root.join(name);
        // A link is not good enough, because it would lead out of the container.
        if fs::symlink_metadata(&path).is_ok_and(|metadata| metadata.is_dir()) {
            continue;
        }
        replace_with_directory(&path).map_err(with_action(format!("making /{name}")))?;
    }
    Ok(())
}

fn replace_with_directory(path: &Path) -> io::Result<()> {
    if let Err(error) = fs::remove_file(path)
        && error.kind() != io::ErrorKind::NotFound
    {
        return Err(error);
    }
    fs::create_dir(path)
}

/// Gives directories the owner and mode that they have in the image. In the image cache they belong
/// to the user, who must be able to remove them.
fn restore_directories(overlay: &OverlayLayers, root: &Path) -> io::Result<()> {
    for (path, (mode, uid, gid)) in &overlay.directories {
        let directory = root.join(below_root(path));
        let restored = lchown(&directory, Some(*uid), Some(*gid))
            .and_then(|()| fs::set_permissions(&directory, fs::Permissions::from_mode(*mode)));
        restored.map_err(with_action(format!("giving {} its owner", path.display())))?;
    }
    Ok(())
}

/// Returns the name in `/dev` under which the volume with this index is staged.
fn staging_name(index: usize) -> PathBuf {
    PathBuf::from(format!("volume-{index}"))
}

fn stage_volumes(volumes: &[Mount], root: &Path) -> io::Result<()> {
    for (index, volume) in volumes.iter().enumerate() {
        let staged = root.join("dev").join(staging_name(index));
        create_mount_point(&staged, &volume.source)?;
        bind(&volume.source, &staged, volume.read_only)?;
    }
    Ok(())
}

/// Makes `root` the `/` of this mount namespace, and unmounts the old one.
fn switch_root(root: &Path) -> io::Result<()> {
    chdir(root).map_err(with_action("entering the root"))?;
    // With "." twice, the old root is mounted over the new one. The unmount then uncovers that.
    pivot_root(".", ".").map_err(with_action("changing the root"))?;
    umount2(".", MntFlags::MNT_DETACH).map_err(with_action("letting go of the old root"))
}

/// Moves the staged volumes from `/dev` to their targets.
fn move_volumes_into_place(volumes: &[Mount]) -> io::Result<()> {
    // A volume may be mounted at /dev itself, and hide the other staged ones. They can still be
    // reached from the working directory.
    chdir("/dev").map_err(with_action("entering /dev"))?;

    for (index, volume) in volumes.iter().enumerate() {
        let staged = staging_name(index);
        let target = Path::new("/").join(&volume.target);
        create_mount_point(&target, &staged)?;
        mount(Some(&staged), &target, NONE, MsFlags::MS_MOVE, NONE)
            .map_err(with_action(format!("mounting a volume at {}", target.display())))?;

        let removed =
            if staged.is_dir() { fs::remove_dir(&staged) } else { fs::remove_file(&staged) };
        removed.map_err(with_action("removing a mount point from /dev"))?;
    }

    chdir("/").map_err(with_action("entering /"))
}

/// Gives each directory a mount of its own, which stays writable when the root becomes read-only.
fn keep_writable(directories: &[PathBuf]) -> io::Result<()> {
    for directory in directories {
        fs::create_dir_all(directory)?;
        bind_writable(directory, directory)?;
    }
    Ok(())
}

/// Creates the working directory if the image lacks it, as container engines do.
fn create_working_directory(directory: &Path) -> io::Result<()> {
    let action = format!("making the working directory {}", directory.display());
    match fs::create_dir_all(directory) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        other => other.map_err(with_action(action)),
    }
}

fn bind_writable(source: &Path, target: &Path) -> io::Result<()> {
    let read_only = false;
    bind(source, target, read_only)
}

fn bind_read_only(source: &Path, target: &Path) -> io::Result<()> {
    let read_only = true;
    bind(source, target, read_only)
}

/// Bind-mounts `source` at `target`, with all mounts below it. In a user namespace the kernel
/// refuses to bind a mount of the machine without those.
fn bind(source: &Path, target: &Path, read_only: bool) -> io::Result<()> {
    mount(Some(source), target, NONE, MsFlags::MS_BIND | MsFlags::MS_REC, NONE)
        .map_err(with_action(format!("mounting {} at {}", source.display(), target.display())))?;
    if read_only { remount_read_only(target) } else { Ok(()) }
}

fn remount_read_only(target: &Path) -> io::Result<()> {
    // A user namespace may not clear flags such as `nosuid` on a mount that comes from the machine.
    // A remount clears each flag that it does not name, so it must repeat these.
    const LOCKABLE_FLAGS: [(FsFlags, MsFlags); 6] = [
        (FsFlags::ST_NOSUID, MsFlags::MS_NOSUID),
        (FsFlags::ST_NODEV, MsFlags::MS_NODEV),
        (FsFlags::ST_NOEXEC, MsFlags::MS_NOEXEC),
        (FsFlags::ST_NOATIME, MsFlags::MS_NOATIME),
        (FsFlags::ST_NODIRATIME, MsFlags::MS_NODIRATIME),
        (FsFlags::ST_RELATIME, MsFlags::MS_RELATIME),
    ];

    let current =
        statvfs(target).map_err(with_action(format!("looking at {}", target.display())))?;
    let mut flags = MsFlags::MS_BIND | MsFlags::MS_REMOUNT | MsFlags::MS_RDONLY;
    for (status_flag, mount_flag) in LOCKABLE_FLAGS {
        if current.flags().contains(status_flag) {
            flags |= mount_flag;
        }
    }

    mount(NONE, target, NONE, flags, NONE)
        .map_err(with_action(format!("making {} read-only", target.display())))
}

fn mount_tmpfs(target: &Path, flags: MsFlags, options: &str) -> nix::Result<()> {
    mount(Some("tmpfs"), target, Some("tmpfs"), flags, Some(options))
}

/// The cause of an [`io::Error`] in making a mount point.
#[derive(Debug, thiserror::Error)]
#[error("making the mount point {}: {cause}", .path.display())]
pub(super) struct MountPointError {
    path: PathBuf,
    cause: io::Error,
}

/// Creates `target` if it is missing: as a directory if `source` is one, and otherwise as a file.
fn create_mount_point(target: &Path, source: &Path) -> io::Result<()> {
    let source_metadata = fs::metadata(source)
        .map_err(with_action(format!("opening the volume {}", source.display())))?;
    let failed = |cause: io::Error| {
        io::Error::new(cause.kind(), MountPointError { path: target.to_owned(), cause })
    };
    if source_metadata.is_dir() {
        return fs::create_dir_all(target).map_err(failed);
    }
    if target.is_file() {
        return Ok(());
    }

    if let Some(parent) = target.parent() {
        fs::create_dir_all(parent).map_err(with_action(format!("making {}", parent.display())))?;
    }
    fs::File::options().create(true).append(true).open(target).map_err(failed)?;
    Ok(())
}

/// Mounts a `/dev` with the usual devices and links, and with `pts` and `shm`.
fn mount_dev(dev: &Path) -> io::Result<()> {
    mount_tmpfs(dev, MsFlags::MS_NOSUID | MsFlags::MS_STRICTATIME, "mode=755,size=65536k")
        .map_err(with_action("mounting /dev"))?;

    for name in ["null", "zero", "full", "random", "urandom", "tty"] {
        let target = dev.join(name);
        fs::File::create(&target).map_err(with_action("making a device"))?;
        bind_writable(&Path::new("/dev").join(name), &target)?;
    }

    for (name, link_target) in [
        ("fd", "/proc/self/fd"),
        ("stdin", "/proc/self/fd/0"),
        ("stdout", "/proc/self/fd/1"),
        ("stderr", "/proc/self/fd/2"),
        ("ptmx", "pts/ptmx"),
    ] {
        symlink(link_target, dev.join(name)).map_err(with_action("making a link in /dev"))?;
    }

    for name in ["pts", "shm"] {
        fs::create_dir(dev.join(name)).map_err(with_action("making a directory in /dev"))?;
    }

    let pts_flags = MsFlags::MS_NOSUID | MsFlags::MS_NOEXEC;
    let pts_options = "newinstance,ptmxmode=0666,mode=620";
    mount(Some("devpts"), &dev.join("pts"), Some("devpts"), pts_flags, Some(pts_options))
        .map_err(with_action("mounting /dev/pts"))?;

    let shm_flags = pts_flags | MsFlags::MS_NODEV;
    mount(Some("shm"), &dev.join("shm"), Some("tmpfs"), shm_flags, Some(SHARED_MEMORY_OPTIONS))
        .map_err(with_action("mounting /dev/shm"))
}

fn mount_proc(proc: &Path) -> io::Result<()> {
    let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC;
    mount(Some("proc"), proc, Some("proc"), flags, NONE).map_err(with_action("mounting /proc"))?;

    for name in PROC_READ_ONLY {
        let path = proc.join(name);
        if path.exists() {
            bind_read_only(&path, &path)?;
        }
    }

    for name in PROC_MASKED {
        let path = proc.join(name);
        if path.exists() {
            bind_writable(Path::new("/dev/null"), &path)?;
        }
    }
    Ok(())
}

fn mount_sys(sys: &Path) -> io::Result<()> {
    let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC | MsFlags::MS_RDONLY;
    match mount(Some("sysfs"), sys, Some("sysfs"), flags, NONE) {
        // If the machine hides parts of its `/sys`, the kernel refuses a new one.
        Err(nix::errno::Errno::EPERM) => bind_read_only(Path::new("/sys"), sys),
        other => other.map_err(with_action("mounting /sys")),
    }
}

/// Writes the memory limit where cgroup v2 has it, because start scripts read it there.
///
/// These are plain files, so they also exist if the machine has cgroup v1 or gives us no cgroup.
fn mount_cgroup_files(folder: &Path, memory_limit: Option<u64>) -> io::Result<()> {
    if !folder.is_dir() {
        return Ok(());
    }
    let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC;
    mount_tmpfs(folder, flags, "mode=755,size=64k")
        .map_err(with_action("mounting /sys/fs/cgroup"))?;

    let limit = memory_limit.map_or_else(|| "max".to_owned(), |bytes| bytes.to_string());
    for (name, content) in [("cgroup.controllers", "memory"), ("memory.max", limit.as_str())] {
        fs::write(folder.join(name), format!("{content}\n"))
            .map_err(with_action(format!("writing /sys/fs/cgroup/{name}")))?;
    }
    remount_read_only(folder)
}
