//! Renders the result of the `list` command: the deployments with a Redis that were found in the
//! user's files. The report of `check` describes a deployment in the same way.

use super::{Format, Paint, Style, command_line, json};
use redis_conformance_base::redact::Redactor;
use redis_conformance_manifest::{
    ObjectIndex, Remark, RemarkKind, Roles,
    applications::ApplicationAnalysis,
    compose::Development,
    inventory::{DeploymentCandidate, DiscoveredDeployment, Inventory},
};
use redis_conformance_plan::config_file::Config;
use redis_conformance_verdicts::outlook::Outlook;
use std::fmt::Write as _;

/// A deployment that was found, as reports describe it.
///
/// The fields `outlook`, `unknown`, `uses` and `external` start empty. Only `check` fills them in.
#[derive(Debug)]
pub struct ListedDeployment {
    /// The name that its findings have in their field `system`.
    pub(super) name: String,
    /// The location of its manifests.
    pub(super) path: String,
    pub(super) kind: String,
    /// The name of each Redis workload, such as `StatefulSet shop/redis`.
    pub(super) redis: Vec<String>,
    /// The other overlays that render the same Redis.
    pub(super) same: Vec<String>,
    /// The parts that cannot run, each with the reason.
    pub(super) untested: Vec<String>,
    /// For each Redis, the data that it keeps and the clients that reach it.
    pub outlook: Vec<Outlook>,
    /// The settings that the manifests do not show, with the reason.
    pub unknown: Vec<String>,
    /// The purpose of each Redis, with the evidence.
    pub(super) uses: Vec<String>,
    /// The connections to addresses outside the manifests.
    pub(super) external: Vec<String>,
    /// The `verify` command that tests it.
    pub(super) command: String,
}

impl ListedDeployment {
    pub fn new(deployment: &DiscoveredDeployment) -> Self {
        Self::with_options(deployment, &[])
    }

    /// Describes a deployment. `options` are appended to the deployment's `verify` command.
    fn with_options(deployment: &DiscoveredDeployment, options: &[String]) -> Self {
        let DiscoveredDeployment { name, candidate, loaded, redis, equivalent_overlays, .. } =
            deployment;
        // If the manifests could not be loaded at all, that error is the only entry.
        let untested = match loaded {
            Ok((_, releases)) => releases
                .untested
                .iter()
                .map(|untested| format!("{}: {}", untested.subject, untested.reason))
                .collect(),
            Err(error) => vec![error.to_string()],
        };

        // The candidate is the set of files from which the deployment was loaded.
        let arguments = candidate.arguments();
        let mut words = vec!["verify"];
        words.extend(arguments.iter().chain(options).map(String::as_str));
        let command = command_line(words.into_iter());

        Self {
            name: name.clone(),
            path: candidate.name(),
            kind: candidate.kind.to_string(),
            redis: redis.clone(),
            same: equivalent_overlays.iter().map(DeploymentCandidate::name).collect(),
            untested,
            outlook: Vec::new(),
            unknown: Vec::new(),
            uses: Vec::new(),
            external: Vec::new(),
            command,
        }
    }

    /// Records how the applications use Redis. It replaces `uses` with the purpose of each Redis.
    /// It adds the connections with an unknown part to `unknown`, and those that leave the
    /// manifests to `external`. `redactor` removes secrets from these texts.
    pub fn describe_applications(
        &mut self,
        index: &ObjectIndex<'_>,
        roles: &Roles,
        applications: &ApplicationAnalysis,
        config: &Config,
        redactor: &Redactor,
    ) {
        self.uses.clear();
        for redis in &roles.redis {
            if let Some(workload) = index.get(&redis.server.id.workload)
                && let Some(purpose) = config.usage(applications, redis).purpose
            {
                self.uses.push(redactor.text(&format!("{} is {purpose}", workload.report_name())));
            }
        }

        // A Redis is only said to be for development if the name of its file, folder or profile
        // shows that, as `compose.dev.yaml` does.
        for redis in &roles.redis {
            if let Some(workload) = index.get(&redis.server.id.workload)
                && workload.compose().and_then(|it| it.development) == Some(Development::Named)
            {
                self.uses.push(format!("{} is for development or tests", workload.report_name()));
            }
        }

        for connection in &applications.connections {
            let name = format!("{} of {}", connection.setting, connection.describe_clients());
            if let Some(reason) = &connection.unknown {
                self.unknown.push(redactor.text(&format!("{name}: {reason}")));
            }
            if connection.is_external {
                self.external.push(redactor.text(&format!("{name}: {}", connection.address)));
            }
        }
    }

    /// Returns the deployment's heading, such as
    /// `deploy/prod (kustomization): StatefulSet shop/redis`.
    pub(super) fn title(&self, style: &Style) -> String {
        let redis = if self.redis.is_empty() {
            "no Redis that can run".to_owned()
        } else {
            self.redis.join(", ")
        };
        format!("{} ({}): {redis}", style.paint(Paint::Strong, &self.path), self.kind)
    }
}

/// Returns a sentence that names the `overlays` that did not run, because they render the same
/// Redis as the deployment `name`. Returns `None` if there are none.
pub fn skipped_overlays_remark(name: &str, overlays: &[DeploymentCandidate]) -> Option<Remark> {
    if overlays.is_empty() {
        return None;
    }
    let names: Vec<String> = overlays.iter().map(DeploymentCandidate::name).collect();
    let text = format!("{name} stands for the same Redis in {}", names.join(", "));
    Some(RemarkKind::Deviation.remark(text))
}

/// The result of `list`: the deployments with a Redis, and a line for each path without one.
#[derive(Debug)]
pub struct DeploymentList {
    pub(super) deployments: Vec<ListedDeployment>,
    pub(super) without_redis: Vec<String>,
}

impl DeploymentList {
    /// Lists the deployments of the inventory. `options` are the arguments that every command
    /// needs.
    pub fn new(inventory: &Inventory, options: &[String]) -> Self {
        let deployments = inventory
            .deployments
            .iter()
            .map(|deployment| ListedDeployment::with_options(deployment, options))
            .collect();
        Self { deployments, without_redis: inventory.no_redis_messages() }
    }
}

pub const LIST_FORMATS: &[Format<DeploymentList>] = &[
    Format { name: "text", render: text },
    Format { name: "json", render: json::check::render_list },
];

fn text(listing: &DeploymentList, style: &Style) -> String {
    let mut out = String::new();
    for deployment in &listing.deployments {
        let _ = writeln!(out, "{}", deployment.title(style));
        if !deployment.same.is_empty() {
            let _ = writeln!(out, "  same Redis: {}", deployment.same.join(", "));
        }
        for reason in &deployment.untested {
            let first_line = reason.lines().next().unwrap_or_default();
            let _ = writeln!(out, "  not tested: {first_line}");
        }
        let _ = writeln!(out, "  {}", style.paint(Paint::Quiet, &deployment.command));
    }
    out.extend(listing.without_redis.iter().map(|line| format!("{line}\n")));
    out
}
