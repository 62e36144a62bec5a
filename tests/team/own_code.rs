//! The team's steps in Rust and its commands on this machine, and what a fixture leaves behind.

use super::{CLAIM, REDIS, SYSTEM, Team, expect};
use crate::executable;
use nix::{
    sys::signal::{Signal, killpg},
    unistd::Pid,
};
use redis::{AsyncConnectionConfig, AsyncTypedCommands as _, aio::MultiplexedConnection};
use redis_conformance::{Deployment, Scenario, Steps};
use redis_conformance_base::wait::{Look, TimedOut, Until};
use redis_conformance_testing::Finish as _;
use std::{
    collections::BTreeSet,
    env, fs,
    io::{self, BufRead as _, BufReader},
    os::unix::process::CommandExt as _,
    path::{Path, PathBuf},
    process::{Command, ExitCode, Stdio},
    thread,
    time::Duration,
};
use tokio::runtime::Runtime;

/// Under this name, the program is a plain test with a fixture.
pub(super) const PLAIN_TEST: &str = "plain-test";
/// Chooses what else the team's program registers.
const ALSO: &str = "TEAM_ALSO";
const PASSWORD: &str = "open/sesame+42";

const BASKETS: &str = r#"Feature: Shop
  @OWN-1
  Rule: Baskets survive
    Scenario: Redis is deleted
      Given Redis runs
      And alice has put "green \"tea\"" into the basket
      And alice has put 'cake' into the basket
      When Redis is replaced
      Then alice still has everything
"#;

#[derive(Default)]
pub(super) struct Shop {
    items: Vec<String>,
}

/// Without timeouts, which a busy machine would exceed.
async fn connect(deployment: &Deployment) -> anyhow::Result<MultiplexedConnection> {
    let config =
        AsyncConnectionConfig::new().set_connection_timeout(None).set_response_timeout(None);
    Ok(deployment.redis().await?.get_multiplexed_async_connection_with_config(&config).await?)
}

async fn adds(shop: &mut Scenario<Shop>, customer: String, item: String) -> anyhow::Result<()> {
    connect(&shop.deployment).await?.rpush(customer, &item).await?;
    print!("a line without its end");
    shop.state.items.push(item);
    Ok(())
}

async fn has_everything(shop: &mut Scenario<Shop>, customer: String) -> anyhow::Result<()> {
    assert_eq!(shop.state.items, ["green \"tea\"", "cake"]);
    assert_eq!(
        connect(&shop.deployment).await?.lrange(customer, 0, -1).await?,
        shop.state.items,
        "the basket has changed"
    );
    Ok(())
}

async fn is_replaced(shop: &mut Scenario<Shop>) -> Result<(), redis_conformance::Error> {
    shop.deployment.step("When Redis is deleted\nThen Redis recovers within 120 seconds").await
}

async fn runs_what_is_below(shop: &mut Scenario<Shop>) {
    let result = shop.deployment.step(shop.doc_string.as_deref().expect("a doc string")).await;
    println!("{result:?}");
}

async fn the_answer_is_in_the_table(shop: &mut Scenario<Shop>, row: usize) -> anyhow::Result<()> {
    assert!(shop.state.items.is_empty(), "the state is that of another scenario");
    anyhow::ensure!(
        shop.deployment.answer().await?.text() == shop.table[row][0],
        "it is another answer"
    );
    Ok(())
}

async fn shows_the_url(shop: &mut Scenario<Shop>) {
    panic!("{} and {PASSWORD}", shop.deployment.redis_url().await.expect("a URL"));
}

async fn spawns_a_failing_task(shop: &mut Scenario<Shop>) -> anyhow::Result<()> {
    let reply = connect(&shop.deployment).await?.ping().await?;
    drop(tokio::spawn(async move { assert_eq!(reply, PASSWORD, "the task fails at once") }));
    Ok(())
}

