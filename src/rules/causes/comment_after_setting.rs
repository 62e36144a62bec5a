//! A config file has a comment behind a setting.

use crate::{
    manifest::{Edit, Place},
    rules::{Facts, Rule, context::Context, explanation::Explanation},
    verdicts::finding::Finding,
};

pub(super) const RULE: Rule = Rule {
    id: "comment-after-setting",
    title: "A config file has a comment behind a setting",
    explanation: "In a Redis config file, only a line that begins with `#` is a comment.",
    fix: "Move the comment to a line of its own.",
    confirm,
    check,
    example: Some([
        "redis.conf: 'save 900 1 # every 15 minutes'",
        "redis.conf: |\n  # every 15 minutes\n  save 900 1",
    ]),
    repair: Some(repair),
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    commented(context.facts).iter().find_map(|(line, _)| {
        super::container_does_not_start::refused(context, &format!("{line}'"))
    })
}

fn check(facts: &Facts<'_>) -> Option<Explanation> {
    let (_, place) = commented(facts).into_iter().next()?;
    Some(
        facts
            .warn(
                "Redis would refuse to start: it reads a comment behind a setting as further \
                 values",
            )
            .at(place)
            .fails(facts.start_source()),
    )
}

fn repair(facts: &Facts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    let moved = |(line, place): (String, Place)| {
        let (setting, comment) = line.split_once(" #")?;
        Some([
            Edit::Insert { place: place.clone(), lines: vec![format!("#{comment}")] },
            Edit::replace(&place, "", &line, setting.trim_end()),
        ])
    };
    Some(commented(facts).into_iter().filter_map(moved).flatten().collect())
}

/// The lines of settings that have a comment.
fn commented(facts: &Facts<'_>) -> Vec<(String, Place)> {
    let (server, config) = (&facts.redis.server, &facts.redis.server.config);
    // In `user` and in passwords, `#` begins a hash or is a letter.
    let settings =
        config.names().filter(|name| *name != "user").flat_map(|name| config.settings(name));
    let places: Vec<&Place> = settings
        .filter(|setting| setting.values.iter().skip(1).any(|word| word.starts_with('#')))
        .map(|setting| &setting.place)
        .collect();
    let mut lines = if places.is_empty() { Vec::new() } else { facts.lines(server) };
    lines.retain(|(line, at)| {
        line.contains(" #")
            && places.iter().any(|place| (&place.file, place.line) == (&at.file, at.line))
    });
    lines
}
