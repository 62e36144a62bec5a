//! `init`: writes a config file and a first feature for a repository, also from its documents, and
//! prints its CI job.

mod built_in;
mod draft;
mod feature;
mod job;
mod links;
mod manifests;
#[cfg(test)]
mod origin;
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
    systems::BUILT_INS,
    verdicts::Exit,
};
use anyhow::Context as _;
use built_in::{DocumentedSystem, SystemSearch};
use clap::Args;
use links::Links;
use manifests::Manifests;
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

const LEFT_OUT: &str =
    "    # A secret is left out of `set`. Pass it by --set, or name a file of values.\n";

/// Write a config file and a first feature for the Redis below the current folder, and print a CI
/// job.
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

    /// A Markdown file with promises about Redis. Each section that makes one gets a Rule. Can be
    /// repeated.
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
    /// The manifests of its system.
    manifests: Manifests,
    /// What tells it from the other Redis of its system.
    name: String,
    topology: Topology,
    /// The key `start` of its system.
    start: String,
}

impl Init {
    pub(super) fn run(&self, arguments: &Arguments) -> Result<Exit, Problem> {
        let (system, feature_file) = self.names();
        let config_file = arguments.config.as_deref().unwrap_or(Path::new(FILE));
        let config = Config::find_before(
            arguments.config.as_deref(),
            Some(Path::new(&feature_file)),
            Root::CURRENT,
        );
        let config = config.map_err(|error| Problem { exit: Exit::Usage, error: error.into() })?;
        let mut documents = self.documents()?;
        if let Some(missing) = self.values.iter().find(|path| !path.exists()) {
            return Err(Problem::usage(format!("--values: {} does not exist", missing.display())));
        }

        let inventory =
            inventory(&self.paths, &self.values, &self.charts, &config, OnBuildError::Stop)?;
        let redactor = Redactor::default();
        let mut found: Vec<Found<'_>> = inventory
            .deployments
            .iter()
            .flat_map(|deployment| Found::all(deployment, &config, &redactor))
            .collect();
        if found.iter().any(|one| one.usage.development != Some(Development::Named)) {
            found.retain(|one| one.usage.development != Some(Development::Named));
        }
        if found.is_empty() {
            print(
                "Nothing was written: there is no Redis that can run here. `redis-conformance \
                 list` says why.\n",
            )?;
            return Ok(Exit::Undecided);
        }

        let (built_in, remarks) =
            SystemSearch { built_ins: BUILT_INS, found: &found, paths: &self.paths }
                .run(&documents)?;
        documents.retain(|document| {
            !built_in.iter().any(|system| system.documents.contains(&document.path))
        });
        let example = self.example(
            self.needing_a_feature(&found, &built_in, &documents),
            &Links::of(&documents),
            &config,
        )?;

        let mut entries = String::new();
        for system in
            built_in.iter().filter(|system| !config.systems.sources.contains_key(system.name))
        {
            let manifests = Manifests {
                paths: system.manifests.clone(),
                with: system.redis.deployment.candidate.with.clone(),
            };
            let _ = write!(
                entries,
                "  {}:\n{}",
                system.name,
                self.source_keys(&manifests, &system.documents, &config)
            );
        }
        let are_needed = !entries.is_empty() || (example.is_some() && !documents.is_empty());
        entries.extend(
            example
                .as_ref()
                .map(|example| self.entry(example, (&system, &feature_file), &documents, &config)),
        );

        let mut out = String::new();
        let is_new =
            write_config(config_file, &uses(&found, &redactor), &entries, are_needed, &mut out)?;
        for line in built_in.iter().map(DocumentedSystem::summary).chain(remarks) {
            let _ = writeln!(out, "{}", inert(&line));
        }
        if let Some(example) = &example {
            example.write_feature(
                Path::new(&feature_file),
                &documents,
                inventory.deployments.len(),
                &redactor,
                &mut out,
            )?;
        } else if built_in.is_empty() || !documents.is_empty() {
            out.push_str(
                "No feature was written: no Redis here can be read from one path. Name its path: \
                 `init PATH`.\n",
            );
        }

        let mut systems: Vec<&str> = built_in.iter().map(|system| system.name).collect();
        let has_entry = is_new || are_needed || config.systems.own.contains_key(&system);
        if example.is_some() && has_entry {
            systems.push(&system);
        }
        out += &self.next_commands(config_file, &systems);
        out += &job::text(arguments.config.as_deref())?;
        print(&out).map(|()| Exit::Conformant)
    }