/// It fails once the list `go` has an item, and then sets the key `over`.
async fn spawns_a_waiting_task(shop: &mut Scenario<Shop>) -> anyhow::Result<()> {
    let mut redis = connect(&shop.deployment).await?;
    drop(tokio::spawn(async move {
        let popped: Vec<String> =
            redis::cmd("BLPOP").arg("go").arg(0).query_async(&mut redis).await.expect("an item");
        let ended =
            tokio::task::spawn_blocking(move || assert!(popped.is_empty(), "the task fails later"))
                .await;
        redis.set("over", ended.is_err().to_string()).await.expect("written");
    }));
    Ok(())
}

async fn joins_a_failing_thread(shop: &mut Scenario<Shop>) -> anyhow::Result<()> {
    let url = shop.deployment.redis_url().await?;
    let thread =
        thread::Builder::new().name("baskets".into()).spawn(move || assert_eq!(url, PASSWORD))?;
    thread.join().map_err(|_| anyhow::anyhow!("the thread has failed"))
}

async fn does_nothing(_: &mut Scenario<Shop>) {}

async fn blocks(_: &mut Scenario<Shop>) {
    loop {
        thread::park();
    }
}

pub(super) fn steps() -> Steps<Shop> {
    let steps = Steps::new()
        .given("{word} has put {string} into the basket", adds)
        .when("Redis is replaced", is_replaced)
        .when("the code runs this and ignores the result", runs_what_is_below)
        .then("{word} still has everything", has_everything)
        .then("row {int} has the answer", the_answer_is_in_the_table)
        .then("the code shows the URL", shows_the_url)
        .then("a task fails", spawns_a_failing_task)
        .given("a task waits", spawns_a_waiting_task)
        .then("a thread fails", joins_a_failing_thread)
        .then("the code does nothing", does_nothing)
        .then("the code blocks", blocks);
    match env::var(ALSO).as_deref() {
        Ok("a short timeout") => steps.timeout(Duration::from_millis(50)),
        Ok("mistakes") => steps
            .then("it has {int} parameter", does_nothing)
            .then("it has a {colour}", has_everything)
            .when("the document's commands are run", does_nothing),
        _ => steps,
    }
}

fn team(feature: &str, redis: &str) -> Team {
    let team = Team::new(
        SYSTEM,
        &redis.replace("--appendonly,", &format!("--requirepass, {PASSWORD}, --appendonly,")),
    );
    fs::write(team.0.path().join("shop.feature"), feature).expect("written");
    team
}

fn manifests_without(kind: &str) -> String {
    REDIS
        .split("---\n")
        .filter(|object| !object.contains(&format!("kind: {kind}\n")))
        .collect::<Vec<_>>()
        .join("---\n")
}

/// A Rule for each of these lists of steps, from `OWN-1` on. Each begins with `Given Redis runs`.
fn rules(scenarios: &[&str]) -> String {
    let rule = |(steps, number)| {
        format!("@OWN-{number}\nRule: number {number}\nScenario: it\nGiven Redis runs\n{steps}\n")
    };
    format!("Feature: Shop\n{}", scenarios.iter().zip(1..).map(rule).collect::<String>())
}

#[track_caller]
fn has_no_password(team: &Team, output: &str) {
    assert!(!output.contains("sesame"), "{output}");
    let found = Command::new("grep")
        .args(["-rl", "sesame", ".redis-conformance"])
        .current_dir(team.0.path())
        .finish();
    found.is(1, &[]);
}

pub(super) fn a_step_in_rust_holds_with_a_claim_and_fails_with_its_line_without() {
    expect(&mut team(BASKETS, REDIS).test(&["local::shop"]), 0, &["OWN-1 ... ok", "1 passed"]);
    let parts = [
        "OWN-1 ... FAILED",
        "shop.feature:9",
        "the basket has changed",
        "tests/team/own_code.rs:",
        "violated",
    ];
    expect(
        &mut team(BASKETS, &REDIS.replace(CLAIM, "emptyDir: {}")).test(&["local::shop"]),
        101,
        &parts,
    );
}

