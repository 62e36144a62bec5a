//! `init`: writes a config file and a first feature for a repository, also from its documents, and
//! prints its CI job.
//!
//! The config file states the use of each Redis (cache, queue or store) and lists systems. The new
//! feature file is about one Redis, called the example here.

mod built_in;
mod choice;
mod draft;
mod feature;
mod files;
mod guarantees;
mod job;
mod links;
mod manifests;
mod members;
mod needs;
#[cfg(test)]
mod origin;
mod recognize;
mod start;
mod statements;
mod traffic;
mod uses;
mod words;

use super::{
    CliArguments, CommandError,
    charts::ChartFlags,
    headings,
    list::{inventory, runtime},
    output::print,
};
use built_in::{DocumentedSystem, SystemSearch};
use choice::{ExampleRank, Likelihood, UnusableDeployment};
use clap::Args;
use files::NewFiles;
use guarantees::FirstGuarantees;
use links::ManifestLinks;
use manifests::SystemManifests;
use members::Members;
use needs::Need;
use recognize::ExampleTopology;
use redis_conformance_base::{argument, redact::Redactor, root::BaseFolder, trust::Trust};
use redis_conformance_manifest::{
    LoadOptions, ManifestSet, ObjectIndex, ObjectKey, Roles,
    applications::{ApplicationAnalysis, RedisUsage},
    compose::{Development, Wording},
    guard::canonical_path,
    inventory::{DeploymentCandidate, DiscoveredDeployment, OnBuildError},
    normalize_path, relative,
};
use redis_conformance_plan::{
    config_file::{Config, FILE},
    spec::Markdown,
};
use redis_conformance_report::{command_line, plural};
use redis_conformance_systems::BUILT_INS;
use redis_conformance_verdicts::{Exit, finding::Severity};
use serde_json::Value;
use std::{
    fmt::Write as _,
    path::{Path, PathBuf},
};

/// The comment in the config file for a Helm `--set` value whose secret was redacted.
const SECRET_OMITTED: &str =
    "    # A secret is left out of `set`. Pass it by --set, or name a file of values.\n";

/// Write a config file and a first feature for the Redis below the current folder, and print a CI
/// job.
#[derive(Debug, Args)]
#[command(after_help = "\
It overwrites nothing. Exits with 4 if there is no Redis that can run, or if the one that a document
describes cannot.

Examples:
  # In the root of a repository
  redis-conformance init

  # For a chart and its values
  redis-conformance init charts/redis --values production.yaml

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

/// A Redis that was discovered in the repository.
struct DiscoveredRedis<'d> {
    deployment: &'d DiscoveredDeployment,
    workload: ObjectKey,
    is_replica: bool,
    is_scaffold: bool,
    /// What the Redis is used for, and which applications connect to it.
    usage: RedisUsage,
}

/// The Redis that the feature is about.
struct ExampleRedis<'f> {
    redis: &'f DiscoveredRedis<'f>,
    /// The manifests of its system.
    manifests: SystemManifests,
    /// The shortest name that no other Redis of its system has.
    name: String,
    topology: ExampleTopology,
    wording: Wording,
    /// The Rules that fit its manifests.
    guarantees: FirstGuarantees,
    /// What every Rule lacks if its image cannot run.
    image_need: Option<Need>,
    /// The YAML lines of the key `start` of its system, which lists the workloads that start beside
    /// Redis.
    start_yaml: String,
    /// The comment with which the feature ends.
    traffic_comment: String,
}

/// The names of the system and the feature file that `init` adds.
struct NewSystemNames {
    system: String,
    feature_file: String,
}

