//! Renders a Helm chart in ways that no deployment of the repository does.
//!
//! With its default values alone, a change to a chart may go untested. So there are two kinds of
//! variants: the chart with its optional Redis turned on, and the chart with an edited values file
//! that no release names.

use super::{
    diff::Diff, set::ComparedSet, side::ComparedSide, state::DeploymentState, version::Side,
};
use redis_conformance_base::{
    products::mentions_redis,
    root::{BaseFolder, Under as _},
    text,
};
use redis_conformance_manifest::{
    embedded, has_redis_below,
    inventory::Survey,
    is_manifest_name,
    json::{list, text},
    relative,
};
use redis_conformance_scenario::{problem::CommandError, selection::Selection};
use serde_json::Value;
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

/// How many lists of `--set` values are tried to turn a Redis on.
const MAX_ATTEMPTS: usize = 6;

/// A chart that both versions have, and that is rendered with its default values.
struct BareChart {
    /// The name under which each side lists the chart's candidate.
    name: String,
    folder: PathBuf,
}

/// A chart with the content of its `values.yaml`.
struct ChartDefaults {
    folder: PathBuf,
    values: Value,
}

/// A values file that no release names, and the chart that it is probably for.
struct ValuesFile {
    /// Relative to the top of the repository.
    file: PathBuf,
    chart: PathBuf,
}

