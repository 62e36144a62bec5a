//! Serves a deployment to a test's fixture.
//!
//! The test starts this program and sends calls to its standard input. The program runs one
//! scenario, whose last step answers those calls until the input ends.

use super::steps::{Scenario, Steps};
use crate::{
    base::root::BaseFolder,
    cli::{
        CommandError,
        progress::{interrupt, on_thread},
        selection_args::{EVIDENCE, SelectionArgs},
        session::RunSession,
    },
    config_file::Config,
    manifest::{Place, inventory::OnBuildError},
    plan::spec::{self, definitions, expand},
    report::{Event, Purpose},
    scenario::{
        case::{Case, DEPLOYS, DISRUPTIVE},
        protocol::{ReplyResult, RunMessage, ScenarioRequest, ScenarioRequestError},
        run::ScenarioKeeper,
        steps::own::{STEP_FORM, parse_steps},
    },
    verdicts::{Exit, Outcome, step_and_message},
};
use anyhow::Context as _;
use std::{collections::BTreeSet, io, path::Path, sync::Arc, thread, time::Duration};
use tokio::sync::{
    Mutex,
    mpsc::{UnboundedReceiver, unbounded_channel},
};

const SERVING_STEP: &str = "the test runs";
const UNREADABLE: &str =
    "a call of the test cannot be read; use one build for the library and the program";

/// Tells the test that its request is understood, and refuses what cannot be served.
pub(in crate::cli) fn accept(what: &SelectionArgs) -> Result<(), CommandError> {
    RunMessage::Accepted.send().context("standard output cannot be written to")?;
    if what.selection().reads_standard_input() {
        return Err(CommandError::usage(
            "a fixture cannot read manifests from standard input; write them to a file",
        ));
    }
    Ok(())
}

/// Serves the deployment until standard input ends.
pub(in crate::cli) fn run(mut what: SelectionArgs, config: &Config) -> Result<Exit, CommandError> {
    let mut lines = read_input()?;
    let first = lines.blocking_recv().ok_or_else(CommandError::interrupted)?;
    let Ok(ScenarioRequest::Steps(first_step)) = first.parse::<ScenarioRequest>() else {
        return Err(CommandError::usage(UNREADABLE));
    };

    let temporary = tempfile::tempdir().context("no temporary folder can be created")?;
    if what.evidence == Path::new(EVIDENCE) {
        what.evidence = temporary.path().join("evidence");
    }
    // A test could not say that it passed on a repaired copy.
    what.on_build_error = OnBuildError::Stop;

    let mut session = RunSession::open(
        &what,
        config,
        |runtime, events| on_thread(runtime, ignore(events)),
        false,
        ScenarioKeeper::default(),
    )?;
    let served = fixture_case(&session, &first_step, what.place.is_local())
        .and_then(|case| serve(&session, case, lines));
    session.finish();
    session.close().and(served).map(|()| Exit::Conformant)
}

/// The lines of standard input. Its end interrupts the run, also while a cluster is being created.
pub(super) fn read_input() -> anyhow::Result<UnboundedReceiver<String>> {
    let (sender, lines) = unbounded_channel();
    let reader = thread::Builder::new().name("input".into()).spawn(move || {
        let _until_the_end =
            io::stdin().lines().map_while(Result::ok).try_for_each(|line| sender.send(line));
        interrupt();
    });
    reader.context("the thread that reads the test's calls does not start")?;
    Ok(lines)
}

async fn ignore(mut events: UnboundedReceiver<Event>) {
    while events.recv().await.is_some_and(|event| !matches!(event, Event::RunFinished)) {}
}

/// Builds the fixture's scenario. It may disrupt the cluster only with `has_own_cluster`.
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

    let place = Place::of_file("the first step");
    // The step may hold a password.
    session.redactor().learn_from_output(first_step.as_bytes());
    let mut written = parse_steps(first_step)
        .map_err(|_| CommandError::usage(format!("the first step is no step; {STEP_FORM}")))?;
    written.extend(parse_steps(&format!("Given {SERVING_STEP}")).map_err(CommandError::usage)?);
    let own = definitions::read_definitions(&subject.system.documents, BaseFolder::CURRENT)
        .map_err(CommandError::usage)?;
    let steps = expand(&written, &place.file, &own)
        .map_err(|error| CommandError::usage(session.redactor().text(&error.to_string())))?;

    // Any other scenario would run again without an exporter that crashes.
    let mut tags = vec![DEPLOYS];
    if has_own_cluster {
        tags.push(DISRUPTIVE);
    }
    let tags = tags.into_iter().map(str::to_owned).collect();
    let scenario = Arc::new(spec::Scenario { name: "fixture".into(), place, steps, tags });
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

/// Runs the scenario. If it ends without an interruption, sends the reason to the test.
fn serve(
    session: &RunSession,
    case: Case,
    lines: UnboundedReceiver<String>,
) -> Result<(), CommandError> {
    let lines = Mutex::new(lines);
    let remarks = session.remarks_so_far();
    let serving_step = async move |scenario: &mut Scenario| {
        answer_calls(scenario, &mut *lines.lock().await, &remarks).await
    };
    if !Steps::<()>::new().given(SERVING_STEP, serving_step).timeout(Duration::MAX).register() {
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
        let refusal = ScenarioRequestError::explained(message, &result.findings, is_violation);
        send(Err(refusal), session.verdict(Vec::new()).remarks.into_iter().collect())
            .context("standard output cannot be written to")?;
    }
    Ok(())
}

/// Answers each call of the test. It does not return at the end of the input, which interrupts
/// the run, so nothing waits for a recovery.
async fn answer_calls(
    scenario: &Scenario,
    lines: &mut UnboundedReceiver<String>,
    remarks: &impl Fn() -> BTreeSet<String>,
) -> anyhow::Result<()> {
    send(scenario.deployment.pass_on(ScenarioRequest::Earlier).await, remarks())?;
    while let Some(line) = lines.recv().await {
        let replied = match line.parse::<ScenarioRequest>() {
            Ok(ask) => scenario.deployment.pass_on(ask).await,
            Err(_) => Err(ScenarioRequestError::no_verdict(UNREADABLE)),
        };
        send(replied, remarks())?;
    }
    std::future::pending().await
}

fn send(replied: ReplyResult, remarks: BTreeSet<String>) -> io::Result<()> {
    RunMessage::Remarks(remarks).send()?;
    RunMessage::Reply(replied).send()
}
