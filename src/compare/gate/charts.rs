//! Renders a chart in the ways that no deployment of the repository does: with its optional Redis,
//! or with a file of values that nothing names.

use super::{diff::Diff, set::Set, side::Side, state::State};
use crate::{
    base::root::Under as _,
    manifest::{
        embedded, has_redis_below,
        inventory::Survey,
        is_manifest_name,
        json::{list, text},
        mentions_redis, relative,
    },
    scenario::{problem::Problem, selection::Selection},
};
use serde_json::Value;
use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
};

/// Values that are tried one by one to turn a Redis on.
const MOST_SWITCHES: usize = 6;

/// Adds the sets of both kinds. `read` gets the files of values that were used, and loses the files
/// of a Redis that stays off.
pub(super) async fn add_variants(
    sides: &mut [Side<'_>; 2],
    diff: &Diff,
    sets: &mut Vec<Set>,
    of_systems: &[Set],
    read: &mut BTreeSet<PathBuf>,
) -> Result<(), Problem> {
    let charts = sides[1].survey.candidates.iter().filter_map(|(name, candidate)| {
        Some((name.clone(), candidate.bare_chart(&sides[1].listing)?))
    });
    let charts: Vec<(String, PathBuf)> =
        charts.filter(|(name, _)| sides[0].survey.candidates.contains_key(name)).collect();
    for (name, chart) in &charts {
        let files = &sides[1].inputs[name].files;
        let is_rendered = sides.iter().all(|side| matches!(side.rendered.get(name), Some(Ok(_))));
        let is_tested = sets
            .iter()
            .chain(of_systems)
            .any(|set| set.rules.is_none() && set.differs() && files.is_subset(&set.sources));
        if let Some(set) = sets.iter_mut().find(|set| set.name == name.trim_start_matches("./"))
            && is_rendered
            && !is_tested
            && set.sources.iter().any(|file| diff.edits(file))
        {
            turn_redis_on(sides, name, chart, set, read).await?;
        }
    }
    if charts.is_empty() || !sides[1].asked.what.values.is_empty() {
        return Ok(());
    }
    for (file, chart) in values_files(&sides[1], diff, read)? {
        let Some((name, _)) = charts.iter().find(|(_, known)| *known == chart) else { continue };
        let path = relative(&sides[1].version.folder, &sides[1].version.top.join(&file));
        let Some(mut set) = variant(sides, name, &[], Some(&path)).await? else { continue };
        set.name = path.display().to_string();
        set.sources.insert(file.clone());
        read.insert(file);
        sets.push(set);
    }
    Ok(())
}

/// The chart with more values; `None` if Helm refuses them.
async fn variant(
    sides: &mut [Side<'_>; 2],
    name: &str,
    values: &[String],
    file: Option<&Path>,
) -> Result<Option<Set>, Problem> {
    let mut set = Set { name: name.trim_start_matches("./").to_owned(), ..Set::default() };
    for index in 0..2 {
        if let (1, [before, after]) = (index, &mut *sides) {
            after.version.trust.admit_as(&before.version.trust);
        }
        let side = &mut sides[index];
        if file.is_some_and(|file| !side.version.folder.join(file).exists()) {
            continue;
        }
        let mut what = side.version.what(side.asked);
        what.charts.set.extend_from_slice(values);
        what.values.extend(file.map(Path::to_owned));
        let Ok(state) = state_with(side, name, &what).await else { return Ok(None) };
        let with = |state: State| State {
            switches: values.to_vec(),
            values: file.map(Path::to_owned),
            needs_arguments: true,
            ..state
        };
        set.put(index, state.map(with));
        set.sources.extend(side.inputs[name].files.iter().cloned());
    }
    Ok(Some(set))
}

async fn state_with(
    side: &Side<'_>,
    name: &str,
    what: &Selection,
) -> Result<Option<State>, Problem> {
    let candidate = &side.survey.candidates[name];
    let options = what.load_options(&side.config);
    Ok(State::of(
        side,
        &side.load(what, name, Some(candidate.load(&options).await.loaded)).await?,
        Some(candidate),
    )
    .await)
}

/// Replaces the set by one in which values have turned on another Redis.
async fn turn_redis_on(
    sides: &mut [Side<'_>; 2],
    name: &str,
    chart: &Path,
    set: &mut Set,
    read: &mut BTreeSet<PathBuf>,
) -> Result<(), Problem> {
    let (mut switches, mut is_off) = (Vec::new(), false);
    for side in sides.iter() {
        let conditions = conditions(side, name, chart);
        is_off |= !conditions.is_empty();
        let defaults = yaml(&chart.join("values.yaml").under(side.version.root()));
        let flipped = |key: &String| {
            let value = key.split('.').fold(&defaults, |value, part| &value[part]);
            Some(format!("{key}={}", !value.as_bool().or(value.is_null().then_some(false))?))
        };
        for keys in conditions {
            let all: Vec<String> = keys.iter().filter_map(flipped).collect();
            switches.extend(
                all.iter().map(|one| vec![one.clone()]).chain((all.len() > 1).then(|| all.clone())),
            );
        }
    }
    let mut tried = BTreeSet::new();
    let redis = |set: &Set| {
        set.states.iter().flatten().flat_map(|state| state.redis.clone()).collect::<BTreeSet<_>>()
    };
    let known = redis(set);
    for values in switches.iter().filter(|values| tried.insert(*values)).take(MOST_SWITCHES) {
        if let Some(on) =
            variant(sides, name, values, None).await?.filter(|on| !redis(on).is_subset(&known))
        {
            *set = Set { gaps: set.gaps.clone(), ..on };
        }
        if set.differs() {
            break;
        }
    }
    if is_off && redis(set).is_empty() {
        read.retain(|file| !set.sources.contains(file));
    }
    Ok(())
}

/// For each template or subchart with a Redis that rendered nothing, the keys of the values in its
/// condition.
fn conditions(side: &Side<'_>, name: &str, chart: &Path) -> Vec<Vec<String>> {
    let root = side.version.root();
    let objects =
        side.rendered.get(name).into_iter().flatten().flat_map(|rendered| &rendered.set.objects);
    let rendered: BTreeSet<&Path> = objects.map(|object| object.place.file.as_path()).collect();
    let files = side.inputs[name]
        .files
        .iter()
        .map(|file| relative(&side.version.folder, &side.version.top.join(file)));
    let silent = files.filter(|file| {
        file.starts_with(chart.join("templates"))
            && is_manifest_name(file)
            && !rendered.contains(&**file)
    });
    let templates = silent
        .filter(|file| has_redis_below(file, root))
        .filter_map(|file| fs::read_to_string(file.under(root)).ok());
    let about = yaml(&chart.join("Chart.yaml").under(root));
    let defaults = yaml(&chart.join("values.yaml").under(root));
    let subcharts = list(&about, "/dependencies").iter().filter(|dependency| {
        mentions_redis(&dependency.to_string())
            || has_redis_below(&chart.join("charts").join(text(dependency, "/name")), root)
    });
    let of_subcharts = subcharts.flat_map(|dependency| {
        let tags = list(dependency, "/tags").iter().map(|tag| format!("tags.{}", text(tag, "")));
        text(dependency, "/condition").split(',').map(|key| key.trim().to_owned()).chain(tags)
    });
    let by_convention = defaults
        .as_object()
        .into_iter()
        .flatten()
        .filter(|(key, _)| mentions_redis(key))
        .map(|(key, _)| format!("{key}.enabled"));
    let mut all: Vec<_> = templates
        .filter(|text| text.contains("containers:"))
        .map(|text| first_condition(&text))
        .collect();
    // A helper may hide the condition, or it may stand within a template that has other objects.
    let by_convention = by_convention.filter(|_| has_redis_below(&chart.join("templates"), root));
    let is_false =
        |key: &String| *key.split('.').fold(&defaults, |value, part| &value[part]) == false;
    all.extend(of_subcharts.chain(by_convention).filter(is_false).map(|key| vec![key]));
    all
}

/// The keys of the values in the conditions before a template's first object.
fn first_condition(template: &str) -> Vec<String> {
    let lines = template
        .lines()
        .take_while(|line| !line.starts_with("kind:"))
        .filter(|line| line.contains("if "));
    let key = |rest: &str| {
        rest.chars()
            .take_while(|letter| letter.is_alphanumeric() || "._".contains(*letter))
            .collect()
    };
    lines.flat_map(|line| line.split(".Values.").skip(1)).map(key).collect()
}

/// The edited files that no release or template uses and that have the keys of a chart, each with
/// that chart.
fn values_files(
    side: &Side<'_>,
    diff: &Diff,
    read: &BTreeSet<PathBuf>,
) -> Result<Vec<(PathBuf, PathBuf)>, Problem> {
    let used = side.releases().flat_map(|(_, releases)| releases.used.iter().cloned());
    let used =
        used.chain(side.survey.candidates.values().map(|candidate| candidate.path().to_owned()));
    let used: BTreeSet<PathBuf> =
        used.filter_map(|path| side.version.in_repository(&path)).collect();
    let files = diff.edited.iter().filter(|file| is_manifest_name(file) && !used.contains(*file));
    let files = files.map(|file| (file, yaml(&side.version.top.join(file))));
    let files: Vec<_> =
        files.filter(|(_, values)| values.is_object() && values["apiVersion"].is_null()).collect();
    let charts = if files.is_empty() {
        Vec::new()
    } else {
        Survey::charts(side.version.root()).map_err(anyhow::Error::from)?
    };
    let charts: Vec<_> = charts
        .into_iter()
        .map(|chart| (yaml(&chart.join("values.yaml").under(side.version.root())), chart))
        .collect();
    let chart_of = |file: &PathBuf, values: &Value| {
        let path = relative(&side.version.folder, &side.version.top.join(file));
        let has_keys_of = |defaults: &Value| {
            values.as_object().is_some_and(|own| {
                own.keys().filter(|key| defaults.get(key).is_some()).count() * 2 > own.len()
            })
        };
        if let Some((defaults, chart)) = charts.iter().rfind(|(_, chart)| path.starts_with(chart)) {
            return (path != chart.join("values.yaml") && has_keys_of(defaults))
                .then(|| chart.clone());
        }
        let most = charts
            .iter()
            .map(|(defaults, _)| shared_keys(values, defaults))
            .max()
            .filter(|_| !read.contains(file))?;
        let mut best = charts
            .iter()
            .filter(|(defaults, _)| shared_keys(values, defaults) == most && has_keys_of(defaults));
        best.next().filter(|_| best.next().is_none()).map(|(_, chart)| chart.clone())
    };
    Ok(files
        .iter()
        .filter_map(|(file, values)| Some(((*file).clone(), chart_of(file, values)?)))
        .collect())
}

fn shared_keys(one: &Value, other: &Value) -> usize {
    one.as_object()
        .into_iter()
        .flatten()
        .filter_map(|(key, value)| Some(1 + shared_keys(value, other.get(key)?)))
        .sum()
}

/// `Null` for a file that is missing or no YAML.
fn yaml(file: &Path) -> Value {
    fs::read_to_string(file).ok().and_then(|text| embedded(&text)).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(crate::seeded(64))]

        #[test]
        fn only_the_values_before_the_first_object_are_its_condition(one in "[a-z_]{1,5}(\\.[a-zA-Z]{1,5})?", other in "[a-z]{1,5}", rest in ".*") {
            let template = format!("{{{{- if and .Values.{one} (not $.Values.{other}) }}}}\nkind: Pod\n{{{{ if .Values.late }}}}{rest}");
            prop_assert_eq!(first_condition(&template), [one, other]);
        }
    }
}
