//! The mounts of a container, made by its first process in its own mount namespace.

use super::{
    Mount,
    plan::{Overlay, Plan},
};
use crate::targets::image::skeleton::below_root;
use nix::{
    mount::{MntFlags, MsFlags, mount, umount2},
    sys::statvfs::{FsFlags, statvfs},
    unistd::{chdir, pivot_root},
};
use std::{
    fs, io,
    os::unix::fs::{PermissionsExt as _, lchown, symlink},
    path::{Path, PathBuf},
    process::Command,
};

const NONE: Option<&str> = None;
/// As container engines have it.
const SHARED_MEMORY: &str = "mode=1777,size=65536k";
/// What of `/proc` changes the machine; identity-mapped root would otherwise pass its owner checks.
const PROC_READ_ONLY: [&str; 5] = ["sys", "bus", "fs", "irq", "sysrq-trigger"];
/// What of `/proc` shows the machine.
const PROC_MASKED: [&str; 5] = ["kcore", "keys", "timer_list", "sched_debug", "kmsg"];

fn doing<E: Into<io::Error>>(what: impl Into<String>) -> impl FnOnce(E) -> io::Error {
    let what = what.into();
    move |error| {
        let error = error.into();
        io::Error::new(error.kind(), format!("{what}: {error}"))
    }
}

/// Builds the container's view and makes it `/`. The caller is in a mount namespace of its own
/// whose mounts are private.
pub(super) fn enter(plan: &Plan) -> io::Result<()> {
    let root = &plan.root;
    match &plan.overlay {
        Some(overlay) => {
            // A kept root has the container's own changes, and its links may lead out of it.
            let is_first_start =
                !overlay.upper.join("files").exists() && fs::read_dir(root)?.next().is_none();
            overlaid(overlay, root, plan.spec.root.kept.is_some())?;
            if is_first_start {
                restore_directories(overlay, root)?;
            }
        }
        None => bind(root, root, false)?,
    }
    for Mount { source, target, read_only } in &plan.binds {
        bind(source, &root.join(target), *read_only)?;
    }
    devices(&root.join("dev"))?;
    proc(&root.join("proc"))?;
    sys(&root.join("sys"))?;
    cgroup(&root.join("sys/fs/cgroup"), plan.spec.memory)?;
    // Volumes wait in /dev until the old root is gone. While it lies over the new one, a link such
    // as `/var/run -> ../run` leads into it.
    let volumes = || {
        plan.spec
            .mounts
            .iter()
            .enumerate()
            .map(|(number, volume)| (PathBuf::from(format!("volume-{number}")), volume))
    };
    for (name, volume) in volumes() {
        let waiting = root.join("dev").join(name);
        make_target(&waiting, &volume.source)?;
        bind(&volume.source, &waiting, volume.read_only)?;
    }
    chdir(root).map_err(doing("entering the root"))?;
    pivot_root(".", ".").map_err(doing("changing the root"))?;
    umount2(".", MntFlags::MNT_DETACH).map_err(doing("letting go of the old root"))?;
    // Relative names still work if a volume hides /dev.
    chdir("/dev").map_err(doing("entering /dev"))?;
    for (name, volume) in volumes() {
        let target = Path::new("/").join(&volume.target);
        make_target(&target, &name)?;
        mount(Some(&name), &target, NONE, MsFlags::MS_MOVE, NONE)
            .map_err(doing(format!("mounting a volume at {}", target.display())))?;
        let removed = if name.is_dir() { fs::remove_dir(&name) } else { fs::remove_file(&name) };
        removed.map_err(doing("removing a mount point from /dev"))?;
    }
    chdir("/").map_err(doing("entering /"))?;
    if plan.spec.root.read_only {
        for volume in &plan.spec.root.volumes {
            // A mount of its own, which a read-only root leaves alone.
            fs::create_dir_all(volume).and_then(|()| bind(volume, volume, false))?;
        }
    }
    // As container engines do: a working directory that the image lacks is made.
    if let Err(error) = fs::create_dir_all(&plan.spec.directory)
        && error.kind() != io::ErrorKind::AlreadyExists
    {
        return Err(doing(format!(
            "making the working directory {}",
            plan.spec.directory.display()
        ))(error));
    }
    if plan.spec.root.read_only {
        remount_read_only(Path::new("/"))?;
        if plan.overlay.is_none() {
            remount_read_only(Path::new("/usr/local"))?;
        }
    }
    Ok(())
}

