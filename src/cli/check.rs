//! `check` and `explain`: what the rules predict from the manifests, without starting anything.
//!
//! The terminal only counts hints.

use super::{
    CliArguments, CommandError,
    charts::ChartFlags,
    headings,
    list::{inventory, runtime},
    output::{print, print_as, print_error, syntax_of},
    report_file::{ReportFile, report_parser},
};
use clap::{Args, builder::PossibleValuesParser};
use redis_conformance_base::{argument, redact::Redactor, root::BaseFolder, trust::Trust};
use redis_conformance_manifest::{
    ManifestError, ManifestSet, ObjectIndex, Releases, RemarkKind, Roles, Untested,
    applications::{ApplicationAnalysis, RedisUsage},
    compose::{Development, Wording},
    describe_partly_unknown,
    inventory::{CandidateKind, DiscoveredDeployment, Inventory, OnBuildError, installers},
    normalize_path,
    roles::Redis,
    unanalyzable_servers,
};
use redis_conformance_plan::config_file::Config;
use redis_conformance_report::{
    ListedDeployment, PREDICTED_FORMATS, Predicted, Style, command_line,
};
use redis_conformance_rules as rules;
use redis_conformance_scenario::selection::{ConfigNames, manifest_problem, similar_names};
use redis_conformance_verdicts::{
    Exit, Reported,
    excerpt::Excerpts,
    finding::{Basis, Finding, Severity},
    outlook::Outlook,
    redaction::redact_texts,
};
use std::{
    collections::BTreeSet,
    io,
    path::{Path, PathBuf},
    thread,
};

/// Predict problems from the manifests alone, without starting anything.
#[derive(Debug, Args)]
#[command(after_help = "\
Exits with 1 if there is an error, and with 4 if there is no Redis or one cannot be checked. \
                        `accept:` in the config file waives a finding.

Examples:
  # Check every Redis below the current folder; `verify` shows whether the risks are real
  redis-conformance check

  # Check one deployment
  redis-conformance check path/to/k8s")]
pub(super) struct CheckArgs {
    /// Manifests, as for `verify`. Compose files that are given together are merged, and so are
    /// manifests that need each other.
    #[arg(value_name = "PATH", default_value = ".")]
    paths: Vec<PathBuf>,

    /// Values for Helm charts, as for `helm template --values`.
    ///
    /// Can be repeated.
    #[arg(long, value_name = "FILE", help_heading = headings::CHARTS)]
    values: Vec<PathBuf>,

    #[command(flatten)]
    charts: ChartFlags,

    /// Exit with 1 also for a warning that is not accepted.
    #[arg(long)]
    strict: bool,

    /// Show hints as warnings, such as a missing maxmemory.
    #[arg(long)]
    all_findings: bool,

    /// Also write a report to a file, such as sarif=check.sarif. Formats: text, json, junit, html,
    /// github, gitlab, sarif. Can be repeated.
    #[arg(long = "report", value_name = "FORMAT=FILE", value_parser = report_parser(PREDICTED_FORMATS, "sarif=check.sarif"))]
    reports: Vec<ReportFile<Predicted>>,

    /// Format of the report on standard output.
    #[arg(long, value_name = "FORMAT", default_value = "text", value_parser = PossibleValuesParser::new(PREDICTED_FORMATS.iter().map(|format| format.name)))]
    format: String,

    /// Also show every deployment and remark.
    #[arg(short, long)]
    verbose: bool,
}

impl CheckArgs {
    pub(super) fn run(&self, arguments: &CliArguments) -> Result<Exit, CommandError> {
        let config = Config { all_findings: self.all_findings, ..arguments.config()? };
        self.reports.iter().try_for_each(ReportFile::check)?;
        let inventory =
            inventory(&self.paths, &self.values, &self.charts, &config, OnBuildError::RepairCopy)?;
        check_config_names(&inventory, &config)?;

        let empty_report = Predicted {
            strict: self.strict,
            verbose: self.verbose,
            verify_command: self.verify_command(),
            ..Predicted::default()
        };
        // The text report only counts the hints, so it needs no excerpts of their source lines.
        // Other formats and report files may show them.
        let quotes_hints = self.format != "text" || !self.reports.is_empty();
        let checker = Checker {
            config: &config,
            quotes_hints,
            predicted: empty_report,
            trial_deployments: Vec::new(),
        };
        let predicted = checker.check_all(inventory)?;

        if let Some(format) = PREDICTED_FORMATS.iter().find(|format| format.name == self.format) {
            let style = Style::of(&io::stdout(), arguments.color);
            print_as(syntax_of(format.name), &(format.render)(&predicted, &style))?;
        }
        for report in &self.reports {
            report.write(&predicted)?;
        }
        Ok(predicted.exit().exit)
    }

