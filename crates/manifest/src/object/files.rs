//! File system helpers for manifests: reads files up to a size limit, lists folders and normalizes
//! paths. YAML files are recognized by their names only.
//!
//! Paths are relative to a [`BaseFolder`], the current folder or a copy of it.
//! `path.under(base_folder)` gives the path for the operating system.

use crate::{ManifestError, Place, STANDARD_INPUT};
use redis_conformance_base::{
    products::mentions_any_server,
    root::{BaseFolder, Under as _},
    text::{self, NotText},
};
use std::{
    fs::{self, File},
    io::{self, Read},
    panic,
    path::{Component, Path, PathBuf},
    sync::{
        LazyLock, OnceLock,
        atomic::{AtomicUsize, Ordering},
    },
    thread,
};

/// The size limit for a file: an order of magnitude more than an API server accepts.
const MAX_MIB: u64 = 16;
const MAX_BYTES: u64 = MAX_MIB << 20;
/// Most files fit into a buffer of this size, and so take one read.
const INITIAL_BUFFER_BYTES: usize = 8 << 10;

/// The file names that kustomize accepts for a kustomization.
const KUSTOMIZATION_NAMES: [&str; 3] = ["kustomization.yaml", "kustomization.yml", "Kustomization"];

/// The result of reading standard input, which is only possible once.
static CACHED_STDIN: OnceLock<Result<Vec<u8>, io::ErrorKind>> = OnceLock::new();

/// Returns the bytes of standard input. Every call returns the same bytes.
///
/// # Errors
/// Fails if standard input cannot be read.
pub fn standard_input() -> io::Result<Vec<u8>> {
    let cached =
        CACHED_STDIN.get_or_init(|| read_limited(io::stdin().lock()).map_err(|error| error.kind()));
    cached.clone().map_err(io::Error::from)
}

/// Returns the bytes of a file or of standard input. Fails if it is larger than [`MAX_MIB`].
pub(crate) fn read_bytes(path: &Path, base_folder: &BaseFolder) -> Result<Vec<u8>, ManifestError> {
    let unreadable = |cause| ManifestError::Unreadable { path: path.to_owned(), cause };
    let too_large = || ManifestError::TooLarge { path: path.to_owned(), limit_mib: MAX_MIB };

    let bytes = if path == Path::new(STANDARD_INPUT) {
        standard_input().map_err(unreadable)?
    } else {
        let metadata = fs::metadata(path.under(base_folder)).map_err(unreadable)?;
        if !metadata.is_file() {
            return Err(ManifestError::NotAFile { path: path.to_owned() });
        }
        if metadata.len() > MAX_BYTES {
            return Err(too_large());
        }
        File::open(path.under(base_folder)).and_then(read_limited).map_err(unreadable)?
    };
    // The size of standard input is known only after reading it.
    if bytes.len() as u64 > MAX_BYTES {
        return Err(too_large());
    }
    Ok(bytes)
}

/// Returns the text of a file or of standard input.
pub(crate) fn read_text(path: &Path, base_folder: &BaseFolder) -> Result<String, ManifestError> {
    text::decode(&read_bytes(path, base_folder)?).map_err(|NotText { line }| {
        ManifestError::NotText { place: Place { line, ..Place::of_file(path) } }
    })
}

/// Returns the [`text::searchable`] text of a file. A search uses this, so that a file in a wrong
/// encoding is still found, and [`read_text`] refuses it when it is loaded.
pub(crate) fn read_searchable(
    path: &Path,
    base_folder: &BaseFolder,
) -> Result<String, ManifestError> {
    Ok(text::searchable(&read_bytes(path, base_folder)?))
}

/// Like [`read_searchable`], but also searches a manifest beyond the size limit, so that a Redis in
/// it is found and its file is refused. Of such a file it returns the first part that mentions a
/// Redis, or an empty text.
pub(crate) fn read_excerpt(path: &Path, base_folder: &BaseFolder) -> Result<String, ManifestError> {
    match read_searchable(path, base_folder) {
        Err(ManifestError::TooLarge { .. }) if is_manifest_name(path) => {
            first_part_about_redis(&path.under(base_folder))
                .map_err(|cause| ManifestError::Unreadable { path: path.to_owned(), cause })
        }
        other => other,
    }
}

