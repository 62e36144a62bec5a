//! Groups the plain manifests of a tree into candidates.

use super::{Candidate, Kind, rendered::Rendered};
use crate::{
    base::{products::mentions_redis, root::Under as _},
    manifest::{
        Index, LoadOptions, ManifestError, ManifestSet, Object, ObjectKey, Roles, Workload,
        object::files,
        redis::{concern::is_about_redis, untested},
        render::{
            plan::{Plan, hints_at_redis},
            sources::declared,
        },
    },
};
use std::{
    cell::{LazyCell, OnceCell},
    collections::{BTreeSet, HashMap},
    ffi::OsStr,
    fs,
    path::{Path, PathBuf},
    sync::OnceLock,
};

/// Words in the paths of files that are not applied with the others.
const EXAMPLES: [&str; 9] =
    ["example", "examples", "sample", "samples", "docs", "test", "tests", "e2e", "fixtures"];

/// What a file does for a deployment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Holds {
    /// Objects that a Redis may need.
    Other,
    /// Replicas or Sentinels, which belong to a master.
    Followers,
    Releases,
    /// A Redis, or what may be one.
    Redis,
}

pub(super) struct File {
    pub(super) path: PathBuf,
    /// The objects as they are written, or the text and why it has none.
    read: Result<ManifestSet, (String, String)>,
    /// Found when it is needed: most files of a folder that is one deployment are never asked.
    part: OnceLock<Part>,
    options: LoadOptions,
}

/// What a file has and lacks.
struct Part {
    holds: Holds,
    /// The objects that its Redis needs and it does not have.
    missing: BTreeSet<ObjectKey>,
}

impl Part {
    fn known(holds: Holds) -> OnceLock<Self> {
        Self { holds, missing: BTreeSet::new() }.into()
    }
}

impl File {
    /// `None` for a file that is no manifest.
    pub(super) fn of(
        path: &Path,
        text: Result<String, ManifestError>,
        options: &LoadOptions,
    ) -> Option<Self> {
        let mut set = ManifestSet::default();
        let (text, error) = match text {
            Ok(text)
                if !["kind", "Kind", "apiVersion"].iter().any(|word| text.contains(word))
                    && !is_about_redis(path, &text) =>
            {
                return None;
            }
            Ok(text) => {
                let error = set.read_in(&text, &files::normal(path)).err();
                (text, error)
            }
            Err(error @ ManifestError::NotText { .. }) => (
                String::from_utf8_lossy(&fs::read(path.under(options.root())).unwrap_or_default())
                    .into_owned(),
                Some(error),
            ),
            Err(error) => (String::new(), Some(error)),
        };
        let mut file = Self {
            path: path.to_owned(),
            read: Ok(set),
            part: OnceLock::new(),
            options: options.clone(),
        };
        if let Some(error) = error {
            // What may not be read may be anything.
            let is_unknown = matches!(error, ManifestError::Unreadable { .. });
            let is_named = text.is_empty()
                && mentions_redis(&path.file_name().unwrap_or_default().to_string_lossy());
            file.part = Part::known(if is_unknown || is_named || is_about_redis(path, &text) {
                Holds::Redis
            } else {
                Holds::Other
            });
            file.read = Err((text, error.to_string()));
        } else if !hints_at_redis(&text) {
            file.part = Part::known(Holds::Other);
        }
        Some(file)
    }

    pub(super) fn of_helmfile(path: &Path, options: &LoadOptions) -> Self {
        Self {
            path: path.to_owned(),
            read: Ok(ManifestSet::default()),
            part: Part::known(Holds::Releases),
            options: options.clone(),
        }
    }

    fn part(&self) -> &Part {
        self.part.get_or_init(|| self.classify())
    }

    fn classify(&self) -> Part {
        let mut set = together([self]);
        let has_operator =
            self.read.iter().any(|written| !untested::of_operators(written).is_empty());
        set.settle();
        let index = Index::of(&set);
        let roles = Roles::of_index(&index);
        let holds = match () {
            () if has_operator || roles.redis.iter().any(|redis| !redis.replicates) => Holds::Redis,
            () if !untested::unknown_servers(&index, &roles).is_empty() => Holds::Redis,
            () if roles.servers().next().is_some() => Holds::Followers,
            () if !declared(&set.objects, &[], &self.options).is_empty() => Holds::Releases,
            () => Holds::Other,
        };
        Part {
            holds,
            missing: if matches!(holds, Holds::Redis | Holds::Followers) {
                index.missing(&roles)
            } else {
                BTreeSet::new()
            },
        }
    }

