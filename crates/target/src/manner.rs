//! How much a scenario may change the environment that it runs in.
//!
//! The tags of a Cucumber scenario decide its level. The rules are the same on every target (the
//! kind of environment), so a scenario that lacks a tag fails on all of them.

use super::TargetError;

/// The level of access that a scenario has to its environment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Manner {
    /// The scenario only reads. It shares its deployment with other scenarios (`@shared`).
    Looks,
    /// The scenario changes its own deployment. Other scenarios run on the same cluster.
    Changes,
    /// The scenario runs alone and may disrupt the whole cluster (`@disruptive`).
    Disturbs,
}

impl Manner {
    /// Checks that a scenario with this level may perform an operation that requires the level
    /// `needed`. `verb` names the operation in the error.
    ///
    /// # Errors
    /// [`TargetError::Broken`], which names the tag to add or remove.
    pub fn may(self, verb: &str, needed: Self) -> Result<(), TargetError> {
        let remedy = match (self, needed) {
            (Self::Looks, Self::Changes | Self::Disturbs) => {
                "scenarios tagged @shared look at one deployment together and change nothing of \
                 it; take the tag away"
            }
            (Self::Changes, Self::Disturbs) => {
                "it disturbs everything on the cluster; tag the scenario @disruptive, and it runs \
                 alone"
            }
            _ => return Ok(()),
        };
        Err(TargetError::broken(format!("{verb} is refused"), anyhow::anyhow!(remedy)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_looks_changes_nothing_and_only_who_is_alone_disturbs() {
        let all = [Manner::Looks, Manner::Changes, Manner::Disturbs];
        for (own, allowed) in all.into_iter().zip([1, 2, 3]) {
            let may = all.into_iter().filter(|needed| own.may("verb", *needed).is_ok()).count();
            assert_eq!(may, allowed, "{own:?}");
        }
        let message = format!(
            "{:#}",
            anyhow::Error::from(
                Manner::Changes.may("stop_node", Manner::Disturbs).expect_err("refused")
            )
        );
        assert!(
            message.starts_with("stop_node is refused") && message.contains("@disruptive"),
            "{message}"
        );
    }
}