/// Lays what the container writes over its image. Where the upper folder cannot be on this disk, as
/// inside Docker, it is in memory. Files that are kept for the next start are then in a copy of the
/// image.
fn overlaid(overlay: &Overlay, root: &Path, is_kept: bool) -> io::Result<()> {
    let Overlay { lower, upper, .. } = overlay;
    let layers = |upper: &Path| -> io::Result<()> {
        let (upper, work) = (upper.join("files"), upper.join("work"));
        for path in [&upper, &work] {
            fs::create_dir_all(path).map_err(doing("making the container's files"))?;
        }
        // The merged root has the owner and the mode of the upper one.
        fs::set_permissions(&upper, fs::metadata(lower)?.permissions())?;
        let word = |path: &Path| {
            path.display().to_string().replace('\\', "\\\\").replace(',', "\\,").replace(':', "\\:")
        };
        let options = format!(
            "lowerdir={},upperdir={},workdir={},userxattr",
            word(lower),
            word(&upper),
            word(&work)
        );
        mount(Some("overlay"), root, Some("overlay"), MsFlags::empty(), Some(options.as_str()))
            .map_err(doing(format!(
                "laying a container's files over the image {}",
                lower.display()
            )))
    };
    let is_earlier_copy = fs::read_dir(root)?.next().is_some();
    if is_earlier_copy {
        bind(root, root, false)?;
    } else if is_kept {
        if let Err(error) = layers(upper) {
            tracing::debug!(%error, "a container's files are a copy of its image");
            copied(lower, root)?;
        }
    } else if let Err(error) = layers(upper) {
        tracing::debug!(%error, "a container's files are kept in memory");
        mount(
            Some("tmpfs"),
            upper,
            Some("tmpfs"),
            MsFlags::MS_NOSUID | MsFlags::MS_NODEV,
            Some("mode=755"),
        )
        .map_err(doing("mounting memory for a container's files"))?;
        if let Err(error) = layers(upper) {
            tracing::debug!(%error, "a container's files are a copy of its image");
            umount2(upper, MntFlags::MNT_DETACH).map_err(doing("letting go of memory"))?;
            copied(lower, root)?;
        }
    }
    // An image may link `/var/run` to a `/run` that it lacks.
    if fs::symlink_metadata(root.join("run")).is_err() {
        fs::create_dir(root.join("run")).map_err(doing("making /run"))?;
    }
    for name in ["dev", "proc", "sys"] {
        let path = root.join(name);
        // A link would lead out of the container.
        if !fs::symlink_metadata(&path).is_ok_and(|found| found.is_dir()) {
            if let Err(error) = fs::remove_file(&path)
                && error.kind() != io::ErrorKind::NotFound
            {
                return Err(doing(format!("making /{name}"))(error));
            }
            fs::create_dir(&path).map_err(doing(format!("making /{name}")))?;
        }
    }
    Ok(())
}

/// In the cache these directories belong to the user, who must be able to remove them. The
/// container gets them as its image has them.
fn restore_directories(overlay: &Overlay, root: &Path) -> io::Result<()> {
    for (path, (mode, uid, gid)) in &overlay.directories {
        let place = root.join(below_root(path));
        let restored = lchown(&place, Some(*uid), Some(*gid))
            .and_then(|()| fs::set_permissions(&place, fs::Permissions::from_mode(*mode)));
        restored.map_err(doing(format!("giving {} its owner", path.display())))?;
    }
    Ok(())
}

/// Copies an image for a container. Kernels before 5.11 lay nothing over it for ordinary users.
fn copied(lower: &Path, root: &Path) -> io::Result<()> {
    let copy = Command::new("cp")
        .args(["--archive", "--reflink=auto", "--no-target-directory"])
        .args([lower, root])
        .output();
    let copy = copy.map_err(doing("copying the image for a container"))?;
    if !copy.status.success() {
        let words = String::from_utf8_lossy(&copy.stderr).trim().to_owned();
        return Err(io::Error::other(format!("copying the image for a container: {words}")));
    }
    bind(root, root, false)
}

/// Binds with everything below (mounts of the machine are locked to each other), read-only where
/// asked.
fn bind(source: &Path, target: &Path, read_only: bool) -> io::Result<()> {
    mount(Some(source), target, NONE, MsFlags::MS_BIND | MsFlags::MS_REC, NONE)
        .map_err(doing(format!("mounting {} at {}", source.display(), target.display())))?;
    if read_only { remount_read_only(target) } else { Ok(()) }
}

/// A remount must repeat the flags that the machine has locked.
fn remount_read_only(target: &Path) -> io::Result<()> {
    let flags = statvfs(target).map_err(doing(format!("looking at {}", target.display())))?.flags();
    let mut wanted = MsFlags::MS_BIND | MsFlags::MS_REMOUNT | MsFlags::MS_RDONLY;
    for (has, keep) in [
        (FsFlags::ST_NOSUID, MsFlags::MS_NOSUID),
        (FsFlags::ST_NODEV, MsFlags::MS_NODEV),
        (FsFlags::ST_NOEXEC, MsFlags::MS_NOEXEC),
        (FsFlags::ST_NOATIME, MsFlags::MS_NOATIME),
        (FsFlags::ST_NODIRATIME, MsFlags::MS_NODIRATIME),
        (FsFlags::ST_RELATIME, MsFlags::MS_RELATIME),
    ] {
        if flags.contains(has) {
            wanted |= keep;
        }
    }
    mount(NONE, target, NONE, wanted, NONE)
        .map_err(doing(format!("making {} read-only", target.display())))
}