fn first_part_about_redis(path: &Path) -> io::Result<String> {
    let mut file = File::open(path)?;
    loop {
        let bytes = read_limited(&mut file)?;
        let part = text::searchable(&bytes);
        if bytes.is_empty() || mentions_any_server(&part) {
            return Ok(part);
        }
    }
}

/// Reads at most one byte more than the limit, which shows the caller that there is too much.
fn read_limited(reader: impl Read) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::with_capacity(INITIAL_BUFFER_BYTES);
    reader.take(MAX_BYTES + 1).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// The relevant paths in a folder and its subfolders. Each list is sorted.
#[derive(Debug, Default)]
pub(crate) struct FolderListing {
    /// The `.yaml`, `.yml` and `.json` files.
    pub(crate) files: Vec<PathBuf>,
    /// The folders with a kustomization file.
    pub(crate) kustomizations: Vec<PathBuf>,
    /// The folders with a `Chart.yaml`.
    pub(crate) charts: Vec<PathBuf>,
    /// The Markdown files.
    pub(crate) markdown_files: Vec<PathBuf>,
}

/// Lists a folder recursively. Hidden folders and links to folders are not entered.
pub(crate) fn walk(
    start_folder: &Path,
    base_folder: &BaseFolder,
) -> Result<FolderListing, ManifestError> {
    walk_filtered(start_folder, base_folder, |path, is_folder| !is_folder || !is_hidden(path))
}

/// Lists a folder recursively, with only the subfolders and manifest files for which
/// `is_wanted(path, is_folder)` is true. Links to folders are not entered.
pub(crate) fn walk_filtered(
    start_folder: &Path,
    base_folder: &BaseFolder,
    is_wanted: impl Fn(&Path, bool) -> bool,
) -> Result<FolderListing, ManifestError> {
    let mut listing = FolderListing::default();
    let mut pending_folders = vec![start_folder.to_owned()];

    while let Some(folder) = pending_folders.pop() {
        let unreadable = |cause| ManifestError::Unreadable { path: folder.clone(), cause };
        for entry in fs::read_dir(folder.under(base_folder)).map_err(unreadable)? {
            let entry = entry.map_err(unreadable)?;
            let file_type = entry.file_type().map_err(unreadable)?;
            let path = folder.join(entry.file_name());

            if file_type.is_dir() {
                if is_wanted(&path, /* is_folder */ true) {
                    pending_folders.push(path);
                }
            } else if is_manifest_name(&path) {
                if is_wanted(&path, /* is_folder */ false) && resolves_to_file(&path, base_folder)?
                {
                    listing.files.push(path);
                }
            } else if has_extension(&path, &["md", "markdown"]) {
                listing.markdown_files.push(path);
            }
        }

        if kustomization_in(&folder, base_folder).is_some() {
            listing.kustomizations.push(folder.clone());
        }
        if folder.join("Chart.yaml").under(base_folder).is_file() {
            listing.charts.push(folder);
        }
    }

    listing.files.sort();
    listing.kustomizations.sort();
    listing.charts.sort();
    listing.markdown_files.sort();
    Ok(listing)
}

/// Whether the path is a regular file or a link to one. A broken link is an error, unless it is
/// hidden: an editor's lock file, such as `.#redis.yaml`, is a broken link on purpose.
fn resolves_to_file(path: &Path, base_folder: &BaseFolder) -> Result<bool, ManifestError> {
    match fs::metadata(path.under(base_folder)) {
        Ok(metadata) => Ok(metadata.is_file()),
        Err(_) if is_hidden(path) => Ok(false),
        Err(cause) => Err(ManifestError::Unreadable { path: path.to_owned(), cause }),
    }
}

fn is_hidden(path: &Path) -> bool {
    path.file_name().is_some_and(|name| name.to_string_lossy().starts_with('.'))
}

