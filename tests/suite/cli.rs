//! The command line as a user meets it: arguments, streams, exit codes.

use crate::executable;
use redis_conformance_testing::{Finish as _, Finished, same_as_file};
use rstest::rstest;
use std::{
    fs,
    path::Path,
    process::{Command, Stdio},
};

fn program(arguments: &[&str]) -> Command {
    let mut command = executable::command();
    command.args(arguments).current_dir(env!("CARGO_MANIFEST_DIR")).stdin(Stdio::null());
    command.env_remove("NO_COLOR").env("TERM", "xterm");
    command
}

fn run(arguments: &[&str]) -> Finished {
    program(arguments).finish()
}

#[rstest]
#[case::main(&["--help"], "main")]
#[case::verify(&["verify", "--help"], "verify")]
#[case::gate(&["gate", "--help"], "gate")]
#[case::mutate(&["mutate", "--help"], "mutate")]
#[case::list(&["list", "--help"], "list")]
#[case::image(&["image", "--help"], "image")]
#[case::images(&["images", "--help"], "images")]
#[case::steps(&["steps", "--help"], "steps")]
#[case::doctor(&["doctor", "--help"], "doctor")]
#[case::clean(&["clean", "--help"], "clean")]
#[case::completions(&["completions", "--help"], "completions")]
fn help_is_as_checked_in(#[case] arguments: &[&str], #[case] name: &str) {
    let output = run(arguments);
    output.passes();
    same_as_file(&format!("tests/snapshots/{name}.help"), &output.stdout);
}

#[test]
fn the_short_help_of_verify_has_one_line_for_each_option() {
    let help = run(&["verify", "-h"]).stdout;
    let continued: Vec<&str> = help.lines().filter(|line| line.starts_with("       ")).collect();
    assert!(
        continued.is_empty(),
        "move these words into the second paragraph of their option's comment: {continued:#?}"
    );
    assert!(help.contains("--guarantee"), "{help}");
}

#[rstest]
#[case::no_command(&[], "Usage")]
#[case::unknown_command(&["verfy"], "similar subcommand")]
#[case::nothing_to_show(&["demo"], "nothing to test: name a path to manifests or a system (mcp, agentsmith, aikernel)")]
#[case::unknown_system(&["verify", "agentsmiht"], "did you mean agentsmith?")]
#[cfg_attr(not(feature = "kind"), case::another_target(&["verify", "mcp", "--target", "kind"], "install it with `cargo install --locked --path . --features kind`"))]
#[cfg_attr(
    feature = "kind",
    case::kept_in_a_namespace(
        &["verify", "mcp", "--target", "cluster", "--context", "a", "--namespace", "b", "--keep"],
        "'--namespace <NAME>' cannot be used with '--keep'"
    )
)]
#[case::unknown_target(&["verify", "mcp", "--target", "moon"], "there is no such target")]
#[case::unknown_format(&["verify", "mcp", "--report", "xunit=a.xml"], "there is no format xunit")]
#[case::report_without_file(&["verify", "mcp", "--report", "junit"], "junit=report.xml")]
#[case::report_with_empty_file(&["verify", "mcp", "--report", "junit="], "junit=FILE")]
#[case::time_without_unit(&["verify", "k8s/mcp", "--max-outage", "15"], "such as 15s")]
#[case::negative_time(&["verify", "k8s/mcp", "--max-loss=-1s"], "such as 15s")]
#[case::no_jobs(&["verify", "mcp", "--jobs", "0"], "1..=256")]
#[case::no_repetitions(&["verify", "mcp", "--repeat", "0"], "1..=100000")]
#[case::shard_zero(&["verify", "mcp", "--shard", "0/3"], "K from 1 to N")]
#[case::shard_beyond_the_last(&["verify", "mcp", "--shard", "4/3"], "K from 1 to N")]
#[case::shard_without_numbers(&["verify", "mcp", "--shard", "x"], "such as 2/3")]
#[case::tags(&["verify", "mcp", "--tags", "@a andd @b"], "for example")]
#[case::manifests_missing(&["verify", "mcp", "--manifests", "no/such/folder"], "no/such/folder does not exist")]
#[case::manifests_for_two(&["verify", "mcp", "agentsmith", "--manifests", "k8s"], "needs exactly one system")]
#[case::manifests_for_a_path(&["verify", "k8s/mcp", "--manifests", "k8s"], "leave one of them out")]
#[case::unknown_mutant(&["mutate", "mcp", "--mutant", "claim-of-2gi"], "did you mean claim-of-1gi")]
#[case::config_missing(&["verify", "mcp", "--config", "no/such.yaml"], "no/such.yaml cannot be read")]
#[case::image_without_output(&["image", "redis:7"], "--output <FILE>")]
#[case::unknown_phrase(&["steps", "unicorn"], "no step contains \"unicorn\"")]
#[case::color(&["doctor", "--color", "sometimes"], "--color")]
fn wrong_usage_is_told_with_what_to_do(#[case] arguments: &[&str], #[case] expected: &str) {
    let output = run(arguments);
    let told = &output.stderr;
    assert_eq!(output.code, Some(2), "{told}");
    assert!(told.contains(expected), "{told}");
    assert!(output.stdout.is_empty(), "nothing goes to standard output");
}

