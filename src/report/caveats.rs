//! What a green verdict does not say by itself: refuted claims of a document, and the use of our example servers. It renders nothing.

use crate::verdict::{Guarantee, Outcome, REFUTED};
use std::collections::{BTreeMap, BTreeSet};

/// Sentences with the guarantees that they are about.
type Lines<'g, 'v> = Vec<(Vec<&'g Guarantee<'v>>, &'v str)>;

/// The sections that have lines, each with its title.
pub(super) fn sections<'g, 'v>(guarantees: &'g [Guarantee<'v>]) -> impl Iterator<Item = (&'static str, Lines<'g, 'v>)> {
    let (mut refuted, mut servers) = (Lines::new(), BTreeMap::<&str, Vec<_>>::new());
    for guarantee in guarantees {
        let scenarios = || guarantee.scenarios.iter().copied();
        let claims: BTreeSet<&str> =
            scenarios().flat_map(|scenario| &scenario.notes).filter_map(|note| note.strip_prefix(REFUTED)).collect();
        refuted.extend(claims.into_iter().map(|claim| (vec![guarantee], claim)));
        let decided = scenarios().filter(|scenario| matches!(scenario.outcome, Outcome::Passed | Outcome::Failed { .. }));
        for server in decided.flat_map(|scenario| &scenario.fixtures).collect::<BTreeSet<_>>() {
            servers.entry(server).or_default().push(guarantee);
        }
    }
    // It is the backend of a test tenant, and replaces none of the user's images.
    servers.remove("object-store");
    let servers = servers.into_iter().map(|(server, guarantees)| (guarantees, server)).collect();
    [("Where the document is wrong", refuted), ("Tested with our example servers, not with your images", servers)]
        .into_iter()
        .filter(|(_, lines)| !lines.is_empty())
}
