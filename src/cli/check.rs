//! `check` and `explain`: what the rules predict from the manifests, without starting anything.

use super::{
    Arguments, Problem,
    charts::ChartFlags,
    headings,
    list::{inventory, runtime},
    output::{print, print_error},
    report_file::{ReportFile, among},
};
use crate::{
    base::{redact::Redactor, root::Root},
    config_file::Config,
    manifest::{
        Index, ManifestError, ManifestSet, Object, Untested,
        applications::Applications,
        compose::{Development, Names, is_for_development},
        inventory::{Candidate, Deployment, Inventory, Kind, OnBuildError, installers},
        normal, partly_unknown,
        roles::Redis,
        unknowable,
    },
    report::{Listed, PREDICTED_FORMATS, Predicted, Style, command_line, evidence::Excerpts},
    rules,
    scenario::selection::{near, problem_of},
    verdicts::{
        Exit, Reported,
        finding::{Basis, Finding, Severity},
        outlook::Outlook,
    },
};
use clap::{Args, builder::PossibleValuesParser};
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
pub(super) struct Check {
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
    #[arg(long = "report", value_name = "FORMAT=FILE", value_parser = among(PREDICTED_FORMATS, "sarif=check.sarif"))]
    reports: Vec<ReportFile<Predicted>>,

    /// Format of the report on standard output.
    #[arg(long, value_name = "FORMAT", default_value = "text", value_parser = PossibleValuesParser::new(PREDICTED_FORMATS.iter().map(|format| format.name)))]
    format: String,

    /// Also show every deployment and remark.
    #[arg(short, long)]
    verbose: bool,
}

impl Check {
    pub(super) fn run(&self, arguments: &Arguments) -> Result<Exit, Problem> {
        let config = Config { all_findings: self.all_findings, ..arguments.config()? };
        self.reports.iter().try_for_each(ReportFile::check)?;
        let inventory =
            inventory(&self.paths, &self.values, &self.charts, &config, OnBuildError::RepairCopy)?;
        let mut predicted =
            Predicted { strict: self.strict, verbose: self.verbose, ..Predicted::default() };
        let values =
            self.values.iter().flat_map(|file| ["--values".to_owned(), file.display().to_string()]);
        let paths = self.paths.iter().map(|path| path.display().to_string());
        let words: Vec<String> =
            paths.chain(values).chain(self.charts.charts().arguments(true)).collect();
        predicted.verify =
            command_line(["verify"].into_iter().chain(words.iter().map(String::as_str)));
        // The terminal only counts the hints.
        let quotes_hints = self.format != "text" || !self.reports.is_empty();
        let predicted = Checker { config: &config, quotes_hints, predicted, readers: Vec::new() }
            .check_all(inventory)?;
        for format in PREDICTED_FORMATS.iter().filter(|format| format.name == self.format) {
            print(&(format.render)(&predicted, &Style::of(&io::stdout(), arguments.color)))?;
        }
        self.reports.iter().try_for_each(|report| report.write(&predicted))?;
        Ok(predicted.exit().exit)
    }
}

/// What `check` predicts for these deployments with its default flags.
pub(super) fn predict(inventory: Inventory, config: &Config) -> Result<Predicted, Problem> {
    Checker { config, quotes_hints: false, predicted: Predicted::default(), readers: Vec::new() }
        .check_all(inventory)
}

fn is_of_compose(set: &ManifestSet) -> bool {
    set.objects.iter().any(Object::is_of_compose)
}

/// Collects the report.
struct Checker<'c> {
    config: &'c Config,
    quotes_hints: bool,
    predicted: Predicted,
    readers: Vec<rules::Reader>,
}

