//! A machine that lacks something runs what it can, and names the command that gets the rest.

use crate::executable;
use redis_conformance_testing::Finish as _;
use rstest::rstest;
use std::{env, fs, os::unix::fs::symlink, process::Command};
use tempfile::TempDir;

/// An empty folder, and a PATH without the programs that a new user lacks.
struct Machine {
    folder: TempDir,
    programs: TempDir,
}

impl Machine {
    fn new() -> Self {
        let missing = [
            "kubectl",
            "kustomize",
            "helm",
            "docker",
            "kind",
            "k3d",
            "prometheus-redis-exporter",
            "redis-conformance",
        ];
        let programs = tempfile::tempdir().unwrap();
        for entry in env::split_paths(&env::var_os("PATH").unwrap())
            .flat_map(fs::read_dir)
            .flatten()
            .map(Result::unwrap)
        {
            let link = programs.path().join(entry.file_name());
            if !link.is_symlink() && !missing.iter().any(|name| link.ends_with(name)) {
                symlink(entry.path(), link).unwrap();
            }
        }
        Self { folder: tempfile::tempdir().unwrap(), programs }
    }

    fn write(&self, file: &str, text: &str) {
        let path = self.folder.path().join(file);
        fs::create_dir_all(path.parent().unwrap()).and_then(|()| fs::write(&path, text)).unwrap();
    }

    /// The output of a line of shell, in which `$0` is the program.
    fn run(&self, line: &str, code: i32) -> String {
        let mut shell = Command::new("/bin/sh");
        shell.args(["-c", &format!("{line} 2>&1"), executable::PATH]);
        let answer = shell.current_dir(&self.folder).env("PATH", self.programs.path()).finish();
        assert_eq!(answer.code, Some(code), "{line}\n{}", answer.output);
        answer.stdout
    }
}

#[test]
fn the_tour_shows_five_of_five_and_its_last_line_runs() {
    let machine = Machine::new();
    let tour = machine.run(r#""$0" demo --tour"#, 0);
    assert_eq!(tour.matches("\n   ✓ ").count(), 5, "{tour}");
    assert_eq!(tour.matches("total loss of 300 acknowledged writes").count(), 2, "{tour}");
    machine.run(tour.lines().last().unwrap(), 0);
}

#[rstest]
fn a_demo_shows_the_tenants_before_and_after_and_fits_its_terminal(
    #[values(80, 100)] columns: usize,
) {
    let machine = Machine::new();
    let demo = format!(
        r#"COLUMNS={columns} "$0" demo mcp --guarantee MCP-R4 --guarantee MCP-R5 --report html=page.html"#
    );
    let text = machine.run(&demo, 0);
    let page = fs::read_to_string(machine.folder.path().join("page.html")).unwrap();

    // A path cannot be broken.
    let too_wide =
        text.lines().find(|line| line.chars().count() > columns && line.trim().contains(' '));
    assert_eq!(too_wide, None, "{text}");
    for words in [
        "1 tenant before and none after",
        "1 tenant before and 1 after",
        "imitation of Kubernetes",
        "the claim is named",
    ] {
        assert!(text.contains(words) && page.contains(words), "{words}: {text}");
    }
    assert!(page.contains("fedfina is lost"), "{page}");
    for shown in [&text, &page] {
        assert_eq!(shown.matches("loss is expected").count(), 1, "{shown}");
    }
}

#[test]
fn a_guarantee_about_a_missing_exporter_is_not_tested() {
    let text = Machine::new().run(r#""$0" verify aikernel --guarantee HA-16 --format json"#, 4);
    assert!(text.contains("apt-get install prometheus-redis-exporter"), "{text}");
}

#[rstest]
#[case::fails("chown 999:999 /data && exec redis-server")]
#[case::hides_the_failure("chown 999 /data 2>/dev/null; exec redis-server")]
#[case::only_the_log_shows_it("install -d -o 999 /data/a && exec redis-server")]
#[case::only_the_log_shows_it_and_redis_runs("install -d -o 999 /data/a; exec redis-server")]
fn a_script_that_needs_a_uid_range_is_not_tested(#[case] script: &str) {
    let machine = Machine::new();
    let container = format!("{{name: redis, image: 'redis:7', command: [sh, -c, '{script}']}}");
    let spec = format!(
        "selector: {{matchLabels: {{a: b}}}}, template: {{metadata: {{labels: {{a: b}}}}, spec: {{containers: [{container}]}}}}"
    );
    machine.write(
        "redis.yaml",
        &format!(
            "{{apiVersion: apps/v1, kind: Deployment, metadata: {{name: redis}}, spec: {{{spec}}}}}"
        ),
    );
    let verify =
        r#""$0" verify redis.yaml --event container-killed --event pod-deleted --format json"#;
    let text = machine.run(&format!("unshare --map-user 54321 --map-group 54321 {verify}"), 4);
    assert!(
        text.contains("sudo usermod --add-subuids") && !text.contains("container-does-not-start"),
        "{text}"
    );
}

#[test]
fn a_system_does_not_pass_on_its_manifests_alone() {
    let text = Machine::new().run(
        r#"unshare --map-user 54321 --map-group 54321 "$0" verify aikernel --guarantee HA-16"#,
        4,
    );
    for part in ["has no uid range; run `sudo usermod", "not tested (exit 4): HA-16"] {
        assert!(text.contains(part), "{text}");
    }
}

#[rstest]
#[case("verify chart", 3, "`ci/bootstrap --all`")]
#[case("doctor", 0, "needs helm")]
#[cfg_attr(
    feature = "kind",
    case("verify mcp --target kind", 3, "is not installed; install it with `")
)]
fn a_missing_program_is_named_with_its_command(
    #[case] arguments: &str,
    #[case] code: i32,
    #[case] expected: &str,
) {
    let machine = Machine::new();
    machine.write("chart/Chart.yaml", "{apiVersion: v2, name: redis, version: 1.0.0}");
    machine.write("chart/templates/redis.yaml", "image: redis:{{ .Values.tag }}");
    let text = machine.run(&format!(r#""$0" {arguments}"#), code);
    assert!(text.contains(expected), "{text}");
}

/// A user namespace has its own limit, so the kernel really refuses.
#[rstest]
#[case::doctor(r#""$0" doctor"#, 3)]
#[case::verify(r#""$0" verify mcp"#, 3)]
#[case::bootstrap(concat!('"', env!("CARGO_MANIFEST_DIR"), r#"/ci/bootstrap""#), 1)]
fn a_kernel_without_user_namespaces_stops_each_entry_with_one_remedy(
    #[case] command: &str,
    #[case] code: i32,
) {
    let (folder, line) = (
        tempfile::tempdir().unwrap(),
        format!("echo 0 >/proc/sys/user/max_user_namespaces && {command} 2>&1"),
    );
    let mut shell = Command::new("unshare");
    shell.args(["--map-root-user", "sh", "-c", &line, executable::PATH]);
    let output = shell.current_dir(&folder).finish();
    let text = &output.stdout;
    output.is(code, &[]);
    assert!(text.contains("sudo sysctl -w user.max_user_namespaces=15000"), "{text}");
}