/// A missing mount point is made: a file for a file, else a directory.
fn make_target(target: &Path, source: &Path) -> io::Result<()> {
    if fs::metadata(source)
        .map_err(doing(format!("opening the volume {}", source.display())))?
        .is_dir()
    {
        return fs::create_dir_all(target)
            .map_err(doing(format!("making the mount point {}", target.display())));
    }
    if target.is_file() {
        return Ok(());
    }
    if let Some(parent) = target.parent() {
        fs::create_dir_all(parent).map_err(doing(format!("making {}", parent.display())))?;
    }
    fs::File::options()
        .create(true)
        .append(true)
        .open(target)
        .map(drop)
        .map_err(doing(format!("making the mount point {}", target.display())))
}

fn devices(dev: &Path) -> io::Result<()> {
    let safe = MsFlags::MS_NOSUID | MsFlags::MS_NOEXEC;
    mount(
        Some("tmpfs"),
        dev,
        Some("tmpfs"),
        MsFlags::MS_NOSUID | MsFlags::MS_STRICTATIME,
        Some("mode=755,size=65536k"),
    )
    .map_err(doing("mounting /dev"))?;
    for name in ["null", "zero", "full", "random", "urandom", "tty"] {
        let target = dev.join(name);
        fs::File::create(&target).map_err(doing("making a device"))?;
        bind(&Path::new("/dev").join(name), &target, false)?;
    }
    for (name, to) in [
        ("fd", "/proc/self/fd"),
        ("stdin", "/proc/self/fd/0"),
        ("stdout", "/proc/self/fd/1"),
        ("stderr", "/proc/self/fd/2"),
        ("ptmx", "pts/ptmx"),
    ] {
        symlink(to, dev.join(name)).map_err(doing("making a link in /dev"))?;
    }
    for name in ["pts", "shm"] {
        fs::create_dir(dev.join(name)).map_err(doing("making a directory in /dev"))?;
    }
    mount(
        Some("devpts"),
        &dev.join("pts"),
        Some("devpts"),
        safe,
        Some("newinstance,ptmxmode=0666,mode=620"),
    )
    .map_err(doing("mounting /dev/pts"))?;
    mount(
        Some("shm"),
        &dev.join("shm"),
        Some("tmpfs"),
        safe | MsFlags::MS_NODEV,
        Some(SHARED_MEMORY),
    )
    .map_err(doing("mounting /dev/shm"))
}

fn proc(proc: &Path) -> io::Result<()> {
    let safe = MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC;
    mount(Some("proc"), proc, Some("proc"), safe, NONE).map_err(doing("mounting /proc"))?;
    for name in PROC_READ_ONLY {
        let path = proc.join(name);
        if path.exists() {
            bind(&path, &path, true)?;
        }
    }
    for name in PROC_MASKED {
        let path = proc.join(name);
        if path.exists() {
            bind(Path::new("/dev/null"), &path, false)?;
        }
    }
    Ok(())
}

/// The container's own `/sys`; where the machine hides parts of its own, only that one can be
/// shown.
fn sys(sys: &Path) -> io::Result<()> {
    let safe = MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC | MsFlags::MS_RDONLY;
    match mount(Some("sysfs"), sys, Some("sysfs"), safe, NONE) {
        Err(nix::errno::Errno::EPERM) => bind(Path::new("/sys"), sys, true),
        other => other.map_err(doing("mounting /sys")),
    }
}

/// Start scripts read their memory limit where cgroup v2 has it. These are plain files, also where
/// the machine has v1 or gives no cgroup.
fn cgroup(folder: &Path, memory: Option<u64>) -> io::Result<()> {
    if !folder.is_dir() {
        return Ok(());
    }
    let safe = MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC;
    mount(Some("tmpfs"), folder, Some("tmpfs"), safe, Some("mode=755,size=64k"))
        .map_err(doing("mounting /sys/fs/cgroup"))?;
    let limit = memory.map_or_else(|| "max".to_owned(), |bytes| bytes.to_string());
    for (name, content) in [("cgroup.controllers", "memory"), ("memory.max", limit.as_str())] {
        fs::write(folder.join(name), format!("{content}\n"))
            .map_err(doing(format!("writing /sys/fs/cgroup/{name}")))?;
    }
    remount_read_only(folder)
}
