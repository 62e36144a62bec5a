//! Predicts problems from the manifest files, before anything starts.
//!
//! The predictions only inform the user. They decide no verdict and no exit code.

use crate::{
    case::Subject,
    steps::stage::{assumed::refused_setting_assumptions, invented::invented_configs},
};
use redis_conformance_base::{
    assumption::{VerdictEffect, VerdictTopic},
    redact::Redactor,
};
use redis_conformance_images::Programs;
use redis_conformance_manifest::{
    ManifestSet, Roles, Workload, compose::ComposeService, json::text, roles::Server,
};
use redis_conformance_rules as rules;
use redis_conformance_rules::Category;
use redis_conformance_verdicts::finding::{Finding, Severity};

/// Returns one line for each fault that `check` predicts, with the errors first.
pub async fn predicted_faults(subject: &Subject) -> Vec<String> {
    let Ok(set) = subject.manifests().await else { return Vec::new() };

    let mut faults: Vec<&Finding> = subject
        .predictions()
        .await
        .iter()
        .filter(|finding| is_open_fault(subject, finding))
        .collect();
    faults.sort_by_key(|fault| fault.severity != Severity::Error);

    let lines = faults.iter().map(|fault| match &fault.place {
        Some(place) => format!("{place}: {}", fault.text),
        None => fault.text.clone(),
    });
    without_secrets(subject, &set, lines.collect()).await
}

/// Whether the finding is an error or may stop Redis, and the config file does not accept it.
fn is_open_fault(subject: &Subject, finding: &Finding) -> bool {
    // A guess about a client does not keep any scenario from running.
    let may_stop_redis = finding.is_failure && rules::category(&finding.id) != Category::Client;
    let is_fault = finding.severity == Severity::Error || may_stop_redis;

    let is_accepted = finding
        .files_for_accept(&subject.system.manifests)
        .any(|file| subject.config.acceptance(&finding.id, file).is_some());
    is_fault && !is_accepted
}

/// Returns one line for each reason why a server cannot be tested.
///
/// `stand_ins` holds the programs that run instead of images. It is `None` if images can be pulled.
pub async fn obstacles(subject: &Subject, stand_ins: Option<&Programs>) -> Vec<String> {
    let Ok(set) = subject.manifests().await else { return Vec::new() };

    let mut lines = Vec::new();
    // These objects may be a Redis, but cannot be run.
    for untested in subject.untested() {
        if !untested.needs_operator || stand_ins.is_some() {
            lines.push(format!("{}: {}", untested.place, untested.reason));
        }
    }

    let roles = Roles::of(&set);
    lines.extend(invented_configs(&set, &roles).into_iter().map(|(_, reason)| reason));
    for server in roles.servers() {
        let Some(workload) = set.get(&server.id.workload).and_then(Workload::of) else { continue };
        lines.extend(workload_obstacles(&workload));
        if let Some(programs) = stand_ins {
            lines.extend(too_new_settings(subject, &workload, server));
            lines.extend(images_without_stand_in(programs, &roles, &workload, server));
        }
    }

    lines.sort();
    lines.dedup();
    without_secrets(subject, &set, lines).await
}

/// Returns a line if the workload cannot be tested at all, and one for each ignored field that
/// decides whether it starts.
fn workload_obstacles(workload: &Workload<'_>) -> Vec<String> {
    let mut lines = Vec::new();
    if let Some((place, reason)) = workload.object.obstacle() {
        lines.push(format!("{place}: {reason}"));
    }

    for ignored_field in workload.object.compose().map_or_default(ComposeService::ignored_fields) {
        let concerns_start = matches!(ignored_field.topic, VerdictTopic::Any | VerdictTopic::Start);
        let invalidates_verdict = ignored_field.effect == VerdictEffect::Decides;
        if invalidates_verdict && concerns_start {
            lines.push(ignored_field.text);
        }
    }
    lines
}

/// Returns a line for each setting that is too new for the server's image, although its stand-in
/// accepts it. Skips an image for which the config file names a program.
fn too_new_settings(subject: &Subject, workload: &Workload<'_>, server: &Server) -> Vec<String> {
    let image_pointer = format!("{}/image", server.id.pointer);
    let image = workload.object.str_at(&image_pointer).unwrap_or_default();
    if Programs::is_configured(&subject.config.images, image) {
        return Vec::new();
    }

    refused_setting_assumptions(image, server)
        .into_iter()
        .map(|assumption| assumption.text)
        .collect()
}

/// Returns a line for each image that the server needs and that no program can stand in for.
fn images_without_stand_in(
    programs: &Programs,
    roles: &Roles,
    workload: &Workload<'_>,
    server: &Server,
) -> Vec<String> {
    let mut lines = Vec::new();
    for container in workload.containers() {
        // Besides the server's own container, its init containers and native sidecars must run.
        let is_needed = container.pointer == server.id.pointer || roles.is_awaited(&container);
        if !is_needed {
            continue;
        }

        let image = text(container.json, "/image");
        if let Err(missing) = programs.image(image) {
            let place = workload.object.place_of(&container.pointer);
            lines.push(format!("{place}: {image}: {}", missing.reason));
        }
    }
    lines
}

async fn without_secrets(subject: &Subject, set: &ManifestSet, lines: Vec<String>) -> Vec<String> {
    if lines.is_empty() {
        return lines;
    }

    let redactor = Redactor::default();
    subject.register_secrets(&redactor);
    set.register_secrets(&redactor);
    subject.applications().await.register_secrets(&redactor);
    lines.iter().map(|line| redactor.text(line)).collect()
}
