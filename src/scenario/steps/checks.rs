//! Steps that check one answer of Redis, or one rule.

use crate::{
    manifest::Index,
    plan::spec::declare,
    rules,
    scenario::steps::{
        Failure, Step, World,
        requests::{ask_master, saw},
        survival::judge,
        words::unescaped,
    },
    verdicts::finding::Finding,
};
use cucumber::{
    gherkin::{self, StepType},
    given, then,
};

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
) -> Step {
    let doubt = (step.ty == StepType::Given).then(|| "the scenario cannot be set up".to_owned());
    compare_answer(world, &unescaped(&command), &unescaped(&expected))
        .await
        .map_err(|failure| failure.unless(doubt))
}

async fn compare_answer(world: &mut World, command: &str, expected: &str) -> Step {
    let answers = ask_master(world, command).await?;
    Failure::all(answers.iter().filter_map(|answer| {
        if answer.status.is_silence() {
            return Some(
                Failure::violated(format!(
                    "{} gets no answer: {}",
                    command.split(' ').next()?,
                    answer.text
                ))
                .titled(&format!("{} gets no answer from Redis", command.split(' ').next()?)),
            );
        }
        if let Some(doubt) = answer.status.doubt().filter(|_| expected == "ERR") {
            return Some(Failure::broken(format!("Redis answers {:?}; {doubt}", answer.text)));
        }
        let is_expected = answer.text == expected
            || answer.status.is_error() && answer.text.split(' ').next() == Some(expected);
        let on =
            if answers.len() > 1 { format!(" on {}", answer.origin.title) } else { String::new() };
        let failure =
            Failure::violated(format!("Redis answers {:?}{on} and not {expected:?}", answer.text))
                .titled(&format!("Redis does not answer with {expected:?}"))
                .titled(&format!("`{command}` is not answered with {expected:?}"))
                .titled(&format!(
                    "`{command}` is answered with {:?}, expected {expected:?}",
                    answer.text
                ));
        (!is_expected).then(|| {
            failure.pointing_to(
                answer
                    .origin
                    .place
                    .clone()
                    .filter(|_| command.to_uppercase().starts_with("CONFIG ")),
            )
        })
    }))?;
    let texts: Vec<String> = answers.iter().map(|answer| format!("\"{}\"", answer.text)).collect();
    let seen = saw::bounded(&texts.join("; "), world.evidence().redactor());
    saw::keep(world, seen);
    Ok(())
}

declare!(there_is_no_finding: Names(1, "rule"));
/// Fails if this rule, such as `snapshot-only`, finds its cause in the manifests or in the faults
/// so far. It heals those that last.
#[then(expr = "there is no finding {string}")]
async fn there_is_no_finding(world: &mut World, id: String) -> Step {
    if !rules::ids().contains(&id.as_str()) {
        return Err(Failure::broken(format!(
            "there is no rule {id}; `redis-conformance explain` lists all rules"
        )));
    }
    let (set, roles) = (world.stage.set()?, world.stage.roles()?);
    world.stage.redis()?;
    let applications = world.stage.applications()?;
    let mut findings: Vec<Finding> =
        rules::check(&Index::of(&set), &roles, |redis| world.stage.usage(&applications, redis));
    let run = world.engine.run.as_ref().filter(|run| run.observation.borrow().event.is_some());
    let (has_fault, is_observed) =
        (run.is_some(), run.is_some_and(|run| run.ledger(false).acknowledged() > 0));
    if is_observed {
        findings.splice(..0, judge::observed_findings(world).await?);
    }
    findings.retain(|finding| finding.id == id);
    match findings.first() {
        Some(finding) => Err(Failure::violated(&finding.text).with_findings(findings)),
        None if is_observed || !has_fault && rules::needs_no_run(&id) => Ok(()),
        None => Err(Failure::skipped(format!(
            "{id} was not ruled out; this step needs a fault after: Given clients have written \
             keys"
        ))),
    }
}
