//! The reports of `list`, and what others say of a deployment.

use super::{Format, Paint, Style, command_line, inert, json, remarks::SAME};
use crate::{
    base::redact::Redactor,
    config_file::Config,
    manifest::{
        Index, Roles,
        applications::Applications,
        compose::Development,
        inventory::{Candidate, Deployment, Inventory},
    },
    verdicts::outlook::Outlook,
};
use serde::Serialize;
use std::fmt::Write as _;

#[derive(Debug, Serialize)]
pub(crate) struct Listed {
    /// As the field `system` of its findings.
    pub(super) name: String,
    /// Where it is.
    pub(super) path: String,
    pub(super) kind: String,
    pub(super) redis: Vec<String>,
    /// The overlays that give the same Redis.
    pub(super) same: Vec<String>,
    /// What in it cannot run, each with the reason.
    untested: Vec<String>,
    /// What each Redis keeps, and who reaches it.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) outlook: Vec<Outlook>,
    /// The settings that the manifests do not show, with the reason.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) unknown: Vec<String>,
    /// What each Redis is used for, with the evidence.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) uses: Vec<String>,
    /// The connections to addresses outside the manifests.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) external: Vec<String>,
    command: String,
}

impl Listed {
    pub(crate) fn of(deployment: &Deployment) -> Self {
        Self::with_options(deployment, &[])
    }

    fn with_options(
        Deployment { name, candidate, loaded, redis, same, .. }: &Deployment,
        options: &[String],
    ) -> Self {
        let untested = match loaded {
            Ok((_, releases)) => releases
                .untested
                .iter()
                .map(|untested| format!("{}: {}", untested.subject, untested.reason))
                .collect(),
            Err(error) => vec![error.to_string()],
        };
        let arguments = candidate.arguments();
        Self {
            name: name.clone(),
            path: candidate.name(),
            kind: candidate.kind.to_string(),
            redis: redis.clone(),
            same: same.iter().map(Candidate::name).collect(),
            untested,
            outlook: Vec::new(),
            unknown: Vec::new(),
            uses: Vec::new(),
            external: Vec::new(),
            command: command_line(
                ["verify"].into_iter().chain(arguments.iter().chain(options).map(String::as_str)),
            ),
        }
    }

    /// Adds the use of each Redis, and the connections that are external or partly unknown.
    pub(crate) fn describe_applications(
        &mut self,
        set: &Index<'_>,
        roles: &Roles,
        applications: &Applications,
        config: &Config,
        redactor: &Redactor,
    ) {
        let uses = roles.redis.iter().filter_map(|redis| {
            Some((set.get(&redis.server.id.workload)?, config.usage(applications, redis).purpose?))
        });
        self.uses = uses
            .map(|(redis, purpose)| redactor.text(&format!("{} is {purpose}", redis.subject())))
            .collect();
        let servers = roles.redis.iter().filter_map(|redis| set.get(&redis.server.id.workload));
        let for_development =
            servers.filter(|redis| redis.development() == Some(Development::Named));
        self.uses.extend(
            for_development.map(|redis| format!("{} is for development or tests", redis.subject())),
        );
        for connection in &applications.connections {
            let named = |what: &str| {
                redactor.text(&format!("{} of {}: {what}", connection.setting, connection.client()))
            };
            self.unknown.extend(connection.unknown.as_deref().map(named));
            self.external.extend(connection.is_external.then(|| named(&connection.address)));
        }
    }

    /// `deploy/prod (kustomization): StatefulSet shop/redis`.
    pub(super) fn title(&self, style: &Style) -> String {
        let redis = if self.redis.is_empty() {
            "no Redis that can run".to_owned()
        } else {
            self.redis.join(", ")
        };
        format!(
            "{} ({}): {}",
            style.paint(Paint::Strong, inert(&self.path)),
            self.kind,
            inert(&redis)
        )
    }
}

/// A remark on the overlays that did not run; `None` if there are none.
pub(crate) fn same_redis(name: &str, same: &[Candidate]) -> Option<String> {
    let names: Vec<String> = same.iter().map(Candidate::name).collect();
    (!names.is_empty()).then(|| format!("{name} {SAME} {}", names.join(", ")))
}

#[derive(Debug)]
pub(crate) struct Listing {
    deployments: Vec<Listed>,
    without_redis: Vec<String>,
}

impl Listing {
    /// `options` are the arguments that every command needs.
    pub(crate) fn of(inventory: &Inventory, options: &[String]) -> Self {
        let deployments = inventory
            .deployments
            .iter()
            .map(|deployment| Listed::with_options(deployment, options))
            .collect();
        Self { deployments, without_redis: inventory.without_redis.clone() }
    }
}

pub(crate) const LIST_FORMATS: &[Format<Listing>] =
    &[Format { name: "text", render: text }, Format { name: "json", render: as_json }];

fn text(listing: &Listing, style: &Style) -> String {
    let mut out = String::new();
    for deployment in &listing.deployments {
        let _ = writeln!(out, "{}", deployment.title(style));
        if !deployment.same.is_empty() {
            let _ = writeln!(out, "  same Redis: {}", inert(&deployment.same.join(", ")));
        }
        out.extend(deployment.untested.iter().map(|reason| {
            format!("  not tested: {}\n", inert(reason.lines().next().unwrap_or_default()))
        }));
        let _ = writeln!(out, "  {}", style.paint(Paint::Quiet, inert(&deployment.command)));
    }
    out.extend(listing.without_redis.iter().map(|line| format!("{}\n", inert(line))));
    out
}

fn as_json(Listing { deployments, without_redis }: &Listing, _: &Style) -> String {
    let tool = json::tool(crate::base::build::VERSION);
    format!(
        "{:#}\n",
        serde_json::json!({"schema": json::SCHEMA, "tool": tool, "deployments": deployments, "without_redis": without_redis})
    )
}