#[test]
fn an_unknown_key_in_the_config_is_named_with_its_line() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    fs::write(
        folder.path().join("redis-conformance.yaml"),
        "systems:\n  shop:\n    features: .\n    manifest: .\n",
    )
    .expect("written");
    let output = program(&["verify", "shop"]).current_dir(folder.path()).finish();
    output.is(2, &[]);
    assert!(output.stderr.contains("redis-conformance.yaml:4:5"), "{}", output.stderr);
}

#[rstest]
#[case(&["--help"])]
#[case(&["steps"])]
#[case(&["doctor"])]
#[case(&["completions", "bash"])]
#[case(&["man"])]
fn a_closed_pipe_is_no_error(#[case] arguments: &[&str]) {
    let (reader, writer) = std::io::pipe().expect("a pipe");
    drop(reader);
    let output = program(arguments).stdout(writer).stderr(Stdio::piped()).finish();
    output.passes();
    assert!(output.stderr.is_empty(), "{}", output.stderr);
}

#[test]
fn colour_is_for_terminals_and_for_those_who_ask() {
    let escape = |output: &Finished| output.stdout.contains('\x1b');
    assert!(!escape(&run(&["steps"])), "a pipe gets none");
    assert!(escape(&run(&["steps", "--color", "always"])));
    assert!(!escape(&program(&["steps"]).env("NO_COLOR", "1").finish()));
}

#[test]
fn phrases_are_listed_with_what_they_do_and_with_their_places_if_asked() {
    let listed = run(&["steps"]).stdout;
    let first: Vec<&str> = listed.lines().take(3).collect();
    assert_eq!(first[..2], ["Start", "  Given Redis runs"], "{listed}");
    assert!(first[2].starts_with("      Applies the manifests"), "{listed}");
    assert!(!listed.contains(".rs:"), "{listed}");
    let places = run(&["steps", "--places"]).stdout;
    assert!(
        places
            .lines()
            .any(|line| line.starts_with("      crates/scenario/src/steps/redis/mod.rs:")),
        "{places}"
    );
}

#[test]
fn phrases_are_found_by_words_in_any_order_and_case() {
    let found = run(&["steps", "DELETED", "pod"]).stdout;
    assert!(found.contains("When all Redis pods are deleted\n"), "{found}");
    assert!(!found.contains("Given Redis runs"), "{found}");
}

#[test]
fn special_steps_are_listed_on_request_and_the_export_has_every_form() {
    let has_tenants = |arguments: &[&str]| run(arguments).stdout.contains("tenant");
    assert!(
        !has_tenants(&["steps"])
            && has_tenants(&["steps", "--all"])
            && has_tenants(&["steps", "--all", "--format", "json"])
    );
    let export = run(&["steps", "--format", "cucumber"]).stdout;
    for line in [
        "defineParameterType({ name: 'addressee', regexp: /the master|",
        "Given(\"{string} is sent to each Sentinel\", () => {});",
    ] {
        assert!(export.contains(line), "{export}");
    }
}

