//! `check` and `explain`: what the rules predict from the manifests, without starting anything.

use super::{
    Arguments, Problem,
    charts::ChartFlags,
    list::{inventory, runtime},
    output::{print, print_error},
    report_file::{ReportFile, among},
};
use crate::{
    base::redact::Redactor,
    config_file::Config,
    manifest::{
        Index, ManifestError, Untested,
        applications::Applications,
        compose::Names,
        inventory::{Deployment, Kind, OnBuildError},
        partly_unknown, unknowable,
    },
    report::{Listed, PREDICTED_FORMATS, Predicted, Style, evidence::Excerpts},
    rules,
    scenario::selection::{near, problem_of},
    verdicts::{
        Exit, Reported,
        finding::{Basis, Finding, Severity},
    },
};
use clap::{Args, builder::PossibleValuesParser};
use std::{io, path::PathBuf, thread};

/// Predict problems from the manifests alone, without starting anything.
#[derive(Debug, Args)]
#[command(after_help = "\
Exits with 1 if there is an error, and with 4 if there is no Redis or one cannot be checked. `accept:` in the config file waives a finding.

Examples:
  # Check every Redis below the current folder; `verify` shows whether the risks are real
  redis-conformance check

  # Check one deployment
  redis-conformance check path/to/k8s")]
pub(super) struct Check {
    /// Manifests, as for `verify`. Compose files that are given together are merged.
    #[arg(value_name = "PATH", default_value = ".")]
    paths: Vec<PathBuf>,

    /// Values for Helm charts, as for `helm template --values`. Can be repeated.
    #[arg(long, value_name = "FILE")]
    values: Vec<PathBuf>,

    #[command(flatten)]
    charts: ChartFlags,

    /// Exit with 1 also for a warning that is not accepted.
    #[arg(long)]
    strict: bool,

    /// Show hints as warnings, such as a missing maxmemory or the lost data of a cache.
    #[arg(long)]
    all_findings: bool,

    /// Also write a report to a file, such as sarif=check.sarif. Formats: text, json, junit, html, github, gitlab, sarif. Can be repeated.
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
        let inventory = inventory(&self.paths, &self.values, &self.charts, &config, OnBuildError::RepairCopy)?;
        let mut predicted =
            Predicted { strict: self.strict, verbose: self.verbose, without_redis: inventory.without_redis, ..Predicted::default() };
        predicted.remarks = inventory.remarks;
        // The terminal only counts the hints.
        let quotes_hints = self.format != "text" || !self.reports.is_empty();
        for deployment in inventory.deployments {
            check(deployment, &config, quotes_hints, &mut predicted)?;
        }
        predicted.findings.sort_by_key(|reported| rules::priority(&reported.finding));
        (predicted.hints, predicted.findings) = predicted.findings.into_iter().partition(|reported| reported.finding.is_hint);
        for format in PREDICTED_FORMATS.iter().filter(|format| format.name == self.format) {
            print(&(format.render)(&predicted, &Style::of(&io::stdout(), arguments.color)))?;
        }
        self.reports.iter().try_for_each(|report| report.write(&predicted))?;
        Ok(predicted.exit().exit)
    }
}

fn check(deployment: Deployment, config: &Config, quotes_hints: bool, predicted: &mut Predicted) -> Result<(), Problem> {
    let (mut listed, mut redactor) = (Listed::of(&deployment), Redactor::default());
    let Deployment { name: system, candidate, loaded, roles, .. } = deployment;
    let names = loaded.as_ref().map(|(set, _)| Names::of(set)).unwrap_or_default();
    let findings = match loaded {
        Ok((set, releases)) => {
            let index = Index::of(&set);
            let (applications, mut findings) = thread::scope(|scope| {
                scope.spawn(|| {
                    redactor = Redactor::of(index.relevant(&roles).map(|object| &object.json));
                    redactor.objects(&set.compose_inputs());
                    releases.teach_secrets(&redactor);
                });
                let applications = Applications::of(&index, &roles);
                let findings = rules::check(&index, &roles, |redis| config.usage(&applications, redis));
                (applications, findings)
            });
            applications.teach_secrets(&redactor);
            if !releases.is_empty() {
                let runtime = runtime()?;
                for finding in &mut findings {
                    let Some(redis) = rules::concerned(&roles, finding).next() else { continue };
                    let facts = rules::Facts { set: &index, roles: &roles, redis, usage: &config.usage(&applications, redis) };
                    runtime.block_on(rules::advise_values(&facts, &releases, finding, &redactor));
                }
            }
            findings.splice(..0, releases.repaired.iter().map(rules::repaired_build));
            listed.describe_applications(&index, &roles, &applications, config, &redactor);
            let unknowable = unknowable(&index, &roles);
            findings.extend(releases.untested.iter().chain(&unknowable).map(|Untested { subject, place, reason, .. }| {
                Finding::not_tested(subject.clone(), format!("It was not tested: {reason}"), Some(place.clone()))
            }));
            listed.unknown.splice(..0, partly_unknown(&index, &roles).iter().map(|sentence| redactor.text(sentence)));
            predicted.remarks.extend(set.remarks.iter().map(|(place, words)| redactor.text(&format!("{place}: {words}"))));
            // The program is about to exit, which frees them faster.
            std::mem::forget((set, roles, applications));
            findings
        }
        Err(error) if error.is_a_finding() || matches!(error, ManifestError::NotYaml { .. }) && !error.is_template() => {
            vec![rules::failed_start(candidate.name(), error.to_string(), Some(error.place()))]
        }
        Err(error) => return Err(problem_of(error)),
    };
    predicted.deployments.push(listed);
    let mut excerpts = Excerpts::default();
    for mut finding in findings {
        let file = finding.place.as_ref().map_or(candidate.path(), |place| place.file.as_path());
        if let Some(waiver) = config.acceptance(&finding.id, file) {
            (finding.severity, finding.accepted) = (Severity::Warning, Some(waiver.reason.clone()));
        }
        (finding.text, finding.basis) = (redactor.text(&finding.text), Basis::Predicted);
        let line = finding.place.as_ref().filter(|_| quotes_hints || !finding.is_hint).and_then(|place| excerpts.read(place, &redactor));
        predicted.findings.push(Reported {
            of_compose: candidate.kind == Kind::Compose,
            names: names.clone(),
            ..Reported::new(finding, &system, line)
        });
    }
    Ok(())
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
            near if near.is_empty() => Problem::usage(format!("there is no rule {id}; `redis-conformance explain` lists all")),
            near => Problem::usage(format!("there is no rule {id}; did you mean {}?", near.join(" or "))),
        })?)
    }
}
