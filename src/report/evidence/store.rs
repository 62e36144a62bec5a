//! The folder of a run: checked before anything starts, locked while it runs, and old ones removed.

use super::{Clock, Evidence, EvidenceError, Excerpts, run_id, slug};
use crate::{
    base::redact::Redactor,
    verdicts::{Outcome, Qualifier, ScenarioResult},
};
use nix::{
    fcntl::{Flock, FlockArg},
    sys::statvfs::statvfs,
};
use std::{
    fs::{self, File},
    io::{self, Write as _},
    os::unix::fs::symlink,
    path::{Path, PathBuf},
};

/// Finished runs that are kept beside the present one.
const KEPT: usize = 10;
/// Free space in MiB without which a run is not begun.
const NEEDED: u64 = 32;
/// Marks a folder as a run's; it is locked while the run lives.
const LOCK: &str = ".run";
/// The link to the newest run.
const LATEST: &str = "latest";
/// How long each of the two names in a folder may be, in bytes.
const LONGEST_NAME: usize = 48;

/// Where the evidence of one run goes.
#[derive(Debug)]
pub struct Store {
    folder: PathBuf,
    clock: Clock,
    redactor: Redactor,
    warnings: Vec<String>,
    /// Held as long as the run lives, so that another run does not remove its folder.
    _lock: Flock<File>,
}

/// The space that is left where the path lies.
///
/// # Errors
/// It does not exist, or its file system does not say.
pub fn free_mebibytes(path: &Path) -> io::Result<u64> {
    let status = statvfs(path)?;
    Ok(wide(status.blocks_available()).saturating_mul(wide(status.fragment_size())) >> 20)
}

/// Systems count blocks in numbers of different length.
fn wide(number: impl Into<u64>) -> u64 {
    number.into()
}

/// Another folder for evidence, if another user has made `root` and this one cannot write there:
/// `spare`, or else a temporary one.
pub(crate) fn replacement_for(
    root: &Path,
    spare: Option<PathBuf>,
) -> Result<Option<PathBuf>, EvidenceError> {
    let try_writing =
        |folder: &Path| fs::create_dir_all(folder).and_then(|()| tempfile::tempfile_in(folder));
    let is_of_a_run = root.join(LATEST).is_symlink()
        || root.ancestors().any(|folder| folder.ends_with(".redis-conformance") && folder.exists());
    if !is_of_a_run
        || !try_writing(root).is_err_and(|error| error.kind() == io::ErrorKind::PermissionDenied)
    {
        return Ok(None);
    }
    if let Some(spare) = spare.filter(|spare| try_writing(spare).is_ok()) {
        return Ok(Some(spare));
    }
    // Within a run, `TMPDIR` is a folder that is removed at its end.
    let temporary =
        tempfile::Builder::new().prefix("redis-conformance-evidence-").tempdir_in("/tmp");
    Ok(Some(
        temporary.map_err(|cause| EvidenceError::Unwritable { path: root.into(), cause })?.keep(),
    ))
}

/// Makes the folder of a run that begins now, under a name that no other run in `root` has.
pub(crate) fn reserve_run(root: &Path, clock: Clock) -> Result<String, EvidenceError> {
    let mut number = std::process::id();
    loop {
        let id = run_id(clock.began(), number);
        let path = root.join(&id);
        fs::create_dir_all(root)
            .map_err(|cause| EvidenceError::Unwritable { path: path.clone(), cause })?;
        match fs::create_dir(&path) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => number += 1,
            made => {
                return made
                    .map(|()| id)
                    .map_err(|cause| EvidenceError::Unwritable { path, cause });
            }
        }
    }
}

/// The contents of a folder of evidence. `latest` links to the newest one with scenarios.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Contents {
    Scenarios,
    ReportOnly,
}

impl Store {
    /// Makes the run's folder below `root`, tries whether it can be written, and removes the oldest
    /// runs there.
    ///
    /// # Errors
    /// [`EvidenceError`] when the folder is read-only, its disk is full, or something else stands
    /// in the way.
    pub fn open(root: &Path, run_id: &str, clock: Clock) -> Result<Self, EvidenceError> {
        Self::open_for(Contents::Scenarios, root, run_id, clock)
    }

