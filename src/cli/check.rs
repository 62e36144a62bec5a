//! `check` and `explain`: what the rules predict from the manifests, without starting anything.

use super::{
    Arguments, Problem,
    charts::ChartFlags,
    home::near,
    output::{print, tell},
    report_file::{ReportFile, among},
};
use crate::{
    config::Config,
    evidence::Excerpts,
    manifest::{Index, ManifestError, ManifestSet, Roles, STANDARD_INPUT, Untested, normal, unknown_servers},
    redact::Redactor,
    report::{PREDICTED_FORMATS, Predicted, Style},
    rules,
    verdict::{
        Exit, Reported,
        finding::{Basis, Finding, Severity},
    },
};
use anyhow::Context as _;
use clap::{Args, builder::PossibleValuesParser};
use std::{
    io,
    path::{Path, PathBuf},
    thread,
};

/// Predict problems from the manifests alone, without starting anything.
#[derive(Debug, Args)]
#[command(after_help = "\
Exits with 1 if there is an error, and with 4 if there is no Redis or one cannot be checked. `accept:` in the config file waives a finding.

Examples:
  # Check a folder; `verify` shows whether the risks are real
  redis-conformance check path/to/k8s")]
pub(super) struct Check {
    /// Manifests, as for `verify`. Each path is one set.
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

    /// Also write a report to a file, such as sarif=check.sarif. Formats: text, json, junit, html, github, gitlab, sarif. Can be repeated.
    #[arg(long = "report", value_name = "FORMAT=FILE", value_parser = among(PREDICTED_FORMATS, "sarif=check.sarif"))]
    reports: Vec<ReportFile<Predicted>>,

    /// Format of the report on standard output.
    #[arg(long, value_name = "FORMAT", default_value = "text", value_parser = PossibleValuesParser::new(PREDICTED_FORMATS.iter().map(|format| format.name)))]
    format: String,
}

impl Check {
    pub(super) fn run(&self, arguments: &Arguments) -> Result<Exit, Problem> {
        let config = arguments.config()?;
        thread::spawn(Redactor::compile_patterns);
        self.reports.iter().try_for_each(ReportFile::check)?;
        self.charts.options(&self.values, &[], &config).apply();
        let runtime =
            tokio::runtime::Builder::new_current_thread().enable_all().build().context("the asynchronous runtime does not start")?;
        let mut predicted = Predicted { strict: self.strict, ..Predicted::default() };
        for path in &self.paths {
            runtime.block_on(check(path, &config, &mut predicted))?;
        }
        predicted.findings.sort_by_key(|reported| std::cmp::Reverse(reported.finding.severity));
        for format in PREDICTED_FORMATS.iter().filter(|format| format.name == self.format) {
            print(&(format.render)(&predicted, &Style::of(&io::stdout(), arguments.color)))?;
        }
        self.reports.iter().try_for_each(|report| report.write(&predicted))?;
        Ok(predicted.exit().exit)
    }
}

async fn check(path: &Path, config: &Config, predicted: &mut Predicted) -> Result<(), Problem> {
    let (system, redactor) = (path.display().to_string(), Redactor::default());
    let findings = match Box::pin(ManifestSet::load_without_roles(if system == "-" { Path::new(STANDARD_INPUT) } else { path })).await {
        Ok((set, releases)) => {
            let index = Index::of(&set);
            let roles = Roles::of_index(&index);
            let mut findings = thread::scope(|scope| {
                scope.spawn(|| redactor.objects(index.relevant(&roles).map(|object| &object.json)));
                rules::check(&index, &roles)
            });
            releases.teach_secrets(&redactor);
            findings.extend(releases.untested.iter().chain(&unknown_servers(&index, &roles)).map(
                |Untested { subject, place, reason, .. }| Finding {
                    id: "not-tested".into(),
                    severity: Severity::Untested,
                    ..rules::failed_start(subject.clone(), format!("It was not checked: {reason}"), Some(place.clone()))
                },
            ));
            predicted.redis += roles.redis.len();
            findings
        }
        Err(error @ ManifestError::Missing { .. }) => return Err(Problem::usage(error)),
        Err(error) if error.is_a_finding() || matches!(error, ManifestError::NotYaml { .. }) => {
            vec![rules::failed_start(system.clone(), error.to_string(), Some(error.place()))]
        }
        Err(error) => return Err(anyhow::Error::new(error).into()),
    };
    let mut excerpts = Excerpts::default();
    for mut finding in findings {
        let file = finding.place.as_ref().map_or_else(|| normal(path), |place| normal(&place.file));
        let mut waivers = config.accept.iter().filter(|entry| entry.path.as_ref().is_none_or(|below| file.starts_with(normal(below))));
        if let Some(waiver) = waivers.find(|entry| entry.finding == finding.id) {
            (finding.severity, finding.accepted) = (Severity::Warning, Some(waiver.reason.clone()));
        }
        (finding.text, finding.basis) = (redactor.text(&finding.text), Basis::Predicted);
        let line = finding.place.as_ref().and_then(|place| excerpts.read(place, &redactor));
        predicted.findings.push(Reported::new(finding, &system, line));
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
            tell("`redis-conformance explain ID` explains one of these rules.");
            return print(&(rules::ids().join("\n") + "\n"));
        };
        print(&rules::explain(id).ok_or_else(|| match near(id, rules::ids()) {
            near if near.is_empty() => Problem::usage(format!("there is no rule {id}; `redis-conformance explain` lists all")),
            near => Problem::usage(format!("there is no rule {id}; did you mean {}?", near.join(" or "))),
        })?)
    }
}