/// Its own nft refuses what only policies need, as a kernel may.
#[test]
fn a_set_with_policies_never_runs_without_them() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let (nft, set) = (folder.path().join("nft"), folder.path().join("set.yaml"));
    let refusing = "#!/bin/sh\nrules=$(cat)\ncase $rules in *'table inet tried'*) echo not supported >&2; exit 1 ;; esac\n\
        printf '%s\\n' \"$rules\" | PATH=${PATH#*:}:/usr/sbin:/sbin nft \"$@\"\n";
    fs::write(&nft, refusing).expect("written");
    fs::set_permissions(&nft, std::os::unix::fs::PermissionsExt::from_mode(0o755))
        .expect("made a program");
    let redis = "apiVersion: v1\nkind: Pod\nmetadata: {name: redis}\nspec: {containers: [{name: redis, image: redis}]}\n";
    let policy = "apiVersion: networking.k8s.io/v1\nkind: NetworkPolicy\nmetadata: {name: closed}\nspec: {podSelector: {}}\n";
    fs::write(&set, format!("{redis}---\n{policy}")).expect("written");
    let path = format!("{}:{}", folder.path().display(), std::env::var("PATH").expect("a PATH"));
    let mut verify = program(&["verify", "--guarantee", "GEN-1", "--evidence"]);
    let output = verify.arg(folder.path().join("evidence")).arg(&set).env("PATH", path).finish();
    let told = &output.stdout;
    assert_eq!(output.code, Some(4), "{told}");
    assert!(
        told.contains(
            "network-policies: connections cannot be filtered: nft refuses the rules: not supported"
        ),
        "{told}"
    );
}

#[test]
fn evidence_that_cannot_be_written_ends_the_run_before_it_starts() {
    // Not even root makes folders there.
    let output = run(&["verify", "mcp", "--evidence", "/proc/evidence"]);
    let told = &output.stderr;
    assert_eq!(output.code, Some(3), "{told}");
    assert!(
        told.contains("/proc/evidence")
            && told.contains("--evidence DIR")
            && told.contains("because:"),
        "{told}"
    );
}

#[test]
fn a_report_that_cannot_be_written_is_told_before_the_run() {
    let output = run(&["verify", "mcp", "--report", "junit=/proc/report.xml"]);
    let told = &output.stderr;
    assert_eq!(output.code, Some(3), "{told}");
    assert!(told.contains("/proc/report.xml cannot be written"), "{told}");
}

#[rstest]
#[case::nothing_stands_for_it(
    "bitnami/redis:7.2",
    "image.tar",
    4,
    "\"bitnami/redis:7.2\": /path/to/program"
)]
#[case::no_place(
    "redis-conformance-client",
    "/proc/image.tar",
    3,
    "/proc/image.tar cannot be written"
)]
#[case::no_name("redis-conformance-client@sha256:0123", "image.tar", 3, "leave it out")]
fn an_image_that_is_not_written_is_told_with_the_reason(
    #[case] reference: &str,
    #[case] file: &str,
    #[case] code: i32,
    #[case] expected: &str,
) {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let output =
        program(&["image", reference, "--output", file]).current_dir(folder.path()).finish();
    let told = &output.stderr;
    assert_eq!(output.code, Some(code), "{told}");
    assert!(told.contains(expected), "{told}");
    assert_eq!(fs::read_dir(folder.path()).expect("a folder").count(), 0, "nothing is left");
}

#[test]
fn an_image_is_written_and_its_readers_are_named() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let output = program(&["image", "redis-conformance-client", "--output", "client.tar"])
        .current_dir(folder.path())
        .finish();
    let told = &output.stdout;
    output.passes();
    assert!(
        told.starts_with("docker.io/library/redis-conformance-client:latest: client.tar, "),
        "{told}"
    );
    assert!(told.contains("kind load image-archive client.tar"), "{told}");
    assert!(fs::metadata(folder.path().join("client.tar")).expect("written").len() > 1_000_000);
}

/// A guarantee that needs manifests only.
fn verify_manifests(folder: &Path, more: &[&str]) -> Command {
    let evidence = folder.join("evidence");
    let mut command = program(&["verify", "mcp", "--guarantee", "mcp-p1", "--evidence"]);
    command.arg(evidence).args(more);
    command
}

#[test]
fn json_on_standard_output_is_free_of_prose() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let output = verify_manifests(folder.path(), &["--format", "json"]).finish();
    output.passes();
    let report = output.json();
    assert_eq!(report["schema"], 1);
    assert_eq!(report["exit"]["code"], 0);
    assert_eq!(report["guarantees"][0]["id"], "MCP-P1");
}

