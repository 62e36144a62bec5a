//! `init`: writes a config file and a first feature for a repository, also from its documents, and prints its CI job.

mod draft;
mod feature;
mod links;
mod start;
mod statements;
mod usual;
mod words;

use super::{
    Arguments, Problem,
    charts::ChartFlags,
    headings,
    list::{inventory, runtime},
    output::print,
};
use crate::{
    base::{redact::Redactor, root::Root, trust::Trust},
    config_file::{Config, FILE},
    manifest::{
        Index, LoadOptions, ManifestSet, ObjectKey, Roles,
        applications::{Applications, Usage},
        compose::{Development, in_compose_words},
        guard::real,
        inventory::{Candidate, Deployment, OnBuildError},
        normal, relative,
    },
    plan::spec::Markdown,
    report::{command_line, inert},
    survival::run::peers,
    verdicts::Exit,
};
use anyhow::Context as _;
use clap::Args;
use links::Links;
use serde_json::Value;
use std::{
    cmp::Reverse,
    collections::BTreeMap,
    fmt::Write as _,
    fs,
    io::Write as _,
    path::{Path, PathBuf},
};
use usual::Topology;

const LEFT_OUT: &str = "    # A secret is left out of `set`. Pass it by --set, or name a file of values.\n";
/// The page of the manual that has the CI jobs.
const MANUAL: &str = include_str!("../../../docs/changes/ci.md");

/// Write a config file and a first feature for the Redis below the current folder, and print a CI job.
#[derive(Debug, Args)]
#[command(after_help = "\
It overwrites nothing. Exits with 4 if there is no Redis that can run.

Examples:
  # In the root of a repository
  redis-conformance init

  # Draft a Rule for each section of a document, for one of several deployments
  redis-conformance init deploy/production --document docs/redis.md")]
pub(super) struct Init {
    /// Where to look. Several Compose files are merged.
    #[arg(value_name = "PATH", default_value = ".")]
    paths: Vec<PathBuf>,

    /// A Markdown file with promises about Redis. Each section that makes one gets a Rule. Can be repeated.
    #[arg(long = "document", value_name = "FILE")]
    documents: Vec<PathBuf>,

    /// Values for Helm charts, as for `helm template --values`.
    ///
    /// Can be repeated.
    #[arg(long, value_name = "FILE", help_heading = headings::CHARTS)]
    values: Vec<PathBuf>,

    #[command(flatten)]
    charts: ChartFlags,
}

/// One Redis of the repository.
struct Found<'d> {
    deployment: &'d Deployment,
    workload: ObjectKey,
    is_replica: bool,
    usage: Usage,
}

/// The Redis that the feature is about.
struct Example<'f> {
    found: &'f Found<'f>,
    /// What tells it from the other Redis of its system.
    name: String,
    topology: Topology,
    /// The key `start` of its system.
    start: String,
}