    /// Returns the `verify` command that tests the same manifests.
    fn verify_command(&self) -> String {
        let mut words = vec!["verify".to_owned()];
        words.extend(self.paths.iter().map(argument::from_path));
        for file in &self.values {
            words.extend(["--values".to_owned(), argument::from_path(file)]);
        }
        let redact_secrets = true;
        words.extend(self.charts.charts().arguments(redact_secrets));
        command_line(words.iter().map(String::as_str))
    }
}

/// Refuses a name of the config file that fits no Redis.
fn check_config_names(inventory: &Inventory, config: &Config) -> Result<(), CommandError> {
    let trust = Trust::inherited();
    let mut names = ConfigNames::new(config, &trust);
    for deployment in &inventory.deployments {
        names.add_deployment(deployment);
    }
    runtime()?.block_on(Box::pin(names.check(&config.repository_root())))
}

/// Returns the report of `check` for these deployments, with its default flags.
pub(super) fn predict(inventory: Inventory, config: &Config) -> Result<Predicted, CommandError> {
    Checker {
        config,
        quotes_hints: false,
        predicted: Predicted::default(),
        trial_deployments: Vec::new(),
    }
    .check_all(inventory)
}

/// Applies the rules to each deployment and collects the report.
struct Checker<'c> {
    config: &'c Config,
    /// Whether hints get an excerpt of their source line, as other findings do.
    quotes_hints: bool,
    /// The report so far.
    predicted: Predicted,
    /// The loaded deployments, kept so that the advised fixes can be tried on them at the end.
    trial_deployments: Vec<rules::TrialDeployment>,
}

