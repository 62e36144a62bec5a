//! Reads files with a limit and walks folders; it knows YAML files by their names only.

use super::encoding;
use crate::{
    base::root::{Root, Under as _},
    manifest::{ManifestError, Place, STANDARD_INPUT},
};
use std::{
    fs::File,
    io::{self, Read},
    iter,
    path::{Path, PathBuf},
    sync::{
        LazyLock, OnceLock,
        atomic::{AtomicUsize, Ordering},
    },
    thread,
};

/// More than any manifest that an API server accepts, by an order of magnitude.
const MAX_MIB: u64 = 16;

/// What came by standard input, which can be read only once, or why it could not be read.
static PIPED: OnceLock<Result<Vec<u8>, io::ErrorKind>> = OnceLock::new();

/// The bytes of standard input; every call gives the same.
///
/// # Errors
/// When it cannot be read.
pub fn standard_input() -> io::Result<Vec<u8>> {
    PIPED
        .get_or_init(|| limited(io::stdin().lock()).map_err(|error| error.kind()))
        .clone()
        .map_err(io::Error::from)
}

/// The whole text of a file, or of standard input, read no further than the limit.
pub(in crate::manifest) fn read_text(path: &Path, root: &Root) -> Result<String, ManifestError> {
    let unreadable = |cause| ManifestError::Unreadable { path: path.to_owned(), cause };
    let too_large = || ManifestError::TooLarge { path: path.to_owned(), limit_mib: MAX_MIB };
    let bytes = if path == Path::new(STANDARD_INPUT) {
        standard_input().map_err(unreadable)?
    } else {
        let about = std::fs::metadata(path.under(root)).map_err(unreadable)?;
        if !about.is_file() {
            return Err(ManifestError::NotAFile { path: path.to_owned() });
        }
        if about.len() > MAX_MIB << 20 {
            return Err(too_large());
        }
        File::open(path.under(root)).and_then(limited).map_err(unreadable)?
    };
    if bytes.len() as u64 > MAX_MIB << 20 {
        return Err(too_large());
    }
    encoding::decode(bytes)
        .map_err(|line| ManifestError::NotText { place: Place { line, ..Place::of_file(path) } })
}

