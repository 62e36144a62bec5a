//! What `action.yml` runs: this program and GitHub's `gh`, against a release and an API on
//! loopback. Also the CI jobs of the manual.

use crate::executable;
use redis_conformance_testing::{Finish as _, Finished};
use serde_json::{Value, json};
use std::{
    fs,
    io::{BufRead as _, BufReader, Read as _, Write as _},
    net::{TcpListener, TcpStream},
    path::Path,
    process::Command,
    sync::{Arc, Mutex},
    thread,
};
use tempfile::TempDir;

const REDIS: &str = include_str!("../../ci/bench/redis.yaml");
const CLAIM: &str = "persistentVolumeClaim: { claimName: data }";
/// A name that is a command to a shell and to the runner.
const FOLDER: &str = "::warning::$(>bad)";

/// The comments of pull request 7.
#[derive(Default)]
struct GitHub {
    comments: Vec<Value>,
    /// The status and message with which it refuses to write.
    refusal: Option<(u16, &'static str)>,
}

impl GitHub {
    fn answer(&mut self, method: &str, path: &str, body: &[u8]) -> (u16, Value) {
        let text = || serde_json::from_slice::<Value>(body).expect("JSON")["body"].clone();
        match (
            method,
            path.split_once("/repos/shop/deploy/issues/").map(|(_, rest)| rest.split('?').next()),
            self.refusal,
        ) {
            ("GET", Some(Some("7/comments")), _) => return (200, json!(self.comments)),
            (_, _, Some((status, message))) => return (status, json!({"message": message})),
            ("POST", Some(Some("7/comments")), _) => {
                self.comments.push(json!({"id": self.comments.len(), "user": {"login": "github-actions[bot]"}, "body": text()}));
            }
            ("PATCH", Some(Some(rest)), _) => {
                let id: usize = rest.trim_start_matches("comments/").parse().expect("an id");
                self.comments[id]["body"] = text();
            }
            _ => return (404, json!({"message": "Not Found"})),
        }
        (200, json!({}))
    }

    fn serve(&mut self, stream: &mut TcpStream) {
        let mut reader = BufReader::new(&*stream);
        let head: Vec<String> = (&mut reader)
            .lines()
            .map(|line| line.expect("a line"))
            .take_while(|line| !line.is_empty())
            .collect();
        let mut body = vec![
            0;
            head.iter()
                .find_map(|line| line.strip_prefix("Content-Length: ")?.parse().ok())
                .unwrap_or(0)
        ];
        reader.read_exact(&mut body).expect("the body");
        let request: Vec<&str> = head[0].split(' ').collect();
        let (status, answer) = self.answer(request[0], request[1], &body);
        write!(stream, "HTTP/1.1 {status} \r\nContent-Type: application/json\r\nConnection: close\r\n\r\n{answer}").expect("sent");
    }
}

/// A release of this program, a repository whose last commit removes a claim, and the API.
struct Job {
    folder: TempDir,
    github: Arc<Mutex<GitHub>>,
    api: String,
}

impl Job {
    fn new() -> Self {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let manifests = folder.path().join("repository").join(FOLDER);
        fs::create_dir_all(&manifests).expect("made");
        for text in [REDIS, &REDIS.replace(CLAIM, "emptyDir: {}")] {
            fs::write(manifests.join("redis.yaml"), text).expect("written");
            shell(
                &folder.path().join("repository"),
                "git init -q && git add -A && git -c user.name=a -c user.email=a@example.org commit -qm a",
            );
        }
        release(folder.path(), executable::PATH);
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let (github, api) = (
            Arc::<Mutex<GitHub>>::default(),
            format!("http://{}", listener.local_addr().expect("an address")),
        );
        let served = Arc::clone(&github);
        thread::spawn(move || {
            listener.incoming().for_each(|stream| {
                served.lock().unwrap().serve(&mut stream.expect("a connection"));
            });
        });
        Self { folder, github, api }
    }

