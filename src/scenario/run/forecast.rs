//! What the files show about a run before anything starts. It decides no verdict and no exit code.

use crate::{
    base::{
        assumption::{Effect, Topic},
        redact::Redactor,
    },
    manifest::{ManifestSet, Roles, Surroundings, Workload, complete, json::text},
    rules::{self, Category},
    scenario::{
        case::Subject,
        steps::stage::{assumed::of_later_settings, invented::invented_config},
    },
    targets::image::Programs,
    verdicts::finding::{Finding, Severity},
};

/// One line for each fault that `check` predicts, the errors first.
pub(crate) async fn predicted_faults(subject: &Subject) -> Vec<String> {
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

fn is_open_fault(subject: &Subject, finding: &Finding) -> bool {
    // A guess about a client keeps no scenario from running.
    let may_stop_redis = finding.is_failure && rules::category(&finding.id) != Category::Client;
    let is_accepted = finding
        .files(&subject.system.manifests)
        .any(|file| subject.config.acceptance(&finding.id, file).is_some());
    (finding.severity == Severity::Error || may_stop_redis) && !is_accepted
}

/// One line for each reason why a server cannot be tested. `stand_ins` is given if no image can be
/// pulled.
pub(crate) async fn obstacles(subject: &Subject, stand_ins: Option<&Programs>) -> Vec<String> {
    let Ok(set) = subject.manifests().await else { return Vec::new() };
    let untested = subject
        .untested()
        .iter()
        .filter(|untested| !untested.needs_operator || stand_ins.is_some());
    let mut lines: Vec<String> =
        untested.map(|untested| format!("{}: {}", untested.place, untested.reason)).collect();

    let roles = Roles::of(&set);
    if roles
        .servers()
        .any(|server| !server.config.missing.is_empty() || server.config.outside.is_some())
    {
        let completed =
            complete(&set, &Surroundings { nodes: &[], classes: &[], has_disks: false });
        lines.extend(
            Roles::of(&completed.set)
                .servers()
                .filter_map(|server| invented_config(&roles, server)),
        );
    }
    for server in roles.servers() {
        let Some(workload) = set.get(&server.id.workload).and_then(Workload::of) else { continue };
        lines
            .extend(workload.object.obstacle().map(|(place, reason)| format!("{place}: {reason}")));

        let ignored = workload.object.ignored_fields().into_iter();
        let decisive = ignored.filter(|record| {
            record.effect == Effect::Decides && matches!(record.topic, Topic::Any | Topic::Start)
        });
        lines.extend(decisive.map(|record| record.text));

        let own_image =
            workload.object.str_at(&format!("{}/image", server.id.pointer)).unwrap_or_default();
        if stand_ins.is_some() && !Programs::is_configured(&subject.config.images, own_image) {
            lines
                .extend(of_later_settings(own_image, server).into_iter().map(|record| record.text));
        }

        for container in workload.containers().filter(|container| {
            container.pointer == server.id.pointer || roles.is_awaited(container)
        }) {
            let image = text(container.json, "/image");
            if let Some(Err(missing)) = stand_ins.map(|programs| programs.image(image)) {
                lines.push(format!(
                    "{}: {image}: {}",
                    workload.object.place_of(&container.pointer),
                    missing.reason
                ));
            }
        }
    }
    lines.sort();
    lines.dedup();
    without_secrets(subject, &set, lines).await
}

async fn without_secrets(subject: &Subject, set: &ManifestSet, lines: Vec<String>) -> Vec<String> {
    if lines.is_empty() {
        return lines;
    }

    let redactor = Redactor::default();
    subject.teach_secrets(&redactor);
    set.teach_secrets(&redactor);
    subject.applications().await.teach_secrets(&redactor);
    lines.iter().map(|line| redactor.text(line)).collect()
}