    /// The Redis that a new feature may be about. A built-in system brings its own features.
    fn needing_a_feature<'f>(
        &self,
        found: &'f [Found<'f>],
        built_in: &[DocumentedSystem<'_>],
        to_draft: &[Markdown],
    ) -> Vec<&'f Found<'f>> {
        if self.documents.is_empty() {
            return found
                .iter()
                .filter(|redis| !built_in.iter().any(|system| system.covers(redis)))
                .collect();
        }
        if to_draft.is_empty() { Vec::new() } else { found.iter().collect() }
    }

    fn next_commands(&self, config_file: &Path, systems: &[&str]) -> String {
        let values =
            self.values.iter().flat_map(|file| ["--values".to_owned(), file.display().to_string()]);
        let paths = self.paths.iter().map(|path| path.display().to_string());
        let given: Vec<String> =
            paths.chain(values).chain(self.charts.charts().arguments(true)).collect();

        let mut out = format!(
            "\nCheck the uses in {}: a stated use turns warnings into errors. Then run:\n\n",
            config_file.display()
        );
        let _ = writeln!(
            out,
            "  {}",
            command_line(std::iter::once("verify").chain(given.iter().map(String::as_str)))
        );
        for system in systems {
            let _ = writeln!(out, "  {}", command_line(["verify", system].into_iter()));
        }
        out
    }

    /// The name of the system, and its feature. Documents get the first file that is free.
    fn names(&self) -> (String, String) {
        let further = (2..)
            .map(|number: u32| (format!("my-redis-{number}"), format!("redis-{number}.feature")));
        let mut all =
            std::iter::once(("my-redis".to_owned(), "redis.feature".to_owned())).chain(further);
        all.find(|(_, file)| self.documents.is_empty() || !Path::new(file).exists())
            .unwrap_or_default()
    }

    /// Each once, by its path from the current folder.
    fn documents(&self) -> Result<Vec<Markdown>, Problem> {
        let mut documents: Vec<Markdown> = Vec::new();
        for path in &self.documents {
            if documents.iter().all(|known| real(&known.path) != real(path)) {
                documents.push(
                    Markdown::read(&normal(path))
                        .map_err(|error| Problem::usage(format!("{error:#}")))?,
                );
            }
        }
        Ok(documents)
    }

    /// The best example is the Redis that the documents link, or else the one with the most
    /// connections. It must be there when its paths are read as those of a system.
    fn example<'f>(
        &self,
        mut ranked: Vec<&'f Found<'f>>,
        links: &Links,
        config: &Config,
    ) -> Result<Option<Example<'f>>, Problem> {
        ranked.sort_by_cached_key(|one| {
            let candidate = &one.deployment.candidate;
            (
                links.applied.iter().position(|file| *file == one.own_file()).unwrap_or(usize::MAX),
                Reverse((links.named.contains(&one.own_file()), links.count(&one.files()))),
                !candidate.with.is_empty() || !candidate.is_one_path(),
                Reverse(one.usage.connections.len()),
                one.is_replica,
            )
        });
        let (options, runtime) = (
            LoadOptions::new(
                self.charts.charts().options(&self.values, &[], config),
                Trust::inherited(),
            ),
            runtime()?,
        );
        for one in ranked {
            for manifests in Manifests::choices(one, links) {
                let deployment = runtime.block_on(Box::pin(
                    Candidate::of_paths(&manifests.paths, &options).load(&options),
                ));
                let Ok((set, _)) = &deployment.loaded else { continue };
                if let Some(example) = Example::of(one, manifests, set, &deployment.roles) {
                    return Ok(Some(example));
                }
            }
        }
        Ok(None)
    }

    /// The entry under `systems` for the new feature.
    fn entry(
        &self,
        example: &Example<'_>,
        (system, feature): (&str, &str),
        documents: &[Markdown],
        config: &Config,
    ) -> String {
        let documents: Vec<PathBuf> =
            documents.iter().map(|document| document.path.clone()).collect();
        let keys = self.source_keys(&example.manifests, &documents, config);
        format!(
            "  {system}:\n    features: {}\n{keys}{}",
            from_config(Path::new(feature), config),
            example.start
        )
    }

    /// The keys of a system that name its manifests and documents.
    fn source_keys(
        &self,
        Manifests { paths, with }: &Manifests,
        documents: &[PathBuf],
        config: &Config,
    ) -> String {
        let text = |path: &Path| from_config(path, config);
        let texts = |paths: &[PathBuf]| paths.iter().map(|path| text(path)).collect::<Value>();
        let charts = self.charts.charts();
        let set: Vec<String> = charts.set.iter().map(|set| charts.secrets.redacted(set)).collect();
        let remark = if set == charts.set { "" } else { LEFT_OUT };
        let keys = [
            (
                "manifests",
                if paths.len() == 1 { Value::from(text(&paths[0])) } else { texts(paths) },
            ),
            ("with", texts(with)),
            ("values", texts(&self.values)),
            ("set", set.into()),
            ("version", charts.chart_version.into()),
            ("release-name", charts.release_name.into()),
            ("release-namespace", charts.release_namespace.into()),
            ("release", charts.releases.into()),
            ("documents", texts(documents)),
        ];
        let keys = keys.iter().filter(|(_, value)| {
            !value.is_null() && value.as_array().is_none_or(|items| !items.is_empty())
        });
        let lines: Vec<String> = keys.map(|(key, value)| format!("    {key}: {value}\n")).collect();
        lines.concat() + remark
    }
}