    /// Whether its workloads are only parts: they lack the selector, and also their pods' labels or
    /// all images.
    pub(super) fn is_patch(&self) -> bool {
        let is_partial = |workload: Workload<'_>| {
            let lacks_labels =
                workload.object.api_version() == "apps/v1" && workload.labels().is_empty();
            workload.object.at("/spec/selector").is_none()
                && (lacks_labels || workload.containers().all(|one| one.json["image"].is_null()))
        };
        self.read.iter().any(|set| {
            set.workloads().next().is_some()
                && set.workloads().all(is_partial)
                && untested::of_operators(set).is_empty()
        })
    }

    pub(super) fn has_redis(&self) -> bool {
        matches!(self.part().holds, Holds::Redis | Holds::Followers)
    }

    /// Whether it only adds objects to the deployment of another file.
    pub(super) fn is_bystander(&self) -> bool {
        self.part().holds == Holds::Other
    }

    pub(super) fn into_parsed(self) -> Option<(PathBuf, ManifestSet)> {
        Some((self.path, self.read.ok()?))
    }

    fn keys(&self) -> impl Iterator<Item = ObjectKey> {
        let objects = self
            .read
            .iter()
            .flat_map(|set| &set.objects)
            .filter(|object| object.kind() != "Namespace");
        objects.map(Object::key).map(|key| ObjectKey {
            namespace: if key.namespace.is_empty() { "default".into() } else { key.namespace },
            ..key
        })
    }
}

/// Copies of their objects, without the locations of the fields.
fn together<'f>(files: impl IntoIterator<Item = &'f File>) -> ManifestSet {
    let objects = files.into_iter().flat_map(|file| &file.read).flat_map(|set| &set.objects);
    let objects = objects.map(|object| Object::made(object.json.clone(), object.place.clone()));
    ManifestSet { objects: objects.collect(), remarks: Vec::new() }
}

pub(crate) fn is_example(top: &Path, file: &Path) -> bool {
    let below = file.strip_prefix(top).unwrap_or(file).to_string_lossy().to_lowercase();
    below.split(['/', '.', '-', '_']).any(|word| EXAMPLES.contains(&word))
}

/// Takes out the broken files that define nothing that a Redis needs, and returns why each cannot
/// be read.
pub(super) fn remove_unrelated(files: &mut Vec<File>) -> Vec<String> {
    if !files.iter().any(|file| file.read.is_err() && file.is_bystander()) {
        return Vec::new();
    }
    let needed: BTreeSet<(String, String)> = files::on_all_cores(files, File::part)
        .into_iter()
        .flat_map(|part| &part.missing)
        .map(|key| (key.kind.clone(), key.name.clone()))
        .collect();
    let is_needed = |text: &str| {
        let has =
            |line: String| text.lines().any(|own| own.replace(['"', '\''], "").contains(&line));
        needed
            .iter()
            .any(|(kind, name)| has(format!("kind: {kind}")) && has(format!("name: {name}")))
    };
    let is_unrelated = |file: &mut File| {
        file.is_bystander() && file.read.as_ref().is_err_and(|(text, _)| !is_needed(text))
    };
    files
        .extract_if(.., is_unrelated)
        .filter_map(|file| file.read.err())
        .map(|(_, reason)| reason)
        .collect()
}

/// Whether one file or subfolder has every Redis and release.
pub(super) fn is_in_one_part(top: &Path, files: &[File]) -> bool {
    let parts = files
        .iter()
        .filter(|file| !file.is_bystander())
        .filter_map(|file| file.path.strip_prefix(top).ok()?.iter().next());
    parts.collect::<BTreeSet<_>>().len() == 1
}

/// The candidates among files that are sorted by their paths.
pub(super) fn candidates(
    top: &Path,
    files: &[File],
    rendered: &Rendered<'_>,
    is_whole: bool,
) -> Vec<Candidate> {
    let mut grouping = Grouping {
        top,
        rendered,
        is_whole,
        all: files,
        owners: OnceCell::new(),
        found: Vec::new(),
    };
    grouping.folder(top, files);
    grouping.found
}