impl Init {
    pub(super) fn run(&self, arguments: &Arguments) -> Result<Exit, Problem> {
        let (system, feature_file) = self.names();
        let (system, feature_file) = (system.as_str(), feature_file.as_str());
        let config = Config::find_before(arguments.config.as_deref(), Some(Path::new(feature_file)), Root::CURRENT);
        let (config, documents) = (config.map_err(|error| Problem { exit: Exit::Usage, error: error.into() })?, self.documents()?);
        if let Some(missing) = self.values.iter().find(|path| !path.exists()) {
            return Err(Problem::usage(format!("--values: {} does not exist", missing.display())));
        }
        let (inventory, redactor) = (inventory(&self.paths, &self.values, &self.charts, &config, OnBuildError::Stop)?, Redactor::default());
        let mut found: Vec<Found<'_>> =
            inventory.deployments.iter().flat_map(|deployment| Found::all(deployment, &config, &redactor)).collect();
        if found.iter().any(|one| one.usage.development != Some(Development::Named)) {
            found.retain(|one| one.usage.development != Some(Development::Named));
        }
        if found.is_empty() {
            print("Nothing was written: there is no Redis that can run here. `redis-conformance list` says why.\n")?;
            return Ok(Exit::Undecided);
        }
        let example = self.example(&found, &Links::of(&documents), &config)?;
        let config_file = arguments.config.as_deref().unwrap_or(Path::new(FILE));
        let entry = example.as_ref().map(|example| self.entry(example, (system, feature_file), &documents, &config));
        let settings = uses(&found, &redactor) + entry.as_deref().unwrap_or_default();
        let mut out = String::new();
        let is_new = create(config_file, &settings, &mut out)?;
        if entry.as_ref().is_some_and(|entry| entry.contains(LEFT_OUT)) {
            let _ = writeln!(out, "A secret of --set is not written to the config file. Pass it to `verify` by --set too.");
        }
        if let Some(entry) = entry.filter(|_| !is_new && !documents.is_empty()) {
            let _ = writeln!(out, "It needs this system:\n\n{}", inert(&entry));
        } else if !is_new {
            let _ = writeln!(out, "It would hold:\n\n{}", inert(&settings));
        }
        if let Some(example) = &example {
            let start = format!("Given Redis {} runs", Value::from(example.name.as_str()));
            let (drafted, summary) = feature::of_documents(&documents, &start, example.topology, &redactor);
            let text = drafted.unwrap_or_else(|| feature::of_use(&start, &example.found.usage));
            if create(Path::new(feature_file), &text, &mut out)? && !documents.is_empty() {
                let choice = if inventory.deployments.len() > 1 { " For another deployment, run `init PATH`." } else { "" };
                let workload = example.found.workload.to_string();
                let workload = if example.topology.is_compose { in_compose_words(&workload) } else { workload };
                let about = format!("It is about {workload} (manifests: {}).{choice}", example.found.deployment.candidate.name());
                let _ = write!(out, "{}", inert(&format!("{about}\n{summary}")));
            }
        } else {
            out.push_str("No feature was written: no Redis here can be read from one path. Name its path: `init PATH`.\n");
        }
        let can_run = example.is_some() && (is_new || !documents.is_empty() || config.systems.own.contains_key(system));
        let _ = writeln!(out, "\nCheck the uses in {}: a stated use turns warnings into errors. Then run:\n", config_file.display());
        let values = self.values.iter().flat_map(|file| ["--values".to_owned(), file.display().to_string()]);
        let paths = self.paths.iter().map(|path| path.display().to_string());
        let given: Vec<String> = paths.chain(values).chain(self.charts.charts().arguments(true)).collect();
        let _ = writeln!(out, "  {}", command_line(std::iter::once("verify").chain(given.iter().map(String::as_str))));
        out.extend(can_run.then(|| format!("  {}\n", command_line(["verify", system].into_iter()))));
        let (heading, file) = if Path::new(".gitlab-ci.yml").exists() {
            ("## GitLab", "Add this to .gitlab-ci.yml")
        } else {
            ("## GitHub", "Save this as .github/workflows/redis.yml")
        };
        let job = MANUAL.split_once(heading).and_then(|(_, section)| section.split_once("```yaml")?.1.split_once("```"));
        let variable = "and set the variable REDIS_CONFORMANCE_GIT to the address that you cloned this program from";
        let _ = write!(out, "\n{file}, {variable}:\n{}", job.context("the manual has no CI job")?.0);
        print(&out).map(|()| Exit::Conformant)
    }

    /// The name of the system, and its feature. Documents get the first file that is free.
    fn names(&self) -> (String, String) {
        let further = (2..).map(|number: u32| (format!("my-redis-{number}"), format!("redis-{number}.feature")));
        let mut all = std::iter::once(("my-redis".to_owned(), "redis.feature".to_owned())).chain(further);
        all.find(|(_, file)| self.documents.is_empty() || !Path::new(file).exists()).unwrap_or_default()
    }

    /// Each once, by its path from the current folder.
    fn documents(&self) -> Result<Vec<Markdown>, Problem> {
        let mut documents: Vec<Markdown> = Vec::new();
        for path in &self.documents {
            if documents.iter().all(|known| real(&known.path) != real(path)) {
                documents.push(Markdown::read(&normal(path)).map_err(|error| Problem::usage(format!("{error:#}")))?);
            }
        }
        Ok(documents)
    }

    /// The best example is the Redis that the documents link, or else the one with the most connections.
    /// It must be there when its paths are read as those of a system.
    fn example<'f>(&self, found: &'f [Found<'f>], links: &Links, config: &Config) -> Result<Option<Example<'f>>, Problem> {
        let mut ranked: Vec<&Found<'_>> = found.iter().collect();
        ranked.sort_by_cached_key(|one| {
            let candidate = &one.deployment.candidate;
            (
                Reverse(links.count(&one.files())),
                !candidate.with.is_empty() || !candidate.is_one_path(),
                Reverse(one.usage.connections.len()),
                one.is_replica,
            )
        });
        let (options, runtime) =
            (LoadOptions::new(self.charts.charts().options(&self.values, &[], config), Trust::inherited()), runtime()?);
        Ok(ranked.into_iter().find_map(|one| {
            let deployment = runtime.block_on(Box::pin(Candidate::of_paths(&one.paths(), &options).load(&options)));
            Example::of(one, &deployment.loaded.ok()?.0, &deployment.roles)
        }))
    }

    /// The key `systems`, with paths from the folder of the config file.
    fn entry(&self, example: &Example<'_>, (system, feature): (&str, &str), documents: &[Markdown], config: &Config) -> String {
        let here = relative(&real(&config.folder), &real(Path::new(".")));
        let text = |path: &Path| if here == Path::new(".") { path.display().to_string() } else { here.join(path).display().to_string() };
        let texts = |paths: &[PathBuf]| paths.iter().map(|path| text(path)).collect::<Value>();
        let (charts, paths) = (self.charts.charts(), example.found.paths());
        let set: Vec<String> = charts.set.iter().map(|set| charts.secrets.redacted(set)).collect();
        let remark = if set == charts.set { "" } else { LEFT_OUT };
        let keys = [
            ("manifests", if paths.len() == 1 { Value::from(text(&paths[0])) } else { texts(&paths) }),
            ("with", texts(&example.found.deployment.candidate.with)),
            ("values", texts(&self.values)),
            ("set", set.into()),
            ("version", charts.chart_version.into()),
            ("release-name", charts.release_name.into()),
            ("release-namespace", charts.release_namespace.into()),
            ("release", charts.releases.into()),
            ("documents", documents.iter().map(|document| text(&document.path)).collect()),
        ];
        let keys = keys.iter().filter(|(_, value)| !value.is_null() && value.as_array().is_none_or(|items| !items.is_empty()));
        let lines: Vec<String> = keys.map(|(key, value)| format!("    {key}: {value}\n")).collect();
        format!("systems:\n  {system}:\n    features: {}\n{}{remark}{}", text(Path::new(feature)), lines.concat(), example.start)
    }
}

impl<'d> Found<'d> {
    /// The paths of its deployment, and the file of its workload.
    fn files(&self) -> Vec<PathBuf> {
        let servers = self.deployment.roles.servers().filter(|server| server.id.workload == self.workload);
        servers.map(|server| server.id.place.file.to_path_buf()).chain(self.deployment.candidate.paths.iter().cloned()).collect()
    }