    fn run(&self, base: &str) -> Finished {
        let folder = self.folder.path().display();
        let settings = [
            ("RELEASES", format!("file://{folder}")),
            ("RUNNER_TEMP", folder.to_string()),
            ("XDG_CACHE_HOME", format!("{folder}/cache")),
            ("GITHUB_STEP_SUMMARY", format!("{folder}/summary")),
            ("GITHUB_REPOSITORY", "shop/deploy".into()),
            ("PATHS", format!("{FOLDER}\n")),
            ("BASE", base.into()),
            ("ARGUMENTS", "--event pod-deleted".into()),
            ("COMMENT", "true".into()),
            ("PULL_REQUEST", "7".into()),
            // For this host `gh` uses plain HTTP, which goes to the proxy.
            ("GH_HOST", "github.localhost".into()),
            ("HTTP_PROXY", self.api.clone()),
            ("http_proxy", self.api.clone()),
            ("GH_TOKEN", "none".into()),
            ("GH_CONFIG_DIR", format!("{folder}/gh")),
            ("GH_NO_UPDATE_NOTIFIER", "1".into()),
            ("GH_TELEMETRY", "false".into()),
        ];
        let mut action = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/ci/action"));
        action.envs(settings).env_remove("NO_PROXY").env_remove("no_proxy");
        action.current_dir(self.folder.path().join("repository")).finish()
    }

    fn comments(&self) -> Vec<String> {
        self.github
            .lock()
            .unwrap()
            .comments
            .iter()
            .map(|comment| comment["body"].as_str().expect("text").to_owned())
            .collect()
    }
}

/// The archive holds a link to the program, so it is made at once.
fn release(folder: &Path, program: &str) {
    let name = format!("redis-conformance-{}-unknown-linux-gnu", std::env::consts::ARCH);
    shell(folder, &format!("mkdir -p {name} && ln -sf '{program}' {name}/redis-conformance"));
    shell(folder, &format!("tar -czf {name}.tar.gz {name} && sha256sum {name}.tar.gz >SHA256SUMS"));
}

fn shell(folder: &Path, line: &str) {
    Command::new("sh").args(["-c", line]).current_dir(folder).succeeds();
}

#[test]
fn a_pull_request_gets_notes_a_summary_and_one_comment() {
    const MARK: &str = "<!-- redis-conformance gate -->";
    let job = Job::new();
    job.github
        .lock()
        .unwrap()
        .comments
        .push(json!({"id": 0, "user": {"login": "ann"}, "body": MARK}));
    let output = job.run("HEAD~");
    output.is(1, &[]);
    let log = &output.stdout;
    let token = log
        .lines()
        .next()
        .and_then(|line| line.strip_prefix("::stop-commands::"))
        .expect("commands are off");
    let (report, notes) =
        log.split_once(&format!("\n::{token}::\n")).expect("commands are on again");
    assert!(report.contains(FOLDER) && notes.starts_with("::error file="), "{log}");
    assert!(!job.folder.path().join("repository/bad").exists());
    let summary = fs::read_to_string(job.folder.path().join("summary")).expect("a summary");
    assert!(summary.starts_with(MARK) && summary.contains("redis.yaml"), "{summary}");
    assert!(
        matches!(&job.comments()[..], [_, ours] if ours.starts_with(&summary)),
        "{:?}",
        job.comments()
    );

    // A run without a report replaces the comment of its job, and no other.
    release(job.folder.path(), "/bin/false");
    assert_eq!(job.run("HEAD~").code, Some(1));
    let comments = job.comments();
    assert!(
        matches!(&comments[..], [other, ours] if other == MARK && ours.contains("not tested (exit 1)")),
        "{comments:?}"
    );
}

#[rstest::rstest]
#[case(403, "Resource not accessible", "The job needs the permission")]
#[case(502, "Bad Gateway", "gh: Bad Gateway")]
fn a_comment_that_is_refused_leaves_the_result_and_says_why(
    #[case] status: u16,
    #[case] message: &'static str,
    #[case] why: &str,
) {
    let job = Job::new();
    job.github.lock().unwrap().refusal = Some((status, message));
    let output = job.run("no-such-revision");
    let log = &output.stdout;
    assert!(
        output.code == Some(3)
            && log.contains(&format!("::notice::The comment could not be written. {why}")),
        "{output:?}"
    );
}

#[test]
fn a_release_that_was_changed_on_its_way_is_not_run() {
    let job = Job::new();
    shell(job.folder.path(), "sed -i 's/[123]/0/g' SHA256SUMS");
    let output = job.run("HEAD~");
    assert!(output.code != Some(0) && !output.stdout.contains("::stop-commands::"), "{output:?}");
}

#[test]
fn the_component_takes_the_image_of_this_version() {
    let component = fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/templates/gate.yml"))
        .expect("read");
    assert!(
        component.contains(concat!("redis-conformance:", env!("CARGO_PKG_VERSION"), "\n")),
        "{component}"
    );
}

/// The job under a heading of the manual, which `init` prints too.
fn documented_text(heading: &str) -> &'static str {
    let (_, section) =
        include_str!("../../docs/changes/ci.md").split_once(heading).expect("the heading");
    section.split("```").nth(1).and_then(|block| block.strip_prefix("yaml")).expect("a job")
}

