//! Files as other editors and systems save them.

use super::Repository;
use redis_conformance_testing::Finish as _;
use rstest::rstest;
use std::fs;

const REDIS: &str = "apiVersion: apps/v1
kind: Deployment
metadata: {name: jobs}
spec:
  selector: {matchLabels: {app: jobs}}
  template:
    metadata: {labels: {app: jobs}}
    spec:
      containers:
      - name: redis
        image: redis:7
        args: [--maxmemory, 900mb]
        resources: {limits: {memory: 512Mi}}
";
const COMPOSE: &str = "services:
  jobs:
    image: redis:7
    command: redis-server --maxmemory ${MAXMEM:-900mb}
    mem_limit: 512m
";
const CONFIG: &str =
    "uses: {jobs: queue}\nsystems:\n  shop: {features: shop.feature, manifests: k8s}\n";
const FEATURE: &str = r#"Feature: Shop
  @SHOP-1
  Rule: The mark is set
    Scenario: The procedure runs
      Given Redis runs
      When the runbook's "mark" procedure is run
      And "GET mark" is sent to Redis
      Then the answer is "one"
"#;
const RUNBOOK: &str =
    "```bash\n# runbook: mark\nkubectl exec deploy/jobs -- redis-cli SET mark one\n```\n";
const REDIS_CONF: &str = "appendonly yes\nmaxmemory 900mb\n";

/// A deployment without a finding, beside which a skipped file would go unnoticed.
const OTHER_REDIS: (&str, &str) =
    ("other/compose.yaml", "services:\n  pages:\n    image: redis:7\n");
const SYSTEM: [(&str, &str); 4] = [
    ("redis-conformance.yaml", CONFIG),
    ("shop.feature", FEATURE),
    ("k8s/README.md", RUNBOOK),
    ("k8s/jobs.yaml", REDIS),
];

#[derive(Clone, Copy, Debug)]
enum Saved {
    Utf8,
    Utf8WithMark,
    Utf16LittleEndian,
    Utf16BigEndian,
    Crlf,
    Utf16WithoutMark,
    Windows1252,
}

impl Saved {
    const READABLE: [Self; 4] =
        [Self::Utf8WithMark, Self::Utf16LittleEndian, Self::Utf16BigEndian, Self::Crlf];
    const REFUSED: [Self; 2] = [Self::Utf16WithoutMark, Self::Windows1252];

    /// Writes the text, and below it a comment that is not ASCII.
    fn write(self, repository: &Repository, name: &str, text: &str) {
        let text = format!("{text}# Größe\n");
        let marked = format!("\u{feff}{text}");
        let bytes: Vec<u8> = match self {
            Self::Utf8 => text.into(),
            Self::Utf8WithMark => marked.into(),
            Self::Utf16LittleEndian => marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            Self::Utf16BigEndian => marked.encode_utf16().flat_map(u16::to_be_bytes).collect(),
            Self::Crlf => text.replace('\n', "\r\n").into(),
            Self::Utf16WithoutMark => text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            Self::Windows1252 => {
                text.chars().map(|letter| u8::try_from(letter).expect("one byte")).collect()
            }
        };
        fs::write(repository.root().join(name), bytes).expect("written");
    }
}

/// Saves the file `name` in each way, and compares the command's answer with that for UTF-8.
fn is_read_or_refused_by_name(files: &[(&str, &str)], name: &str, command: &str) {
    let repository = Repository::of(files);
    let (_, text) = files.iter().find(|(file, _)| *file == name).expect("one of the files");
    let run = |saved: Saved| {
        saved.write(&repository, name, text);
        repository.run(command)
    };

    let clean = run(Saved::Utf8);
    assert!(matches!(clean.code, Some(0 | 1)), "{}", clean.output);
    for saved in Saved::READABLE {
        let answer = run(saved);
        assert_eq!((answer.code, &answer.stdout), (clean.code, &clean.stdout), "{saved:?}");
    }

    let file_name = name.rsplit('/').next().expect("a name");
    for saved in Saved::REFUSED {
        let answer = run(saved);
        let output = answer.output.split_whitespace().collect::<Vec<_>>().join(" ");
        let is_explained = output.contains(file_name) && output.contains("save the file as UTF-8");
        assert!(
            answer.code > Some(1) && is_explained,
            "{saved:?}: {:?}\n{}",
            answer.code,
            answer.output
        );
    }
}