    fn all(deployment: &'d Deployment, config: &Config, redactor: &Redactor) -> Vec<Self> {
        let Ok((set, _)) = &deployment.loaded else { return Vec::new() };
        let index = Index::of(set);
        let roles = Roles::of_index(&index);
        let applications = Applications::of(&index, &roles);
        applications.teach_secrets(redactor);
        set.teach_secrets(redactor);
        let all = roles.redis.iter().map(|redis| Self {
            deployment,
            workload: redis.server.id.workload.clone(),
            is_replica: redis.replicates,
            usage: config.usage(&applications, redis),
        });
        all.collect()
    }

    fn paths(&self) -> Vec<PathBuf> {
        let candidate = &self.deployment.candidate;
        if candidate.paths.len() == 1 { vec![candidate.name().into()] } else { candidate.paths.iter().map(|path| normal(path)).collect() }
    }
}

impl<'f> Example<'f> {
    fn of(found: &'f Found<'f>, set: &ManifestSet, roles: &Roles) -> Option<Self> {
        let key = &found.workload;
        let redis = roles.redis.iter().find(|redis| redis.server.id.workload == *key)?;
        let others =
            || roles.redis.iter().map(|other| &other.server.id.workload).filter(|other| *other != key).filter_map(|other| set.get(other));
        let names = [key.name.clone(), format!("{}/{}", key.namespace, key.name), format!("{}/{}/{}", key.namespace, key.kind, key.name)];
        let name = names.into_iter().find(|name| !others().any(|other| other.is_called(name)))?;
        let peers = peers(roles, redis);
        let topology = Topology {
            has_replicas: redis.server.replicas != Some(1) || peers.iter().filter(|(_, is_sentinel)| !is_sentinel).count() > 1,
            has_sentinels: peers.iter().any(|(_, is_sentinel)| *is_sentinel),
            is_cluster: redis.is_cluster(),
            is_compose: set.get(key)?.is_of_compose(),
        };
        Some(Self { found, name, topology, start: start::key(set, roles) })
    }
}

/// Writes a file unless it exists, and says which. Returns whether it wrote it.
fn create(path: &Path, text: &str, out: &mut String) -> Result<bool, Problem> {
    let is_new = match fs::File::create_new(path) {
        Err(error) if error.kind() == std::io::ErrorKind::AlreadyExists => false,
        file => file
            .and_then(|mut file| file.write_all(text.as_bytes()))
            .map(|()| true)
            .with_context(|| format!("{} cannot be written", path.display()))?,
    };
    let _ = writeln!(
        out,
        "{}",
        if is_new { format!("Wrote {}.", path.display()) } else { format!("{} exists and was left as it is.", path.display()) }
    );
    Ok(is_new)
}

fn uses(found: &[Found<'_>], redactor: &Redactor) -> String {
    let mut by_name: BTreeMap<&str, Vec<&Usage>> = BTreeMap::new();
    found.iter().for_each(|one| by_name.entry(&one.workload.name).or_default().push(&one.usage));
    let line = |(name, all): (&str, Vec<&Usage>)| match all[0]
        .purpose
        .as_ref()
        .filter(|_| all.iter().all(|usage| usage.kind() == all[0].kind()))
    {
        Some(purpose) => format!("  {name}: {} # {}\n", purpose.kind, redactor.text(&purpose.evidence).replace(char::is_control, " ")),
        None if all.iter().any(|usage| usage.purpose.is_some()) => {
            format!("  # {name}: store # several Redis have this name, and their uses differ\n")
        }
        None => format!("  # {name}: store # nothing shows its use\n"),
    };
    "# What each Redis is used for: cache, queue or store.\nuses:\n".to_owned() + &by_name.into_iter().map(line).collect::<String>()
}
