//! Rules decide from the commands of a script. Messages, comments, names and digests change
//! nothing.

use super::{findings, set};
use crate::{CauseRule, predict};
use redis_conformance_manifest::{
    ManifestSet, ObjectIndex, Roles, applications::ApplicationAnalysis,
};
use redis_conformance_verdicts::outlook::KeptWrites;
use rstest::rstest;
use serde_json::{Value, json};

/// Words that rules look for in commands.
const BAIT: &str = "bootstrap trap exec redis-server; rm -rf /data/* dump.rdb; chown chmod \
                    lost+found sed masterauth auth-pass myid appendonly yes resolve-hostnames \
                    replica-announce-ip sentinel announce-ip name sentinel monitor other \
                    get-master-addr-by-name hostname docker-entrypoint.sh --include a.conf \
                    REDIS_PASSWORD REDIS_PORT= password a@b MISCONF LOADING PONG AUTH redis-cli \
                    -e ping save flushall flushdb cluster reset";

/// The findings, and what the line of `check` says about the data.
fn verdict(set: &ManifestSet) -> (Vec<String>, Vec<[KeptWrites; 3]>) {
    let applications = ApplicationAnalysis::from_set(set);
    let (found, lines) = predict(&ObjectIndex::new(set), &Roles::of(set), |redis| {
        applications.usage(redis, None, false)
    });
    let labels = found.into_iter().map(|finding| finding.label()).collect();
    (labels, lines.iter().map(|line| [line.restart, line.kill, line.rollout]).collect())
}

fn edited(example: &str, edit: &dyn Fn(&mut Value)) -> ManifestSet {
    let mut set = set(example);
    set.objects.iter_mut().for_each(|object| visit(&mut object.json, edit));
    ManifestSet::parse(&set.to_yaml().expect("YAML"), "example.yaml").expect("a set")
}

fn visit(value: &mut Value, edit: &dyn Fn(&mut Value)) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(|item| visit(item, edit)),
        Value::Object(fields) => fields.values_mut().for_each(|field| visit(field, edit)),
        _ => {}
    }
    edit(value);
}

/// Puts a line before each script. A Redis that has none gets one.
fn prepend(line: &str, value: &mut Value) {
    if *value == json!(["/conf/redis.conf"]) {
        *value = json!(["sh", "-c", "exec redis-server /conf/redis.conf"]);
    }
    if value.get(1).is_some_and(|option| option == "-c") {
        value[2] =
            format!("{}\n{}", line.replace("BAIT", BAIT), value[2].as_str().expect("a script"))
                .into();
    }
}

const MESSAGES: &str = r#"# BAIT
echo 'BAIT'
printf '%s\n' "BAIT $REDIS_PASSWORD $HOSTNAME `hostname`" >&2
cat <<END
BAIT
END
greet() { if true; then echo 'BAIT'; fi; }; greet
log() { echo "$*"; }; log 'BAIT'
echo 'BAIT' | tee -a /tmp/start.log"#;

/// A digest pins a floating tag, and can be pulled after its tag was withdrawn.
const ABOUT_THE_TAG: [&str; 2] = ["[floating-image-tag]", "[image-withdrawn]"];

fn pin(value: &mut Value) {
    if let Some(Value::String(image)) = value.get_mut("image")
        && !image.contains(['@', ' '])
    {
        *image = format!("{image}@sha256:{}", "0".repeat(64));
    }
}

fn rename_container(value: &mut Value) {
    if value.get("image").is_some() {
        value["name"] =
            format!("threads-password-{}", value["name"].as_str().expect("a name")).into();
    }
}

fn disguise(value: &mut Value) {
    prepend(MESSAGES, value);
    pin(value);
    rename_container(value);
}

#[test]
fn messages_comments_digests_and_names_change_no_finding() {
    for example in CauseRule::all().filter_map(|rule| rule.bad_and_good_example).flatten() {
        let mut verdicts = [
            verdict(&edited(example, &|value| prepend("true", value))),
            verdict(&edited(example, &disguise)),
        ];
        verdicts.iter_mut().for_each(|(labels, _)| {
            labels.retain(|label| !ABOUT_THE_TAG.iter().any(|id| label.ends_with(*id)));
        });
        assert_eq!(verdicts[0], verdicts[1], "{example}");
    }
}

fn is_found(id: &str, example: &str) -> bool {
    findings(&set(example)).iter().any(|finding| finding.id == id)
}

/// Whether the rule fires, the line of `check` says unknown, or a rollout keeps all.
fn outcome(id: &str, example: &str) -> &'static str {
    match verdict(&set(example)).1[0][2] {
        _ if is_found(id, example) => "found",
        KeptWrites::All => "keeps",
        _ => "unknown",
    }
}