struct Grouping<'a> {
    top: &'a Path,
    rendered: &'a Rendered<'a>,
    is_whole: bool,
    all: &'a [File],
    owners: OnceCell<HashMap<ObjectKey, Vec<&'a File>>>,
    found: Vec<Candidate>,
}

impl<'a> Grouping<'a> {
    /// The files without a Redis that define an object.
    fn owners(&self, key: &ObjectKey) -> &[&'a File] {
        let owners = self.owners.get_or_init(|| {
            let mut owners = HashMap::<_, Vec<_>>::new();
            for file in self.all.iter().filter(|file| file.is_bystander()) {
                file.keys().for_each(|key| owners.entry(key).or_default().push(file));
            }
            owners
        });
        owners.get(key).map_or(&[], Vec::as_slice)
    }

    /// Makes one candidate of a folder if its files belong together, and otherwise looks at its
    /// parts.
    fn folder(&mut self, folder: &Path, files: &'a [File]) {
        if files.iter().all(File::is_bystander) {
            return;
        }
        let part_of = |file: &File| {
            file.path
                .strip_prefix(folder)
                .ok()
                .and_then(|below| below.iter().next())
                .map(|name| folder.join(name))
        };
        let (direct, below): (Vec<&[File]>, Vec<&[File]>) = files
            .chunk_by(|one, other| part_of(one) == part_of(other))
            .partition(|part| part[0].path.parent() == Some(folder));
        let direct: Vec<&File> = direct.into_iter().flatten().collect();
        let leads = |file: &File| matches!(file.part().holds, Holds::Redis | Holds::Releases);
        let is_one = match folder == self.top {
            true => self.is_whole,
            // The only part with any files is named instead.
            false if direct.is_empty() && below.len() == 1 => false,
            false => {
                direct.iter().any(|file| leads(file))
                    || below.iter().filter(|part| part.iter().any(leads)).count() <= 1
            }
        };
        let is_hidden = |name: &OsStr| name.to_string_lossy().starts_with('.');
        let has_hidden = files
            .iter()
            .filter_map(|file| file.path.parent()?.strip_prefix(folder).ok())
            .any(|below| below.iter().any(is_hidden));
        // An example is no part of what lies beside it.
        let has_redis_in_examples =
            files.iter().any(|file| is_example(folder, &file.path) && !file.is_bystander());
        let applied: Vec<&File> = files
            .iter()
            .filter(|file| {
                has_redis_in_examples
                    || file.path.parent() == Some(folder)
                    || !is_example(folder, &file.path)
            })
            .collect();
        if is_one && !has_hidden && self.rendered.is_plain(folder) && !collide(&applied) {
            return self.add(folder, &applied, &[]);
        }
        if folder == self.top {
            files::on_all_cores(files, File::part);
        }
        self.files(&direct);
        for part in below {
            self.folder(&part_of(&part[0]).unwrap_or_default(), part);
        }
    }

