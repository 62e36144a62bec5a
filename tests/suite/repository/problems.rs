//! Each problem has a title that says what is wrong, and its details need no second run.

use super::{Repository, definitions::shop};
use std::{fmt::Write as _, fs};

const DEPLOYMENT: &str = "apiVersion: apps/v1
kind: Deployment
metadata: {name: redis}
spec:
  selector: {matchLabels: {app: redis}}
  template: {metadata: {labels: {app: redis}}, spec: {containers: [{name: redis, image: 'redis:7'}]}}
---
{apiVersion: v1, kind: Service, metadata: {name: redis}, spec: {selector: {app: redis}, ports: [{port: 6379}]}}
";

/// Steps that fail, each with its title.
const KINDS: [(&str, &str); 13] = [
    ("Then the setting \"hz\" of Redis is \"20\"", "hz is \"10\", expected \"20\""),
    (
        "When \"SET a 1\" is sent to Redis\nThen the answer is an error",
        "`SET a 1` succeeds, expected an error",
    ),
    (
        "When \"ECHO tea\" is sent to Redis\nThen the answer is \"milk\"",
        "The answer to `ECHO tea` is tea, expected \"milk\"",
    ),
    (
        "When \"EVAL \\\"return redis.error_reply('NOTEA left')\\\" 0\" is sent to Redis\nThen the answer is a success",
        "fails with NOTEA",
    ),
    (
        "When \"INFO\" is sent to Redis\nThen the field \"role\" of the answer is \"slave\"",
        "role in the answer to `INFO` is master",
    ),
    ("Then the log of Redis contains \"open for tea\"", "lacks \"open for tea\""),
    (
        "When the command \"ls /no/such/folder\" is run in Redis\nThen the answer is a success",
        "exits with ",
    ),
    ("Then the field \"/resources/limits/cpu\" of the Redis container is 2", "limits.cpu of "),
    ("Then the field \"/image\" of the Redis container is absent", "is redis:7, expected none"),
    ("Then the file \"docs/runbook.md\" is present", "The file is missing"),
    ("Then Redis has 3 replica in namespace \"default\"", "Redis has 1 replica, expected 3"),
    (
        "Then Redis takes a snapshot after 5 seconds if 2 keys changed",
        "\", expected the rule `5 2` or a stricter one",
    ),
    (
        "When the document's commands are run\n\"\"\"\necho MOVED elsewhere; exit 1\n\"\"\"\nThen the pod is called redis",
        "fails (ended with exit code 1)",
    ),
];

#[test]
fn each_kind_of_failure_has_a_title_and_the_evidence_has_the_whole_report() {
    let mut feature = "Feature: Shop\n".to_owned();
    for (number, (steps, _)) in KINDS.iter().enumerate() {
        let _ = writeln!(
            feature,
            "@SHOP-{number}\nRule: Tea is served\nScenario: a cup\nGiven Redis runs\n{steps}"
        );
    }
    let repository = shop("");
    repository.write(&[("features/shop.feature", &feature)]);
    let answer = repository.run("verify shop --jobs 3 --report json=report.json");
    answer.is(1, &["All details are in .redis-conformance/evidence/", "/report.html"]);

    let read = |name: &str| fs::read_to_string(repository.root().join(name)).expect("a report");
    let report: serde_json::Value = serde_json::from_str(&read("report.json")).expect("JSON");
    let problems = report["problems"].as_array().expect("problems");
    for (number, (_, expected)) in KINDS.iter().enumerate() {
        let problem = problems
            .iter()
            .find(|problem| problem["guarantees"][0] == format!("SHOP-{number}"))
            .expect("a problem");
        assert!(
            problem["title"].as_str().is_some_and(|title| title.contains(expected)),
            "{expected}: {problems:#?}"
        );
    }

    assert!(
        !answer.stdout.contains("MOVED elsewhere"),
        "the last problem has only a line: {}",
        answer.stdout
    );
    for name in ["report.txt", "report.html"] {
        assert!(
            read(&format!(".redis-conformance/evidence/latest/{name}"))
                .contains("its last output: MOVED elsewhere"),
            "{name}"
        );
    }
}

