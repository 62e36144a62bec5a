//! Runs a deployment for a plain Rust test that has called `Deployment::start`. Such a deployment
//! is called a fixture.
//!
//! The test starts this program and sends calls to its standard input. The program runs one Gherkin
//! scenario, whose last step answers those calls until the input ends. Replies go to standard
//! output, together with remarks.

use super::steps::{Scenario, Steps};
use crate::cli::{
    CommandError,
    progress::{interrupt, on_thread},
    selection_args::{DEFAULT_EVIDENCE_FOLDER, SelectionArgs},
    session::RunSession,
};
use anyhow::Context as _;
use redis_conformance_base::root::BaseFolder;
use redis_conformance_manifest::{Place, inventory::OnBuildError};
use redis_conformance_plan::{
    config_file::Config,
    spec,
    spec::{definitions, expand},
};
use redis_conformance_scenario::{
    case::{Case, DEPLOYS_TAG, DISRUPTIVE},
    protocol::{ReplyResult, RunMessage, ScenarioRequest, ScenarioRequestError},
    run::ScenarioKeeper,
    steps::own::{STEP_SYNTAX_ADVICE, parse_steps},
};
use redis_conformance_verdicts::{
    Exit, Outcome,
    progress::{Event, Purpose},
    step_and_message,
};
use std::{collections::BTreeSet, io, path::Path, sync::Arc, thread, time::Duration};
use tokio::sync::{
    Mutex,
    mpsc::{UnboundedReceiver, unbounded_channel},
};

/// The text of the last step, which answers the test's calls.
const SERVING_STEP: &str = "the test runs";
const UNREADABLE_CALL: &str =
    "a call of the test cannot be read; use one build for the library and the program";

/// Tells the test that its request is understood, and refuses what cannot be served.
pub(in crate::cli) fn accept(args: &SelectionArgs) -> Result<(), CommandError> {
    RunMessage::Accepted.send().context("standard output cannot be written to")?;
    if args.selection().reads_standard_input() {
        return Err(CommandError::usage(
            "a fixture cannot read manifests from standard input; write them to a file",
        ));
    }
    Ok(())
}

/// Serves the deployment until standard input ends.
pub(in crate::cli) fn run(mut args: SelectionArgs, config: &Config) -> Result<Exit, CommandError> {
    let mut lines = read_input()?;
    // The first call holds the step that starts the deployment. It comes on standard input, and not
    // as an argument, because it may contain a password.
    let first_line = lines.blocking_recv().ok_or_else(CommandError::interrupted)?;
    let Ok(ScenarioRequest::Steps(first_step)) = first_line.parse::<ScenarioRequest>() else {
        return Err(CommandError::usage(UNREADABLE_CALL));
    };

    // The evidence (logs and reports) is discarded, unless `--evidence` names a folder for it.
    let temporary = tempfile::tempdir().context("no temporary folder can be created")?;
    if args.evidence == Path::new(DEFAULT_EVIDENCE_FOLDER) {
        args.evidence = temporary.path().join("evidence");
    }
    // Do not go on with a repaired copy of manifests that fail to build: a passing test could not
    // report that it ran on such a copy.
    args.on_build_error = OnBuildError::Stop;
    args.repairs_start = false;

    let keep_running = false;
    let mut session = RunSession::open(
        &args,
        config,
        |runtime, events| on_thread(runtime, discard_events(events)),
        keep_running,
        ScenarioKeeper::default(),
    )?;
    let result = fixture_case(&session, &first_step, args.place.is_local())
        .and_then(|case| serve(&session, case, lines));
    session.finish();
    session.close().and(result).map(|()| Exit::Conformant)
}

/// Reads the lines of standard input on a new thread. The end of the input interrupts the run, also
/// while a cluster is being created.
pub(super) fn read_input() -> anyhow::Result<UnboundedReceiver<String>> {
    let (sender, lines) = unbounded_channel();
    let reader = thread::Builder::new().name("input".into()).spawn(move || {
        for line in io::stdin().lines().map_while(Result::ok) {
            if sender.send(line).is_err() {
                break;
            }
        }
        interrupt();
    });
    reader.context("the thread that reads the test's calls does not start")?;
    Ok(lines)
}

/// Discards the progress events until the run has finished.
async fn discard_events(mut events: UnboundedReceiver<Event>) {
    while events.recv().await.is_some_and(|event| !matches!(event, Event::RunFinished)) {}
}