#[rstest]
#[case("7", "echo bootstrap done; redis-server; echo stopped", "found")]
#[case("7", "exec 2>&1; redis-server", "found")]
#[case("7", "redis-server", "found")]
#[case("7", "exec redis-server | tee /tmp/log", "found")]
#[case("7", "sh -c 'exec redis-server'", "found")]
#[case("7", "trap 'kill 0' TERM; redis-server", "found")]
#[case("7", "trap 'kill 0' HUP; redis-server & wait", "found")]
#[case("7", "trap 'kill $!; wait' TERM; redis-server & wait", "unknown")]
#[case("7", "A=1 exec gosu redis redis-server", "keeps")]
#[case("7", "run() { exec redis-server; }; run", "keeps")]
#[case("7", "exec bash -c redis-server", "keeps")]
#[case("7-alpine", "umask 027 && redis-server", "keeps")]
#[case("7-alpine", "redis-server\n", "found")]
#[case("7-alpine", "redis-server || true", "found")]
fn the_shell_decides_who_gets_sigterm(
    #[case] tag: &str,
    #[case] script: &str,
    #[case] expected: &str,
) {
    assert_eq!(
        outcome(
            "sigterm-not-delivered",
            &format!("container: {{image: 'redis:{tag}', args: [sh, -c, {script:?}]}}")
        ),
        expected
    );
}

#[rstest]
#[case("rm -f /data/*.pid /data/temp-*.rdb /data/dump.rdb.bak /tmp/dump.rdb", "keeps")]
#[case("find /data -name '*.pid' -delete", "keeps")]
#[case("cp /conf/redis.conf /data/; cp dump.rdb /tmp/$HOSTNAME", "keeps")]
#[case("case $HOSTNAME in a|*-0) mkdir x ;; *) sleep 1 ;; esac", "keeps")]
#[case("rm dump.rdb", "found")]
#[case("D=/data; /bin/rm -rf \"$D\"/*", "found")]
#[case("cd /data/appendonlydir && rm *.aof", "found")]
#[case("find /data -type f -delete", "found")]
#[case("rm -f /data/$HOSTNAME", "unknown")]
#[case("mv /data/appendonlydir /tmp", "unknown")]
#[case("> /data/dump.rdb", "unknown")]
#[case("rm /data/{a.pid,dump.rdb}", "found")]
#[case("trap 'rm -rf /data/*' EXIT", "unknown")]
#[case("openssl enc -d -in /a -out /data/dump.rdb", "unknown")]
#[case("command -v redis-cli && redis-cli --version", "keeps")]
#[case("tidy-up", "unknown")]
fn only_the_removal_of_a_data_file_is_one(#[case] command: &str, #[case] expected: &str) {
    let script = format!("{command}; exec redis-server --dir /data");
    assert_eq!(
        outcome("data-file-removed", &format!("container: {{args: [sh, -c, {script:?}]}}")),
        expected
    );
}

#[rstest]
#[case("rm /mnt/dump.rdb", "found")]
#[case("rm /data/dump.rdb", "keeps")]
#[case("echo chown; restore /mnt", "unknown")]
fn an_init_container_has_its_own_paths(#[case] script: &str, #[case] expected: &str) {
    let init = format!(
        "{{name: a, image: busybox, command: [sh, -c, {script:?}], volumeMounts: [{{name: data, \
         mountPath: /mnt}}]}}"
    );
    assert_eq!(
        outcome("data-file-removed", &format!("pod: {{initContainers: [{init}]}}")),
        expected
    );
}

#[rstest]
#[case("echo masterauth x", true)]
#[case("echo config set masterauth x | redis-cli", false)]
#[case("for a in b; do echo masterauth x; done > /tmp/more", false)]
#[case("line() { echo masterauth x; }; all() { line; }; all > /tmp/more", false)]
#[case("MORE=`echo --masterauth x`", false)]
fn an_echo_whose_output_is_used_is_no_message(#[case] command: &str, #[case] expected: bool) {
    let script =
        format!("{command}; exec redis-server --requirepass example --replicaof other 6379");
    assert_eq!(
        is_found("replica-cannot-log-in", &format!("container: {{args: [sh, -c, {script:?}]}}")),
        expected
    );
}

#[rstest]
#[case("threads-redis", true)]
#[case("redis-read", false)]
#[case("redis-replicas", false)]
fn only_a_whole_word_makes_a_service_one_for_readers(#[case] name: &str, #[case] expected: bool) {
    let mut set = set(CauseRule::with_id("service-selects-replicas")
        .and_then(|rule| rule.bad_and_good_example)
        .expect("an example")[0]);
    set.objects[1].json["metadata"]["name"] = name.into();
    assert_eq!(
        findings(&set).iter().any(|finding| finding.id == "service-selects-replicas"),
        expected
    );
}

#[rstest]
fn an_anti_affinity_against_another_application_spreads_nothing(
    #[values("redis", "web")] app: &str,
) {
    let term = json!({"topologyKey": "kubernetes.io/hostname", "labelSelector": {"matchLabels": {"app": app}}});
    let pod = json!({"affinity": {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [term]}}});
    assert_eq!(
        is_found(
            "replicas-on-one-node",
            &format!("sentinel.conf: sentinel monitor m 10.0.0.1 6379 2\npod: {pod}")
        ),
        app == "web"
    );
}
