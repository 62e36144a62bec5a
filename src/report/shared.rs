//! Groups the findings of one fault that several variants or sibling services share.

use crate::{
    manifest::Place,
    verdicts::{Reported, finding::ASSUMES},
};
use serde::Serialize;
use std::collections::HashMap;

/// The number under which a report shows each finding, by the index of the finding.
pub(super) type Numbers = HashMap<usize, usize>;

/// One fault, with all its locations.
#[derive(Debug, Serialize)]
pub(super) struct Shared<'a> {
    #[serde(flatten)]
    pub(super) first: &'a Reported,
    #[serde(skip_serializing_if = "Vec::is_empty", serialize_with = "locations")]
    pub(super) also: Vec<&'a Reported>,
    /// Of all its findings.
    #[serde(skip)]
    pub(super) indices: Vec<usize>,
}

#[derive(Serialize)]
struct Location<'a> {
    system: &'a str,
    subject: &'a str,
    #[serde(flatten)]
    place: &'a Option<Place>,
}

fn locations<S: serde::Serializer>(all: &[&Reported], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(all.iter().map(|one| Location {
        system: &one.system,
        subject: &one.finding.subject,
        place: &one.finding.place,
    }))
}

/// The faults in the order of their first findings. Findings are one fault if only their subjects,
/// locations and assumptions differ.
pub(super) fn group(findings: &[Reported]) -> Vec<Shared<'_>> {
    let (mut groups, mut known) = (Vec::<Shared<'_>>::new(), HashMap::new());
    for (index, reported) in findings.iter().enumerate() {
        let finding = &reported.finding;
        let fix = finding.fix.as_ref().map(|fix| {
            (without_subject(reported, &fix.text), fix.safe_for_existing_data, &fix.values)
        });
        let alone = finding.place.is_none().then_some(index);
        // One variant may write down what is only assumed of another.
        let fault = finding.text.split(ASSUMES).next().unwrap_or_default();
        let key =
            (finding.label(), without_subject(reported, fault), fix, &finding.accepted, alone);
        let position = *known.entry(key).or_insert(groups.len());
        if let Some(group) = groups.get_mut(position) {
            group.also.push(reported);
            group.indices.push(index);
        } else {
            groups.push(Shared { first: reported, also: Vec::new(), indices: vec![index] });
        }
    }
    groups
}

/// The numbers in a report that has only these findings.
pub(super) fn numbers(findings: &[Reported]) -> Numbers {
    let mut numbers = Numbers::new();
    for (position, fault) in group(findings).into_iter().enumerate() {
        numbers.extend(fault.indices.into_iter().map(|index| (index, position + 1)));
    }
    numbers
}

/// The title, behind the number if the report shows the finding under one.
pub(super) fn headline(reported: &Reported, number: Option<&usize>) -> String {
    let title = reported.finding.title();
    number.map(|number| format!("[{number}] ")).unwrap_or_default() + &title
}

/// A text names its subject as `Service shop/redis`, as `Service redis`, or as a key of the config
/// file, and its file in a command.
fn without_subject(reported: &Reported, text: &str) -> String {
    let subject = reported.subject();
    let (kind, name) = (
        subject.split(' ').next().unwrap_or_default(),
        subject.rsplit([' ', '/']).next().unwrap_or_default(),
    );
    let file = reported
        .finding
        .place
        .as_ref()
        .map(|place| place.file.display().to_string())
        .unwrap_or_default();
    let forms =
        [subject.clone(), format!("{kind} {name}"), format!("{{{name}:"), format!("verify {file}")];
    forms.iter().fold(text.to_owned(), |text, form| text.replace(form, ""))
}

impl Shared<'_> {
    pub(super) fn all(&self) -> impl Iterator<Item = &Reported> {
        std::iter::once(self.first).chain(self.also.iter().copied())
    }

    pub(super) fn systems(&self) -> impl Iterator<Item = &String> {
        self.all().map(|reported| &reported.system)
    }

    /// Each further location, by what distinguishes it from the first.
    pub(super) fn other_locations(&self) -> Vec<String> {
        let describe = |other: &&Reported| {
            let subject = Some(other.subject()).filter(|subject| *subject != self.first.subject());
            let place = other
                .finding
                .place
                .clone()
                .filter(|_| other.finding.place != self.first.finding.place);
            let place = place.map(|place| Place { column: 0, ..place }.to_string());
            let is_named = place
                .iter()
                .chain(&subject)
                .any(|text| text.contains(other.system.trim_start_matches("./")));
            let system = (other.system != self.first.system && !is_named)
                .then(|| format!("in {}", other.system));
            [subject, place.map(|place| format!("at {place}")), system]
                .into_iter()
                .flatten()
                .collect::<Vec<_>>()
                .join(" ")
        };
        self.also.iter().map(describe).filter(|location| !location.is_empty()).collect()
    }
}