#[cfg(feature = "docker")]
pub(super) fn in_docker_steps_in_rust_run_and_commands_say_why_not() {
    let command = "@OWN-2\nRule: a command\nScenario: it\nGiven Redis runs\nWhen the command \"true\" is run on this machine\nThen the answer is a success";
    let parts = ["OWN-1 ... ok", "OWN-2 ... FAILED", "use the target local or kind"];
    expect(&mut team(&format!("{BASKETS}{command}\n"), REDIS).test(&["docker::shop"]), 101, &parts);
}

pub(super) fn a_step_that_panics_ends_only_its_scenario_and_no_tick_is_unearned() {
    let ignoring = |steps: &str| {
        format!("When the code runs this and ignores the result\n\"\"\"\n{steps}\n\"\"\"")
    };
    let later = "And a task waits\nWhen \"RPUSH go now\" is sent to Redis\nAnd \"EXISTS over\" is sent to Redis\nThen the answer is 1 within 120 seconds";
    let feature = rules(&[
        &format!(
            "{}\nThen the last answer is 2\nAnd row 1 has the answer\n| 1 |\n| 2 |",
            ignoring("When \"INCR a\" is sent to Redis 2 times")
        ),
        "Then the code shows the URL",
        "When \"PING\" is sent to Redis\nThen row 0 has the answer\n| PING |",
        "Then the code does nothing",
        &format!("{}\nThen the answer is an error", ignoring("When \"NOTHING\" is sent to Redis")),
        &format!("{}\nThen the code does nothing", ignoring("When the node of Redis is lost")),
        &format!("{}\nThen the code does nothing", ignoring("When Redis is replaced")),
        "Then row -1 has the answer",
        "Then a task fails",
        later,
        &format!("{later}\nAnd the code does nothing"),
        "Then a thread fails",
    ]);
    let parts = [
        "OWN-1 ... ok",
        "1 passed; 11 failed",
        "the task fails at once",
        "a task of a step in Rust panicked: the task fails later",
        "the thread has failed",
        "[redacted] (at tests/team/own_code.rs:",
        "it is another answer",
        "your own code never reached the deployment",
        "When \"NOTHING\" is sent to Redis: ",
        "tag the scenario @disruptive",
        "written in Rust; call its function",
        "\"-1\" is no usize",
    ];
    let team = team(&feature, REDIS);
    let output = expect(&mut team.test(&["local::shop"]), 101, &parts);
    assert!(!output.contains("bug"), "{output}");
    has_no_password(&team, &output);
}

pub(super) fn a_step_that_hangs_ends_only_its_scenario() {
    // The scenario with more steps begins first.
    let blocks = "When \"PING\" is sent to Redis\nThen the answer is \"PONG\"\nAnd the code blocks";
    let team = team(
        &rules(&[blocks, "When \"PING\" is sent to Redis\nThen the answer is \"PONG\""]),
        REDIS,
    );
    let parts = [
        "OWN-1 ... FAILED",
        "OWN-2 ... ok",
        "has not returned within 50ms; if it needs longer, raise Steps::timeout",
    ];
    expect(
        team.test(&["local::shop", "--test-threads=1"]).env(ALSO, "a short timeout"),
        101,
        &parts,
    );
}

pub(super) fn a_dry_run_and_the_list_of_steps_know_the_steps_in_rust() {
    expect(
        &mut team(BASKETS, REDIS).test(&["--cli", "verify", "--dry-run"]),
        0,
        &["no mistakes in 1 scenario"],
    );
    let team = team(
        &rules(&["When the document's commands are run\nThen alice still have everything"]),
        REDIS,
    );
    let parts = [
        "did you mean `Then {word} still has everything`?",
        "tests/team/own_code.rs:",
        "has 1 parameters, and its function takes 0",
        "`it has a {colour}` is no Cucumber expression",
        "this step is ambiguous",
    ];
    expect(team.test(&["--cli", "verify", "--dry-run"]).env(ALSO, "mistakes"), 2, &parts);
    expect(team.test(&["local::shop"]).env(ALSO, "mistakes"), 101, &["0 passed", parts[2]]);
    let listed = [
        "Then(\"{word} still has everything\"",
        "Given(\"the command {string} is run on this machine\"",
    ];
    expect(&mut team.test(&["--cli", "steps", "--format", "cucumber"]), 0, &listed);
}

