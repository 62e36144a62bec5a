//! Gherkin steps that check the answer to one Redis command, or that one rule has no finding.

use crate::steps::{
    Failure, StepResult, World,
    requests::{ask_master, check_summary},
    survival::judge,
    words::unescaped,
};
use cucumber::{
    gherkin::{self, StepType},
    given, then,
};
use redis_conformance_manifest::ObjectIndex;
use redis_conformance_plan::spec::declare;
use redis_conformance_rules as rules;
use redis_conformance_verdicts::finding::Finding;

declare!(redis_answers: MayWrite);
/// Asks the master, or with `CONFIG` and `ACL` each master. A list has spaces between its items; an
/// error counts by its first word.
#[given(expr = "Redis answers {string} with {string}")]
#[then(expr = "Redis answers {string} with {string}")]
async fn redis_answers(
    world: &mut World,
    step: &gherkin::Step,
    command: String,
    expected: String,
) -> StepResult {
    let result = compare_answer(world, &unescaped(&command), &unescaped(&expected)).await;
    match result {
        Err(failure) if step.ty == StepType::Given => {
            // A wrong answer in the setup is no violation. `unless` turns it into a skip.
            Err(failure.unless(Some("the scenario cannot be set up".to_owned())))
        }
        other => other,
    }
}

/// Sends a command, and fails unless each master that was asked gives the expected answer.
async fn compare_answer(world: &mut World, command: &str, expected: &str) -> StepResult {
    let answers = ask_master(world, command).await?;

    let mut failures = Vec::new();
    for answer in &answers {
        if answer.status.is_unanswered() {
            failures.push(no_answer(command, &answer.text));
            continue;
        }
        // A step that expects `ERR` wants to see the command refused. An error about wrong
        // arguments begins with `ERR` too, and would pass although the command is allowed.
        if let Some(doubt) = answer.status.doubt_about_refusal()
            && expected == "ERR"
        {
            failures.push(Failure::broken(format!("Redis answers {:?}; {doubt}", answer.text)));
            continue;
        }
        let is_expected_error = answer.status.is_error() && first_word(&answer.text) == expected;
        if answer.text == expected || is_expected_error {
            continue;
        }

        let on_server =
            if answers.len() > 1 { format!(" on {}", answer.source.title) } else { String::new() };
        let mut failure = wrong_answer(command, &answer.text, expected, &on_server);
        // Only the answer to `CONFIG` follows from the manifests, so only it points to a line.
        if command.to_uppercase().starts_with("CONFIG ") {
            failure = failure.pointing_to(answer.source.place.clone());
        }
        failures.push(failure);
    }
    Failure::all(failures)?;

    // All answers are as expected. Keep them on one line, for the report of the passed step.
    let texts: Vec<String> = answers.iter().map(|answer| format!("\"{}\"", answer.text)).collect();
    let summary = check_summary::to_short_line(&texts.join("; "), world.evidence().redactor());
    check_summary::store_summary(world, summary);
    Ok(())
}

fn first_word(text: &str) -> &str {
    text.split(' ').next().unwrap_or_default()
}

fn no_answer(command: &str, reason: &str) -> Failure {
    let name = first_word(command);
    Failure::violated(format!("{name} gets no answer: {reason}"))
        .titled(&format!("{name} gets no answer from Redis"))
}

/// Returns the violation for an unexpected answer. `on_server` is a text such as ` on redis-1`, or
/// empty if only one server was asked.
fn wrong_answer(command: &str, actual: &str, expected: &str, on_server: &str) -> Failure {
    // `titled` ignores a text that is too long or quotes a log. So the titles go from general to
    // detailed, and the last one that fits is used.
    Failure::violated(format!("Redis answers {actual:?}{on_server} and not {expected:?}"))
        .titled(&format!("Redis does not answer with {expected:?}"))
        .titled(&format!("`{command}` is not answered with {expected:?}"))
        .titled(&format!("`{command}` is answered with {actual:?}, expected {expected:?}"))
}

declare!(there_is_no_finding: Names(1, "rule"));
/// Fails if this rule, such as `snapshot-only`, finds its cause in the manifests or in the faults
/// so far. It heals those that last.
#[then(expr = "there is no finding {string}")]
async fn there_is_no_finding(world: &mut World, id: String) -> StepResult {
    if !rules::ids().contains(&id.as_str()) {
        return Err(Failure::broken(format!(
            "there is no rule {id}; `redis-conformance explain` lists all rules"
        )));
    }

    let set = world.stage.set()?;
    let roles = world.stage.roles()?;
    // Only the error matters: it ends the step if it is unclear which Redis the scenario is about.
    world.stage.redis()?;
    let applications = world.stage.applications()?;
    let mut findings: Vec<Finding> = rules::check(&ObjectIndex::new(&set), &roles, |redis| {
        world.stage.usage(&applications, redis)
    });

    // The rules can also explain what happened during the run, once Redis has acknowledged writes
    // and a fault has been injected.
    let run = world.engine.run.as_ref();
    let has_fault = run.is_some_and(|run| run.observation().event.is_some());
    let with_background_writes = false;
    let has_fault_and_writes =
        has_fault && run.is_some_and(|run| run.ledger(with_background_writes).acknowledged() > 0);
    if has_fault_and_writes {
        // The findings from the run go before those from the manifests.
        findings.splice(..0, judge::finish_and_diagnose(world).await?);
    }

    findings.retain(|finding| finding.id == id);
    if let Some(finding) = findings.first() {
        return Err(Failure::violated(&finding.text).with_findings(findings));
    }

    // The absence of a finding proves something only if the rule had the evidence that it needs.
    // After a fault, that is writes which could have been lost. Without a fault, the rule must be
    // one that can decide from the manifests alone.
    let is_ruled_out = if has_fault { has_fault_and_writes } else { rules::needs_no_run(&id) };
    if !is_ruled_out {
        return Err(Failure::skipped(format!(
            "{id} was not ruled out; this step needs a fault after: Given clients have written \
             keys"
        )));
    }
    Ok(())
}
