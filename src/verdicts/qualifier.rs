//! What limits the tick of a scenario that passed: members that were not asked, and changes that the run made to the manifests.

use super::{Guarantee, Outcome};
use serde::{Deserialize, Serialize};

/// One limit of a scenario that passed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "kebab-case")]
pub(crate) enum Qualifier {
    /// A step could not ask this member, such as `panel Hit rate`. The guarantee holds in part.
    NotAsked { member: String, reason: String },
    /// The run added this to the manifests, such as `password`.
    Added { what: String },
    /// The run took out this container, which crashes.
    WithoutContainer { container: String },
    /// A copy of the manifests ran, in which the run had repaired a fault.
    RepairedCopy,
}

impl Guarantee<'_> {
    /// Short phrases for the line of the guarantee, such as `without the container stats`. Empty for a plain tick.
    pub(crate) fn qualifiers(&self) -> Vec<String> {
        let passed = self.scenarios.iter().filter(|scenario| scenario.outcome == Outcome::Passed);
        phrases(passed.flat_map(|scenario| &scenario.qualifiers))
    }
}

/// One phrase for each kind of qualifier.
fn phrases<'q>(qualifiers: impl IntoIterator<Item = &'q Qualifier>) -> Vec<String> {
    let (mut added, mut containers, mut members, mut is_repaired) = (Vec::new(), Vec::new(), Vec::new(), false);
    for qualifier in qualifiers {
        let (names, name) = match qualifier {
            Qualifier::Added { what } => (&mut added, what),
            Qualifier::WithoutContainer { container } => (&mut containers, container),
            Qualifier::NotAsked { member, .. } => (&mut members, member),
            Qualifier::RepairedCopy => {
                is_repaired = true;
                continue;
            }
        };
        if !names.contains(&name.as_str()) {
            names.push(name.as_str());
        }
    }
    let plural = if containers.len() > 1 { "s" } else { "" };
    let phrases = [
        is_repaired.then(|| "on a repaired copy".to_owned()),
        listed(&added).map(|added| format!("with the {added} that the run added")),
        listed(&containers).map(|containers| format!("without the container{plural} {containers}")),
        listed(&members).map(|members| format!("not asked: {members}")),
    ];
    phrases.into_iter().flatten().collect()
}

/// `a, b and c`.
fn listed(names: &[&str]) -> Option<String> {
    let (last, others) = names.split_last()?;
    Some(if others.is_empty() { (*last).to_owned() } else { format!("{} and {last}", others.join(", ")) })
}