    pub(crate) fn open_for(
        contents: Contents,
        root: &Path,
        run_id: &str,
        clock: Clock,
    ) -> Result<Self, EvidenceError> {
        let folder = root.join(run_id);
        let unwritable = |cause| EvidenceError::Unwritable { path: folder.clone(), cause };
        fs::create_dir_all(&folder).map_err(unwritable)?;
        let free = free_mebibytes(&folder).map_err(unwritable)?;
        if free < NEEDED {
            return Err(EvidenceError::Full { path: folder, free, needed: NEEDED });
        }
        // Held while a run begins: another one would take the new folder for a finished run. Any
        // user can lock a folder.
        let beginning = File::open(root).map_err(unwritable)?;
        beginning.lock().map_err(unwritable)?;
        if !root.join(".gitignore").exists() {
            fs::write(root.join(".gitignore"), "*\n").map_err(unwritable)?;
        }
        let mut lock = File::create(folder.join(LOCK)).map_err(unwritable)?;
        lock.write_all(run_id.as_bytes()).and_then(|()| lock.sync_data()).map_err(unwritable)?;
        let lock = Flock::lock(lock, FlockArg::LockExclusiveNonblock)
            .map_err(|(_, error)| unwritable(error.into()))?;
        let mut warnings = Vec::from_iter(prune(root, run_id).map_err(unwritable)?);
        if contents == Contents::Scenarios
            && let Err(error) = point_to(root, run_id)
        {
            warnings.push(format!(
                "{} does not lead to this run: {error}; remove it",
                root.join(LATEST).display()
            ));
        }
        Ok(Self {
            folder: fs::canonicalize(&folder).map_err(unwritable)?,
            clock,
            redactor: Redactor::default(),
            warnings,
            _lock: lock,
        })
    }

    /// What could not be done about earlier runs, such as those of another user.
    pub(crate) fn warnings(&self) -> &[String] {
        &self.warnings
    }

    /// The run's folder.
    #[must_use]
    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// The run's clock.
    #[must_use]
    pub fn clock(&self) -> Clock {
        self.clock
    }

    /// The run's secrets: whatever is shown to anybody goes through it.
    #[must_use]
    pub fn redactor(&self) -> &Redactor {
        &self.redactor
    }

    /// Begins the folder of a scenario: `MCP-P5-the-pod-is-deleted-3`; a name that is taken gets
    /// another number.
    ///
    /// # Errors
    /// [`EvidenceError`] when it cannot be made.
    pub fn scenario(
        &self,
        guarantee: &str,
        scenario: &str,
        number: usize,
    ) -> Result<Evidence, EvidenceError> {
        let id = slug(guarantee, LONGEST_NAME);
        let name = slug(&scenario.to_lowercase(), LONGEST_NAME);
        // A name that begins with the guarantee need not do so twice.
        let name = name.strip_prefix(&format!("{}-", id.to_lowercase())).unwrap_or(&name);
        for number in number.. {
            let folder = self.folder.join(format!("{id}-{name}-{number}"));
            match fs::create_dir(&folder) {
                Ok(()) => return Evidence::create(&folder, self.clock, self.redactor.clone()),
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
                Err(cause) => return Err(EvidenceError::Unwritable { path: folder, cause }),
            }
        }
        Err(EvidenceError::Unwritable {
            path: self.folder.clone(),
            cause: io::Error::other("there are too many scenarios of that name"),
        })
    }
}

