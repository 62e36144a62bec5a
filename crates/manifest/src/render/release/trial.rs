//! Renders a Helm release with changed values, to try them out as a fix for a finding.
//!
//! The result must differ from the installation, the rendering with the user's own values, only by
//! the effect of the changed values. Texts that the chart generates at random are therefore reset
//! to those of the installation.

use super::{
    effective_values::EffectiveValues,
    values::{ValueChange, ValueSearches, document_from_changes},
};
use crate::{Difference, ManifestSet};
use tokio::sync::MutexGuard;

impl<'r> EffectiveValues<'r> {
    /// Locks the results of earlier searches for values of this release. Scenarios that need the
    /// same result wait here for the scenario that is searching.
    pub async fn searches(&self) -> MutexGuard<'r, ValueSearches> {
        self.installed.searches.lock().await
    }

    /// Returns the objects that the release has with these changes, from a cache if possible.
    ///
    /// `None` if Helm refuses the values, for example because of the chart's schema, or if the time
    /// budget is used up.
    pub async fn render(
        &self,
        changes: &[ValueChange],
        searches: &mut ValueSearches,
    ) -> Option<ManifestSet> {
        let cache_key = document_from_changes(changes).to_string();
        if !searches.rendered.contains_key(&cache_key) {
            let rendered = self.render_uncached(changes, searches).await;
            searches.rendered.insert(cache_key.clone(), rendered);
        }
        searches.rendered[&cache_key].clone()
    }

    /// Like [`Self::render`], but without the cache.
    pub async fn render_uncached(
        &self,
        changes: &[ValueChange],
        searches: &mut ValueSearches,
    ) -> Option<ManifestSet> {
        let mut changed = self.render_within_budget(changes, searches).await?;
        if searches.unchanged.is_none() {
            searches.unchanged = self.render_within_budget(&[], searches).await;
        }

        reset_random_fields(&mut changed, &self.objects, searches.unchanged.as_ref()?);
        Some(changed)
    }

    async fn render_within_budget(
        &self,
        changes: &[ValueChange],
        searches: &mut ValueSearches,
    ) -> Option<ManifestSet> {
        if !searches.budget.allows_step() {
            return None;
        }

        let mut set = self.installed.prepared.render_with_changes(changes).await.ok()?;
        set.finalize();
        Some(set)
    }
}

/// Resets the random texts in `changed` to those of the installation. A text is random if it
/// differs in `repeated`, which was rendered with the same values as `installed`.
fn reset_random_fields(changed: &mut ManifestSet, installed: &ManifestSet, repeated: &ManifestSet) {
    for Difference { key, pointer, .. } in installed.differences(repeated) {
        let Some(object) = changed.objects.iter_mut().find(|object| object.key() == key) else {
            continue;
        };

        let text_in = |set: &ManifestSet| set.get(&key)?.text_at(&pointer);
        if let Some(installed_text) = text_in(installed)
            && let Some(repeated_text) = text_in(repeated)
            && let Some(changed_text) = object.text_at(&pointer)
        {
            let text = reset_random_lines(&changed_text, &installed_text, &repeated_text);
            object.set_text(&pointer, text);
        }
    }
}

/// Returns `changed` with each random line, such as a generated password, taken from `installed`.
///
/// The whole of `installed` is returned if it is a single line, or if a random line is a bare word.
fn reset_random_lines(changed: &str, installed: &str, repeated: &str) -> String {
    let line_pairs = installed.split_inclusive('\n').zip(repeated.split_inclusive('\n'));
    let random_lines: Vec<&str> =
        line_pairs.filter(|(line, other)| line != other).map(|(line, _)| line).collect();

    let has_bare_word = random_lines.iter().any(|line| !line.trim().contains([' ', '"']));
    if has_bare_word || !installed.contains('\n') {
        return installed.to_owned();
    }

    let mut text = String::new();
    for line in changed.split_inclusive('\n') {
        match random_lines.iter().find(|random| is_same_setting(random, line)) {
            Some(random) if !installed.contains(line) => text.push_str(random),
            _ => text.push_str(line),
        }
    }
    text
}

/// Whether two lines begin with the same name and have the same length.
fn is_same_setting(line: &str, other: &str) -> bool {
    setting_name(line) == setting_name(other) && line.len() == other.len()
}

fn setting_name(line: &str) -> Option<&str> {
    line.trim().split_once([' ', '=']).map(|(name, _)| name)
}
