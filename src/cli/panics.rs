//! Handles panics. A panic in our crates is a bug: it is written to a file with its backtrace, and
//! the program exits with 70.

use super::output::print_error;
use redis_conformance_base::redact::REDACTED;
use redis_conformance_scenario::steps::own::{record_panic, rust_steps};
use std::{
    backtrace::Backtrace,
    cell::Cell,
    env, fs,
    panic::{self, AssertUnwindSafe, PanicHookInfo},
    path::PathBuf,
    process,
    sync::{
        Mutex, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
};

/// Where a backtrace goes: the run's evidence once there is one.
static BACKTRACE_FOLDER: Mutex<Option<PathBuf>> = Mutex::new(None);

/// Whether there was a panic, even if it was caught.
static HAS_PANICKED: AtomicBool = AtomicBool::new(false);

thread_local! {
    /// Whether this thread runs only our code, and none of the user's steps.
    static IS_CLAIMED: Cell<bool> = const { Cell::new(false) };
}

/// From now on a panic on this thread is our bug, also within a library.
pub(super) fn claim_thread() {
    IS_CLAIMED.set(true);
}

/// Whether the file of a location is of one of our crates.
fn is_our_source(file: &str) -> bool {
    file!().strip_suffix("src/cli/panics.rs").is_some_and(|package| is_in_package(file, package))
}

/// Whether the file is of the root package in this folder, or of its crates. Those are below it in
/// a checkout, and beside it if they come from a registry.
fn is_in_package(file: &str, package: &str) -> bool {
    let is_below = |folder| file.starts_with(&format!("{package}{folder}"));
    let registry = package.trim_end_matches('/').rsplit_once('/').map(|(parent, _)| parent);
    let is_beside = registry
        .is_some_and(|registry| file.starts_with(&format!("{registry}/redis-conformance-")));
    is_below("src/") || is_below("crates/") || is_beside
}

/// Whether a panic on this thread and in this file is our bug, even in a test program that also has
/// the user's own steps.
fn is_ours(file: &str) -> bool {
    is_our_source(file) || IS_CLAIMED.get()
}

/// Whether there was a panic in any thread.
pub(super) fn has_panicked() -> bool {
    HAS_PANICKED.load(Ordering::Relaxed)
}

/// Sets the folder to which backtraces are written.
pub(super) fn set_backtrace_folder(folder: PathBuf) {
    *BACKTRACE_FOLDER.lock().unwrap_or_else(PoisonError::into_inner) = Some(folder);
}

/// Runs `work`. Returns `None` if it panicked; the panic has then been reported.
pub(super) fn caught<T>(work: impl FnOnce() -> T) -> Option<T> {
    claim_thread();
    panic::set_hook(Box::new(report));
    let result = panic::catch_unwind(AssertUnwindSafe(work)).ok();
    drop(panic::take_hook());
    result
}

fn report(panic: &PanicHookInfo<'_>) {
    let location = panic.location().map_or_default(ToString::to_string);
    let has_user_steps = rust_steps().iter().any(|step| !is_our_source(step.location.file()));
    if has_user_steps && !is_ours(&location) {
        // The panic's message may hold a password, so it goes into the report and is not printed.
        record_panic(panic);
        return print_error(&format!("your code panicked at {location}"));
    }

    HAS_PANICKED.store(true, Ordering::Relaxed);
    let message = panic.payload_as_str().unwrap_or("a panic without words");
    let arguments =
        without_values(env::args_os().map(|argument| argument.to_string_lossy().into_owned()));
    let text = format!(
        "redis-conformance {}\nat {location}\n{message}\narguments: {arguments:?}\n\n{}\n",
        redis_conformance_base::build::version(),
        Backtrace::force_capture()
    );

    let folder = BACKTRACE_FOLDER
        .lock()
        .unwrap_or_else(PoisonError::into_inner)
        .clone()
        .unwrap_or_else(env::temp_dir);
    let path = folder.join(format!("redis-conformance-panic-{}.txt", process::id()));

    print_error(&format!("bug: {message} (at {location})"));
    match fs::write(&path, &text) {
        Ok(()) => print_error(&format!(
            "this is a bug in redis-conformance; please report it and attach {}",
            path.display()
        )),
        Err(error) => {
            print_error(&format!(
                "this is a bug in redis-conformance; please report it with the following text \
                 ({error}):\n{text}"
            ));
        }
    }
}

/// The arguments without the values of `--set`. Users attach the file to public bug reports.
fn without_values(arguments: impl Iterator<Item = String>) -> Vec<String> {
    let mut shown = Vec::new();
    let mut follows_flag = false;
    for argument in arguments {
        let is_value = follows_flag || argument.starts_with("--set=");
        follows_flag = argument == "--set";
        shown.push(if is_value { REDACTED.to_owned() } else { argument });
    }
    shown
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_values_of_charts_are_left_out() {
        let arguments = ["verify", "--set", "login=a", "--set=login=b", "chart"].map(String::from);
        assert_eq!(
            without_values(arguments.into_iter()),
            ["verify", "--set", REDACTED, REDACTED, "chart"]
        );
    }

    #[test]
    fn a_panic_is_ours_by_its_location_or_on_a_thread_of_ours() {
        let ask = || [file!(), "tests/redis.rs", "/shop/src/lib.rs"].map(is_ours);
        let thread = std::thread::spawn(move || {
            let before = ask();
            claim_thread();
            (before, ask())
        });
        assert_eq!(thread.join().expect("no panic"), ([true, false, false], [true; 3]));
    }

    #[rstest::rstest]
    #[case::checkout("", "crates/rules/src/lib.rs", true)]
    #[case::git("/git/abc/", "/git/abc/crates/rules/src/lib.rs", true)]
    #[case::registry(
        "/r/redis-conformance-1.0.0/",
        "/r/redis-conformance-rules-1.0.0/src/lib.rs",
        true
    )]
    #[case::library("/r/redis-conformance-1.0.0/", "/r/redis-1.0.0/src/lib.rs", false)]
    #[case::own_crate_of_a_team("/git/abc/", "crates/shop/src/lib.rs", false)]
    fn each_of_our_crates_is_our_source(
        #[case] package: &str,
        #[case] file: &str,
        #[case] expected: bool,
    ) {
        assert_eq!(is_in_package(file, package), expected);
    }

    #[test]
    fn a_panic_is_written_down() {
        let folder = tempfile::tempdir().expect("a temporary folder");
        set_backtrace_folder(folder.path().to_path_buf());
        assert_eq!(caught(|| 1), Some(1));
        assert_eq!(caught(|| -> u8 { panic!("the sky fell") }), None);
        let path = folder.path().join(format!("redis-conformance-panic-{}.txt", process::id()));
        let text = fs::read_to_string(path).expect("written");
        assert!(text.contains("the sky fell") && text.contains("panics.rs"), "{text}");
    }
}
