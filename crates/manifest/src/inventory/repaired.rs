//! Loads a repaired copy of manifests that do not build, so that one error does not hide all
//! others.
//!
//! The files are copied to a temporary folder and repaired there; the user's files never change.
//! Afterwards every location is mapped back, so that findings point at the original files.

use super::{CandidateKind, DeploymentCandidate, DiscoveredDeployment};
use crate::{BuildRepair, Edit, LoadOptions, ManifestSet, Place, Releases, Roles, object::files};
use redis_conformance_base::{root::Under as _, text};
use std::{
    env,
    fs::{self, Permissions},
    io,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
};
use tempfile::TempDir;

/// Each repair costs a build, so their number is limited.
const MAX_REPAIRS: usize = 10;

/// How to handle a build error that has a known repair.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OnBuildError {
    /// Keep the error.
    #[default]
    Stop,
    /// Load a repaired copy. The caller must report each entry of `Releases::repaired` as an error.
    RepairCopy,
}

impl DiscoveredDeployment {
    /// Loads the deployment again from a repaired copy, if known repairs make it build. Otherwise
    /// returns it unchanged, with its error.
    pub async fn reload_from_repaired_copy(
        self,
        on_error: OnBuildError,
        options: &LoadOptions,
    ) -> Self {
        if on_error == OnBuildError::Stop || !self.has_repairable_error(options) {
            return self;
        }

        match Box::pin(load_repaired(&self.candidate, options)).await {
            Ok(Some(repaired)) if repaired.concerns_redis() => {
                Self { name: self.name, candidate: self.candidate, ..repaired }
            }
            Ok(_) => self,
            Err(error) => {
                tracing::warn!(%error, "no repaired copy of the manifests can be made");
                self
            }
        }
    }

    fn has_repairable_error(&self, options: &LoadOptions) -> bool {
        let Err(error) = &self.loaded else { return false };
        matches!(self.candidate.kind, CandidateKind::Kustomization | CandidateKind::Manifests)
            && BuildRepair::for_error(error, options.root()).is_some()
    }
}

/// Builds a copy of the candidate's files, and repairs one error after each failed build. Returns
/// `None` if that does not lead to a usable deployment.
async fn load_repaired(
    original: &DeploymentCandidate,
    options: &LoadOptions,
) -> io::Result<Option<DiscoveredDeployment>> {
    let mut copy = ScratchCopy::create(original, options)?;
    let candidate = copy.copied_candidate(original);
    let mut repairs = Vec::new();

    // The last allowed repair still needs one more build.
    while repairs.len() <= MAX_REPAIRS {
        let mut deployment = candidate.load(options).await;
        match &mut deployment.loaded {
            Ok((set, releases)) => {
                // Findings about a Helm release render it again, and by then the copy is gone.
                let has_helm_release = !releases.has_no_rendered_chart();
                // If the copy builds without any repair, it does not explain the original's error.
                let builds_without_repair = repairs.is_empty();
                if has_helm_release || builds_without_repair {
                    return Ok(None);
                }
                copy.restore_places(set, releases);
                releases.repaired = repairs;
                // The roles hold locations too, so find them again.
                deployment.roles = Roles::of(set);
                return Ok(Some(deployment));
            }
            Err(error) => {
                let Some(repair) = BuildRepair::for_error(error, options.root()) else {
                    return Ok(None);
                };
                // Map the location back before the repair is applied, because that moves lines.
                let error = copy.with_original_paths(&repair.error);
                let place = copy.original_place(&repair.place);
                let is_applied = copy.apply(&repair)?;
                if !is_applied {
                    return Ok(None);
                }
                repairs.push(BuildRepair { error, place, ..repair });
            }
        }
    }
    Ok(None)
}

/// A copy of a candidate's files in a temporary folder. `/a/b.yaml` is copied to `TEMP/a/b.yaml`.
struct ScratchCopy {
    temp_dir: TempDir,
    /// The absolute folder that the paths of the originals are relative to.
    working_dir: PathBuf,
    /// Whether the user named the originals by an absolute path.
    is_absolute: bool,
    /// One entry for each applied repair, oldest first.
    insertions: Vec<LineInsertion>,
}

/// The lines that one repair added to a copied file.
struct LineInsertion {
    file: PathBuf,
    /// The last line before the change.
    after_line: u64,
    added_lines: u64,
}

