//! The JSON reports of `check` and `list`, which describe a deployment in the same way.

use super::{ExitJson, PlaceJson, each, finding::ReportedJson, render_report};
use crate::{DeploymentList, ListedDeployment, Predicted, Style, shared};
use redis_conformance_base::build;
use redis_conformance_verdicts::{
    Reported,
    outlook::{KeptWrites, Outlook},
};
use serde::Serialize;
use std::collections::{BTreeSet, HashMap};

pub(crate) fn render(predicted: &Predicted, _: &Style) -> String {
    let report = CheckJson {
        exit: predicted.exit().into(),
        findings: faults(predicted, &predicted.findings),
        hints: faults(predicted, &predicted.hints),
        deployments: each(&predicted.deployments),
        remarks: predicted.distinct_remarks().into_iter().map(|remark| remark.text).collect(),
    };
    render_report(build::version(), report)
}

pub(crate) fn render_list(list: &DeploymentList, _: &Style) -> String {
    let report =
        ListJson { deployments: each(&list.deployments), without_redis: &list.without_redis };
    render_report(build::version(), report)
}

#[derive(Serialize)]
struct CheckJson<'a> {
    exit: ExitJson,
    findings: Vec<FaultJson<'a>>,
    hints: Vec<FaultJson<'a>>,
    deployments: Vec<DeploymentJson<'a>>,
    remarks: Vec<String>,
}

#[derive(Serialize)]
struct ListJson<'a> {
    deployments: Vec<DeploymentJson<'a>>,
    without_redis: &'a [String],
}

/// One fault, with all its locations.
#[derive(Serialize)]
struct FaultJson<'a> {
    #[serde(flatten)]
    first: ReportedJson<'a>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    also: Vec<LocationJson<'a>>,
    /// The overlays that were not checked, because they render the same Redis.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    same: BTreeSet<&'a String>,
}

fn faults<'a>(predicted: &'a Predicted, findings: &'a [Reported]) -> Vec<FaultJson<'a>> {
    let overlays_by_deployment: HashMap<_, _> = predicted
        .deployments
        .iter()
        .map(|deployment| (&deployment.name, &deployment.same))
        .collect();

    let mut faults = Vec::new();
    for fault in shared::group(findings) {
        let same = fault
            .systems()
            .filter_map(|system| overlays_by_deployment.get(system).copied())
            .flatten()
            .collect();
        faults.push(FaultJson { first: fault.first.into(), also: each(fault.also), same });
    }
    faults
}

#[derive(Serialize)]
struct LocationJson<'a> {
    system: &'a str,
    subject: &'a str,
    #[serde(flatten)]
    place: Option<PlaceJson<'a>>,
}

impl<'a> From<&'a Reported> for LocationJson<'a> {
    fn from(Reported { system, finding, .. }: &'a Reported) -> Self {
        Self { system, subject: &finding.subject, place: finding.place.as_ref().map(Into::into) }
    }
}

#[derive(Serialize)]
struct DeploymentJson<'a> {
    name: &'a str,
    path: &'a str,
    kind: &'a str,
    redis: &'a [String],
    same: &'a [String],
    untested: &'a [String],
    #[serde(skip_serializing_if = "Vec::is_empty")]
    outlook: Vec<OutlookJson<'a>>,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    unknown: &'a [String],
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    uses: &'a [String],
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    external: &'a [String],
    command: &'a str,
}

impl<'a> From<&'a ListedDeployment> for DeploymentJson<'a> {
    fn from(deployment: &'a ListedDeployment) -> Self {
        Self {
            name: &deployment.name,
            path: &deployment.path,
            kind: &deployment.kind,
            redis: &deployment.redis,
            same: &deployment.same,
            untested: &deployment.untested,
            outlook: each(&deployment.outlook),
            unknown: &deployment.unknown,
            uses: &deployment.uses,
            external: &deployment.external,
            command: &deployment.command,
        }
    }
}

#[derive(Serialize)]
struct OutlookJson<'a> {
    redis: &'a str,
    restart: KeptWrites,
    kill: KeptWrites,
    rollout: KeptWrites,
    clients: &'a [String],
    text: &'a str,
}

impl<'a> From<&'a Outlook> for OutlookJson<'a> {
    fn from(Outlook { redis, restart, kill, rollout, clients, text }: &'a Outlook) -> Self {
        Self { redis, restart: *restart, kill: *kill, rollout: *rollout, clients, text }
    }
}