impl Init {
    pub(super) fn run(&self, arguments: &CliArguments) -> Result<Exit, CommandError> {
        let names = self.new_names();
        let feature_file = Path::new(&names.feature_file);
        let config_file = arguments.config.as_deref().unwrap_or(Path::new(FILE));
        // An existing config file may already name the feature file that is written below.
        let config = Config::find_with_unwritten_feature(
            arguments.config.as_deref(),
            Some(feature_file),
            BaseFolder::CURRENT,
        )
        .map_err(|error| CommandError { exit: Exit::Usage, error: error.into() })?;
        let mut documents = self.documents()?;
        if let Some(missing) = self.values.iter().find(|path| !path.exists()) {
            return Err(CommandError::usage(format!(
                "--values: {} does not exist",
                missing.display()
            )));
        }

        let deployments = self.deployments(&config)?;
        let redactor = Redactor::default();
        let discovered = discover_redis(&deployments, &config, &redactor);
        let unusable: Vec<UnusableDeployment<'_>> =
            deployments.iter().filter_map(UnusableDeployment::of).collect();
        let mut output = String::new();
        for UnusableDeployment { candidate, reason } in &unusable {
            let _ = writeln!(output, "{} cannot run: {}", candidate.name(), redactor.text(reason));
        }
        if discovered.is_empty() {
            print(&format!(
                "{output}Nothing was written: there is no Redis that can run here. \
                 `redis-conformance list` says why.\n"
            ))?;
            return Ok(Exit::Undecided);
        }

        // Built-in systems bring their own features, so their documents need no draft.
        let search =
            SystemSearch { built_ins: BUILT_INS, discovered: &discovered, paths: &self.paths };
        let (built_in_systems, hints) = search.run(&documents)?;
        documents.retain(|document| {
            !built_in_systems.iter().any(|system| system.documents.contains(&document.path))
        });
        let candidates = self.example_candidates(&discovered, &built_in_systems, &documents);
        let links = ManifestLinks::in_documents(&documents);
        let example = self.choose_example(candidates, &links, &config)?;

        let uncertain_systems = built_in_systems.iter().filter(|system| !system.is_certain);
        let mut choices: Vec<_> =
            uncertain_systems.map(|system| (system.redis, &system.links)).collect();
        if let Some(example) = example.as_ref().filter(|_| !documents.is_empty()) {
            choices.push((example.redis, &links));
        }
        if let Some(refusal) = refusal_of_substitute(&choices, &unusable) {
            print(&(output + &refusal))?;
            return Ok(Exit::Undecided);
        }

        let mut system_entries = self.built_in_entries(&built_in_systems, &config);
        // An existing config file is never edited. The user must add the entries by hand if they
        // are for a built-in system or for drafted Rules. Otherwise they are only a suggestion.
        let are_entries_needed =
            !system_entries.is_empty() || (example.is_some() && !documents.is_empty());
        if let Some(example) = &example {
            system_entries += &self.example_entry(example, &names, &documents, &config);
        }
        let mut new_files = NewFiles::default();
        let wrote_config = write_config(
            &mut new_files,
            config_file,
            &uses::yaml(&discovered, &redactor),
            &system_entries,
            are_entries_needed,
            &mut output,
        )?;
        for line in built_in_systems.iter().map(DocumentedSystem::summary).chain(hints) {
            let _ = writeln!(output, "{line}");
        }

        if let Some(example) = &example {
            let deployment_count = deployments.len();
            example.write_feature(
                &mut new_files,
                feature_file,
                &documents,
                deployment_count,
                &redactor,
                &mut output,
            )?;
        } else if built_in_systems.is_empty() || !documents.is_empty() {
            // A feature was due: no built-in system was found, or some documents belong to none.
            output.push_str(
                "No feature was written: no Redis here can be read from one path. Name its path: \
                 `init PATH`.\n",
            );
        }
        new_files.persist()?;

        let chosen = built_in_systems.iter().map(|system| system.redis);
        for redis in chosen.chain(example.as_ref().map(|example| example.redis)) {
            output += &self.cautions(redis.deployment, &config, &redactor);
        }

        let mut systems: Vec<&str> = built_in_systems.iter().map(|system| system.name).collect();
        // Suggest `verify my-redis` only if the config file has that system, or the user was asked
        // to add it.
        let has_entry =
            wrote_config || are_entries_needed || config.systems.own.contains_key(&names.system);
        if example.is_some() && has_entry {
            systems.push(&names.system);
        }
        output += &self.next_commands(config_file, &systems);
        print(&format!("{}\n{output}", job::text(arguments.config.as_deref())?))?;
        Ok(Exit::Conformant)
    }