/// Whether the path has the extension of a YAML or JSON file.
pub fn is_manifest_name(path: &Path) -> bool {
    has_extension(path, &["yaml", "yml", "json"])
}

fn has_extension(path: &Path, extensions: &[&str]) -> bool {
    let Some(extension) = path.extension() else { return false };
    extensions.iter().any(|known| extension.eq_ignore_ascii_case(known))
}

/// Returns the kustomization file of a folder, if it has one.
pub fn kustomization_in(folder: &Path, base_folder: &BaseFolder) -> Option<PathBuf> {
    KUSTOMIZATION_NAMES
        .iter()
        .map(|name| folder.join(name))
        .find(|path| path.under(base_folder).is_file())
}

/// Whether the path has the name of a kustomization file.
pub fn is_kustomization_file(path: &Path) -> bool {
    path.file_name().is_some_and(|name| KUSTOMIZATION_NAMES.iter().any(|known| name == *known))
}

/// Resolves `.` and `..` in a path without looking at the file system. A leading `..` stays.
pub fn normalize_path(path: &Path) -> PathBuf {
    let mut normalized = PathBuf::new();
    for component in path.components() {
        match component {
            Component::CurDir => {}
            Component::ParentDir if ends_with_name(&normalized) => {
                normalized.pop();
            }
            _ => normalized.push(component),
        }
    }
    normalized
}

fn ends_with_name(path: &Path) -> bool {
    matches!(path.components().next_back(), Some(Component::Normal(_)))
}

/// Returns the relative path that leads from the folder `from` to `to`. Both must be absolute.
pub fn relative(from: &Path, to: &Path) -> PathBuf {
    let shared_length = from.components().zip(to.components()).take_while(|(a, b)| a == b).count();
    let up = from.components().skip(shared_length).map(|_| Component::ParentDir);
    let down = to.components().skip(shared_length);

    let path: PathBuf = up.chain(down).collect();
    if path.as_os_str().is_empty() { PathBuf::from(".") } else { path }
}

/// Calls `work` for each item in parallel, and returns the results in the order of the items.
pub fn parallel_map<'i, T: Sync, R: Send>(
    items: &'i [T],
    work: impl Fn(&'i T) -> R + Sync,
) -> Vec<R> {
    /// Fewer items are not worth a thread.
    const ITEMS_PER_THREAD: usize = 5;
    static CORES: LazyLock<usize> =
        LazyLock::new(|| thread::available_parallelism().map_or(1, usize::from));

    let thread_count = items.len().div_ceil(ITEMS_PER_THREAD).min(*CORES);
    let next_index = AtomicUsize::new(0);
    let worker = || process_remaining_items(items, &next_index, &work);

    let indexed_results = thread::scope(|scope| {
        // The current thread is the first worker.
        let threads: Vec<_> = (1..thread_count).map(|_| scope.spawn(worker)).collect();
        let mut results = worker();
        for thread in threads {
            results.extend(thread.join().unwrap_or_else(|payload| panic::resume_unwind(payload)));
        }
        results
    });

    let mut ordered: Vec<Option<R>> = items.iter().map(|_| None).collect();
    for (index, result) in indexed_results {
        ordered[index] = Some(result);
    }
    ordered.into_iter().flatten().collect()
}

/// Takes items one at a time until none is left, and returns each result with its item's index.
///
/// The threads get no fixed shares, so none waits for one that started late or has large items.
fn process_remaining_items<'i, T, R>(
    items: &'i [T],
    next_index: &AtomicUsize,
    work: &impl Fn(&'i T) -> R,
) -> Vec<(usize, R)> {
    let mut results = Vec::new();
    loop {
        let index = next_index.fetch_add(1, Ordering::Relaxed);
        let Some(item) = items.get(index) else { return results };
        results.push((index, work(item)));
    }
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
        assert_eq!(normalize_path(Path::new("./a/../b/./c")), Path::new("b/c"));
        assert_eq!(normalize_path(Path::new("../a/../../b")), Path::new("../../b"));
    }
}