/// Removes the oldest finished runs; a run that lives holds its lock, a folder without a lock file
/// is not ours.
///
/// Returns a warning for the oldest one that stays.
fn prune(root: &Path, present: &str) -> io::Result<Option<String>> {
    let mut finished: Vec<PathBuf> = Vec::new();
    for entry in fs::read_dir(root)? {
        let path = entry?.path();
        let ours = path.file_name().is_some_and(|name| name != present) && !path.is_symlink();
        if ours
            && let Ok(lock) = File::open(path.join(LOCK))
            && Flock::lock(lock, FlockArg::LockExclusiveNonblock).is_ok()
        {
            finished.push(path);
        }
    }
    finished.sort();
    let surplus = finished.len().saturating_sub(KEPT);
    let mut warning = None;
    for path in &finished[..surplus] {
        // Another run may have removed it at the same time.
        if let Err(error) = fs::remove_dir_all(path)
            && error.kind() != io::ErrorKind::NotFound
        {
            warning.get_or_insert_with(|| {
                format!(
                    "the old run {} cannot be removed: {error}; remove it as its owner",
                    path.display()
                )
            });
        }
    }
    Ok(warning)
}

/// Lets `latest` point to the run, in one step.
fn point_to(root: &Path, run_id: &str) -> io::Result<()> {
    let (link, new) = (root.join(LATEST), root.join(format!(".{LATEST}-{run_id}")));
    symlink(run_id, &new)?;
    fs::rename(&new, &link).inspect_err(|_| drop(fs::remove_file(&new)))
}

fn texts_of(finding: &mut crate::verdicts::finding::Finding) -> impl Iterator<Item = &mut String> {
    let is_of_rule = finding.is_of_rule();
    let of_step = finding.title.as_mut().filter(|_| !is_of_rule);
    finding
        .evidence
        .iter_mut()
        .chain([&mut finding.text])
        .chain(of_step)
        .chain(finding.fix.as_mut().map(|fix| &mut fix.text))
}

/// Gives a finding the line that it names, and takes secrets out of both.
pub(crate) fn redact_finding(
    redactor: &Redactor,
    excerpts: &mut Excerpts,
    finding: &mut crate::verdicts::finding::Finding,
) {
    finding.excerpt = finding.place.as_ref().and_then(|place| excerpts.read(place, redactor));
    texts_of(finding).for_each(|text| *text = redactor.text(text));
}

