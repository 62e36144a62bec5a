//! The kustomizations and charts of a tree, and the files that belong to them.

use super::{Candidate, Kind, candidate::Role};
use crate::{
    base::{
        root::{Root, Under as _},
        trust::Trust,
    },
    manifest::{
        ChartOptions,
        object::{files, files::Tree},
        render::{
            kustomization::Kustomization,
            plan::{hints_at_redis, is_chart, may_lead_to_redis},
            release::{Declared, chart_of_values, of_kustomization},
        },
    },
};
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

/// A kustomization in a folder of such a name is only for others to build on.
const BASES: [&str; 4] = ["base", "bases", "common", "components"];
/// The folders of a chart that Helm and its test tools read.
const OF_CHARTS: [&str; 6] = ["templates", "charts", "crds", "files", "ci", "tests"];

pub(super) struct Rendered<'t> {
    tree: &'t Tree,
    /// Those that are no part of another chart or of a kustomization.
    pub(super) charts: Vec<&'t PathBuf>,
    /// From here on, paths are normal.
    all_charts: BTreeSet<PathBuf>,
    components: BTreeSet<PathBuf>,
    /// The files and folders that kustomizations name.
    referred: BTreeSet<PathBuf>,
    /// The folders that a kustomization above them includes.
    included: BTreeSet<PathBuf>,
    /// The folders that hold any of all that.
    shared: BTreeSet<PathBuf>,
}

impl<'t> Rendered<'t> {
    pub(super) fn of(top: &Path, tree: &'t Tree, trust: &Trust) -> Self {
        let (mut referred, mut included, mut components) =
            (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
        let mut inflated = BTreeSet::new();
        for kustomization in files::on_all_cores(&tree.kustomizations, |folder| {
            Kustomization::read(folder, trust.root()).ok().flatten()
        })
        .iter()
        .flatten()
        {
            let folder = files::normal(&kustomization.folder);
            referred.extend(kustomization.references());
            inflated
                .extend(of_kustomization(kustomization, trust).iter().flat_map(Declared::paths));
            included.extend(
                kustomization
                    .bases()
                    .into_iter()
                    .filter(|base| base.starts_with(&folder) && !base.starts_with("..")),
            );
            components.extend((kustomization.object.kind() == "Component").then_some(folder));
        }
        let charts = || tree.charts.iter().filter(|chart| is_chart(chart, trust.root()));
        let all_charts: BTreeSet<PathBuf> = charts().map(|chart| files::normal(chart)).collect();
        let taken = all_charts
            .iter()
            .chain(&referred)
            .cloned()
            .chain(tree.kustomizations.iter().map(|folder| files::normal(folder)));
        let shared = taken
            .filter(|path| path.starts_with(files::normal(top)))
            .flat_map(|path| ancestors(&path))
            .collect();
        let mut rendered =
            Self { tree, charts: Vec::new(), all_charts, components, referred, included, shared };
        rendered.charts = charts()
            .filter(|chart| {
                !rendered.is_template(chart) && !inflated.contains(&files::normal(chart))
            })
            .collect();
        rendered
    }

    /// Whether the path is in a folder that a chart reads.
    pub(super) fn is_template(&self, path: &Path) -> bool {
        let is_of_a_chart = |folder: &Path| {
            OF_CHARTS.iter().any(|name| folder.ends_with(name))
                && folder.parent().is_some_and(|chart| self.all_charts.contains(chart))
        };
        files::normal(path).ancestors().skip(1).any(is_of_a_chart)
    }

    /// Whether a file is read by kustomize or Helm, and not by itself.
    pub(super) fn owns(&self, file: &Path) -> bool {
        let normal = files::normal(file);
        let is_of_helm = || {
            let name = file.file_name().unwrap_or_default().to_string_lossy();
            normal.parent().is_some_and(|folder| self.all_charts.contains(folder))
                && (name.contains("values") || name.starts_with("Chart."))
        };
        files::is_kustomization_file(file)
            || self.referred.contains(&normal)
            || is_of_helm()
            || self.is_template(file)
    }

    /// Whether a folder holds nothing that kustomize or Helm reads.
    pub(super) fn is_plain(&self, folder: &Path) -> bool {
        !self.shared.contains(&files::normal(folder))
    }

    /// Those that may have a Redis. In `top` itself they are named by their files, because the
    /// folder stands for all that it holds.
    pub(super) fn candidates(
        &self,
        top: &Path,
        options: &ChartOptions,
        root: &Root,
    ) -> Vec<Candidate> {
        let kustomization = |folder: &PathBuf| {
            let normal = files::normal(folder);
            let is_base = folder
                .strip_prefix(top)
                .unwrap_or(folder)
                .iter()
                .any(|name| BASES.iter().any(|base| name == *base));
            let role = match self.referred.contains(&normal) {
                true if is_base => Role::Base,
                true if self.included.contains(&normal) => Role::Part,
                _ => Role::Own,
            };
            let path = files::kustomization_in(folder, root)
                .filter(|_| folder == top)
                .unwrap_or_else(|| folder.clone());
            (!self.components.contains(&normal)
                && !self.is_template(&path)
                && may_lead_to_redis(folder, root))
            .then(|| Candidate { role, ..Candidate::of(Kind::Kustomization, &path) })
        };
        let mut all: Vec<Candidate> = files::on_all_cores(&self.tree.kustomizations, kustomization)
            .into_iter()
            .flatten()
            .collect();
        for chart in self.charts.iter().copied() {
            let files = self.files_below(chart);
            let may_bring_redis = |text: String| {
                hints_at_redis(&text)
                    || text.contains("\ndependencies:")
                    || text.starts_with("dependencies:")
            };
            if !chart.join("charts").under(root).is_dir()
                && !files.iter().any(|file| files::read_text(file, root).is_ok_and(may_bring_redis))
            {
                continue;
            }
            let is_named_by_file = chart == top || files::kustomization_in(chart, root).is_some();
            all.push(Candidate::of(
                Kind::Chart,
                &if is_named_by_file { chart.join("Chart.yaml") } else { chart.clone() },
            ));
            let environments = files.iter().filter(|file| {
                options.values.is_empty() && chart_of_values(file, root) == Some(chart)
            });
            all.extend(environments.map(|file| Candidate::of(Kind::Chart, file)));
        }
        all
    }

    fn files_below(&self, folder: &Path) -> &[PathBuf] {
        let from =
            &self.tree.files[self.tree.files.partition_point(|file| file.as_path() < folder)..];
        &from[..from.partition_point(|file| file.starts_with(folder))]
    }
}

fn ancestors(path: &Path) -> Vec<PathBuf> {
    path.ancestors().map(Path::to_owned).collect()
}
