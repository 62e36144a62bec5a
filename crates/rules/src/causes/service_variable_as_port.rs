//! Rule: a server takes its port from a variable such as `REDIS_PORT`, which Kubernetes sets to the
//! URL of a Service.

use crate::{CauseRule, ManifestFacts, context::SymptomContext, explanation::Explanation};
use redis_conformance_manifest::{
    Container, Edit, FactSource,
    roles::{ScriptCommand, ServicePort},
};
use redis_conformance_observation::wordings::Logged;
use redis_conformance_verdicts::finding::Finding;

pub(super) const RULE: CauseRule = CauseRule {
    id: "service-variable-as-port",
    title: "A variable that Kubernetes sets for a Service is used as a port",
    explanation: "For a Service `redis`, Kubernetes sets `REDIS_PORT=tcp://10.0.0.1:6379` in \
                  every pod of its namespace. A script that expects a number there gives Redis \
                  that address, and Redis exits.",
    fix: "Set `enableServiceLinks: false` in the pod, or set the variable in the container.",
    confirm,
    check,
    // A change to healthy manifests that triggers the rule, and a similar one that does not.
    bad_and_good_example: Some([
        "container: {args: [sh, -c, 'exec redis-server --port ${REDIS_PORT:-6379}']}",
        "container: {args: [sh, -c, 'exec redis-server --port ${REDIS_PORT:-6379}']}\npod: \
         {enableServiceLinks: false}",
    ]),
    repair: Some(repair),
    ..CauseRule::FALLBACK
};

/// Explains a server that refused a config line with a `tcp://` URL.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    let crash =
        super::container_does_not_start::explain_logged_crash(context, Logged::RefusedLine)?;
    if !crash.why.contains("tcp://") {
        return None;
    }

    let why = "the server does not start: in place of a port it gets the address that Kubernetes \
               puts into a Service's variable";
    Some(Explanation { why: why.into(), evidence: vec![crash.why], ..crash })
}

/// Warns if `port` is a variable that Kubernetes sets for a Service of Redis.
fn check(facts: &ManifestFacts<'_>) -> Option<Explanation> {
    let server = &facts.redis.server;
    let port = server.config.setting("port")?;
    let has_service_links =
        facts.field_value("enableServiceLinks").is_none_or(|links| links != false);
    if !has_service_links {
        return None;
    }

    let container = facts.container(server)?;
    let variable = port.values.first()?.strip_prefix('$')?.trim_matches(['{', '}']);
    let is_set_by_kubernetes = server
        .services
        .iter()
        .any(|service| !service.headless && port_variable(service) == variable);
    if !is_set_by_kubernetes
        || facts.may_run(server, |command| unsets(command, variable))
        || may_override(&container, variable)
    {
        return None;
    }

    let why = format!(
        "Redis would refuse to start: Kubernetes sets {variable} to an address such as \
         tcp://10.0.0.1:6379"
    );
    Some(facts.blame_redis(why).at(port.place.clone()).mark_as_failure(FactSource::Written))
}

/// Returns the name of the variable in which Kubernetes puts the Service's URL.
fn port_variable(service: &ServicePort) -> String {
    format!("{}_PORT", service.key.name.to_uppercase().replace('-', "_"))
}

fn unsets(command: &ScriptCommand, variable: &str) -> bool {
    command.program() == "unset" && command.has_argument(variable)
}

/// Whether the container may set the variable itself, in `envFrom` or `env`.
fn may_override(container: &Container<'_>, variable: &str) -> bool {
    container.items("envFrom").next().is_some()
        || container.items("env").any(|(_, entry)| entry["name"] == variable)
}

/// Sets `enableServiceLinks: false` in the workload that the finding is about.
fn repair(facts: &ManifestFacts<'_>, finding: &Finding) -> Option<Vec<Edit>> {
    let any_container = "";
    let workload = facts.workload(facts.server(&finding.subject, any_container))?;
    let pointer = format!("{}/enableServiceLinks", workload.pod_spec());
    Some(vec![Edit::set(workload.object, &pointer, false)])
}
