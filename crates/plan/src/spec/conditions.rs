//! Chooses which scenarios of a built-in system apply to a folder of manifests, by their tags
//! `@if:CONDITION` and `@unless:CONDITION`.
//!
//! The scenarios of a built-in system can also run on the user's own tree. The condition
//! `reference` is true if the tree is the one that ships with the tool. `runbook:ID` is true if the
//! tree's README marks a block of commands with that id.

use super::{Document, SpecError};
use redis_conformance_base::{
    root::{BaseFolder, Under as _},
    text,
};
use redis_conformance_manifest::kustomize_root_under;
use std::{collections::BTreeSet, fs, path::Path};

const REFERENCE: &str = "reference";

/// The conditions that are true of a tree.
pub(super) struct Conditions(BTreeSet<String>);

impl Conditions {
    /// Finds the conditions that are true of `tree`. `reference` is the folder of the manifests
    /// that ship with the tool.
    pub(super) fn for_tree(
        tree: &Path,
        reference: &Path,
        root: &BaseFolder,
    ) -> Result<Self, SpecError> {
        let mut true_conditions = BTreeSet::new();
        let real_tree = tree.under(root).canonicalize().ok();
        let real_reference = reference.under(root).canonicalize().ok();
        if real_tree.is_some() && real_tree == real_reference {
            true_conditions.insert(REFERENCE.to_owned());
        }

        let readmes = [tree.join("README.md"), kustomize_root_under(tree, root).join("README.md")];
        if let Some(path) = readmes.into_iter().find(|path| path.under(root).is_file()) {
            let bytes = fs::read(path.under(root))
                .map_err(|cause| SpecError::Unreadable { path, cause })?;
            for line in text::searchable(&bytes).lines() {
                if let Some(id) = line.trim().strip_prefix("# runbook:") {
                    true_conditions.insert(format!("runbook:{}", id.trim()));
                }
            }
        }
        Ok(Self(true_conditions))
    }

    /// Removes the scenarios that do not apply. Unless the tree is the reference, it also removes
    /// the notes on how the reference differs from its document.
    pub(super) fn select(&self, documents: &mut [Document]) {
        for guarantee in documents.iter_mut().flat_map(|document| &mut document.guarantees) {
            guarantee.scenarios.retain(|scenario| scenario.tags.iter().all(|tag| self.allows(tag)));
            if !self.0.contains(REFERENCE) {
                guarantee.drop_departures();
            }
        }
    }

    /// Whether a scenario with this tag applies.
    fn allows(&self, tag: &str) -> bool {
        match tag.split_once(':') {
            Some(("if", condition)) => self.0.contains(condition),
            Some(("unless", condition)) => !self.0.contains(condition),
            _ => true,
        }
    }
}
