//! A change runs no program of its own outside a pod, and reads no file or variable of this
//! machine.

use super::{CLAIM, Files, between, command, history, quick};
use crate::trace::Trace;
use redis_conformance_testing::{Finish as _, Finished};
use rstest::rstest;
use std::fs;
use tempfile::TempDir;

const MARKER: &str = "marker-of-this-machine";
const REMEDY: &str = "--trust-change";

/// A folder outside the repository.
struct Outside(TempDir);

impl Outside {
    fn new() -> Self {
        let folder = tempfile::tempdir().expect("a folder");
        let manifests = CLAIM.replace("--appendonly", &format!("--{MARKER}"));
        for (name, text) in [
            ("r.conf", format!("{MARKER} 1\n")),
            ("env", format!("WORD={MARKER}\n")),
            ("r.yaml", manifests),
            ("kustomization.yaml", "resources: [r.yaml]".into()),
        ] {
            fs::write(folder.path().join(name), text).expect("written");
        }
        Self(folder)
    }

    /// Puts its path in the place of `OUTSIDE`.
    fn fill(&self, text: &str) -> String {
        text.replace("OUTSIDE", &self.0.path().display().to_string())
    }

    fn trace(&self) -> Option<String> {
        fs::read_to_string(self.0.path().join("trace")).ok()
    }
}

fn with_a_variable(before: Files<'_>, after: Files<'_>, arguments: &[&str]) -> Finished {
    let shop = history(before, after);
    let cache = tempfile::tempdir().expect("a folder");
    command(shop.path(), arguments)
        .env("WORD_OF_CI", MARKER)
        .env("XDG_CACHE_HOME", cache.path())
        .finish()
}

#[rstest]
#[case::not_at_all(&[], 4, REMEDY)]
#[case::if_it_is_trusted(&[REMEDY], 0, "nothing got worse")]
fn a_program_that_the_change_adds_runs(
    #[case] arguments: &[&str],
    #[case] exit: i32,
    #[case] words: &str,
) {
    let outside = Outside::new();
    let program = outside.fill("#!/bin/sh\necho ran >OUTSIDE/trace\nexec redis-server \"$@\"\n");
    let changed = CLAIM.replace("'yes'", "'yes', --maxmemory, 9mb");
    let after = [
        ("bin/redis-server", &*program),
        ("redis-conformance.yaml", "images: {unused: bin/redis-server}\n"),
        ("a/r.yaml", &changed),
    ];
    between(&[("a/r.yaml", CLAIM)], &after, arguments).is(exit, &[words]);
    assert_eq!(outside.trace().is_some(), exit == 0);
}

#[test]
fn a_verdict_is_not_used_for_another_program_at_the_same_path() {
    let cache = tempfile::tempdir().expect("a folder");
    let changed = CLAIM.replace("'yes'", "'yes', --maxmemory, 9mb");
    for outside in [Outside::new(), Outside::new()] {
        let program =
            outside.fill("#!/bin/sh\necho ran >OUTSIDE/trace\nexec redis-server \"$@\"\n");
        let config = "images: {unused: bin/redis-server}\n";
        let after = [
            ("bin/redis-server", &*program),
            ("redis-conformance.yaml", config),
            ("a/r.yaml", &changed),
        ];
        let shop = history(&[("a/r.yaml", CLAIM)], &after);

        command(shop.path(), &quick(&[REMEDY]))
            .env("XDG_CACHE_HOME", cache.path())
            .finish()
            .is(0, &["nothing got worse"]);
        assert!(outside.trace().is_some());
    }
}

#[rstest]
#[case::of_the_base_runs_without_other_variables("base", &[], 0, Some("base\n"))]
#[case::of_the_base_gets_a_named_variable("base", &["--env", "WORD_OF_CI"], 0, Some("base marker-of-this-machine\n"))]
#[case::that_the_change_alters_does_not_run("change", &[], 4, Some("base\n"))]
#[ignore = "slow: runs the events on both sides of a change"]
fn a_shell_step(
    #[case] word: &str,
    #[case] arguments: &[&str],
    #[case] exit: i32,
    #[case] trace: Option<&str>,
) {
    let outside = Outside::new();
    let mut written = Trace::at(&outside.0.path().join("trace"));
    let feature = |word: &str| {
        outside.fill(&format!(
            "Feature: Jobs\n  @JOB-1\n  Rule: It runs\n    Scenario: a step\n      Given Redis runs
      And clients have written keys and streams\n      When the document's commands are run\n        \"\"\"\n        echo {word} $(env | sed -n 's/^WORD_OF_.*=//p') >>OUTSIDE/trace\n        \"\"\"
      Then no acknowledged writes are lost\n"
        ))
    };
    let config = "systems:\n  jobs: {features: jobs.feature, manifests: a}\n";
    let before = [
        ("redis-conformance.yaml", config),
        ("jobs.feature", &feature("base")),
        ("a/r.yaml", CLAIM),
    ];
    let after = [
        ("jobs.feature", &*feature(word)),
        ("a/r.yaml", &CLAIM.replace("'yes'", "'yes', --maxmemory, 9mb")),
    ];
    with_a_variable(&before, &after, &[&["--base", "main"], arguments].concat())
        .is(exit, &[if exit == 0 { "nothing got worse" } else { REMEDY }]);
    // The base's step runs on both versions of the manifests.
    assert_eq!(Some(written.read()), trace.map(|line| line.repeat(2)));
}

