//! A version of the files in a folder of its own.

use super::request::Request;
use crate::{
    base::{root::Root, trust::Trust},
    compare::versions::{LeftOut, Repository, VersionError},
    config_file::Config,
    manifest::{compose, normal},
    scenario::{
        problem::Problem,
        selection::{Selection, home::home},
    },
};
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

/// All files of a version.
pub(super) struct Version {
    /// Where they begin.
    pub(super) top: PathBuf,
    pub(super) top_of_base: PathBuf,
    /// The base of reported paths: what the user's current folder is there, or the beginning.
    pub(super) folder: PathBuf,
    /// The same folder in the other version.
    pub(super) other: PathBuf,
    /// What it may reach when it is rendered and run.
    pub(super) trust: Trust,
    /// What comes with the program, where the folder is no checkout of it.
    pub(super) program: PathBuf,
    /// What is not there.
    pub(super) left_out: Vec<LeftOut>,
    /// The declared releases to render, at any depth.
    pub(super) selected: Vec<String>,
    /// The subjects of what cannot run.
    pub(super) untested: BTreeSet<String>,
    /// 0 before the change, 1 after it.
    pub(super) side: usize,
}

impl Version {
    pub(super) fn write(
        repository: &Repository,
        id: &str,
        side: usize,
        scratch: &Path,
        below: &Path,
        trust: &Trust,
    ) -> Result<Self, VersionError> {
        // Compose names a project after its folder, without these signs. So both copies give the
        // name that the repository gives.
        let name = compose::project_name(
            &repository.top.file_name().unwrap_or_default().to_string_lossy(),
        );
        let tops = ["~", "+"].map(|sign| scratch.join(format!("{name}{sign}")));
        let [top, other, top_of_base] = [side, 1 - side, 0].map(|side| tops[side].clone());
        let left_out = repository.write(id, &top)?;
        let folder: PathBuf = top.join(below).components().collect();
        // In this version it may not be there yet, or no longer.
        std::fs::create_dir_all(&folder)?;
        // Releases name paths from the top, which this marks.
        std::fs::create_dir_all(top.join(".git"))?;
        let trust = trust.rooted_at(&folder);
        Ok(Self {
            top,
            top_of_base,
            folder,
            other: other.join(below),
            trust,
            program: scratch.join("program"),
            left_out,
            selected: Vec::new(),
            untested: BTreeSet::new(),
            side,
        })
    }

    /// What the user asked for, with the files of this version.
    pub(super) fn what(&self, asked: &Request<'_>) -> Selection {
        let mut what = asked.what.within(&self.folder, &self.other, asked.here);
        what.charts.rendered.clone_from(&self.selected);
        Selection { trust: self.trust.clone(), ..what }
    }

    /// The file or folder with the features of a system, from this version's folder.
    pub(super) fn features_of(&self, system: &str, config: &Config) -> Result<PathBuf, Problem> {
        match config.systems.own.get(system) {
            Some(own) => Ok(own.features.clone()),
            None => Ok(home(&self.program, self.root())?.join("features").join(system)),
        }
    }

    /// A path from this version's folder, as it is from the top of the repository; `None` if it is
    /// outside.
    pub(super) fn in_repository(&self, path: &Path) -> Option<PathBuf> {
        Some(normal(&self.folder.join(path)).strip_prefix(&self.top).ok()?.to_owned())
    }

    /// A path without the folders of this run, whose names differ from run to run.
    pub(super) fn portable<'p>(&self, path: &'p Path) -> &'p Path {
        path.strip_prefix(&self.program).or_else(|_| path.strip_prefix(&self.top)).unwrap_or(path)
    }

    /// Where the paths of its manifests and its config file begin.
    pub(super) fn root(&self) -> &Root {
        self.trust.root()
    }

    /// A path as an argument of `verify`. A folder may have the name of a system.
    pub(super) fn as_path(&self, name: &str) -> String {
        if self.folder.join(name).exists() && !name.contains('/') {
            format!("./{name}")
        } else {
            name.to_owned()
        }
    }

    /// The same problem with the text of [`Self::describe`].
    pub(super) fn reworded(&self, problem: &Problem) -> Problem {
        Problem { exit: problem.exit, error: anyhow::anyhow!(self.describe(problem)) }
    }

    /// An error as a reader knows the files.
    pub(super) fn describe(&self, problem: &Problem) -> String {
        let text = format!("{:#}", problem.error);
        [&self.folder, &self.top]
            .iter()
            .fold(text, |text, folder| text.replace(&format!("{}/", folder.display()), ""))
    }
}