    fn deployments(&self, config: &Config) -> Result<Vec<DiscoveredDeployment>, CommandError> {
        let on_error = OnBuildError::RepairCopy;
        let mut deployments =
            inventory(&self.paths, &self.values, &self.charts, config, on_error)?.deployments;
        let options = self.load_options(config);
        let runtime = runtime()?;
        for deployment in &mut deployments {
            runtime.block_on(choice::prefer_production(deployment, &options));
        }
        Ok(deployments)
    }

    fn load_options(&self, config: &Config) -> LoadOptions {
        self.charts.charts().load_options(&self.values, &[], config, Trust::inherited())
    }

    /// Returns the entries under `systems` for the built-in systems that the config file lacks.
    fn built_in_entries(&self, built_in: &[DocumentedSystem<'_>], config: &Config) -> String {
        let mut entries = String::new();
        for system in built_in {
            if config.systems.sources.contains_key(system.name) {
                continue;
            }
            let keys = self.source_keys(&system.manifests, &system.documents, config);
            let _ = write!(entries, "  {}:\n{}", system.name, keys);
        }
        entries
    }

    /// Returns each Redis that a new feature may be about. A built-in system brings its own
    /// features, so without `--document` its Redis is left out.
    fn example_candidates<'f>(
        &self,
        discovered: &'f [DiscoveredRedis<'f>],
        built_in: &[DocumentedSystem<'_>],
        documents_to_draft: &[Markdown],
    ) -> Vec<&'f DiscoveredRedis<'f>> {
        if self.documents.is_empty() {
            return discovered
                .iter()
                .filter(|redis| !built_in.iter().any(|system| system.covers(redis)))
                .collect();
        }

        // If built-in systems cover all named documents, no feature is needed.
        if documents_to_draft.is_empty() { Vec::new() } else { discovered.iter().collect() }
    }

    /// Returns a line for each reason why the guarantees may not test what the user deploys.
    fn cautions(
        &self,
        deployment: &DiscoveredDeployment,
        config: &Config,
        redactor: &Redactor,
    ) -> String {
        let mut text = String::new();
        let Ok((set, releases)) = &deployment.loaded else { return text };
        let name = deployment.candidate.name();

        let has_values = !self.values.is_empty() || !self.charts.charts().set.is_empty();
        if choice::is_bare_chart(&deployment.candidate) && !has_values {
            let _ = writeln!(
                text,
                "The chart has its default values. For yours, remove the new files and add \
                 `--values FILE`."
            );
        }
        for repair in &releases.repaired {
            let error = redactor.text(&repair.error);
            let _ =
                writeln!(text, "The guarantees run on a repaired copy until you fix this: {error}");
        }

        let index = ObjectIndex::new(set);
        let applications = ApplicationAnalysis::analyze(&index, &deployment.roles);
        let findings = redis_conformance_rules::check(&index, &deployment.roles, |redis| {
            config.usage(&applications, redis)
        });
        let errors = findings.iter().filter(|finding| finding.severity == Severity::Error).count();
        if errors > 0 {
            let _ = writeln!(
                text,
                "`check` finds {} in {name}. An error can block guarantees, so fix it first.",
                plural(errors, "error")
            );
        }
        text
    }

    /// Returns the text that tells the user which `verify` commands to run next.
    fn next_commands(&self, config_file: &Path, systems: &[&str]) -> String {
        let mut arguments = vec!["verify".to_owned()];
        arguments.extend(self.paths.iter().map(argument::from_path));
        for file in &self.values {
            arguments.extend(["--values".to_owned(), argument::from_path(file)]);
        }
        let redact_secrets = true;
        arguments.extend(self.charts.charts().arguments(redact_secrets));

        let mut out = format!(
            "\nCheck the uses in {}: a stated use turns warnings into errors. Then run:\n\n",
            config_file.display()
        );
        let _ = writeln!(out, "  {}", command_line(arguments.iter().map(String::as_str)));
        for system in systems {
            let _ = writeln!(out, "  {}", command_line(["verify", system].into_iter()));
        }
        out
    }