#[rstest::rstest]
#[case::last_action("", true)]
#[case::another_action_follows("And \"PING\" is sent to Redis\n", false)]
fn a_loss_after_a_procedure_points_into_the_runbook(#[case] later: &str, #[case] is_blamed: bool) {
    let procedure = "Given Redis runs\nAnd clients have written keys\nWhen the runbook's \"tidy\" procedure is run";
    let repository = shop(&format!("{procedure}\n{later}Then no acknowledged writes are lost"));
    repository.write(&[(
        "k8s/README.md",
        "# Shop\n\n```bash\n# runbook: tidy\nkubectl exec redis -- redis-cli flushall\n```\n",
    )]);
    let answer = repository.run("verify shop");
    answer.is(1, &["300 of 300 acknowledged writes are lost"]);
    for words in ["After the runbook's tidy, 300 of 300", "README.md:4"] {
        assert_eq!(answer.output.contains(words), is_blamed, "{words}: {}", answer.output);
    }
}

#[test]
fn a_run_without_a_problem_leaves_no_report() {
    let repository = shop("Given the manifests\nThen the object \"Deployment/redis\" is present");
    repository.write(&[("k8s/redis.yaml", DEPLOYMENT)]);
    let answer = repository.run("verify shop");
    answer.passes();
    assert!(!answer.output.contains("report.txt"), "{}", answer.output);
    assert!(!repository.root().join(".redis-conformance/evidence/latest/report.txt").exists());
}

#[rstest::rstest]
#[case("mail-worker", "REDIS_URL", 1)]
#[case("mail", "CELERY_BROKER_URL", 1)]
#[case("web", "CACHE_URL", 0)]
fn workers_that_did_not_run_are_mentioned_once(
    #[case] name: &str,
    #[case] variable: &str,
    #[case] mentions: usize,
) {
    let application = format!(
        "{name}: {{image: example.org/shop:1, environment: {{{variable}: 'redis://redis:6379'}}}}"
    );
    let compose =
        format!("services:\n  redis: {{image: 'redis:7', restart: always}}\n  {application}\n");
    let answer =
        Repository::of(&[("compose.yaml", &compose)]).run("verify . --event container-killed");
    assert_eq!(answer.output.matches("--run-applications").count(), mentions, "{}", answer.output);
}

#[test]
fn a_root_image_that_must_not_run_as_root_gets_its_line_and_a_fix() {
    let pod = "apiVersion: v1
kind: Pod
metadata: {name: jobs}
spec:
  securityContext:
    runAsNonRoot: true
  containers: [{name: redis, image: 'redis:7'}]
";
    let repository = Repository::of(&[("pod.yaml", pod)]);
    let verify = "verify . --event container-killed";
    repository.run(verify).is(1, &["pod.yaml:6:", "numeric `runAsUser`", "999"]);

    repository.write(&[("pod.yaml", &pod.replace("true", "true\n    runAsUser: 999"))]);
    repository.run(verify).passes();
}

#[test]
fn a_master_that_has_a_claim_is_not_told_to_get_one() {
    let manifests = "
{apiVersion: v1, kind: Service, metadata: {name: jobs}, spec: {selector: {app: jobs}, ports: [{port: 6379}]}}
---
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: jobs}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}
---
{apiVersion: v1, kind: Pod, metadata: {name: copy}, spec: {containers: [{name: redis, image: 'redis:7', args: [--replicaof, jobs, '6379']}]}}
---
apiVersion: apps/v1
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
          args: [--repl-diskless-sync-delay, '0']
          readinessProbe: {tcpSocket: {port: 6379}, periodSeconds: 1}
          volumeMounts: [{name: data, mountPath: /data}]
      volumes: [{name: data, persistentVolumeClaim: {claimName: jobs}}]
";
    let answer = Repository::of(&[("redis.yaml", manifests)]).run("verify . --event rollout");
    answer.is(1, &["the new pod starts before the old one has saved; so the master restarted"]);
    assert!(!answer.output.contains("Give the master persistent data"), "{}", answer.output);
}

#[test]
fn the_name_of_a_workload_is_not_taken_for_the_value_of_a_chart() {
    let template = "apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ if .Values.short }}redis{{ else }}redis-jobs{{ end }}
spec:
  selector: {matchLabels: {app: jobs}}
  template:
    metadata: {labels: {app: jobs}}
    spec:
      containers:
        - name: server
          image: '{{ .Values.image }}:7'
          args: [--appendonly, 'yes']
          volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
";
    let repository = Repository::of(&[
        ("jobs/Chart.yaml", "{apiVersion: v2, name: jobs, version: 1.0.0}"),
        ("jobs/templates/redis.yaml", template),
        ("jobs/values.yaml", "image: redis\nshort: false\n"),
    ]);
    repository.commit();
    repository.write(&[("jobs/values.yaml", "image: redis\nshort: true\n")]);
    repository.commit();

    let answer = repository.run("gate --base HEAD~ --event upgrade");
    answer.is(1, &["error[volume-replaced]", "--> jobs/values.yaml:2:1", "the value `short`"]);
}
