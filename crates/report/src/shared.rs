//! Groups findings that describe the same fault, so that a report shows the fault once.
//!
//! A finding's subject is the object that it is about. Variants of the manifests and sibling
//! services often repeat a fault.

use redis_conformance_manifest::Place;
use redis_conformance_verdicts::Reported;
use std::collections::HashMap;

/// The number under which a report shows each finding, by the index of the finding.
pub(super) type FindingNumbers = HashMap<usize, usize>;

/// One fault, with all its locations.
#[derive(Debug)]
pub(super) struct FindingGroup<'a> {
    pub(super) first: &'a Reported,
    /// The other findings of the same fault.
    pub(super) also: Vec<&'a Reported>,
    /// The indices of all its findings in the list that was grouped.
    pub(super) indices: Vec<usize>,
}

/// Groups the findings into faults, in the order of each fault's first finding. Findings are one
/// fault if only their subjects, locations and assumptions differ. Findings without a location must
/// have the same subject.
pub(super) fn group(findings: &[Reported]) -> Vec<FindingGroup<'_>> {
    let mut groups: Vec<FindingGroup<'_>> = Vec::new();
    let mut positions = HashMap::new();
    for (index, reported) in findings.iter().enumerate() {
        let finding = &reported.finding;
        let fix = finding.fix.as_ref().map(|fix| {
            (without_subject(reported, &fix.text), fix.safe_for_existing_data, &fix.values)
        });
        // Without a location, only the subject shows that two findings are about the same thing.
        let unplaced_subject = finding.place.is_none().then(|| reported.subject());
        // The closing sentence "This assumes that ..." is ignored, because one variant may set a
        // value that can only be assumed for another.
        let assumes = finding.assumes.as_ref();
        let parts = assumes.and_then(|assumes| finding.text.split_once(assumes.as_str()));
        let description = parts.map_or(finding.text.as_str(), |(before, _)| before.trim_end());
        let key = (
            finding.label(),
            without_subject(reported, description),
            fix,
            &finding.accepted,
            unplaced_subject,
        );

        let position = *positions.entry(key).or_insert(groups.len());
        if let Some(group) = groups.get_mut(position) {
            group.also.push(reported);
            group.indices.push(index);
        } else {
            groups.push(FindingGroup { first: reported, also: Vec::new(), indices: vec![index] });
        }
    }
    groups
}

/// Numbers the faults from 1, for a report that has only these findings.
pub(super) fn numbers(findings: &[Reported]) -> FindingNumbers {
    let mut numbers = FindingNumbers::new();
    for (position, fault) in group(findings).into_iter().enumerate() {
        numbers.extend(fault.indices.into_iter().map(|index| (index, position + 1)));
    }
    numbers
}

/// Returns the finding's title, prefixed with its number if it has one.
pub(super) fn headline(reported: &Reported, number: Option<&usize>) -> String {
    let title = reported.finding.title();
    match number {
        Some(number) => format!("[{number}] {title}"),
        None => title,
    }
}

/// Removes the finding's subject from a text. A text names its subject as `Service shop/redis`, as
/// `Service redis`, or as a key of the config file, and names its file in a command.
fn without_subject(reported: &Reported, text: &str) -> String {
    let subject = reported.subject();
    let kind = subject.split(' ').next().unwrap_or_default();
    let name = subject.rsplit([' ', '/']).next().unwrap_or_default();
    let file = match &reported.finding.place {
        Some(place) => place.file.display().to_string(),
        None => String::new(),
    };

    let forms =
        [subject.clone(), format!("{kind} {name}"), format!("{{{name}:"), format!("verify {file}")];
    forms.iter().fold(text.to_owned(), |text, form| text.replace(form, ""))
}

impl FindingGroup<'_> {
    pub(super) fn all(&self) -> impl Iterator<Item = &Reported> {
        std::iter::once(self.first).chain(self.also.iter().copied())
    }

    pub(super) fn systems(&self) -> impl Iterator<Item = &String> {
        self.all().map(|reported| &reported.system)
    }

    /// Describes each further location that differs from the first.
    pub(super) fn other_locations(&self) -> Vec<String> {
        self.also
            .iter()
            .map(|other| self.describe_difference(other))
            .filter(|location| !location.is_empty())
            .collect()
    }

    /// Names the subject, location and system of `other`, as far as they differ from those of the
    /// first finding.
    fn describe_difference(&self, other: &Reported) -> String {
        let system = other.system.trim_start_matches("./");
        let mut names_system = false;
        let mut parts = Vec::new();

        let subject = other.subject();
        if subject != self.first.subject() {
            names_system |= subject.contains(system);
            parts.push(subject);
        }
        if other.finding.place != self.first.finding.place
            && let Some(place) = &other.finding.place
        {
            let place = Place { column: 0, ..place.clone() }.to_string();
            names_system |= place.contains(system);
            parts.push(format!("at {place}"));
        }
        if other.system != self.first.system && !names_system {
            parts.push(format!("in {}", other.system));
        }
        parts.join(" ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use redis_conformance_verdicts::finding::Finding;

    fn untested(subject: &str, system: &str) -> Reported {
        let text = format!("{subject} was not tested: the images did not run");
        Reported::new(Finding::not_tested(subject.into(), text, None), system, None)
    }

    #[test]
    fn variants_share_a_finding_without_a_location() {
        let findings = [
            untested("Deployment shop/redis", "k8s/dev"),
            untested("Deployment shop/cache", "k8s/dev"),
            untested("Deployment shop/redis", "k8s/prod"),
        ];

        let groups = group(&findings);
        assert_eq!(groups.len(), 2);
        assert_eq!(groups[0].other_locations(), ["in k8s/prod"]);
        assert_eq!(groups[1].indices, [1]);
    }
}