    /// Chooses the names. With `--document`, they are numbered until the feature file is new.
    fn new_names(&self) -> NewSystemNames {
        let mut names = NewSystemNames {
            system: "my-redis".to_owned(),
            feature_file: "redis.feature".to_owned(),
        };
        let mut number: u32 = 1;
        while !self.documents.is_empty() && Path::new(&names.feature_file).exists() {
            number += 1;
            names.system = format!("my-redis-{number}");
            names.feature_file = format!("redis-{number}.feature");
        }
        names
    }

    /// Reads the files of `--document`, skipping duplicates.
    fn documents(&self) -> Result<Vec<Markdown>, CommandError> {
        let mut documents: Vec<Markdown> = Vec::new();
        for path in &self.documents {
            if documents.iter().any(|known| canonical_path(&known.path) == canonical_path(path)) {
                continue;
            }
            let document = Markdown::read(&normalize_path(path))
                .map_err(|error| CommandError::usage(format!("{error:#}")))?;
            documents.push(document);
        }
        Ok(documents)
    }

    /// Chooses the Redis for the new feature: the first by [`ExampleRank`].
    ///
    /// Each candidate is loaded again from just the paths that the config file would get. It counts
    /// only if its Redis is still found then.
    fn choose_example<'f>(
        &self,
        mut candidates: Vec<&'f DiscoveredRedis<'f>>,
        links: &ManifestLinks,
        config: &Config,
    ) -> Result<Option<ExampleRedis<'f>>, CommandError> {
        candidates.sort_by_cached_key(|redis| ExampleRank::new(redis, links));
        let options = self.load_options(config);
        let runtime = runtime()?;

        for redis in candidates {
            for manifests in SystemManifests::choices(redis, links) {
                let candidate = DeploymentCandidate::from_paths(&manifests.paths, &options);
                let deployment = runtime.block_on(Box::pin(async {
                    let loaded = candidate.load(&options).await;
                    loaded.reload_from_repaired_copy(OnBuildError::RepairCopy, &options).await
                }));
                let Ok((mut manifest_set, _)) = deployment.loaded else { continue };
                manifests.add_supporting_objects(redis, &mut manifest_set);
                if let Some(example) = ExampleRedis::new(redis, manifests, &manifest_set, config) {
                    return Ok(Some(example));
                }
            }
        }
        Ok(None)
    }

    /// Returns the entry under `systems` for the new feature.
    fn example_entry(
        &self,
        example: &ExampleRedis<'_>,
        NewSystemNames { system, feature_file }: &NewSystemNames,
        documents: &[Markdown],
        config: &Config,
    ) -> String {
        let documents: Vec<PathBuf> =
            documents.iter().map(|document| document.path.clone()).collect();
        let keys = self.source_keys(&example.manifests, &documents, config);
        format!(
            "  {system}:\n    features: {}\n{keys}{}",
            relative_to_config(Path::new(feature_file), config),
            example.start_yaml
        )
    }

    /// Returns the YAML lines of a system that name its manifests, Helm settings and documents.
    fn source_keys(
        &self,
        SystemManifests { paths, with }: &SystemManifests,
        documents: &[PathBuf],
        config: &Config,
    ) -> String {
        let path_list = |paths: &[PathBuf]| {
            paths.iter().map(|path| relative_to_config(path, config)).collect::<Value>()
        };
        let manifests = match paths.as_slice() {
            [path] => Value::from(relative_to_config(path, config)),
            _ => path_list(paths),
        };
        let charts = self.charts.charts();
        let set: Vec<String> = charts.set.iter().map(|set| charts.secrets.redacted(set)).collect();
        let has_redacted_secret = set != charts.set;
        let secret_comment = if has_redacted_secret { SECRET_OMITTED } else { "" };
        let keys = [
            ("manifests", manifests),
            ("with", path_list(with)),
            ("values", path_list(&self.values)),
            ("set", set.into()),
            ("version", charts.chart_version.into()),
            ("release-name", charts.release_name.into()),
            ("release-namespace", charts.release_namespace.into()),
            ("release", charts.releases.into()),
            ("documents", path_list(documents)),
        ];

        let mut lines = String::new();
        for (key, value) in keys {
            let is_empty = value.is_null() || value.as_array().is_some_and(Vec::is_empty);
            if !is_empty {
                let _ = writeln!(lines, "    {key}: {value}");
            }
        }
        lines + secret_comment
    }
}

