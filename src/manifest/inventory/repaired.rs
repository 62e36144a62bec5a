//! Loads a repaired copy of manifests that do not build, so that one error does not hide all
//! others. It changes none of the user's files.

use super::{Candidate, Deployment, Kind};
use crate::{
    base::root::Under as _,
    manifest::{BuildRepair, Edit, LoadOptions, Place, Roles, object::files},
};
use std::{
    env, fs, io,
    path::{Path, PathBuf},
};
use tempfile::TempDir;

/// Each repair costs a build.
const MOST_REPAIRS: usize = 10;

/// What is done about a build error whose repair is known.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum OnBuildError {
    #[default]
    Stop,
    /// The caller must report each entry of `Releases::repaired` as an error.
    RepairCopy,
}

impl Deployment {
    /// The deployment from a copy, with the places of the originals, if known repairs make it
    /// build. Otherwise it keeps its error.
    pub(crate) async fn repaired(self, on_error: OnBuildError, options: &LoadOptions) -> Self {
        let is_known = || {
            self.loaded
                .as_ref()
                .is_err_and(|error| BuildRepair::of(error, options.root()).is_some())
        };
        if on_error == OnBuildError::Stop
            || !matches!(self.candidate.kind, Kind::Kustomization | Kind::Manifests)
            || !is_known()
        {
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
}

async fn load_repaired(
    original: &Candidate,
    options: &LoadOptions,
) -> io::Result<Option<Deployment>> {
    let (mut copy, mut repairs) = (Scratch::of(original, options)?, Vec::new());
    let candidate = copy.candidate(original);
    while repairs.len() <= MOST_REPAIRS {
        let mut deployment = candidate.load(options).await;
        match &mut deployment.loaded {
            // Findings about a Helm release render it again, when the copy is gone.
            Ok((set, releases)) if releases.is_empty() && !repairs.is_empty() => {
                let of_objects = set
                    .objects
                    .iter_mut()
                    .flat_map(|object| object.places.values_mut().chain([&mut object.place]));
                let untested = releases
                    .untested
                    .iter_mut()
                    .chain(&mut releases.left_out)
                    .map(|untested| &mut untested.place);
                for place in
                    of_objects.chain(untested).chain(set.remarks.iter_mut().map(|(place, _)| place))
                {
                    *place = copy.original_place(place);
                }
                releases.repaired = repairs;
                deployment.roles = Roles::of(set);
                return Ok(Some(deployment));
            }
            Ok(_) => break,
            Err(error) => {
                let Some(repair) = BuildRepair::of(error, options.root()) else { break };
                let (error, place) =
                    (copy.original_text(&repair.error), copy.original_place(&repair.place));
                if !copy.apply(&repair)? {
                    break;
                }
                repairs.push(BuildRepair { error, place, ..repair });
            }
        }
    }
    Ok(None)
}

/// Copies of files, under their absolute paths in a temporary folder.
struct Scratch {
    root: TempDir,
    here: PathBuf,
    /// The user named the originals by an absolute path.
    is_absolute: bool,
    /// For each repair its file, the last line before the change, and the number of new lines.
    insertions: Vec<(PathBuf, u64, u64)>,
}

impl Scratch {
    fn of(candidate: &Candidate, options: &LoadOptions) -> io::Result<Self> {
        let root = tempfile::tempdir_in(env::temp_dir().canonicalize()?)?;
        // The copies hold Secrets.
        fs::set_permissions(&root, std::os::unix::fs::PermissionsExt::from_mode(0o700))?;
        let copy = Self {
            root,
            here: options.root().folder()?,
            is_absolute: candidate.path().is_absolute(),
            insertions: Vec::new(),
        };
        for file in candidate
            .sources(options)
            .iter()
            .filter(|path| path.under(options.root()).is_file() && options.trust.is_inside(path))
        {
            fs::create_dir_all(copy.path(file).with_file_name(""))?;
            fs::write(copy.path(file), fs::read(file.under(options.root()))?)?;
        }
        Ok(copy)
    }

    fn path(&self, original: &Path) -> PathBuf {
        self.root
            .path()
            .iter()
            .chain(files::normal(&self.here.join(original)).iter().skip(1))
            .collect()
    }

    fn candidate(&self, original: &Candidate) -> Candidate {
        let mut copy = original.clone();
        let planned = copy
            .plan
            .iter_mut()
            .flat_map(|plan| [&mut plan.kustomizations, &mut plan.charts, &mut plan.files])
            .flatten();
        planned
            .chain(&mut copy.paths)
            .chain(&mut copy.with)
            .for_each(|path| *path = self.path(path));
        copy
    }

    /// Whether the edits fit. A kustomization can lead out of the copy by an absolute path.
    fn apply(&mut self, repair: &BuildRepair) -> io::Result<bool> {
        let file = repair.place.file.canonicalize()?;
        let old = fs::read_to_string(&file)?;
        let Some(new) = Edit::apply(&old, &repair.edits).filter(|_| file.starts_with(&self.root))
        else {
            return Ok(false);
        };
        fs::write(&file, &new)?;
        let same = old.lines().zip(new.lines()).take_while(|(old, new)| old == new).count();
        self.insertions.push((
            file,
            same as u64,
            new.lines().count().saturating_sub(old.lines().count()) as u64,
        ));
        Ok(true)
    }

    fn original_place(&self, place: &Place) -> Place {
        let Ok(file) = place.file.strip_prefix(&self.root).map(|rest| Path::new("/").join(rest))
        else {
            return place.clone();
        };
        let insertions = self.insertions.iter().rev().filter(|(file, ..)| *file == *place.file);
        let line = insertions.fold(place.line, |line, (_, after, added)| {
            line.saturating_sub(*added).max(line.min(*after))
        });
        Place {
            line,
            column: place.column,
            ..Place::of_file(if self.is_absolute {
                file
            } else {
                files::relative(&self.here, &file)
            })
        }
    }

    fn original_text(&self, text: &str) -> String {
        text.replace(&format!("{}/", self.path(&self.here).display()), "")
            .replace(&*self.root.path().to_string_lossy(), "")
    }
}