/// Adds the variants of the charts to `sets`: first those with their Redis turned on, and then
/// those with an edited values file that no release names.
///
/// The caller uses `tested_files` to report the edits that nothing tests. This function adds the
/// values files that it uses, and removes the files of a chart whose Redis it cannot turn on.
pub(super) async fn add_variants(
    sides: &mut [ComparedSide<'_>; 2],
    diff: &Diff,
    sets: &mut Vec<ComparedSet>,
    system_sets: &[ComparedSet],
    tested_files: &mut BTreeSet<PathBuf>,
) -> Result<(), CommandError> {
    let charts = bare_charts(sides);
    for chart in &charts {
        let files = &sides[Side::Change].inputs[&chart.name].files;
        // The chart may be tested already, for example through a release that turns its Redis on.
        let is_tested = sets.iter().chain(system_sets).any(|set| will_test_files(set, files));
        if is_tested || !sides.iter().all(|side| is_rendered(side, chart)) {
            continue;
        }

        let set_name = chart.name.trim_start_matches("./");
        if let Some(set) = sets.iter_mut().find(|set| set.name == set_name)
            && set.sources.iter().any(|file| diff.edits(file))
        {
            turn_redis_on(sides, chart, set, tested_files).await?;
        }
    }

    // If the user has chosen values files with `--values`, no others are guessed.
    let user_gave_values = !sides[Side::Change].request.selection.values.is_empty();
    if charts.is_empty() || user_gave_values {
        return Ok(());
    }

    for ValuesFile { file, chart: folder } in
        unnamed_values_files(&sides[Side::Change], diff, tested_files)?
    {
        let Some(chart) = charts.iter().find(|chart| chart.folder == folder) else { continue };
        let path = path_from_folder(&sides[Side::Change], &file);
        let Some(mut set) = render_variant(sides, &chart.name, &[], Some(&path)).await? else {
            continue;
        };

        set.name = path.display().to_string();
        set.sources.insert(file.clone());
        tested_files.insert(file);
        sets.push(set);
    }
    Ok(())
}

fn bare_charts([before, after]: &[ComparedSide<'_>; 2]) -> Vec<BareChart> {
    let mut charts = Vec::new();
    for (name, candidate) in &after.survey.candidates {
        if let Some(folder) = candidate.bare_chart(&after.listing_options)
            && before.survey.candidates.contains_key(name)
        {
            charts.push(BareChart { name: name.clone(), folder });
        }
    }
    charts
}

/// Whether this set is made from all these files, and will be tested with disruptions such as a
/// deleted pod. A set that runs the guarantees of a system, or that the change leaves equal, will
/// not.
fn will_test_files(set: &ComparedSet, files: &BTreeSet<PathBuf>) -> bool {
    let is_for_guarantees = set.rules.is_some();
    !is_for_guarantees && set.needs_run_or_has_losses() && files.is_subset(&set.sources)
}

fn is_rendered(side: &ComparedSide<'_>, chart: &BareChart) -> bool {
    matches!(side.rendered.get(&chart.name), Some(Ok(_)))
}

/// Renders a chart in both versions with further `--set` values or a further values file. Returns
/// `None` if Helm refuses them.
async fn render_variant(
    sides: &mut [ComparedSide<'_>; 2],
    name: &str,
    set_arguments: &[String],
    values_file: Option<&Path>,
) -> Result<Option<ComparedSet>, CommandError> {
    let mut set =
        ComparedSet { name: name.trim_start_matches("./").to_owned(), ..ComparedSet::default() };
    for which_side in Side::BOTH {
        if which_side == Side::Change {
            // The change is not trusted. It may use only the paths and URLs that the base has used,
            // which is why the base was rendered first.
            let [before, after] = &mut *sides;
            after.version.trust.allow_what_was_used_by(&before.version.trust);
        }
        let side = &sides[which_side];
        // A values file that the change adds gives the set no state in the base.
        if values_file.is_some_and(|file| !side.version.working_folder.join(file).exists()) {
            continue;
        }

        let mut selection = side.version.selection(side.request);
        selection.charts.set.extend_from_slice(set_arguments);
        selection.values.extend(values_file.map(Path::to_owned));
        let Ok(mut state) = render_state(side, name, &selection).await else { return Ok(None) };
        if let Some(state) = &mut state {
            // `verify` renders the chart again, and needs the same values for that.
            state.set_arguments = set_arguments.to_vec();
            state.values_file = values_file.map(Path::to_owned);
        }

        set.states[which_side] = state;
        set.sources.extend(side.inputs[name].files.iter().cloned());
    }
    Ok(Some(set))
}

/// Renders the candidate `name` on one side with the values of `selection`.
async fn render_state(
    side: &ComparedSide<'_>,
    name: &str,
    selection: &Selection,
) -> Result<Option<DeploymentState>, CommandError> {
    let candidate = &side.survey.candidates[name];
    let loaded = candidate.load(&selection.load_options(&side.config)).await.loaded;
    let rendered = side.render_one(selection, name, Some(loaded)).await?;
    Ok(DeploymentState::from_rendered(side, &rendered, Some(candidate)).await)
}

/// Tries `--set` arguments, such as `redis.enabled=true`, that may turn on a Redis which the
/// chart's defaults leave off. A rendering with such a Redis replaces `set`. The search ends as
/// soon as `set` differs between the versions, because there is then something to test.
async fn turn_redis_on(
    sides: &mut [ComparedSide<'_>; 2],
    chart: &BareChart,
    set: &mut ComparedSet,
    tested_files: &mut BTreeSet<PathBuf>,
) -> Result<(), CommandError> {
    let mut attempts = Vec::new();
    let mut has_disabled_redis = false;
    for side in sides.iter() {
        let defaults =
            ChartDefaults::read(chart.folder.clone(), side.version.working_folder_as_root());
        let mut conditions = template_conditions(side, chart);
        for key in disabled_keys(&defaults, side.version.working_folder_as_root()) {
            conditions.push(vec![key]);
        }

        has_disabled_redis |= !conditions.is_empty();
        for keys in conditions {
            attempts.extend(defaults.attempts_to_flip(&keys));
        }
    }

    let known_workloads = redis_workloads(set);
    let mut seen = BTreeSet::new();
    for set_arguments in
        attempts.iter().filter(|set_arguments| seen.insert(*set_arguments)).take(MAX_ATTEMPTS)
    {
        if let Some(variant) = render_variant(sides, &chart.name, set_arguments, None).await?
            && !redis_workloads(&variant).is_subset(&known_workloads)
        {
            *set = ComparedSet { gaps: set.gaps.clone(), ..variant };
        }
        if set.needs_run_or_has_losses() {
            break;
        }
    }

    // No attempt has turned the Redis on, so nothing tests the edits of the chart's files.
    if has_disabled_redis && redis_workloads(set).is_empty() {
        tested_files.retain(|file| !set.sources.contains(file));
    }
    Ok(())
}

/// Returns the workloads that run Redis in either version.
fn redis_workloads(set: &ComparedSet) -> BTreeSet<String> {
    set.states.iter().flatten().flat_map(|state| state.redis_workloads.clone()).collect()
}

/// Finds the templates that have a Redis and rendered no object. Returns for each the keys in the
/// `if` that presumably turned it off, such as `redis.enabled`.
fn template_conditions(side: &ComparedSide<'_>, chart: &BareChart) -> Vec<Vec<String>> {
    let mut rendered_files: BTreeSet<&Path> = BTreeSet::new();
    if let Some(Ok(rendered)) = side.rendered.get(&chart.name) {
        let objects = &rendered.manifests.objects;
        rendered_files.extend(objects.iter().map(|object| object.place.file.as_path()));
    }

    let root = side.version.working_folder_as_root();
    let templates = chart.folder.join("templates");
    let mut conditions = Vec::new();
    for input in &side.inputs[&chart.name].files {
        let file = path_from_folder(side, input);
        let is_template = file.starts_with(&templates) && is_manifest_name(&file);
        if !is_template || rendered_files.contains(file.as_path()) {
            continue;
        }

        let template = text::read_searchable(&file.under(root));
        if template.contains("containers:") && has_redis_below(&file, root) {
            conditions.push(keys_of_first_condition(&template));
        }
    }
    conditions
}

/// Returns the keys of the values in the conditions before a template's first object:
/// `redis.enabled` for `{{ if .Values.redis.enabled }}`.
fn keys_of_first_condition(template: &str) -> Vec<String> {
    let is_key_character = |letter: &char| letter.is_alphanumeric() || "._".contains(*letter);
    template
        .lines()
        .take_while(|line| !line.starts_with("kind:"))
        .filter(|line| line.contains("if "))
        .flat_map(|line| line.split(".Values.").skip(1))
        .map(|rest| rest.chars().take_while(is_key_character).collect())
        .collect()
}

/// Returns the keys that are `false` by default and may turn a Redis on: the conditions and tags of
/// subcharts, and keys such as `redis.enabled`.
fn disabled_keys(defaults: &ChartDefaults, root: &BaseFolder) -> Vec<String> {
    let mut keys = subchart_keys(&defaults.folder, root);

    // The condition may be hidden in a Helm helper, or stand in a template that has other objects
    // too. So guess the key from the names of the values.
    if let Some(values) = defaults.values.as_object() {
        for key in values.keys() {
            if mentions_redis(key) && has_redis_below(&defaults.folder.join("templates"), root) {
                keys.push(format!("{key}.enabled"));
            }
        }
    }

    keys.retain(|key| defaults.value_at(key).as_bool() == Some(false));
    keys
}

/// Returns the keys of the conditions and tags of each subchart with a Redis.
fn subchart_keys(chart: &Path, root: &BaseFolder) -> Vec<String> {
    let metadata = read_yaml(&chart.join("Chart.yaml").under(root));
    let mut keys = Vec::new();
    for dependency in list(&metadata, "/dependencies") {
        let folder = chart.join("charts").join(text(dependency, "/name"));
        if mentions_redis(&dependency.to_string()) || has_redis_below(&folder, root) {
            let conditions = text(dependency, "/condition").split(',');
            keys.extend(conditions.map(|key| key.trim().to_owned()));
            let tags = list(dependency, "/tags").iter();
            keys.extend(tags.map(|tag| format!("tags.{}", text(tag, ""))));
        }
    }
    keys
}

/// Returns the edited files that no release or template uses, and that have the keys of a chart.
fn unnamed_values_files(
    side: &ComparedSide<'_>,
    diff: &Diff,
    tested_files: &BTreeSet<PathBuf>,
) -> Result<Vec<ValuesFile>, CommandError> {
    let used = files_in_use(side);
    let mut possible_values_files = Vec::new();
    for file in diff.edited.iter().filter(|file| is_manifest_name(file) && !used.contains(*file)) {
        let values = read_yaml(&side.version.repository_top.join(file));
        // A mapping with an `apiVersion` is a manifest.
        if values.is_object() && values["apiVersion"].is_null() {
            possible_values_files.push((file, values));
        }
    }
    if possible_values_files.is_empty() {
        return Ok(Vec::new());
    }

    let root = side.version.working_folder_as_root();
    let folders = Survey::charts(root).map_err(anyhow::Error::from)?;
    let charts: Vec<ChartDefaults> =
        folders.into_iter().map(|folder| ChartDefaults::read(folder, root)).collect();

    let mut values_files = Vec::new();
    for (file, values) in possible_values_files {
        let path = path_from_folder(side, file);
        let enclosing_chart = charts.iter().rfind(|chart| path.starts_with(&chart.folder));
        let chart = match enclosing_chart {
            // These are the chart's defaults, which every rendering uses.
            Some(chart) if path == chart.folder.join("values.yaml") => None,
            Some(chart) if chart.has_most_keys_of(&values) => Some(chart),
            // The file is outside all charts, so only its keys can show which chart it is for.
            None if !tested_files.contains(file) => best_matching_chart(&charts, &values),
            _ => None,
        };
        if let Some(chart) = chart {
            values_files.push(ValuesFile { file: file.clone(), chart: chart.folder.clone() });
        }
    }
    Ok(values_files)
}

/// Returns the charts and values files of the releases, and the paths of the deployments, relative
/// to the top of the repository.
fn files_in_use(side: &ComparedSide<'_>) -> BTreeSet<PathBuf> {
    let of_releases = side.releases().flat_map(|(_, releases)| releases.used_paths.iter().cloned());
    let of_candidates =
        side.survey.candidates.values().map(|candidate| candidate.path().to_owned());
    of_releases
        .chain(of_candidates)
        .filter_map(|path| side.version.path_in_repository(&path))
        .collect()
}

/// Returns the chart that shares the most keys with `values`, or `None` if no chart fits or several
/// fit equally well.
fn best_matching_chart<'c>(
    charts: &'c [ChartDefaults],
    values: &Value,
) -> Option<&'c ChartDefaults> {
    let most = charts.iter().map(|chart| count_shared_keys(values, &chart.values)).max()?;
    let mut best = charts
        .iter()
        .filter(|chart| count_shared_keys(values, &chart.values) == most)
        .filter(|chart| chart.has_most_keys_of(values));

    let first = best.next()?;
    if best.next().is_some() { None } else { Some(first) }
}

/// Counts the keys that both values have, at any depth.
fn count_shared_keys(left: &Value, right: &Value) -> usize {
    let Some(fields) = left.as_object() else { return 0 };
    let mut count = 0;
    for (key, left_value) in fields {
        if let Some(right_value) = right.get(key) {
            count += 1 + count_shared_keys(left_value, right_value);
        }
    }
    count
}

impl ChartDefaults {
    fn read(folder: PathBuf, root: &BaseFolder) -> Self {
        let values = read_yaml(&folder.join("values.yaml").under(root));
        Self { folder, values }
    }

    /// Returns the value of a key such as `redis.enabled`, or `Null` if there is none.
    fn value_at(&self, key: &str) -> &Value {
        key.split('.').fold(&self.values, |value, part| &value[part])
    }

    /// Returns lists of `--set` arguments that invert these keys: each key alone, then all
    /// together. A key without a default counts as `false`, and one that is not a boolean is
    /// skipped.
    fn attempts_to_flip(&self, keys: &[String]) -> Vec<Vec<String>> {
        let mut switches = Vec::new();
        for key in keys {
            let is_on = match self.value_at(key) {
                Value::Bool(is_on) => *is_on,
                Value::Null => false,
                _ => continue,
            };
            switches.push(format!("{key}={}", !is_on));
        }

        let mut attempts: Vec<Vec<String>> =
            switches.iter().map(|switch| vec![switch.clone()]).collect();
        if switches.len() > 1 {
            attempts.push(switches);
        }
        attempts
    }

    /// Whether the chart has more than half of the top-level keys of `values`.
    fn has_most_keys_of(&self, values: &Value) -> bool {
        let Some(fields) = values.as_object() else { return false };
        let shared = fields.keys().filter(|key| self.values.get(key).is_some()).count();
        shared * 2 > fields.len()
    }
}

/// Turns a path that is relative to the top of the repository into one that is relative to the
/// folder from which this version is rendered. From `deploy`, `deploy/chart` becomes `chart`.
fn path_from_folder(side: &ComparedSide<'_>, file: &Path) -> PathBuf {
    relative(&side.version.working_folder, &side.version.repository_top.join(file))
}

/// Returns `Null` for a file that is missing or is not YAML.
fn read_yaml(file: &Path) -> Value {
    embedded(&text::read_searchable(file)).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(redis_conformance_testing::seeded(64))]

        #[test]
        fn only_the_values_before_the_first_object_are_its_condition(one in "[a-z_]{1,5}(\\.[a-zA-Z]{1,5})?", other in "[a-z]{1,5}", rest in ".*") {
            let template = format!("{{{{- if and .Values.{one} (not $.Values.{other}) }}}}\nkind: Pod\n{{{{ if .Values.late }}}}{rest}");
            prop_assert_eq!(keys_of_first_condition(&template), [one, other]);
        }
    }
}