#[rstest]
#[case::of_the_base_runs("job.sh", "sh job.sh", "base", 0, "base\n")]
#[case::that_the_change_alters_does_not_run("job.sh", "sh ./job.sh", "base", 4, "base\nbase\n")]
#[case::whose_script_the_change_alters_does_not_run("job.sh", "sh job.sh", "change", 4, "base\n")]
#[case::whose_yaml_file_the_change_alters_does_not_run(
    "job.yml",
    "sh job.yml",
    "change",
    4,
    "base\n"
)]
fn a_command_on_this_machine(
    #[case] file: &str,
    #[case] changed: &str,
    #[case] word: &str,
    #[case] exit: i32,
    #[case] trace: &str,
) {
    let outside = Outside::new();
    let script = |word: &str| {
        outside.fill(&format!("echo {word} >>OUTSIDE/trace; redis-cli -p $REDIS_PORT PING"))
    };
    let feature = |command: &str| {
        let steps = format!(
            "Given Redis runs\nWhen the command \"{command}\" is run on this machine\nThen the answer is \"PONG\""
        );
        format!("Feature: Jobs\n@JOB-1\nRule: It runs\nScenario: a command\n{steps}\n")
    };
    let config = "systems:\n  jobs: {features: jobs.feature, manifests: a}\n";
    let before = [
        ("redis-conformance.yaml", config),
        ("jobs.feature", &feature(&format!("sh {file}"))),
        (file, &script("base")),
        ("a/r.yaml", CLAIM),
    ];
    let after = [
        ("jobs.feature", &*feature(changed)),
        (file, &script(word)),
        ("a/r.yaml", &CLAIM.replace("'yes'", "'yes', --hz, '9'")),
    ];
    with_a_variable(&before, &after, &["--base", "main", "jobs", "--guarantee", "JOB-1"])
        .is(exit, &[if exit == 0 { "nothing got worse" } else { REMEDY }]);
    assert_eq!(outside.trace().as_deref(), Some(trace));
}

const COMPOSE: &str = "services:\n  redis:\n    image: redis:7\n";

#[rstest]
#[case::a_bind_mount(
    "    command: redis-server /r.conf\n    volumes: ['OUTSIDE/r.conf:/r.conf']\n",
    4,
    "an empty volume is mounted"
)]
#[case::an_env_file(
    "    command: sh -c 'redis-server --$$WORD 1'\n    env_file: OUTSIDE/env\n",
    3,
    REMEDY
)]
#[case::an_env_file_by_a_variable(
    "    command: sh -c 'redis-server --$$WORD 1'\n    env_file: ${FILE:-OUTSIDE/env}\n",
    3,
    REMEDY
)]
#[case::a_second_document(
    "    command: sh -c 'redis-server --$$WORD 1'\n---\nservices: {redis: {env_file: OUTSIDE/env}}\n",
    3,
    REMEDY
)]
#[case::a_variable("    command: redis-server --${WORD_OF_CI:-unset} 1\n", 1, "unset")]
fn a_compose_file_cannot_show_what_is_outside(
    #[case] lines: &str,
    #[case] exit: i32,
    #[case] words: &str,
) {
    let outside = Outside::new();
    let changed = outside.fill(&format!("{COMPOSE}{lines}"));
    let run = |arguments| {
        with_a_variable(
            &[("c/compose.yaml", COMPOSE)],
            &[("c/compose.yaml", &changed)],
            &quick(arguments),
        )
    };
    let answer = run(&[]);
    answer.is(exit, &[words]);
    assert!(!answer.output.contains(MARKER), "{}", answer.output);
    // A trusted change gets the value, but that of a variable stays out of the report.
    let is_variable = lines.contains("WORD_OF_CI");
    let trusted = run(&[REMEDY]);
    trusted.is(1, &[if is_variable { ">>> '[redacted]" } else { MARKER }]);
    assert_eq!(trusted.output.contains(MARKER), !is_variable, "{}", trusted.output);
}

#[test]
fn a_kustomization_cannot_build_on_what_is_outside() {
    let outside = Outside::new();
    let kustomization = outside.fill("resources: [../../../../../../../../..OUTSIDE]\n");
    let before = [("k/kustomization.yaml", "resources: [r.yaml]\n"), ("k/r.yaml", CLAIM)];
    let answer = between(&before, &[("k/kustomization.yaml", &kustomization)], &[]);
    answer.is(3, &[REMEDY]);
    assert!(!answer.output.contains(MARKER), "{}", answer.output);
}

#[test]
#[ignore = "slow: runs the events on both sides of a change"]
fn what_the_base_uses_keeps_working() {
    let outside = Outside::new();
    fs::write(outside.0.path().join("r.conf"), "appendonly yes\n").expect("written");
    let compose = outside.fill(&format!(
        "{COMPOSE}    command: redis-server /r.conf --dbfilename ${{WORD_OF_CI:?}}\n    volumes: ['OUTSIDE/r.conf:/r.conf', 'data:/data']\nvolumes: {{data: {{}}}}\n"
    ));
    let changed = compose.replace("--dbfilename", "--maxmemory 9mb --dbfilename");
    with_a_variable(&[("c/compose.yaml", &compose)], &[("c/compose.yaml", &changed)], &quick(&[]))
        .is(0, &["nothing got worse"]);
}

#[test]
fn a_verdict_of_a_trusted_run_is_not_used_without_that_trust() {
    let shop = history(
        &[("a/r.yaml", CLAIM)],
        &[("a/r.yaml", &CLAIM.replace("'yes'", "'yes', --hz, '20'"))],
    );
    let cache = tempfile::tempdir().expect("a folder");
    let cached_after = |arguments: &[&str]| {
        command(shop.path(), &quick(arguments))
            .env("XDG_CACHE_HOME", cache.path())
            .finish()
            .is(0, &["nothing got worse"]);
        fs::read_dir(cache.path().join("redis-conformance/verdicts")).expect("verdicts").count()
    };
    assert_eq!([cached_after(&[REMEDY]), cached_after(&[]), cached_after(&[])], [1, 2, 2]);
}