/// All that is there, but never more than a byte beyond the limit.
fn limited(from: impl Read) -> io::Result<Vec<u8>> {
    // Most files then take one read.
    let mut bytes = Vec::with_capacity(8 << 10);
    from.take((MAX_MIB << 20) + 1).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// What a folder holds, its sub-folders included; hidden folders are left out, linked ones are not
/// entered.
#[derive(Debug, Default)]
pub(in crate::manifest) struct Tree {
    /// `.yaml`, `.yml` and `.json`, sorted.
    pub(in crate::manifest) files: Vec<PathBuf>,
    /// Folders with a kustomization file, sorted.
    pub(in crate::manifest) kustomizations: Vec<PathBuf>,
    /// Folders with a `Chart.yaml`, sorted.
    pub(in crate::manifest) charts: Vec<PathBuf>,
    /// Markdown files, sorted.
    pub(in crate::manifest) documents: Vec<PathBuf>,
}

/// Walks a folder.
pub(in crate::manifest) fn walk(top: &Path, root: &Root) -> Result<Tree, ManifestError> {
    walk_into(top, root, |path, is_folder| {
        !is_folder || !path.file_name().is_some_and(|name| name.to_string_lossy().starts_with('.'))
    })
}

/// Walks what `takes` takes of a folder. It gets each path, and whether that is a folder.
pub(in crate::manifest) fn walk_into(
    top: &Path,
    root: &Root,
    takes: impl Fn(&Path, bool) -> bool,
) -> Result<Tree, ManifestError> {
    let mut tree = Tree::default();
    let mut folders = vec![top.to_owned()];
    while let Some(folder) = folders.pop() {
        let unreadable = |cause| ManifestError::Unreadable { path: folder.clone(), cause };
        for entry in std::fs::read_dir(folder.under(root)).map_err(unreadable)? {
            let entry = entry.map_err(unreadable)?;
            let kind = entry.file_type().map_err(unreadable)?;
            let path = folder.join(entry.file_name());
            if kind.is_dir() {
                if takes(&path, true) {
                    folders.push(path);
                }
            } else if is_manifest_name(&path) && takes(&path, false) {
                // Only a link can lead elsewhere; the locks of editors are hidden ones that lead
                // nowhere.
                let is_file = match std::fs::metadata(path.under(root)) {
                    Ok(about) => about.is_file(),
                    Err(_) if entry.file_name().to_string_lossy().starts_with('.') => false,
                    Err(cause) => return Err(ManifestError::Unreadable { path, cause }),
                };
                if is_file {
                    tree.files.push(path);
                }
            } else if has_extension(&path, &["md", "markdown"]) {
                tree.documents.push(path);
            }
        }
        if kustomization_in(&folder, root).is_some() {
            tree.kustomizations.push(folder.clone());
        }
        if folder.join("Chart.yaml").under(root).is_file() {
            tree.charts.push(folder);
        }
    }
    tree.files.sort();
    tree.kustomizations.sort();
    tree.charts.sort();
    tree.documents.sort();
    Ok(tree)
}

pub(crate) fn is_manifest_name(path: &Path) -> bool {
    has_extension(path, &["yaml", "yml", "json"])
}

fn has_extension(path: &Path, extensions: &[&str]) -> bool {
    path.extension().is_some_and(|extension| {
        extensions.iter().any(|known| extension.eq_ignore_ascii_case(known))
    })
}

/// The kustomization file of a folder.
pub(crate) fn kustomization_in(folder: &Path, root: &Root) -> Option<PathBuf> {
    ["kustomization.yaml", "kustomization.yml", "Kustomization"]
        .iter()
        .map(|name| folder.join(name))
        .find(|path| path.under(root).is_file())
}

/// Whether the path is a kustomization file by its name.
pub(crate) fn is_kustomization_file(path: &Path) -> bool {
    path.file_name().is_some_and(|name| {
        ["kustomization.yaml", "kustomization.yml", "Kustomization"]
            .iter()
            .any(|known| name == *known)
    })
}

/// The path without `.` and `..`, by its words alone.
pub(crate) fn normal(path: &Path) -> PathBuf {
    let mut clean = PathBuf::new();
    for part in path.components() {
        match part {
            std::path::Component::CurDir => {}
            std::path::Component::ParentDir
                if matches!(
                    clean.components().next_back(),
                    Some(std::path::Component::Normal(_))
                ) =>
            {
                clean.pop();
            }
            part => clean.push(part),
        }
    }
    clean
}

/// The way from one absolute folder to another absolute path.
pub(crate) fn relative(from: &Path, to: &Path) -> PathBuf {
    let shared = from.components().zip(to.components()).take_while(|(a, b)| a == b).count();
    let up = from.components().skip(shared).map(|_| std::path::Component::ParentDir);
    let way: PathBuf = up.chain(to.components().skip(shared)).collect();
    if way.as_os_str().is_empty() { PathBuf::from(".") } else { way }
}

/// The result for each item, in their order.
pub(crate) fn on_all_cores<'i, T: Sync, R: Send>(
    items: &'i [T],
    work: impl Fn(&'i T) -> R + Sync,
) -> Vec<R> {
    /// Fewer items are not worth a thread.
    const LEAST: usize = 5;
    static CORES: LazyLock<usize> =
        LazyLock::new(|| thread::available_parallelism().map_or(1, usize::from));
    // Each thread takes the next item, so none waits for one that started late or has large items.
    let next = AtomicUsize::new(0);
    let share = || {
        let indices = iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed));
        indices.map_while(|index| Some((index, work(items.get(index)?)))).collect::<Vec<_>>()
    };
    let mut results: Vec<Option<R>> = items.iter().map(|_| None).collect();
    thread::scope(|scope| {
        let others: Vec<_> =
            (1..items.len().div_ceil(LEAST).min(*CORES)).map(|_| scope.spawn(share)).collect();
        let others = others
            .into_iter()
            .flat_map(|part| part.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)));
        share().into_iter().chain(others).for_each(|(index, result)| results[index] = Some(result));
    });
    results.into_iter().flatten().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_way_between_two_folders_goes_through_what_they_share() {
        assert_eq!(relative(Path::new("/tmp/a/b"), Path::new("/tmp/c/d")), Path::new("../../c/d"));
        assert_eq!(relative(Path::new("/a"), Path::new("/a")), Path::new("."));
    }

    #[test]
    fn dots_are_taken_out_of_a_path() {
        assert_eq!(normal(Path::new("./a/../b/./c")), Path::new("b/c"));
        assert_eq!(normal(Path::new("../a/../../b")), Path::new("../../b"));
    }
}