#[test]
fn reports_and_evidence_are_written_and_progress_has_no_escapes_without_a_terminal() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let (junit, json) = (folder.path().join("r.xml"), folder.path().join("r.json"));
    let reports = [format!("junit={}", junit.display()), format!("json={}", json.display())];
    let output =
        verify_manifests(folder.path(), &["--report", &reports[0], "--report", &reports[1]])
            .finish();
    let progress = &output.stderr;
    assert_eq!(output.code, Some(0), "{progress}");
    assert!(progress.contains("✓ MCP-P1") && !progress.contains('\x1b'), "{progress}");
    assert!(
        output.stdout.contains("conformant (exit 0): the one guarantee holds"),
        "{}",
        output.stdout
    );
    assert!(fs::read_to_string(junit).expect("written").starts_with("<?xml"));
    assert!(fs::read_to_string(json).expect("written").contains("\"schema\": 1"));
    let latest = folder.path().join("evidence/latest");
    let scenarios: Vec<_> = fs::read_dir(latest)
        .expect("the run's folder")
        .filter_map(Result::ok)
        .filter(|entry| entry.path().is_dir())
        .collect();
    assert!(!scenarios.is_empty());
    for scenario in scenarios {
        for file in ["manifest.json", "result.json", "timeline.jsonl"] {
            assert!(
                scenario.path().join(file).is_file(),
                "{} lacks {file}",
                scenario.path().display()
            );
        }
    }
}

#[test]
fn a_reader_who_goes_away_does_not_change_the_exit_code() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let (reader, writer) = std::io::pipe().expect("a pipe");
    drop(reader);
    verify_manifests(folder.path(), &[]).stdout(writer).finish().passes();
}

#[test]
fn a_run_that_runs_nothing_fails() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let output = verify_manifests(folder.path(), &["--tags", "@no-such-tag"]).finish();
    output.is(4, &[]);
    assert!(output.stdout.contains("nothing was selected"), "{}", output.stdout);
}

#[test]
fn an_unknown_guarantee_is_told_with_those_that_are_near() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let output = verify_manifests(folder.path(), &["--guarantee", "MCP-P99"]).finish();
    output.is(2, &[]);
    assert!(
        output.stderr.contains("mcp has no guarantee MCP-P99; did you mean"),
        "{}",
        output.stderr
    );
}

#[test]
fn an_installed_program_knows_its_systems_anywhere() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    verify_manifests(folder.path(), &[]).current_dir(folder.path()).finish().passes();
}

#[test]
fn two_runs_at_once_do_not_meet() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let children: Vec<_> = (0..2)
        .map(|_| {
            verify_manifests(folder.path(), &[])
                .stdout(Stdio::null())
                .stderr(Stdio::piped())
                .spawn()
                .expect("starts")
        })
        .collect();
    for child in children {
        Finished::of(child).passes();
    }
}

const BUILD: &str = concat!(env!("CARGO_PKG_VERSION"), "-", env!("REDIS_CONFORMANCE_BUILD"));

#[test]
fn the_version_and_the_reports_name_the_build() {
    assert_eq!(run(&["--version"]).stdout, format!("redis-conformance {BUILD}\n"));
    let report = run(&["list", "fixtures/workers/shell", "--format", "json"]).json();
    assert_eq!(report["tool"]["version"], env!("CARGO_PKG_VERSION"));
    assert_eq!(report["tool"]["build"], env!("REDIS_CONFORMANCE_BUILD"));
}

#[rstest]
#[case::other_sources(concat!(env!("CARGO_PKG_VERSION"), "-000000000000"), "use one build for both")]
#[case::another_version("99.0.0", "redis-conformance 99.0.0")]
#[case::a_missing_path(BUILD, "./absent does not exist")]
fn a_request_that_fails_gets_one_typed_reply(#[case] version: &str, #[case] words: &str) {
    let request =
        serde_json::json!({ "redis-conformance": version, "body": { "Tests": { "Skip": [] } } });
    let output = run(&["verify", &format!("--request={request}"), "./absent"]);
    let reply = output.json();
    assert_eq!((output.code, reply["redis-conformance"].as_str()), (Some(2), Some(BUILD)));
    assert!(reply["body"]["Failed"].as_str().is_some_and(|error| error.contains(words)), "{reply}");
}