impl LineInsertion {
    /// Returns the number that a line had before the insertion. An added line maps to the last
    /// line before the change.
    fn original_line(&self, line: u64) -> u64 {
        if line <= self.after_line {
            line
        } else {
            line.saturating_sub(self.added_lines).max(self.after_line)
        }
    }
}

impl ScratchCopy {
    fn create(candidate: &DeploymentCandidate, options: &LoadOptions) -> io::Result<Self> {
        let temp_dir = tempfile::tempdir_in(env::temp_dir().canonicalize()?)?;
        // The copies contain Secrets.
        fs::set_permissions(&temp_dir, Permissions::from_mode(0o700))?;
        options.trust.record_copy(temp_dir.path());
        let copy = Self {
            temp_dir,
            working_dir: options.root().folder()?,
            is_absolute: candidate.path().is_absolute(),
            insertions: Vec::new(),
        };

        for source in &candidate.sources(options) {
            let original = source.under(options.root());
            if original.is_file() && options.trust.is_inside_repository(source) {
                let target = copy.copied_path(source);
                fs::create_dir_all(target.with_file_name(""))?;
                fs::write(target, fs::read(original)?)?;
            }
        }
        Ok(copy)
    }

    fn copied_path(&self, original: &Path) -> PathBuf {
        let absolute = files::normalize_path(&self.working_dir.join(original));
        // The first component is the leading `/`.
        self.temp_dir.path().iter().chain(absolute.iter().skip(1)).collect()
    }

    /// Returns the same candidate, with all of its paths pointing into the copy.
    fn copied_candidate(&self, original: &DeploymentCandidate) -> DeploymentCandidate {
        let mut candidate = original.clone();
        if let Some(plan) = &mut candidate.plan {
            self.redirect(&mut plan.kustomizations);
            self.redirect(&mut plan.charts);
            self.redirect(&mut plan.files);
        }
        self.redirect(&mut candidate.paths);
        self.redirect(&mut candidate.supporting_files);
        candidate
    }

    fn redirect(&self, paths: &mut [PathBuf]) {
        for path in paths {
            *path = self.copied_path(path);
        }
    }

    /// Applies a repair to the copy. Returns `false` if its edits do not fit the file, or the file
    /// is not in the copy.
    fn apply(&mut self, repair: &BuildRepair) -> io::Result<bool> {
        let file = repair.place.file.canonicalize()?;
        let old_text = text::read(&file)?;
        let Some(new_text) = Edit::apply(&old_text, &repair.edits) else { return Ok(false) };
        // A kustomization can lead out of the copy by an absolute path. The file is then one of the
        // user's own, which must not be written.
        if !file.starts_with(&self.temp_dir) {
            return Ok(false);
        }
        fs::write(&file, &new_text)?;

        let line_pairs = old_text.lines().zip(new_text.lines());
        let unchanged_lines = line_pairs.take_while(|(old, new)| old == new).count();
        let added_lines = new_text.lines().count().saturating_sub(old_text.lines().count());
        self.insertions.push(LineInsertion {
            file,
            after_line: unchanged_lines as u64,
            added_lines: added_lines as u64,
        });
        Ok(true)
    }

    /// Makes every location in what was loaded from the copy point at the original files.
    fn restore_places(&self, set: &mut ManifestSet, releases: &mut Releases) {
        for place in set.all_places_mut() {
            *place = self.original_place(place);
        }
        for untested in releases.untested.iter_mut().chain(&mut releases.left_out) {
            untested.place = self.original_place(&untested.place);
        }
    }

    /// Maps a location in the copy to the original file. Any other location is returned as it is.
    fn original_place(&self, place: &Place) -> Place {
        let Ok(below_temp_dir) = place.file.strip_prefix(&self.temp_dir) else {
            return place.clone();
        };
        let absolute = Path::new("/").join(below_temp_dir);
        let file =
            if self.is_absolute { absolute } else { files::relative(&self.working_dir, &absolute) };

        // Undo the insertions, the newest first.
        let mut line = place.line;
        for insertion in self.insertions.iter().rev() {
            if insertion.file == *place.file {
                line = insertion.original_line(line);
            }
        }
        Place { line, column: place.column, ..Place::of_file(file) }
    }

    /// Replaces the paths of copies in a message by the paths of the originals.
    fn with_original_paths(&self, message: &str) -> String {
        let copied_working_dir = format!("{}/", self.copied_path(&self.working_dir).display());
        let temp_dir = self.temp_dir.path().to_string_lossy();
        message.replace(&copied_working_dir, "").replace(&*temp_dir, "")
    }
}