    /// Makes a candidate of each file with a Redis or a release, with what it needs of the files
    /// beside it.
    fn files(&mut self, files: &[&'a File]) {
        let (leading, mut others): (Vec<&File>, Vec<&File>) = files
            .iter()
            .partition(|file| matches!(file.part().holds, Holds::Redis | Holds::Releases));
        let has_master =
            leading.iter().any(|file| file.part().holds == Holds::Redis && file.read.is_ok());
        let is_alone = |file: &mut &File| {
            file.part().holds == Holds::Followers
                && (!has_master || leading.iter().any(|master| collide(&[master, file])))
        };
        let alone: Vec<&File> = others.extract_if(.., is_alone).collect();
        let mut taken: BTreeSet<&Path> = BTreeSet::new();
        for file in leading.iter().chain(&alone) {
            if !taken.insert(&file.path) {
                continue;
            }
            let mut keys: BTreeSet<ObjectKey> = file.keys().collect();
            let mut is_new = |other: &&File| {
                other.keys().all(|key| !keys.contains(&key)) && {
                    keys.extend(other.keys());
                    true
                }
            };
            let followers = alone.iter().filter(|other| {
                file.part().holds == Holds::Followers && !taken.contains(other.path.as_path())
            });
            let beside: Vec<&File> = followers
                .chain(&others)
                .copied()
                .filter(|other| file.has_redis() && is_new(other))
                .collect();
            let needed = needed(file, beside);
            taken.extend(needed.iter().map(|other| other.path.as_path()));
            self.add(&file.path, &[file], &needed);
        }
        for file in
            others.iter().filter(|file| file.has_redis() && !taken.contains(file.path.as_path()))
        {
            self.add(&file.path, &[file], &[]);
        }
    }

    fn add(&mut self, path: &Path, own: &[&File], beside: &[&File]) {
        // Only a file that is not among them can add an object.
        let files = || own.iter().chain(beside).filter(|_| own.len() < self.all.len());
        let defined: BTreeSet<ObjectKey> = files().flat_map(|file| file.keys()).collect();
        let missing =
            files().flat_map(|file| &file.part().missing).filter(|key| !defined.contains(key));
        let shared = |file: &File| {
            file.path.iter().zip(path).take_while(|(one, other)| one == other).count()
        };
        let nearest = |key| {
            let owners =
                self.owners(key).iter().copied().filter(|file| !is_example(self.top, &file.path));
            let owners: Vec<&File> =
                owners.filter(|file| file.keys().all(|key| !defined.contains(&key))).collect();
            let most = owners.iter().map(|file| shared(file)).max();
            owners.into_iter().filter(|file| Some(shared(file)) == most).collect::<Vec<_>>()
        };
        let owners: Vec<Vec<&File>> = missing.map(nearest).collect();
        // Each environment may have its own version of an object. Its file then names the
        // candidate.
        let alternatives = owners.iter().find(|owners| owners.len() > 1);
        for chosen in alternatives
            .map_or_else(|| vec![None], |files| files.iter().copied().map(Some).collect())
        {
            let is_beside_it = |file: &&&File| {
                chosen.is_some_and(|chosen| chosen.path.parent() == file.path.parent())
            };
            let is_it = |file: &&&File| chosen.is_some_and(|chosen| chosen.path == file.path);
            let picked = owners.iter().filter_map(|owners| {
                owners.iter().find(is_it).or(owners.iter().find(is_beside_it)).or(owners.first())
            });
            let mut with: BTreeSet<PathBuf> =
                beside.iter().chain(picked).map(|file| file.path.clone()).collect();
            let plan = Plan {
                files: own
                    .iter()
                    .map(|file| file.path.clone())
                    .chain(with.iter().cloned())
                    .collect(),
                ..Plan::default()
            };
            if let Some(chosen) = chosen {
                with.remove(&chosen.path);
                with.insert(path.to_owned());
            }
            let candidate =
                Candidate::of(Kind::Manifests, chosen.map_or(path, |chosen| &chosen.path));
            self.found.push(Candidate {
                with: with.into_iter().collect(),
                plan: Some(plan),
                ..candidate
            });
        }
    }
}

/// Those of the files that have an object which the Redis of `file` needs.
fn needed<'f>(file: &File, beside: Vec<&'f File>) -> Vec<&'f File> {
    let mut set = together(beside.iter().copied().chain([file]));
    set.settle();
    let index = Index::of(&set);
    let roles = Roles::of_index(&index);
    let used = index.relevant(&roles).filter(|_| roles.servers().next().is_some());
    let used: BTreeSet<&Path> = used.map(|object| object.place.file.as_path()).collect();
    beside.into_iter().filter(|other| used.contains(files::normal(&other.path).as_path())).collect()
}

/// Whether the files are alternatives: two of them define the same Redis or release, or two folders
/// the same object of one.
fn collide(files: &[&File]) -> bool {
    let needed = LazyCell::new(|| {
        files.iter().flat_map(|file| &file.part().missing).collect::<BTreeSet<_>>()
    });
    let mut owners: HashMap<ObjectKey, &File> = HashMap::new();
    files.iter().any(|file| {
        file.keys().any(|key| {
            let Some(&first) = owners.get(&key) else {
                owners.insert(key, file);
                return false;
            };
            let is_config = ["ConfigMap", "Secret", "Service", "PersistentVolumeClaim"]
                .contains(&key.kind.as_str());
            let leading = [first, file].iter().filter(|file| !file.is_bystander()).count();
            let is_apart = first.path.parent() != file.path.parent();
            first.path != file.path
                && (leading == 2 && !is_config
                    || is_apart && (leading > 0 || needed.contains(&key)))
        })
    })
}