pub(super) fn pytest_gets_the_addresses_and_the_login() {
    let run = |command: &str| format!("When the command \"{command}\" is run on this machine");
    let pytest = |name: &str| run(&format!("/usr/bin/python3 -m pytest -q --tb=line -k {name}"));
    let survives = format!(
        "{}\nAnd Redis is deleted\nThen Redis recovers within 120 seconds\n{}\nThen the answer contains \"1 passed\"",
        pytest("filled"),
        pytest("still_there")
    );
    let by_service = "echo $REDIS_URL; redis-cli -h $REDIS_SERVICE_HOST -p $REDIS_SERVICE_PORT -a $REDIS_PASSWORD PING";
    let feature = rules(&[
        &survives,
        &format!(
            "{}\nThen the answer contains \"PONG\"\nAnd the answer contains \"@127.0.0.1:\"",
            run(by_service)
        ),
        &format!("{}\nThen the answer is a success", run("true")),
        &format!("{}\nThen the answer is an error", run("no-such-program")),
        &format!("When Redis is replaced\n{}\nThen the answer is a success", run("true")),
    ]);
    let with_tests = |redis: &str| {
        let team = team(&feature, redis);
        fs::write(
            team.0.path().join("test_baskets.py"),
            include_str!("../../fixtures/own-code/test_baskets.py"),
        )
        .expect("written");
        team
    };
    let team = with_tests(REDIS);
    let parts = [
        "OWN-1 ... ok",
        "OWN-2 ... ok",
        "2 passed; 3 failed",
        "never reached the deployment",
        "`no-such-program` cannot be run",
    ];
    has_no_password(&team, &expect(&mut team.test(&["local::shop"]), 101, &parts));
    let team = with_tests(&REDIS.replace(CLAIM, "emptyDir: {}"));
    expect(
        &mut team.test(&["local::shop::OWN-1"]),
        101,
        &["OWN-1 ... FAILED", "exit code 1", "test_baskets.py:13"],
    );
}

pub(super) fn a_repeated_command_finds_the_new_master() {
    let command = "test -e gone || { touch gone; kubectl delete pod -n shop -l app=redis; exit 1; }; redis-cli -p $REDIS_PORT -a $REDIS_PASSWORD PING";
    let steps = format!(
        "When the command \"{command}\" is run on this machine\nThen the answer is \"PONG\" within 120 seconds"
    );
    expect(
        &mut team(&rules(&[&steps]), &manifests_without("Service")).test(&["local::shop"]),
        0,
        &["OWN-1 ... ok"],
    );
}

/// Holds a fixture for each line of its input, and prints when it has it and when it has dropped
/// it. `busy` begins a long step.
pub(super) fn plain_test() -> ExitCode {
    let (runtime, mut held) = (Runtime::new().expect("a runtime"), None);
    for line in io::stdin().lines().map(|line| line.expect("a line")) {
        if held.take().is_none() {
            let file = if line == "compose" { "compose.yaml" } else { "redis.yaml" };
            let start = Deployment::builder(file).program(executable::PATH).start();
            let shop = held.insert(runtime.block_on(start).expect("Redis runs"));
            runtime.block_on(use_it(shop, &line)).expect("a reply");
        }
        println!("done");
    }
    ExitCode::SUCCESS
}

/// Returns once Redis has replied, and once the steps have begun that keep the program busy.
async fn use_it(shop: &Deployment, manner: &str) -> anyhow::Result<()> {
    let mut redis = connect(shop).await?;
    match manner {
        "idle" => return Ok(redis.ping().await.map(drop)?),
        "compose" => {
            let fault = "Given clients keep writing keys\nWhen Redis is killed";
            shop.step(format!("{fault}\nThen at most 15 minutes of acknowledged writes are lost"))
                .await?;
            return Ok(shop.step("Then Redis answers \"PING\" with \"PONG\"").await?);
        }
        _ => {}
    }
    let mut wait = redis::cmd("BLPOP");
    wait.arg("begun").arg(0);
    tokio::select! {
        ended = shop.step("When \"RPUSH begun now\" is sent to Redis\nAnd 1 hour have passed") => anyhow::bail!("the steps have ended: {ended:?}"),
        begun = wait.exec_async(&mut redis) => Ok(begun?),
    }
}