impl Checker<'_> {
    fn check_all(mut self, inventory: Inventory) -> Result<Predicted, CommandError> {
        self.predicted.without_redis = inventory.paths_without_redis;
        self.predicted.remarks = inventory.remarks;

        let has_kubernetes_redis = inventory
            .deployments
            .iter()
            .any(|deployment| deployment.candidate.kind != CandidateKind::Compose);
        let compose_folders: BTreeSet<PathBuf> = inventory
            .deployments
            .iter()
            .filter(|deployment| deployment.candidate.kind == CandidateKind::Compose)
            .map(|deployment| folder_of(deployment.candidate.path()))
            .collect();

        for deployment in inventory.deployments {
            self.check_deployment(deployment)?;
        }

        // A set without a Redis may still have a client of one. That is only worth reporting if no
        // other set can provide the Redis.
        for set_without_redis in &inventory.sets_without_redis {
            let may_use_other_redis = if !set_without_redis.platform().has_shared_network {
                // Compose files of one folder share their project and its network.
                set_without_redis
                    .objects
                    .iter()
                    .any(|object| compose_folders.contains(&folder_of(&object.place.file)))
            } else {
                // In a cluster, another deployment may bring the Redis.
                has_kubernetes_redis
            };
            if !may_use_other_redis {
                self.check_clients(set_without_redis, &inventory.paths);
            }
        }

        Ok(self.finish())
    }

    /// Completes the report. It tries each advised fix on the manifests, to warn of what the fix
    /// would break or to withdraw it. Then it sorts the findings and sets the hints apart.
    fn finish(self) -> Predicted {
        let Self { config, mut predicted, trial_deployments, .. } = self;
        let findings = predicted
            .findings
            .iter_mut()
            .map(|reported| (reported.system.as_str(), &mut reported.finding));
        rules::try_advice(&trial_deployments, config, findings);

        // The program is about to exit, which frees the manifests faster than dropping them.
        for deployment in trial_deployments {
            std::mem::forget((deployment.set, deployment.roles, deployment.applications));
        }

        predicted.findings.sort_by_key(|reported| rules::priority(&reported.finding));
        (predicted.hints, predicted.findings) =
            predicted.findings.into_iter().partition(|reported| reported.finding.is_hint);
        predicted
    }

    /// Adds a deployment and its findings to the report.
    fn check_deployment(&mut self, deployment: DiscoveredDeployment) -> Result<(), CommandError> {
        let mut listed = ListedDeployment::new(&deployment);
        let mut redactor = Redactor::default();
        let is_development_overlay = deployment.is_development_overlay(BaseFolder::CURRENT);
        let DiscoveredDeployment { name: system, candidate, loaded, roles, .. } = deployment;
        let mut wording = loaded.as_ref().map_or_default(|(set, _)| Wording::of(&set.objects));
        wording.of_compose = candidate.kind == CandidateKind::Compose;

        let findings = match loaded {
            Ok((set, releases)) => {
                let loaded = LoadedDeployment {
                    system: system.clone(),
                    set,
                    releases,
                    roles,
                    is_development_overlay,
                };
                self.apply_rules(loaded, &mut listed, &mut redactor)?
            }
            Err(error) if is_reported_as_finding(&error) => {
                vec![rules::failed_start(candidate.name(), error.to_string(), Some(error.place()))]
            }
            Err(error) => return Err(manifest_problem(error)),
        };

        self.predicted.deployments.push(listed);
        let origin = FindingsOrigin { system: &system, path: candidate.path(), wording };
        self.add_findings(findings, &origin, &redactor);
        Ok(())
    }

    /// Returns the findings of a deployment. It also fills in the deployment's entry in the report
    /// (`listed`), and gives its secrets to `redactor`.
    fn apply_rules(
        &mut self,
        deployment: LoadedDeployment,
        listed: &mut ListedDeployment,
        redactor: &mut Redactor,
    ) -> Result<Vec<Finding>, CommandError> {
        let LoadedDeployment { system, set, releases, roles, is_development_overlay } = deployment;
        let config = self.config;
        let usage_of = |applications: &ApplicationAnalysis, redis: &Redis| {
            redis_usage(config, applications, redis, is_development_overlay)
        };

        // A second thread collects the secrets while the rules run.
        let index = ObjectIndex::new(&set);
        let (applications, (mut findings, outlooks)) = thread::scope(|scope| {
            scope.spawn(|| {
                *redactor =
                    Redactor::from_objects(index.relevant(&roles).map(|object| &object.json));
                redactor.objects(&set.compose_inputs(BaseFolder::CURRENT));
                set.register_private_values(redactor, BaseFolder::CURRENT);
                set.register_names(redactor);
                releases.register_secrets(redactor);
            });
            let applications = ApplicationAnalysis::analyze(&index, &roles);
            let findings_and_outlooks =
                rules::predict(&index, &roles, |redis| usage_of(&applications, redis));
            (applications, findings_and_outlooks)
        });
        applications.register_secrets(redactor);

        // For a Helm release, a finding points at the values that fix it.
        if !releases.has_no_rendered_chart() {
            runtime()?.block_on(rules::point_predictions_at_values(
                &mut findings,
                (&index, &roles),
                |redis| usage_of(&applications, redis),
                &releases,
                redactor,
            ));
        }
        // If the manifests could only be built after a repair in a copy, that finding comes first.
        findings.splice(..0, releases.repaired.iter().map(rules::repaired_build_finding));

        // An outlook predicts which writes one Redis keeps after a restart, a kill and a rollout.
        listed.outlook = outlooks
            .into_iter()
            .map(|outlook| Outlook { text: redactor.text(&outlook.text), ..outlook })
            .collect();
        listed.describe_applications(&index, &roles, &applications, config, redactor);

        let unanalyzable = unanalyzable_servers(&index, &roles);
        findings.extend(releases.untested.iter().chain(&unanalyzable).map(not_tested_finding));
        let partly_unknown = describe_partly_unknown(&index, &roles);
        listed.unknown.splice(..0, partly_unknown.iter().map(|sentence| redactor.text(sentence)));
        for remark in set.remarks_with_kinds() {
            self.predicted.remarks.push(remark.map_text(|text| redactor.text(text)));
        }

        self.trial_deployments.push(rules::TrialDeployment {
            name: system,
            set: set.into(),
            roles,
            applications: applications.into(),
            releases: releases.into(),
            redactor: redactor.clone(),
        });
        Ok(findings)
    }

    /// Reports the Redis clients in a set of manifests that has no Redis.
    fn check_clients(&mut self, set: &ManifestSet, paths: &[PathBuf]) {
        let index = ObjectIndex::new(set);
        let mut applications = ApplicationAnalysis::without_redis(&index);
        // The search for installers reads further files and adds remarks, so it is made only if
        // there would be a finding. The check then runs again on the connections that are left.
        if set.platform().has_shared_network
            && !rules::check_without_redis(&index, &applications).is_empty()
        {
            self.allow_for_installers(&mut applications, paths);
        }

        let mut findings = rules::check_without_redis(&index, &applications);
        let Some(first_place) = findings.iter().find_map(|finding| finding.place.clone()) else {
            return;
        };
        if self.config.all_findings {
            for finding in &mut findings {
                finding.is_hint = false;
            }
        }

        let redactor = Redactor::default();
        set.register_secrets(&redactor);
        applications.register_secrets(&redactor);

        let origin = FindingsOrigin {
            system: &first_place.file.display().to_string(),
            path: &first_place.file,
            wording: applications.wording,
        };
        self.add_findings(findings, &origin, &redactor);
    }

    /// Drops the connections that may go to a Redis which an installer creates, and adds a remark
    /// for each installer. An installer is a command in a script, CI job or instruction below
    /// `paths` that installs a Redis without manifests.
    fn allow_for_installers(&mut self, applications: &mut ApplicationAnalysis, paths: &[PathBuf]) {
        for installer in installers::find_below(paths) {
            applications.connections.retain(|connection| {
                let host = connection.address.split(':').next().unwrap_or_default();
                !installer.may_serve(host)
            });
            let remark = format!(
                "{} installs a Redis that is in no file, and was not checked",
                installer.place
            );
            self.predicted.remarks.push(RemarkKind::Deviation.remark(remark));
        }
    }

    /// Adds findings to the report, redacted and with the config file's waivers applied.
    fn add_findings(
        &mut self,
        findings: Vec<Finding>,
        origin: &FindingsOrigin<'_>,
        redactor: &Redactor,
    ) {
        let mut excerpts = Excerpts::default();
        for mut finding in findings {
            let acceptance = finding
                .files_for_accept(origin.path)
                .find_map(|file| self.config.acceptance(&finding.id, file));
            if let Some(waiver) = acceptance {
                finding.severity = Severity::Warning;
                finding.accepted = Some(waiver.reason.clone());
            }
            redact_texts(redactor, &mut finding);
            finding.basis = Basis::Predicted;

            let needs_excerpt = self.quotes_hints || !finding.is_hint;
            let excerpt = match &finding.place {
                Some(place) if needs_excerpt => excerpts.read(place, redactor),
                _ => None,
            };

            let reported = Reported::new(finding, origin.system, excerpt);
            self.predicted.findings.push(Reported { wording: origin.wording.clone(), ..reported });
        }
    }
}