impl<'d> Found<'d> {
    /// The file of its workload, as a real path.
    fn own_file(&self) -> PathBuf {
        let server =
            self.deployment.roles.servers().find(|server| server.id.workload == self.workload);
        server.map(|server| real(&server.id.place.file)).unwrap_or_default()
    }

    /// The paths of its deployment, and the file of its workload.
    fn files(&self) -> Vec<PathBuf> {
        let servers =
            self.deployment.roles.servers().filter(|server| server.id.workload == self.workload);
        servers
            .map(|server| server.id.place.file.to_path_buf())
            .chain(self.deployment.candidate.paths.iter().cloned())
            .collect()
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
        if candidate.paths.len() == 1 {
            vec![candidate.name().into()]
        } else {
            candidate.paths.iter().map(|path| normal(path)).collect()
        }
    }
}

impl<'f> Example<'f> {
    fn of(
        found: &'f Found<'f>,
        manifests: Manifests,
        set: &ManifestSet,
        roles: &Roles,
    ) -> Option<Self> {
        let key = &found.workload;
        let redis = roles.redis.iter().find(|redis| redis.server.id.workload == *key)?;
        let others = || {
            roles
                .redis
                .iter()
                .map(|other| &other.server.id.workload)
                .filter(|other| *other != key)
                .filter_map(|other| set.get(other))
        };
        let names = [
            key.name.clone(),
            format!("{}/{}", key.namespace, key.name),
            format!("{}/{}/{}", key.namespace, key.kind, key.name),
        ];
        let name = names.into_iter().find(|name| !others().any(|other| other.is_called(name)))?;
        let peers = peers(roles, redis);
        let topology = Topology {
            has_replicas: redis.server.replicas != Some(1)
                || peers.iter().filter(|(_, is_sentinel)| !is_sentinel).count() > 1,
            has_sentinels: peers.iter().any(|(_, is_sentinel)| *is_sentinel),
            is_cluster: redis.is_cluster(),
            is_compose: set.get(key)?.is_of_compose(),
        };
        Some(Self { found, manifests, name, topology, start: start::key(set, roles) })
    }

    fn write_feature(
        &self,
        file: &Path,
        documents: &[Markdown],
        deployments: usize,
        redactor: &Redactor,
        out: &mut String,
    ) -> Result<(), Problem> {
        let start = format!("Given Redis {} runs", Value::from(self.name.as_str()));
        let (drafted, summary) = feature::of_documents(documents, &start, self.topology, redactor);
        let text = drafted.unwrap_or_else(|| feature::of_use(&start, &self.found.usage));

        if create(file, &text, out)? && !documents.is_empty() {
            let choice =
                if deployments > 1 { " For another deployment, run `init PATH`." } else { "" };
            let workload = self.found.workload.to_string();
            let workload =
                if self.topology.is_compose { in_compose_words(&workload) } else { workload };
            let about = format!(
                "It is about {workload} (manifests: {}).{choice}",
                built_in::listed(&self.manifests.paths)
            );
            let _ = write!(out, "{}", inert(&format!("{about}\n{summary}")));
        }
        Ok(())
    }
}

/// A path as the config file names it.
fn from_config(path: &Path, config: &Config) -> String {
    let here = relative(&real(&config.folder), &real(Path::new(".")));
    if here == Path::new(".") {
        path.display().to_string()
    } else {
        here.join(path).display().to_string()
    }
}

/// Writes the config file, or says what an existing one lacks. Returns whether it wrote it.
fn write_config(
    file: &Path,
    uses: &str,
    entries: &str,
    are_needed: bool,
    out: &mut String,
) -> Result<bool, Problem> {
    let systems = if entries.is_empty() { String::new() } else { format!("systems:\n{entries}") };
    let settings = format!("{uses}{systems}");
    let is_new = create(file, &settings, out)?;

    if entries.contains(LEFT_OUT) {
        let _ = writeln!(
            out,
            "A secret of --set is not written to the config file. Pass it to `verify` by --set \
             too."
        );
    }
    if !is_new && are_needed {
        let _ = writeln!(out, "It needs this system:\n\n{}", inert(&systems));
    } else if !is_new {
        let _ = writeln!(out, "It would hold:\n\n{}", inert(&settings));
    }
    Ok(is_new)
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
        if is_new {
            format!("Wrote {}.", path.display())
        } else {
            format!("{} exists and was left as it is.", path.display())
        }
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
        Some(purpose) => format!(
            "  {name}: {} # {}\n",
            purpose.kind,
            redactor.text(&purpose.evidence).replace(char::is_control, " ")
        ),
        None if all.iter().any(|usage| usage.purpose.is_some()) => {
            format!("  # {name}: store # several Redis have this name, and their uses differ\n")
        }
        None => format!("  # {name}: store # nothing shows its use\n"),
    };
    "# What each Redis is used for: cache, queue or store.\nuses:\n".to_owned()
        + &by_name.into_iter().map(line).collect::<String>()
}