/// The processes of the test with this folder, the node among them. Its pods and ports end with it.
fn processes(folder: &Path) -> usize {
    let marker = format!("XDG_STATE_HOME={}", folder.display());
    let environments = fs::read_dir("/proc")
        .expect("/proc")
        .flatten()
        .flat_map(|entry| fs::read(entry.path().join("environ")));
    environments
        .filter(|environment| String::from_utf8_lossy(environment).contains(&marker))
        .count()
}

/// The files below a folder, without the lock that all runs of a user share.
fn files(folder: &Path) -> BTreeSet<PathBuf> {
    let paths = fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path());
    let below = |path: PathBuf| {
        if path.is_dir() && !path.is_symlink() { files(&path) } else { BTreeSet::from([path]) }
    };
    paths.flat_map(below).filter(|path| !path.ends_with("lock")).collect()
}

pub(super) fn neither_a_dropped_fixture_nor_a_killed_test_leaves_anything() {
    // Runs avoid a folder that lies in memory.
    let team = Team(tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a folder"));
    fs::write(team.0.path().join("redis.yaml"), manifests_without("Namespace")).expect("written");
    let compose =
        "services: { redis: { image: 'redis:7-alpine', command: redis-server --appendonly yes } }";
    fs::write(team.0.path().join("compose.yaml"), compose).expect("written");
    let errors = tempfile::NamedTempFile::new().expect("a file");
    let log = || fs::read_to_string(errors.path()).expect("text");
    let (folder, before) = (team.0.path(), files(team.0.path()));
    let mut command = team.test(&[]);
    command
        .arg0(PLAIN_TEST)
        .env("XDG_STATE_HOME", folder)
        .env("TMPDIR", folder)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped());
    let mut test = command
        .stderr(errors.reopen().expect("the file"))
        .process_group(0)
        .spawn()
        .expect("the test");
    let (mut input, mut output) = (
        test.stdin.take().expect("input"),
        BufReader::new(test.stdout.take().expect("output")).lines(),
    );
    let mut next = |line: &str| {
        io::Write::write_all(&mut input, format!("{line}\n").as_bytes()).expect("written");
        assert_eq!(output.next().and_then(Result::ok).as_deref(), Some("done"), "{}", log());
        (processes(folder), files(folder))
    };
    for start in ["idle", "compose", "busy"] {
        let (running, made) = next(start);
        assert!(running > 2 && made.len() > before.len(), "{running} processes and {made:?}");
        assert_eq!(next("drop"), (1, before.clone()));
    }
    next("busy");
    assert_eq!(
        log().to_lowercase().matches("note: namespace shop is in no file").count(),
        3,
        "one for each fixture: {}",
        log()
    );
    for note in [
        "holds, judged by appendfsync and a shortened run",
        "warning: the test starts Redis again",
        "--> compose.yaml:1:",
    ] {
        assert_eq!(log().matches(note).count(), 1, "{note}: {}", log());
    }
    // Runners and terminals signal the whole group.
    killpg(Pid::from_raw(test.id().cast_signed()), Signal::SIGKILL).expect("killed");
    test.wait().expect("its end");
    let is_clean = || async {
        let left = (processes(folder), files(folder));
        Ok::<_, TimedOut>(if left == (0, before.clone()) {
            Look::Ready(())
        } else {
            Look::NotYet(format!("{left:?}"))
        })
    };
    let wait = Until::within(Duration::from_secs(120))
        .every(Duration::from_millis(100))
        .met("the run to end", is_clean);
    Runtime::new().expect("a runtime").block_on(wait).expect("nothing is left");
}
