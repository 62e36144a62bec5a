//! Each check of table.txt runs against a real Redis in two states: one in which its English is
//! true, and one in which it is false.

mod deployments;
mod faults;

use crate::executable;
use redis_conformance::Deployment;
use rstest::rstest;
use std::fs;

const TYPES: [&str; 8] = ["nothing", "flag", "number", "text", "list", "map", "page", "error"];
const USUAL_COMMANDS: &str = "ACL BLPOP CLIENT CLUSTER CONFIG DBSIZE DEL EVAL EXISTS EXPIRE FLUSHALL GET HGET HGETALL INCR INFO KEYS \
    LASTSAVE LLEN LRANGE MEMORY MGET OBJECT PING PTTL PUBLISH ROLE SAVE SCAN SET SLOWLOG SMEMBERS TTL TYPE WAIT XINFO XLEN XPENDING ZCARD ZRANGE";
const RESET: &str = "FLUSHALL; ACL SETUSER shop reset on >made-up-2 ~* +@all; CONFIG RESETSTAT; \
    CONFIG SET maxmemory 0 maxmemory-clients 0 maxmemory-policy noeviction save '' masteruser '' lazyfree-lazy-expire no \
    notify-keyspace-events '' slowlog-log-slower-than -1";
/// Checks only read it.
const COMPOSE: &str = "{services: {redis: {image: 'redis:7', ports: ['6379:6379']}, web: {image: web}}, volumes: {data: null}}";

struct Twin {
    line: usize,
    kind: &'static str,
    needs_redis_8: bool,
    requests: &'static str,
    check: &'static str,
    true_state: &'static str,
    false_state: &'static str,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Verdict {
    Holds,
    Violated,
    Refused,
}

fn twins() -> Vec<Twin> {
    let mut twins = Vec::new();
    let mut heading = "";
    for (line, text) in (1..).zip(include_str!("table.txt").lines()) {
        if !text.starts_with(' ') {
            heading = text;
            continue;
        }
        let (kind, requests) = heading.split_once(':').expect("a type");
        let [check, true_state, false_state] =
            text.split('|').map(str::trim).collect::<Vec<_>>()[..]
        else {
            panic!("line {line}")
        };
        let needs_redis_8 = kind.ends_with(" 8");
        twins.push(Twin {
            line,
            kind: kind.trim_end_matches(" 8"),
            needs_redis_8,
            requests,
            check,
            true_state,
            false_state,
        });
    }
    twins
}

impl Twin {
    fn steps(&self, state: &str) -> String {
        let mut steps = Vec::new();
        for request in self
            .requests
            .replace("<>", state)
            .split(" / ")
            .map(str::trim)
            .filter(|request| !request.is_empty())
        {
            let is_command =
                request.starts_with(char::is_uppercase) && !request.contains(" is sent to ");
            steps.push(if is_command {
                format!("When \"{request}\" is sent to Redis")
            } else {
                format!("When {request}")
            });
        }
        steps.push(format!("Then {}", self.check.replace("<>", state)));
        steps.join("\n")
    }

    fn commands(&self, state: &str) -> redis::Pipeline {
        let is_text = self.requests.contains("<>") || self.check.contains("<>");
        let mut pipeline = redis::pipe();
        for line in
            RESET.split("; ").chain(state.split("; ").filter(|line| !is_text && !line.is_empty()))
        {
            let words = shlex::split(line).expect("closed quotes");
            pipeline.cmd(&words[0]).arg(&words[1..]);
        }
        pipeline
    }
}

#[rstest]
#[tokio::test]
async fn a_check_holds_only_where_its_english_is_true(
    #[values(7, 8)] version: u8,
) -> anyhow::Result<()> {
    let folder = tempfile::tempdir()?;
    let config = folder.path().join("redis-conformance.yaml");
    let images = format!(
        "images: {{'registry.example/echo:1': {}/tests/suite/twins/echo.py}}",
        env!("CARGO_MANIFEST_DIR")
    );
    fs::write(&config, images)?;
    fs::write(
        folder.path().join("manifests.yaml"),
        include_str!("manifests.yaml").replace("VERSION", &version.to_string()),
    )?;
    fs::write(folder.path().join("compose.yaml"), COMPOSE)?;
    let builder =
        Deployment::builder(folder.path().join("manifests.yaml")).program(executable::PATH);
    let shop = builder.args(["--config"]).args([&config]).start().await?;
    shop.step(format!("When \"INFO\" is sent to Redis\nThen the field \"redis_version\" of the answer matches \"{version}.*\"")).await?;
    let patient =
        redis::AsyncConnectionConfig::new().set_connection_timeout(None).set_response_timeout(None);
    let mut connection =
        shop.redis().await?.get_multiplexed_async_connection_with_config(&patient).await?;

    let mut wrong = Vec::new();
    for twin in twins().iter().filter(|twin| version == 8 || !twin.needs_redis_8) {
        for (state, verdict) in
            [(twin.true_state, Verdict::Holds), (twin.false_state, Verdict::Violated)]
        {
            let (state, expected) =
                state.strip_prefix('?').map_or((state, verdict), |state| (state, Verdict::Refused));
            twin.commands(state).exec_async(&mut connection).await?;
            let (verdict, message) = match shop.step(twin.steps(state)).await {
                Ok(()) => (Verdict::Holds, String::new()),
                Err(error) => (
                    if error.is_violation() { Verdict::Violated } else { Verdict::Refused },
                    error.to_string(),
                ),
            };
            if verdict != expected || message.contains("undefined") || message.contains("panicked")
            {
                wrong.push(format!(
                    "table.txt:{}: {} | {state}: {verdict:?}, expected {expected:?}: {message}",
                    twin.line, twin.check
                ));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    Ok(())
}

/// A pattern for each form of `{comparison}` on the page of steps, which is made from the code.
fn comparisons() -> Vec<regex::Regex> {
    let row = include_str!("../../../docs/reference/steps.md")
        .lines()
        .find(|line| line.starts_with("| `{comparison}`"))
        .expect("a row");
    let forms = row.split('`').skip(3).step_by(2);
    let patterns = forms.map(|form| {
        form.replace("{value}", "[-0-9\"].*")
            .replace("{string}", "\".*\"")
            .replace("{int}", "[0-9]+")
    });
    patterns.map(|pattern| regex::Regex::new(&format!(" {pattern}$")).expect("a pattern")).collect()
}

#[test]
fn each_comparison_has_a_twin_for_each_type() {
    let twins = twins();
    let comparisons = comparisons();
    assert!(twins.len() >= 150 && comparisons.len() >= 16);
    for comparison in comparisons {
        for kind in TYPES {
            assert!(
                twins.iter().any(|twin| twin.kind == kind && comparison.is_match(twin.check)),
                "no twin for {kind} and{comparison}"
            );
        }
    }
}

#[test]
fn each_usual_command_has_a_twin() {
    let twins = twins();
    for command in USUAL_COMMANDS.split(' ') {
        assert!(
            twins.iter().any(|twin| twin.requests.split([' ', '"']).any(|word| word == command)),
            "no twin for {command}"
        );
    }
}