#[rstest]
#[case::manifest(&[("k8s/jobs.yaml", REDIS), OTHER_REDIS], "k8s/jobs.yaml", "check .")]
#[case::resource(
    &[("k8s/kustomization.yaml", "resources: [jobs.yaml]\n"), ("k8s/jobs.yaml", REDIS), OTHER_REDIS],
    "k8s/jobs.yaml",
    "check ."
)]
#[case::kustomization(
    &[("k8s/kustomization.yaml", "resources: [jobs.yaml]\n"), ("k8s/jobs.yaml", REDIS), OTHER_REDIS],
    "k8s/kustomization.yaml",
    "check ."
)]
#[case::compose(&[("app/compose.yaml", COMPOSE), OTHER_REDIS], "app/compose.yaml", "check .")]
#[case::dot_env(&[("compose.yaml", COMPOSE), (".env", "MAXMEM=800mb\n")], ".env", "check .")]
#[case::config(&SYSTEM, "redis-conformance.yaml", "check k8s")]
#[case::feature(&SYSTEM, "shop.feature", "verify --dry-run")]
#[case::runbook(&SYSTEM, "k8s/README.md", "verify --dry-run")]
fn a_file_gives_the_same_result_or_is_refused_with_the_cause(
    #[case] files: &[(&str, &str)],
    #[case] name: &str,
    #[case] command: &str,
) {
    is_read_or_refused_by_name(files, name, command);
}

#[rstest]
#[case::given_values("prod.yaml", "check chart --values prod.yaml")]
#[case::description("chart/Chart.yaml", "check .")]
fn a_file_rendered_by_helm_gives_the_same_result_or_is_refused_with_the_cause(
    #[case] name: &str,
    #[case] command: &str,
) {
    let template = REDIS.replace("900mb", "{{ .Values.maxmemory }}");
    is_read_or_refused_by_name(&chart(&template), name, command);
}

fn chart(template: &str) -> [(&str, &str); 5] {
    [
        ("chart/Chart.yaml", "apiVersion: v2\nname: jobs\nversion: 1.0.0\n"),
        ("chart/values.yaml", "maxmemory: 900mb\n"),
        ("chart/templates/jobs.yaml", template),
        ("prod.yaml", "maxmemory: 800mb\n"),
        OTHER_REDIS,
    ]
}

/// Helm 3 reads default values in UTF-16, and Helm 4 does not. Neither reads such a template.
#[rstest]
#[case::default_values("values.yaml")]
#[case::template("templates/jobs.yaml")]
fn a_chart_that_cannot_be_rendered_by_helm_for_its_encoding_does_not_pass(#[case] name: &str) {
    let template = REDIS.replace("900mb", "{{ .Values.maxmemory }}");
    let (files, path) = (chart(&template), format!("chart/{name}"));
    let (_, text) = files.iter().find(|(file, _)| *file == path).expect("one of the files");
    let repository = Repository::of(&files);
    let clean = repository.run("check .");
    let version = std::process::Command::new("helm").args(["version", "--short"]).finish();

    for saved in [Saved::Utf8WithMark, Saved::Crlf, Saved::Utf16LittleEndian] {
        saved.write(&repository, &path, text);
        let answer = repository.run("check .").on_one_line();
        let is_read = !matches!(saved, Saved::Utf16LittleEndian)
            || (name == "values.yaml" && version.stdout.starts_with("v3."));
        if is_read {
            assert_eq!(answer.code, clean.code, "{saved:?}: {}", answer.output);
            assert!(answer.output.contains("900 MiB"), "{saved:?}: {}", answer.output);
        } else {
            let is_explained = answer.output.contains(name) && answer.output.contains("UTF-");
            assert!(answer.code > Some(0) && is_explained, "{}", answer.output);
        }
    }
}

#[rstest]
#[case::manifest("web/page.yaml")]
#[case::kustomization("web/kustomization.yaml")]
#[case::compose("docs/compose.yaml")]
#[case::env_file("web.env")]
fn a_file_without_redis_decides_nothing(#[case] name: &str) {
    let files = [
        ("compose.yaml", &*format!("{COMPOSE}  web: {{image: nginx, env_file: web.env}}\n")),
        ("web.env", "TITLE=Shop\n"),
        ("web/kustomization.yaml", "resources: [page.yaml]\n"),
        ("web/page.yaml", "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: page}\n"),
        ("docs/compose.yaml", "services:\n  web:\n    image: nginx\n"),
    ];
    let repository = Repository::of(&files);
    let (_, text) = files.iter().find(|(file, _)| *file == name).expect("one of the files");
    for saved in Saved::REFUSED {
        saved.write(&repository, name, text);
        repository.run("check .").is(0, &["out-of-memory"]);
    }
}

#[test]
fn an_encrypted_env_file_counts_as_missing() {
    Repository::of(&[("compose.yaml", COMPOSE), (".env", "\0GITCRYPT\0abc")])
        .run("check .")
        .is(0, &["out-of-memory"]);
}

#[test]
fn a_document_that_kustomize_would_drop_is_refused() {
    let text = format!("apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: a}}\n---\n{REDIS}");
    let repository = Repository::of(&[("kustomization.yaml", "resources: [all.yaml]\n")]);
    Saved::Utf16LittleEndian.write(&repository, "all.yaml", &text);
    repository.run("check .").is(3, &["all.yaml:5: not UTF-8"]);
}