impl Checker<'_> {
    fn check_all(mut self, inventory: Inventory) -> Result<Predicted, Problem> {
        self.predicted.without_redis = inventory.without_redis;
        self.predicted.remarks = inventory.remarks;
        // In a cluster, another deployment may bring the Redis.
        let is_alone = inventory
            .deployments
            .iter()
            .all(|deployment| deployment.candidate.kind == Kind::Compose);
        // Compose files of one folder share their project and its network.
        let projects = inventory
            .deployments
            .iter()
            .filter(|deployment| deployment.candidate.kind == Kind::Compose);
        let folder = |file: &Path| normal(&file.with_file_name(""));
        let folders: BTreeSet<PathBuf> =
            projects.map(|project| folder(project.candidate.path())).collect();
        let is_apart = |set: &&ManifestSet| {
            if is_of_compose(set) {
                set.objects.iter().all(|object| !folders.contains(&folder(&object.place.file)))
            } else {
                is_alone
            }
        };
        inventory.deployments.into_iter().try_for_each(|deployment| self.check(deployment))?;
        inventory
            .others
            .iter()
            .filter(is_apart)
            .for_each(|set| self.check_clients(set, &inventory.paths));
        let Self { config, mut predicted, readers, .. } = self;
        rules::try_advice(
            &readers,
            config,
            predicted
                .findings
                .iter_mut()
                .map(|reported| (reported.system.as_str(), &mut reported.finding)),
        );
        // The program is about to exit, which frees them faster.
        readers
            .into_iter()
            .for_each(|reader| std::mem::forget((reader.set, reader.roles, reader.applications)));
        predicted.findings.sort_by_key(|reported| rules::priority(&reported.finding));
        (predicted.hints, predicted.findings) =
            predicted.findings.into_iter().partition(|reported| reported.finding.is_hint);
        Ok(predicted)
    }

    fn check(&mut self, deployment: Deployment) -> Result<(), Problem> {
        let (config, mut listed, mut redactor) =
            (self.config, Listed::of(&deployment), Redactor::default());
        let Deployment { name: system, candidate, loaded, roles, same, .. } = deployment;
        let names = loaded.as_ref().map(|(set, _)| Names::of(set)).unwrap_or_default();
        let is_overlay_for_development = candidate.kind != Kind::Compose
            && same
                .iter()
                .chain([&candidate])
                .map(Candidate::path)
                .all(|path| is_for_development(path, Root::CURRENT));
        let usage = |applications: &Applications, redis: &Redis| {
            let mut usage = config.usage(applications, redis);
            if is_overlay_for_development
                && usage.hides_findings
                && Development::Overlay.outweighs(usage.is_stated(), false)
            {
                usage.development = Some(Development::Overlay);
            }
            usage
        };
        let findings = match loaded {
            Ok((set, releases)) => {
                let index = Index::of(&set);
                let (applications, (mut findings, outlook)) = thread::scope(|scope| {
                    scope.spawn(|| {
                        redactor = Redactor::of(index.relevant(&roles).map(|object| &object.json));
                        redactor.objects(&set.compose_inputs(Root::CURRENT));
                        set.teach_names(&redactor);
                        releases.teach_secrets(&redactor);
                    });
                    let applications = Applications::of(&index, &roles);
                    let predicted =
                        rules::predict(&index, &roles, |redis| usage(&applications, redis));
                    (applications, predicted)
                });
                applications.teach_secrets(&redactor);
                if !releases.is_empty() {
                    let runtime = runtime()?;
                    for finding in &mut findings {
                        let Some(redis) = rules::concerned(&roles, finding).next() else {
                            continue;
                        };
                        let usage = usage(&applications, redis);
                        let facts = rules::Facts::new(&index, &roles, redis, &usage);
                        let of_values = runtime
                            .block_on(rules::advise_values(&facts, &releases, finding, &redactor));
                        finding.move_to(of_values);
                    }
                }
                findings.splice(..0, releases.repaired.iter().map(rules::repaired_build));
                listed.outlook = outlook
                    .into_iter()
                    .map(|one| Outlook { text: redactor.text(&one.text), ..one })
                    .collect();
                listed.describe_applications(&index, &roles, &applications, config, &redactor);
                let unknowable = unknowable(&index, &roles);
                findings.extend(releases.untested.iter().chain(&unknowable).map(
                    |Untested { subject, place, reason, .. }| {
                        Finding::not_tested(
                            subject.clone(),
                            format!("It was not tested: {reason}"),
                            Some(place.clone()),
                        )
                    },
                ));
                listed.unknown.splice(
                    ..0,
                    partly_unknown(&index, &roles).iter().map(|sentence| redactor.text(sentence)),
                );
                self.predicted.remarks.extend(
                    set.remarks
                        .iter()
                        .map(|(place, words)| redactor.text(&format!("{place}: {words}"))),
                );
                let (set, applications, releases) =
                    (set.into(), applications.into(), releases.into());
                self.readers.push(rules::Reader {
                    name: system.clone(),
                    set,
                    roles,
                    applications,
                    releases,
                    redactor: redactor.clone(),
                });
                findings
            }
            Err(error)
                if error.is_a_finding()
                    || matches!(error, ManifestError::NotYaml { .. }) && !error.is_template() =>
            {
                vec![rules::failed_start(candidate.name(), error.to_string(), Some(error.place()))]
            }
            Err(error) => return Err(problem_of(error)),
        };
        self.predicted.deployments.push(listed);
        let origin = Origin {
            system: &system,
            path: candidate.path(),
            of_compose: candidate.kind == Kind::Compose,
            names,
        };
        self.report(findings, &origin, &redactor);
        Ok(())
    }

    /// Reports the clients of a set that has no Redis.
    fn check_clients(&mut self, set: &ManifestSet, paths: &[PathBuf]) {
        let index = Index::of(set);
        let mut applications = Applications::without_redis(&index);
        if !is_of_compose(set) && !rules::without_redis(&index, &applications).is_empty() {
            for installer in installers::below(paths) {
                applications.connections.retain(|connection| {
                    !installer.may_serve(connection.address.split(':').next().unwrap_or_default())
                });
                rules::push_new(
                    &mut self.predicted.remarks,
                    format!(
                        "{} installs a Redis that is in no file, and was not checked",
                        installer.place
                    ),
                );
            }
        }
        let mut findings = rules::without_redis(&index, &applications);
        let Some(path) =
            findings.iter().find_map(|finding| finding.place.clone()).map(|place| place.file)
        else {
            return;
        };
        findings.iter_mut().for_each(|finding| finding.is_hint &= !self.config.all_findings);
        let redactor = Redactor::of(set.objects.iter().map(|object| &object.json));
        redactor.objects(&set.compose_inputs(Root::CURRENT));
        set.teach_names(&redactor);
        applications.teach_secrets(&redactor);
        let origin = Origin {
            system: &path.display().to_string(),
            path: &path,
            of_compose: is_of_compose(set),
            names: Names::of(set),
        };
        self.report(findings, &origin, &redactor);
    }

    fn report(&mut self, findings: Vec<Finding>, origin: &Origin<'_>, redactor: &Redactor) {
        let mut excerpts = Excerpts::default();
        for mut finding in findings {
            let acceptance = finding
                .files(origin.path)
                .find_map(|file| self.config.acceptance(&finding.id, file));
            if let Some(waiver) = acceptance {
                (finding.severity, finding.accepted) =
                    (Severity::Warning, Some(waiver.reason.clone()));
            }
            (finding.text, finding.basis) = (redactor.text(&finding.text), Basis::Predicted);
            let place = finding.place.as_ref().filter(|_| self.quotes_hints || !finding.is_hint);
            let line = place.and_then(|place| excerpts.read(place, redactor));
            let reported = Reported::new(finding, origin.system, line);
            self.predicted.findings.push(Reported {
                of_compose: origin.of_compose,
                names: origin.names.clone(),
                ..reported
            });
        }
    }
}

/// The set that findings are from.
struct Origin<'o> {
    system: &'o str,
    path: &'o Path,
    of_compose: bool,
    names: Names,
}

/// Explain a rule: its reason, an example and the fix.
#[derive(Debug, Args)]
pub(super) struct Explain {
    /// The id of a finding, such as snapshot-only. Default: list all ids.
    #[arg(value_name = "ID")]
    id: Option<String>,
}

impl Explain {
    pub(super) fn run(&self) -> Result<(), Problem> {
        let Some(id) = &self.id else {
            print_error("`redis-conformance explain ID` explains one of these rules.");
            return print(&(rules::ids().join("\n") + "\n"));
        };
        print(&rules::explain(id).ok_or_else(|| match near(id, rules::ids()) {
            near if near.is_empty() => Problem::usage(format!(
                "there is no rule {id}; `redis-conformance explain` lists all"
            )),
            near => Problem::usage(format!(
                "there is no rule {id}; did you mean {}?",
                near.join(" or ")
            )),
        })?)
    }
}
