//! Rule: a config file has a comment on the same line as a setting.

use crate::{CauseRule, ManifestFacts, context::SymptomContext, explanation::Explanation};
use redis_conformance_manifest::{Edit, Place};
use redis_conformance_verdicts::finding::Finding;

pub(super) const RULE: CauseRule = CauseRule {
    id: "comment-after-setting",
    title: "A config file has a comment behind a setting",
    explanation: "In a Redis config file, only a line that begins with `#` is a comment.",
    fix: "Move the comment to a line of its own.",
    confirm,
    check,
    bad_and_good_example: Some([
        "redis.conf: 'save 900 1 # every 15 minutes'",
        "redis.conf: |\n  # every 15 minutes\n  save 900 1",
    ]),
    repair: Some(repair),
    ..CauseRule::FALLBACK
};

/// Explains a crash in a test run, if the line that Redis refused is one with a comment.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    // Redis logs the refused line in single quotes, so the closing quote matches its end.
    lines_with_comment(context.facts).iter().find_map(|(line, _)| {
        super::container_does_not_start::explain_refused_line(context, &format!("{line}'"))
    })
}

/// Predicts that crash from the manifests alone.
fn check(facts: &ManifestFacts<'_>) -> Option<Explanation> {
    let (_, place) = lines_with_comment(facts).into_iter().next()?;
    let why = "Redis would refuse to start: it reads a comment behind a setting as further values";
    Some(facts.blame_redis(why).at(place).mark_as_failure(facts.settings_source()))
}

/// Moves each comment to a line of its own, above its setting.
fn repair(facts: &ManifestFacts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    let mut edits = Vec::new();
    for (line, place) in lines_with_comment(facts) {
        let Some((setting, comment)) = line.split_once(" #") else { continue };
        edits.push(Edit::Insert { place: place.clone(), lines: vec![format!("#{comment}")] });
        edits.push(Edit::replace(&place, /* after */ "", &line, setting.trim_end()));
    }
    Some(edits)
}

/// Returns the text and the location of each setting's line that ends with a comment.
fn lines_with_comment(facts: &ManifestFacts<'_>) -> Vec<(String, Place)> {
    let server = &facts.redis.server;
    let config = &server.config;

    // In a `user` line, `#` begins a password hash and not a comment. The first value of any
    // setting is skipped too, because it may be a password that begins with `#`.
    let settings =
        config.names().filter(|name| *name != "user").flat_map(|name| config.settings(name));
    let commented_places: Vec<&Place> = settings
        .filter(|setting| setting.values.iter().skip(1).any(|word| word.starts_with('#')))
        .map(|setting| &setting.place)
        .collect();
    if commented_places.is_empty() {
        return Vec::new();
    }

    let mut lines = facts.command_and_file_lines(server);
    lines.retain(|(line, place)| {
        line.contains(" #")
            && commented_places.iter().any(|commented| is_same_line(commented, place))
    });
    lines
}

fn is_same_line(left: &Place, right: &Place) -> bool {
    left.file == right.file && left.line == right.line
}
