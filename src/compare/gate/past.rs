//! Verdicts that are known already: of the same manifests, programs and images. The state after one change is that before the next.

use super::digest::digest;
use crate::{
    scenario::protocol::Results,
    targets::{
        image::{cache, is_without_registries},
        image_store::Store,
    },
    verdicts::{Outcome, ScenarioResult, survival::Fate},
};
use std::{
    env, fs,
    hash::Hash,
    io,
    path::{Path, PathBuf},
    time::SystemTime,
};

/// Raised when results change their meaning, so that those of two engines are never compared.
const ENGINE: u32 = 3;
/// So many are kept.
const MOST: usize = 500;

/// Names a verdict by everything that decides it.
pub(super) fn key(run: impl Hash) -> String {
    let programs: Vec<_> =
        [env::current_exe().ok(), which::which("redis-server").ok()].into_iter().flatten().map(|path| identity(&path)).collect();
    digest((ENGINE, crate::base::build::VERSION, programs, images(), run))
}

/// What changes when another version of the program is installed.
fn identity(path: &Path) -> Option<(u64, SystemTime)> {
    let about = fs::metadata(path).ok()?;
    Some((about.len(), about.modified().ok()?))
}

/// What each image of the cache is now; those of this machine run if no registry may be asked.
fn images() -> Option<Vec<(String, String)>> {
    if is_without_registries() {
        return None;
    }
    let cached = Store::open(&cache().ok()?).ok()?.list().ok()?;
    let mut images: Vec<_> = cached.into_iter().map(|image| (image.reference, image.digest)).collect();
    images.sort();
    Some(images)
}

fn folder() -> io::Result<PathBuf> {
    Ok(cache()?.with_file_name("verdicts"))
}

fn file(key: &str) -> io::Result<PathBuf> {
    Ok(folder()?.join(format!("{key}.json")))
}

/// The verdict of that name, if it is known.
pub(super) fn read(key: &str) -> Option<Results> {
    serde_json::from_slice(&fs::read(file(key).ok()?).ok()?).ok()
}

/// Keeps a verdict that says something of everything that was tried.
pub(super) fn keep(key: &str, verdict: &Results) {
    let is_known = |outcome: &Outcome| !matches!(outcome, Outcome::Broken { .. } | Outcome::Skipped { .. });
    let tried = |scenario: &ScenarioResult| scenario.survival.as_ref().is_none_or(|survival| survival.fate != Fate::NotTried);
    let whole = verdict.scenarios.iter().all(|scenario| is_known(&scenario.outcome) && tried(scenario));
    if !whole || verdict.interrupted || verdict.scenarios.is_empty() {
        return;
    }
    // Without it the next comparison takes longer, and that is all.
    if let Err(error) = write(key, verdict).and_then(|()| shrink()) {
        tracing::debug!(%error, "a verdict is not kept");
    }
}

fn write(key: &str, verdict: &Results) -> io::Result<()> {
    let folder = folder()?;
    fs::create_dir_all(&folder)?;
    let unfinished = tempfile::NamedTempFile::new_in(&folder)?;
    serde_json::to_writer(&unfinished, verdict)?;
    unfinished.persist(file(key)?)?;
    Ok(())
}

/// Removes those that were written first.
fn shrink() -> io::Result<()> {
    let mut all: Vec<(SystemTime, PathBuf)> = Vec::new();
    for entry in fs::read_dir(folder()?)? {
        let entry = entry?;
        all.push((entry.metadata()?.modified()?, entry.path()));
    }
    all.sort();
    let surplus = all.len().saturating_sub(MOST);
    all.into_iter().take(surplus).try_for_each(|(_, path)| fs::remove_file(path))
}