/// A deployment whose manifests could be loaded.
struct LoadedDeployment {
    /// The name of the deployment in reports.
    system: String,
    set: ManifestSet,
    releases: Releases,
    roles: Roles,
    /// Whether all overlays that give this Redis are meant for development.
    is_development_overlay: bool,
}

/// The set of manifests that a group of findings comes from.
struct FindingsOrigin<'o> {
    /// The name of the deployment in reports.
    system: &'o str,
    path: &'o Path,
    wording: Wording,
}

fn folder_of(file: &Path) -> PathBuf {
    normalize_path(&file.with_file_name(""))
}

/// Whether a load error becomes a finding. Any other error ends the command.
fn is_reported_as_finding(error: &ManifestError) -> bool {
    if error.is_a_finding() {
        return true;
    }
    // Invalid YAML is a fault of the manifests, unless the file is a template that was not
    // rendered.
    matches!(error, ManifestError::NotYaml { .. }) && !error.is_template()
}

/// Returns how the applications use a Redis, and marks the use as development where that applies.
fn redis_usage(
    config: &Config,
    applications: &ApplicationAnalysis,
    redis: &Redis,
    is_development_overlay: bool,
) -> RedisUsage {
    let mut usage = config.usage(applications, redis);
    // An overlay with a name such as `dev` marks its Redis as one for development, unless the user
    // states a use, such as a queue. A use in a client's setting (`is_written`) does not count
    // here.
    let is_written = false;
    let overlay_name_counts =
        is_development_overlay && Development::Overlay.outweighs(usage.is_stated(), is_written);
    // `hides_findings` means that findings which do not matter for the use become hints.
    if overlay_name_counts && usage.hides_findings {
        usage.development = Some(Development::Overlay);
    }
    usage
}

fn not_tested_finding(untested: &Untested) -> Finding {
    let Untested { subject, place, reason, .. } = untested;
    let text = format!("It was not tested: {reason}");
    let finding = Finding::not_tested(subject.clone(), text, Some(place.clone()));
    Finding { reason: Some(reason.clone()), ..finding }
}

/// Explain a rule: its reason, an example and the fix.
#[derive(Debug, Args)]
pub(super) struct Explain {
    /// The id of a finding, such as snapshot-only. Default: list all ids.
    #[arg(value_name = "ID")]
    id: Option<String>,
}

impl Explain {
    pub(super) fn run(&self) -> Result<(), CommandError> {
        let Some(id) = &self.id else {
            print_error("`redis-conformance explain ID` explains one of these rules.");
            return print(&(rules::ids().join("\n") + "\n"));
        };

        match rules::explain(id) {
            Some(explanation) => print(&explanation),
            None => Err(unknown_rule(id)),
        }
    }
}

fn unknown_rule(id: &str) -> CommandError {
    let similar = similar_names(id, rules::ids());
    if similar.is_empty() {
        CommandError::usage(format!("there is no rule {id}; `redis-conformance explain` lists all"))
    } else {
        CommandError::usage(format!(
            "there is no rule {id}; did you mean {}?",
            similar.join(" or ")
        ))
    }
}