/// Returns why nothing is written, if documents rather describe a deployment that cannot run than
/// the Redis that was chosen for them. `choices` has each such Redis, and the links of its documents.
fn refusal_of_substitute(
    choices: &[(&DiscoveredRedis<'_>, &ManifestLinks)],
    unusable: &[UnusableDeployment<'_>],
) -> Option<String> {
    for (redis, links) in choices {
        let chosen = Likelihood::of_redis(redis, links);
        if let Some(described) = unusable.iter().find(|other| other.likelihood(links) > chosen) {
            return Some(format!(
                "Nothing was written: the document seems to describe {}. Fix that first, or name \
                 another deployment: `init PATH`.\n",
                described.candidate.name()
            ));
        }
    }
    None
}

/// Returns each Redis of the deployments. A scaffold counts only if there is no other, and so does
/// a Redis whose file, folder or profile is named for development.
fn discover_redis<'d>(
    deployments: &'d [DiscoveredDeployment],
    config: &Config,
    redactor: &Redactor,
) -> Vec<DiscoveredRedis<'d>> {
    let mut discovered = Vec::new();
    for deployment in deployments {
        discovered.extend(DiscoveredRedis::in_deployment(deployment, config, redactor));
    }

    if discovered.iter().any(|redis| !redis.is_scaffold) {
        discovered.retain(|redis| !redis.is_scaffold);
    }
    let is_for_production =
        |redis: &DiscoveredRedis<'_>| redis.usage.development != Some(Development::Named);
    if discovered.iter().any(is_for_production) {
        discovered.retain(is_for_production);
    }
    discovered
}

impl<'d> DiscoveredRedis<'d> {
    /// Returns the canonical path of the file that defines its workload.
    fn workload_file(&self) -> PathBuf {
        let server =
            self.deployment.roles.servers().find(|server| server.id.workload == self.workload);
        server.map_or_default(|server| canonical_path(&server.id.place.file))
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

    /// Returns each Redis of a deployment, and adds the deployment's secrets to `redactor`.
    fn in_deployment(
        deployment: &'d DiscoveredDeployment,
        config: &Config,
        redactor: &Redactor,
    ) -> Vec<Self> {
        let Ok((manifest_set, _)) = &deployment.loaded else { return Vec::new() };
        let index = ObjectIndex::new(manifest_set);
        let roles = Roles::from_index(&index);
        let applications = ApplicationAnalysis::analyze(&index, &roles);
        applications.register_secrets(redactor);
        manifest_set.register_secrets(redactor);

        let discovered = roles.redis.iter().map(|redis| Self {
            deployment,
            workload: redis.server.id.workload.clone(),
            is_replica: redis.replicates,
            is_scaffold: index.get(&redis.server.id.workload).is_some_and(choice::is_scaffold),
            usage: config.usage(&applications, redis),
        });
        discovered.collect()
    }

    /// Returns the paths of its deployment, as they are written into the config file.
    fn paths(&self) -> Vec<PathBuf> {
        let candidate = &self.deployment.candidate;
        if candidate.paths.len() == 1 {
            vec![candidate.name().into()]
        } else {
            candidate.paths.iter().map(|path| normalize_path(path)).collect()
        }
    }
}

impl<'f> ExampleRedis<'f> {
    /// Returns `None` if `set` lacks the Redis, or if the Redis has no unique name there.
    fn new(
        discovered: &'f DiscoveredRedis<'f>,
        manifests: SystemManifests,
        set: &ManifestSet,
        config: &Config,
    ) -> Option<Self> {
        let roles = &Roles::of(set);
        let key = &discovered.workload;
        let redis = roles.redis.iter().find(|redis| redis.server.id.workload == *key)?;

        let others: Vec<_> = roles
            .redis
            .iter()
            .map(|other| &other.server.id.workload)
            .filter(|other| *other != key)
            .filter_map(|other| set.get(other))
            .collect();
        let names = [
            key.name.clone(),
            format!("{}/{}", key.namespace, key.name),
            format!("{}/{}/{}", key.namespace, key.kind, key.name),
        ];
        let name =
            names.into_iter().find(|name| !others.iter().any(|other| other.is_called(name)))?;

        let members = Members::of(set, roles, redis);
        let usage = config.usage(&ApplicationAnalysis::from_set(set), redis);
        Some(Self {
            redis: discovered,
            manifests,
            name,
            topology: members.topology(),
            wording: Wording::of(&set.objects),
            guarantees: FirstGuarantees::new(&members, &usage),
            image_need: Need::of_redis_image(&redis.server.id.image.to_string(), config),
            start_yaml: start::yaml_lines(set, roles),
            traffic_comment: traffic::comment(set, roles, &usage),
        })
    }

    /// Writes the feature file unless it exists, and appends the messages for the user to `out`.
    fn write_feature(
        &self,
        new_files: &mut NewFiles,
        file: &Path,
        documents: &[Markdown],
        deployment_count: usize,
        redactor: &Redactor,
        out: &mut String,
    ) -> Result<(), CommandError> {
        // As a JSON value, the name is printed in quotes.
        let start_step = format!("Given Redis {} runs", Value::from(self.name.as_str()));
        let (drafted, mut summary) = feature::for_documents(
            documents,
            &start_step,
            self.topology,
            self.image_need,
            redactor,
        );
        let text = drafted.unwrap_or_else(|| {
            let (text, rules) =
                feature::for_manifests(&self.guarantees, &start_step, self.image_need);
            summary += &rules;
            text
        }) + &self.traffic_comment;

        let was_written = new_files.add_if_absent(file, &text, out)?;
        if was_written {
            let hint =
                if deployment_count > 1 { " For another deployment, run `init PATH`." } else { "" };
            let workload = self.wording.with_written_names(&self.redis.workload.to_string());
            let about = format!(
                "It is about {workload} (manifests: {}).{hint}",
                built_in::join_paths(&self.manifests.paths)
            );
            let _ = write!(out, "{about}\n{summary}");
        }
        Ok(())
    }
}

/// Makes a path relative to the folder of the config file.
fn relative_to_config(path: &Path, config: &Config) -> String {
    let config_to_current =
        relative(&canonical_path(&config.folder), &canonical_path(Path::new(".")));
    if config_to_current == Path::new(".") {
        path.display().to_string()
    } else {
        config_to_current.join(path).display().to_string()
    }
}

/// Writes the config file, unless it exists. Returns whether it wrote the file.
///
/// For an existing file, `out` gets the text that the user may add: only the systems if
/// `are_entries_needed`, or else everything.
fn write_config(
    new_files: &mut NewFiles,
    file: &Path,
    uses: &str,
    system_entries: &str,
    are_entries_needed: bool,
    out: &mut String,
) -> Result<bool, CommandError> {
    let systems = if system_entries.is_empty() {
        String::new()
    } else {
        format!("systems:\n{system_entries}")
    };
    let settings = format!("{uses}{systems}");
    let is_new = new_files.add_if_absent(file, &settings, out)?;

    if system_entries.contains(SECRET_OMITTED) {
        let _ = writeln!(
            out,
            "A secret of --set is not written to the config file. Pass it to `verify` by --set \
             too."
        );
    }
    if !is_new && are_entries_needed {
        let _ = writeln!(out, "It needs this system:\n\n{systems}");
    } else if !is_new {
        let _ = writeln!(out, "It would hold:\n\n{settings}");
    }
    Ok(is_new)
}