/// Builds the fixture's scenario: the test's first step, followed by [`SERVING_STEP`]. The test may
/// disrupt the whole cluster only with `has_own_cluster`.
fn fixture_case(
    session: &RunSession,
    first_step: &str,
    has_own_cluster: bool,
) -> Result<Case, CommandError> {
    let subject = match &session.subjects.all[..] {
        [only] => Arc::clone(only),
        [] => return Err(CommandError::usage(session.subjects.without_redis.join("; "))),
        several => {
            let names: Vec<&str> =
                several.iter().map(|subject| subject.system.name.as_str()).collect();
            return Err(CommandError::usage(format!(
                "a fixture runs one deployment; name one of {}",
                names.join(", ")
            )));
        }
    };

    let location = Place::of_file("the first step");
    // The step may hold a password, which the redactor must know before any message quotes it.
    session.redactor().learn_from_output(first_step.as_bytes());
    let mut parsed_steps = parse_steps(first_step).map_err(|_| {
        CommandError::usage(format!("the first step is no step; {STEP_SYNTAX_ADVICE}"))
    })?;
    parsed_steps
        .extend(parse_steps(&format!("Given {SERVING_STEP}")).map_err(CommandError::usage)?);
    let custom_definitions =
        definitions::read_definitions(&subject.system.documents, BaseFolder::CURRENT)
            .map_err(CommandError::usage)?;
    let steps = expand(&parsed_steps, &location.file, &custom_definitions)
        .map_err(|error| CommandError::usage(session.redactor().text(&error.to_string())))?;

    // With `DEPLOYS_TAG`, a crashing metrics exporter fails the scenario. Without the tag, the
    // scenario would run again without that exporter.
    let mut tags = vec![DEPLOYS_TAG];
    if has_own_cluster {
        tags.push(DISRUPTIVE);
    }
    let tags = tags.into_iter().map(str::to_owned).collect();
    let scenario =
        Arc::new(spec::Scenario { name: "fixture".into(), place: location, steps, tags });
    // The scenario comes from no feature file, so its feature and guarantee are placeholders.
    Ok(Case {
        subject,
        feature: String::new(),
        guarantee: "test".into(),
        promise: "Redis starts".to_owned(),
        scenario,
        redis: None,
        mutant: None,
        repetition: 1,
    })
}

/// Runs the scenario. Normally the test closes the input, which interrupts the run. If the scenario
/// ends by itself, for example because Redis does not start, the reason is sent to the test.
fn serve(
    session: &RunSession,
    case: Case,
    lines: UnboundedReceiver<String>,
) -> Result<(), CommandError> {
    let lines = Mutex::new(lines);
    let remarks = session.remarks_reader();
    let serving_step = async move |scenario: &mut Scenario| {
        answer_calls(scenario, &mut *lines.lock().await, &remarks).await
    };
    // A program can register steps only once, and a user's test program has registered its own.
    let is_registered =
        Steps::<()>::new().given(SERVING_STEP, serving_step).timeout(Duration::MAX).register();
    if !is_registered {
        return Err(CommandError::usage(
            "a test program cannot serve a fixture; name the program redis-conformance",
        ));
    }

    for result in &session.run_cases(Purpose::Verify, &[case]) {
        if session.interrupted() {
            continue;
        }
        let is_violation = matches!(result.outcome, Outcome::Failed { .. });
        let (_, message) = step_and_message(&result.outcome);
        let error = ScenarioRequestError::explained(message, &result.findings, is_violation);
        // A verdict without scenarios holds just the remarks on the run.
        let final_remarks = session.verdict(Vec::new()).remarks;
        send(Err(error), final_remarks.into_iter().map(|remark| remark.text).collect())
            .context("standard output cannot be written to")?;
    }
    Ok(())
}

/// Answers each call of the test.
///
/// At the end of the input it waits forever, until the interruption from [`read_input`] ends the
/// run. If it returned, the scenario would end normally and wait for Redis to recover.
async fn answer_calls(
    scenario: &Scenario,
    lines: &mut UnboundedReceiver<String>,
    remarks: &impl Fn() -> BTreeSet<String>,
) -> anyhow::Result<()> {
    // The test's first call was the first step, which has already run. Reply to that call now.
    send(scenario.deployment.send_request(ScenarioRequest::Earlier).await, remarks())?;
    while let Some(line) = lines.recv().await {
        let reply = match line.parse::<ScenarioRequest>() {
            Ok(request) => scenario.deployment.send_request(request).await,
            Err(_) => Err(ScenarioRequestError::no_verdict(UNREADABLE_CALL)),
        };
        send(reply, remarks())?;
    }
    std::future::pending().await
}

/// Writes the remarks so far and then the reply to standard output, which the test reads.
fn send(reply: ReplyResult, remarks: BTreeSet<String>) -> io::Result<()> {
    RunMessage::Remarks(remarks).send()?;
    RunMessage::Reply(reply).send()
}
