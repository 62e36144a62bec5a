//! Renders a release with other values, so that the result differs from its installation only by
//! their effect.

use super::{
    in_force::InForce,
    values::{Change, Searches, overlay},
};
use crate::manifest::{Difference, ManifestSet, Object};
use tokio::sync::MutexGuard;

impl<'r> InForce<'r> {
    /// What earlier searches have found. Scenarios that want the same answer wait for the one that
    /// searches.
    pub(crate) async fn searches(&self) -> MutexGuard<'r, Searches> {
        self.installed.searches.lock().await
    }

    /// The objects with these values; `None` if Helm refuses them, as by the chart's schema, or if
    /// the time is up.
    pub(crate) async fn render(
        &self,
        changes: &[Change],
        searches: &mut Searches,
    ) -> Option<ManifestSet> {
        let key = overlay(changes).to_string();
        if !searches.rendered.contains_key(&key) {
            let rendered = self.render_again(changes, searches).await;
            searches.rendered.insert(key.clone(), rendered);
        }
        searches.rendered[&key].clone()
    }

    /// The same without the cache.
    pub(crate) async fn render_again(
        &self,
        changes: &[Change],
        searches: &mut Searches,
    ) -> Option<ManifestSet> {
        let mut set = self.settled(changes, searches).await?;
        if searches.unchanged.is_none() {
            searches.unchanged = self.settled(&[], searches).await;
        }
        let unchanged = searches.unchanged.as_ref()?;
        for Difference { key, pointer, .. } in self.set.differences(unchanged) {
            let Some(object) = set.objects.iter_mut().find(|object| object.key() == key) else {
                continue;
            };
            let texts = [self.set.get(&key), unchanged.get(&key), Some(&*object)]
                .map(|side: Option<&Object>| side?.text_at(&pointer));
            if let [Some(first), Some(second), Some(new)] = texts {
                object.set_text(&pointer, without_chance(&first, &second, &new));
            }
        }
        Some(set)
    }

    async fn settled(&self, changes: &[Change], searches: &mut Searches) -> Option<ManifestSet> {
        if !searches.budget.allows_step() {
            return None;
        }
        let mut set = self.installed.prepared.with(changes).await.ok()?;
        set.settle();
        Some(set)
    }
}

/// `new` with the lines of `first` that differ in a second rendering, such as a generated password.
fn without_chance(first: &str, second: &str, new: &str) -> String {
    let name = |line: &str| line.trim().split_once([' ', '=']).map(|(name, _)| name.to_owned());
    let lines = first.split_inclusive('\n').zip(second.split_inclusive('\n'));
    let random: Vec<&str> = lines.filter(|(one, other)| one != other).map(|(one, _)| one).collect();
    if random.iter().any(|line| !line.trim().contains([' ', '"'])) || !first.contains('\n') {
        return first.to_owned();
    }
    let known = |line| {
        random.iter().copied().find(|known| {
            name(known) == name(line) && known.len() == line.len() && !first.contains(line)
        })
    };
    new.split_inclusive('\n').map(|line| known(line).unwrap_or(line)).collect()
}
