//! Files that a container finds at its start: mounted ones, and those that scripts have written.

use super::mounted::{self, File};
use crate::{
    base::glob::Glob,
    manifest::{Container, Place, object::guard::Guard},
};
use std::collections::BTreeMap;

/// Parts of a file or of what a command prints, each with the place of the line above its first.
pub(super) type Parts = Vec<(String, Place)>;

/// What the scripts of a pod have written: by volume and path within it, or by container and path.
pub(super) type Written = BTreeMap<String, Parts>;

/// The files as one container sees them.
pub(super) struct Disk<'d> {
    /// `None` for a script that is read by itself.
    pub(super) container: Option<&'d Container<'d>>,
    pub(super) mounted: &'d [File],
    pub(super) written: &'d mut Written,
}

impl Disk<'_> {
    /// The file at a path, or all that a pattern such as `/etc/redis/*.conf` stands for, in
    /// alphabetical order.
    pub(super) fn open(&self, path: &str) -> Option<Parts> {
        if path.contains(['*', '?']) {
            let pattern = Glob::shell(path);
            let mut paths: Vec<&str> = self
                .mounted
                .iter()
                .map(|file| file.path.as_str())
                .filter(|file| pattern.matches(file))
                .collect();
            paths.sort_unstable();
            return Some(paths.into_iter().filter_map(|path| self.file(path)).flatten().collect());
        }
        self.file(path)
    }

    fn file(&self, path: &str) -> Option<Parts> {
        if let Some(written) = self.written.get(&self.key(path)) {
            return Some(written.clone());
        }
        self.mounted
            .iter()
            .find(|file| file.path == path)
            .map(|file| vec![(file.content.clone(), file.place.clone())])
    }

    pub(super) fn write(&mut self, path: &str, parts: Parts, appends: bool) {
        let before = self.open(path).filter(|_| appends).unwrap_or_default();
        self.written.insert(self.key(path), before.into_iter().chain(parts).collect());
    }

    /// `cp SOURCE TARGET`; either may be a folder.
    pub(super) fn copy(&mut self, source: &str, target: &str, guard: &Guard) {
        let Ok(guard) = &guard.follow((source, target)) else { return };
        let name = |path: &str| path.rsplit('/').next().unwrap_or_default().to_owned();
        let folder = target.trim_end_matches('/');
        if let Some(from) = source.strip_suffix("/*").or_else(|| source.strip_suffix("/.")) {
            let all: Vec<&File> = self
                .mounted
                .iter()
                .filter(|file| {
                    file.path.strip_prefix(from).is_some_and(|rest| rest.starts_with('/'))
                })
                .collect();
            for file in all {
                self.copy(&file.path, &format!("{folder}/"), guard);
            }
            return;
        }
        let is_folder =
            target.ends_with('/') || (name(source).contains('.') && !name(target).contains('.'));
        let target =
            if is_folder { format!("{folder}/{}", name(source)) } else { target.to_owned() };
        if let Some(parts) = self
            .open(source)
            .filter(|parts| guard.spend_texts(parts.iter().map(|(text, _)| text.as_str())).is_ok())
        {
            self.write(&target, parts, false);
        }
    }

    fn key(&self, path: &str) -> String {
        let Some(container) = self.container else { return path.to_owned() };
        match mounted::volume_of(container, path) {
            Some((volume, _, within)) => format!("volume {volume}: {within}"),
            None => format!("{}: {path}", container.pointer),
        }
    }
}