/// A Redis that gets its `redis.conf` from a generator, or from a Compose bind mount.
fn with_config_file(mount: &str) -> Repository {
    let repository = Repository::of(&[("conf/redis.conf", REDIS_CONF)]);
    fs::write(repository.root().join("conf/trust.p12"), [0xff, 0].repeat(100)).expect("written");

    if mount == "generator" {
        let manifest = REDIS.replace("--maxmemory, 900mb", "/conf/redis.conf")
            + "        volumeMounts: [{name: conf, mountPath: /conf}]\n      \
               volumes: [{name: conf, configMap: {name: conf}}]\n";
        let kustomization = "resources: [jobs.yaml]\n\
            configMapGenerator: [{name: conf, files: [conf/redis.conf, conf/trust.p12]}]\n";
        repository.write(&[("jobs.yaml", &manifest), ("kustomization.yaml", kustomization)]);
    } else {
        let service = COMPOSE.replace("--maxmemory ${MAXMEM:-900mb}", "/conf/redis.conf");
        repository.write(&[("compose.yaml", &format!("{service}    volumes: ['{mount}']\n"))]);
    }
    repository
}

#[rstest]
fn a_config_file_is_understood_as_redis_reads_it(
    #[values("generator", "./conf:/conf", "./conf/redis.conf:/conf/redis.conf")] mount: &str,
) {
    let repository = with_config_file(mount);
    Saved::Windows1252.write(&repository, "conf/redis.conf", REDIS_CONF);
    repository.run("check .").is(0, &["maxmemory is 900 MiB"]);

    for saved in [Saved::Utf8WithMark, Saved::Utf16LittleEndian] {
        saved.write(&repository, "conf/redis.conf", REDIS_CONF);
        repository.run("check .").is(1, &["byte-order-mark", "conf/redis.conf:1"]);
    }
}

#[rstest]
fn a_pod_gets_the_bytes_of_its_files(#[values("generator", "./conf:/conf")] mount: &str) {
    let repository = with_config_file(mount);
    Saved::Windows1252.write(
        &repository,
        "conf/redis.conf",
        "appendonly yes\nappendfsync always\n",
    );
    repository.run("verify . --event container-killed").passes();
}

#[test]
fn an_unreadable_runbook_violates_nothing() {
    let repository = Repository::of(&SYSTEM);
    // A declared queue without a volume would fail the run by itself.
    repository.write(&[("redis-conformance.yaml", &CONFIG.replace("jobs: queue", ""))]);
    Saved::Windows1252.write(&repository, "k8s/README.md", RUNBOOK);
    repository.run("verify").is(3, &["README.md", "UTF-8"]);
}

#[test]
fn a_start_script_with_a_byte_order_mark_is_not_tested() {
    let compose = "services:\n  jobs:\n    image: redis:7\n    entrypoint: /start.sh\n    \
                   volumes: [./start.sh:/start.sh]\n";
    let script = "#!/bin/sh\nexec redis-server --appendonly yes\n";
    let repository = Repository::of(&[("compose.yaml", compose), ("start.sh", script)]);
    repository.run("check .").is(0, &[]);

    for saved in [Saved::Utf8WithMark, Saved::Utf16LittleEndian] {
        saved.write(&repository, "start.sh", script);
        repository.run("check .").is(4, &["start.sh"]);
    }
}

#[test]
fn a_password_file_may_have_a_byte_order_mark() {
    let users = "--user, default, 'off', --user, app, 'on', '#5e884898da28047151d0e56f8dc6292773603d0d6aabbdd62a11ef721d1542d8', '~*', '&*', +@all";
    Repository::of(&[
        ("jobs.yaml", &REDIS.replace("--maxmemory, 900mb", users)),
        ("redis-conformance.yaml", "clients: [{username: app, password-file: password.txt}]\n"),
        ("password.txt", "\u{feff}password\r\n"),
    ])
    .run("verify jobs.yaml --event container-killed")
    .passes();
}

#[test]
fn a_no_break_space_in_the_config_file_is_named() {
    Repository::of(&[
        ("jobs.yaml", REDIS),
        ("redis-conformance.yaml", "uses:\n  jobs:\u{a0}queue\n"),
    ])
    .run("check .")
    .is(2, &["redis-conformance.yaml:2:8", "no-break space"]);
}

#[rstest]
#[case::utf_16(Saved::Utf16LittleEndian)]
#[case::windows_1252(Saved::Windows1252)]
fn gate_sees_a_redis_that_it_cannot_render_in_any_encoding(#[case] saved: Saved) {
    let repository = Repository::of(&[OTHER_REDIS]);
    for version in [7, 8] {
        saved.write(&repository, "cache.tf", &format!("image = \"redis:{version}\"\n"));
        repository.commit();
    }
    repository.run("gate --base HEAD~1").is(4, &["cache.tf"]);
}