/// Takes secrets out of what a report will show of a scenario.
pub(crate) fn redact(redactor: &Redactor, result: &mut ScenarioResult) {
    let clean = |text: &str| redactor.text(text);
    match &mut result.outcome {
        Outcome::Passed => {}
        Outcome::Failed { step, message } | Outcome::Broken { step, message } => {
            *step = clean(step);
            *message = clean(message);
        }
        Outcome::Unsupported { reason, .. } | Outcome::Skipped { reason } => {
            *reason = clean(reason);
        }
    }
    let causes = result
        .cause
        .iter_mut()
        .flat_map(|cause| std::iter::once(&mut cause.text).chain(&mut cause.last_words));
    let mut excerpts = Excerpts::default();
    for finding in &mut result.findings {
        redact_finding(redactor, &mut excerpts, finding);
    }
    for told in
        causes.chain(&mut result.notes).chain(&mut result.retried).chain(&mut result.stated_title)
    {
        *told = clean(told);
    }
    for record in &mut result.assumed {
        record.subject = clean(&record.subject);
        record.text = clean(&record.text);
    }
    for qualifier in &mut result.qualifiers {
        if let Qualifier::NotAsked { member, reason }
        | Qualifier::Assumed { phrase: member, reason } = qualifier
        {
            (*member, *reason) = (clean(member), clean(reason));
        }
    }
    let places: Vec<_> =
        result.findings().into_iter().filter_map(|finding| finding.place).collect();
    if let Some(survival) = &mut result.survival {
        let causes = survival.causes.iter_mut().map(|cause| &mut cause.text);
        let details = &mut survival.details;
        details.excerpts = places
            .iter()
            .filter_map(|place| Some((place.to_string(), excerpts.read(place, redactor)?)))
            .collect();
        let findings = details.findings.iter_mut().flat_map(texts_of);
        let others = [&mut survival.reason, &mut details.stalled, &mut details.clients]
            .into_iter()
            .flatten();
        let others = others.chain(details.purpose.iter_mut().map(|purpose| &mut purpose.evidence));
        let others = others
            .chain(details.workers.iter_mut().filter_map(|result| result.listens.reason_mut()));
        causes.chain(findings).chain(others).for_each(|text| *text = clean(text));
    }
    for text in result
        .steps
        .iter_mut()
        .map(|step| &mut step.text)
        .chain(result.step_lines.iter_mut().map(|line| &mut line.text))
    {
        *text = clean(text);
    }
    for check in &mut result.checks {
        check.saw = clean(&check.saw);
    }
    for event in result.history.iter_mut().flat_map(|history| &mut history.events) {
        event.what = clean(&event.what);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn runs_that_begin_at_the_same_time_get_a_folder_each() {
        let (root, clock) = (tempfile::tempdir().expect("a temporary folder"), Clock::start());
        let open = || {
            Store::open(root.path(), &reserve_run(root.path(), clock).expect("a name"), clock)
                .expect("opens")
        };
        let (first, second) = (open(), open());
        assert_ne!(first.folder(), second.folder());
    }

    #[test]
    fn the_oldest_finished_runs_are_removed_and_living_ones_stay() {
        let root = tempfile::tempdir().expect("a temporary folder");
        let living =
            Store::open(root.path(), "20250101-000000-0000", Clock::start()).expect("opens");
        fs::create_dir(root.path().join("00-not-a-run")).expect("made");
        for number in 1..=KEPT + 3 {
            Store::open(root.path(), &format!("20250102-000000-{number:04}"), Clock::start())
                .expect("opens");
        }
        let mut names: Vec<String> = fs::read_dir(root.path())
            .expect("read")
            .map(|entry| entry.expect("entry").file_name().to_string_lossy().into_owned())
            .collect();
        names.sort();
        assert!(living.folder().exists(), "a living run keeps its folder");
        assert!(names.contains(&"00-not-a-run".into()), "what is not a run's stays: {names:?}");
        let runs = names.iter().filter(|name| name.starts_with("20250102")).count();
        assert_eq!(runs, KEPT + 1, "{names:?}");
        let latest = fs::read_link(root.path().join(LATEST)).expect("a link");
        assert_eq!(latest, Path::new(&format!("20250102-000000-{:04}", KEPT + 3)));
    }

    #[test]
    fn runs_that_begin_at_the_same_time_share_the_folder() {
        let root = tempfile::tempdir().expect("a temporary folder");
        std::thread::scope(|scope| {
            for thread in 0..8 {
                let root = root.path();
                scope.spawn(move || {
                    for number in 0..50 {
                        Store::open(
                            root,
                            &format!("20250101-000000-{thread}{number:03}"),
                            Clock::start(),
                        )
                        .expect("opens");
                    }
                });
            }
        });
    }

    /// Runs a test in a new folder, on a thread that permissions apply to even under root.
    #[cfg(target_os = "linux")]
    fn as_ordinary_user(test: impl FnOnce(&Path) + Send) {
        std::thread::scope(|scope| {
            scope.spawn(|| {
                nix::unistd::setfsuid(65534.into());
                let folder = tempfile::tempdir().expect("a temporary folder");
                test(folder.path());
                let restored = std::process::Command::new("chmod")
                    .args(["-R", "u+rwx"])
                    .arg(folder.path())
                    .status();
                assert!(restored.expect("chmod starts").success());
            });
        });
    }

    /// Makes it as read-only as what another user owns.
    #[cfg(target_os = "linux")]
    fn give_away(path: &Path) {
        fs::set_permissions(path, std::os::unix::fs::PermissionsExt::from_mode(0o555))
            .expect("changed");
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn what_another_user_left_in_the_folder_gives_warnings() {
        as_ordinary_user(|root| {
            let open = |number: usize| {
                Store::open(root, &format!("{number:02}"), Clock::start()).expect("opens")
            };
            drop(open(0));
            ["00/.run", "00", ".gitignore"].iter().for_each(|name| give_away(&root.join(name)));
            // It can be replaced as little as another user's link in a sticky folder.
            fs::remove_file(root.join(LATEST))
                .and_then(|()| fs::create_dir(root.join(LATEST)))
                .expect("replaced");
            (1..=KEPT + 1).for_each(|number| drop(open(number)));
            let warnings = open(KEPT + 2).warnings().join("\n");
            assert!(
                warnings.contains("00 cannot be removed")
                    && warnings.contains("latest does not lead to this run"),
                "{warnings}"
            );
            assert!(!root.join("01").exists(), "the user's own runs are still removed");
        });
    }

    #[rstest::rstest]
    #[case::the_default(".redis-conformance/evidence", ".redis-conformance/evidence")]
    #[case::the_folder_above(".redis-conformance", ".redis-conformance/evidence")]
    #[case::a_named_one("out", "out")]
    #[cfg(target_os = "linux")]
    fn the_folder_of_another_user_is_replaced(#[case] made: &str, #[case] wanted: &str) {
        as_ordinary_user(|top| {
            let replacement = |spare: &Path| {
                replacement_for(&top.join(wanted), Some(spare.into())).expect("a folder")
            };
            drop(Store::open(&top.join(made), "r", Clock::start()).expect("opens"));
            give_away(&top.join(made));
            assert_eq!(replacement(&top.join("cache")), Some(top.join("cache")));
            give_away(&top.join("cache"));
            let temporary = replacement(&top.join("cache")).expect("a replacement");
            assert!(!temporary.starts_with(top) && fs::remove_dir(temporary).is_ok());
        });
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn a_writable_folder_and_one_that_no_run_made_are_not_replaced() {
        as_ordinary_user(|top| {
            let own = top.join(".redis-conformance/evidence");
            drop(Store::open(&own, "r", Clock::start()).expect("opens"));
            give_away(top);
            for root in [own, top.join("out")] {
                assert_eq!(replacement_for(&root, None).expect("an answer"), None);
            }
        });
    }

    #[test]
    fn a_file_in_the_way_is_named_with_the_remedy() {
        let root = tempfile::tempdir().expect("a temporary folder");
        let file = root.path().join("evidence");
        fs::write(&file, "").expect("written");
        let error =
            Store::open(&file, "r", Clock::start()).expect_err("a file is no folder").to_string();
        assert!(error.contains("evidence/r") && error.contains("--evidence DIR"), "{error}");
    }

    #[test]
    fn a_read_only_folder_is_an_error_before_anything_starts() {
        // Not even root can create a folder there.
        let opened = Store::open(Path::new("/proc"), "r", Clock::start());
        assert!(matches!(opened, Err(EvidenceError::Unwritable { .. })), "{opened:?}");
    }

    #[tokio::test]
    async fn scenarios_of_one_name_have_folders_of_their_own() {
        let root = tempfile::tempdir().expect("a temporary folder");
        let store = Store::open(root.path(), "r", Clock::start()).expect("opens");
        let names: Vec<String> = ["mcp-p5-the-pod-dies", "the pod dies", "the pod dies"]
            .iter()
            .map(|name| {
                store
                    .scenario("MCP-P5", name, 1)
                    .expect("begins")
                    .folder()
                    .file_name()
                    .expect("a name")
                    .to_string_lossy()
                    .into_owned()
            })
            .collect();
        assert_eq!(
            names,
            ["MCP-P5-the-pod-dies-1", "MCP-P5-the-pod-dies-2", "MCP-P5-the-pod-dies-3"]
        );
    }

    #[test]
    fn findings_and_retries_are_redacted() {
        use crate::verdicts::{
            Verdict,
            finding::{Fix, Severity},
            survival::{Event, Fate, Survival},
        };
        let secret = "hunter22";
        let mut survival =
            Survival::sample(Event::Failover, Fate::Loses, None).with("a", Severity::Error, secret);
        survival.details.stalled = Some(secret.into());
        survival.details.findings[0].evidence.push(secret.into());
        survival.details.findings[0].fix = Some(Fix::advice(secret.into(), true));
        let mut result = ScenarioResult {
            retried: Some(secret.into()),
            ..Verdict::of_events([survival]).scenarios.remove(0)
        };
        let redactor = Redactor::default();
        redactor.secret(secret.as_bytes());
        redact(&redactor, &mut result);
        assert!(!format!("{result:?}").contains(secret), "{result:?}");
    }
}