fn documented_job(heading: &str) -> serde_json::Value {
    redis_conformance_manifest::embedded(documented_text(heading)).expect("YAML")
}

#[test]
fn the_workflow_of_the_manual_passes_actionlint() {
    let folder = tempfile::tempdir().expect("a folder");
    fs::write(folder.path().join("redis.yml"), documented_text("## GitHub")).expect("written");
    Command::new("actionlint").arg("redis.yml").current_dir(folder.path()).finish().passes();
}

#[test]
fn on_github_the_default_branch_builds_the_program_and_saves_it_before_gate_can_fail() {
    let workflow = documented_job("## GitHub");
    // YAML 1.1 reads the key `on` as a boolean.
    let triggers = workflow.get("on").or_else(|| workflow.get("true")).expect("triggers");
    assert_eq!(triggers["push"]["branches"][0], "main");
    let steps = workflow["jobs"]["redis"]["steps"].as_array().expect("steps");
    let order = ["cache/restore@", "install --locked", "cache/save@", "redis-conformance gate"]
        .map(|text| steps.iter().position(|step| step.to_string().contains(text)).expect(text));
    assert!(order.is_sorted(), "{order:?}");
    let [restore, build, save, gate] = order.map(|index| &steps[index]);
    assert_eq!(restore["with"]["key"], "redis-conformance-${{ env.REDIS_CONFORMANCE_REV }}");
    assert!(
        build["run"]
            .as_str()
            .expect("commands")
            .contains("git checkout --quiet \"$REDIS_CONFORMANCE_REV\"")
    );
    assert_eq!(restore["with"]["path"], save["with"]["path"]);
    assert_eq!(
        [build, save].map(|step| step["if"].as_str()),
        [Some("steps.program.outputs.cache-hit != 'true'"); 2]
    );
    assert_eq!(gate["if"], "${{ !github.event.created && !github.event.forced }}");

    // A required check that does not run for a merge queue stalls it.
    assert!(triggers.get("merge_group").is_some());
    assert!(gate["env"]["BASE"].to_string().contains("github.event.merge_group.base_sha"));
}

#[rstest::rstest]
#[case::printed(documented_text("## GitHub"))]
#[case::ours(&fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/.github/workflows/gate.yml")).expect("read"))]
fn on_github_new_verdicts_are_saved_under_a_new_key(#[case] text: &str) {
    let workflow = redis_conformance_manifest::embedded(text).expect("YAML");
    let [.., restore, gate, learned, save] =
        &workflow["jobs"]["redis"]["steps"].as_array().expect("steps")[..]
    else {
        panic!("{text}")
    };
    assert!(gate.to_string().contains("gate --fail-fast"));
    assert_eq!(restore["with"]["path"], save["with"]["path"]);

    let home = tempfile::tempdir().expect("a folder");
    let key = || {
        let mut step = Command::new("bash");
        step.args(["-ec", learned["run"].as_str().expect("commands")]).env("HOME", home.path());
        step.env("KEY", "verdicts").env("GITHUB_OUTPUT", "/dev/stdout").succeeds()
    };
    assert_eq!(key(), "");

    shell(home.path(), "install -D /dev/null .cache/redis-conformance/verdicts/a.json");
    let first = key();
    assert!(first.starts_with("key=verdicts-") && first == key(), "{first}");

    shell(home.path(), "touch .cache/redis-conformance/verdicts/b.json");
    assert_ne!(key(), first);
}

#[test]
fn on_gitlab_all_merge_requests_share_the_program_and_the_verdicts_also_if_gate_fails() {
    let caches = &documented_job("## GitLab")["redis"]["cache"];
    for (index, name) in ["conformance", "verdicts"].into_iter().enumerate() {
        assert_eq!(caches[index]["key"], format!("redis-{name}-$REDIS_CONFORMANCE_REV"));
        assert_eq!(caches[index]["when"], "always");
    }
}
