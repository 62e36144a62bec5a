//! Works out how Prometheus scrapes an exporter: through which ServiceMonitor, and with which
//! target labels.
//!
//! A ServiceMonitor selects Services by their labels. One of its endpoints must name the Service
//! port that leads to the exporter's container. The exporter is the `redis_exporter` in the
//! manifests. All of this is read from the manifests; no Prometheus runs.

use super::Labels;
use redis_conformance_manifest::{
    ManifestSet, Object, Place, Workload,
    json::{labels, list, text},
    roles::{Exporter, ServicePort},
    selector,
};
use serde_json::Value;

/// A field of a ServiceMonitor's endpoint that must agree with the exporter's configuration.
struct EndpointSetting {
    field: &'static str,
    /// The value that the exporter serves by default.
    default: &'static str,
    /// The exporter's option that changes this default.
    exporter_option: &'static str,
}

const ENDPOINT_SETTINGS: [EndpointSetting; 2] = [
    EndpointSetting { field: "path", default: "/metrics", exporter_option: "telemetry-path" },
    EndpointSetting { field: "scheme", default: "http", exporter_option: "tls-server-cert-file" },
];

/// The route from a ServiceMonitor to an exporter. `'set` borrows from the manifests, and `'role`
/// from the `Exporter`.
struct ScrapeRoute<'set, 'role> {
    monitor: &'set Object,
    /// The entry of the monitor's `endpoints` that leads to the exporter.
    endpoint: &'set Value,
    port: &'role ServicePort,
}

/// Returns the Service port through which a ServiceMonitor scrapes the exporter.
///
/// # Errors
/// The location and the reason, if no ServiceMonitor can scrape the exporter.
pub fn monitored<'role>(
    set: &ManifestSet,
    exporter: &'role Exporter,
) -> Result<&'role ServicePort, (Place, String)> {
    let ScrapeRoute { monitor, endpoint, port } = find_route(set, exporter)?;

    for EndpointSetting { field, default, exporter_option } in ENDPOINT_SETTINGS {
        let Some(value) = endpoint[field].as_str() else { continue };
        // Besides `/metrics`, the exporter always serves `/scrape`, for a Redis that the request
        // names. Any other value needs the exporter's option, whose value is not compared.
        let is_served_by_default = value == default || value == "/scrape";
        if is_served_by_default || has_option(set, exporter, exporter_option) {
            continue;
        }

        let (pointer, _) = monitor
            .items_at("/spec/endpoints")
            .find(|(_, other)| *other == endpoint)
            .unwrap_or_default();
        let message = format!(
            "{} scrapes with {field} {value}, and the exporter serves {default}",
            monitor.key()
        );
        return Err((monitor.place_of(&format!("{pointer}/{field}")), message));
    }
    Ok(port)
}

/// Whether the exporter's container mentions an option, as a flag or as an environment variable.
fn has_option(set: &ManifestSet, exporter: &Exporter, option: &str) -> bool {
    let Some(workload) = set.get(&exporter.id.workload) else { return false };
    let Some(container) = workload.at(&exporter.id.pointer) else { return false };
    // This finds `--web.telemetry-path` as well as `REDIS_EXPORTER_WEB_TELEMETRY_PATH`.
    container.to_string().to_lowercase().replace('_', "-").contains(option)
}

/// Whether there is a PodMonitor or a ServiceMonitor that does not select the exporter.
pub fn has_monitor_without_exporter(set: &ManifestSet, exporter: &Exporter) -> bool {
    let workload = set.get(&exporter.id.workload).and_then(Workload::of);
    for monitor in set.of_kind("PodMonitor") {
        if !workload.is_some_and(|workload| selects_pods(monitor, workload)) {
            return true;
        }
    }

    for monitor in set.of_kind("ServiceMonitor") {
        if !exporter.services.iter().any(|port| selects_service_of(set, monitor, port)) {
            return true;
        }
    }
    false
}

/// Whether a PodMonitor or a ServiceMonitor selects a workload or a Service in the manifests that
/// is not the exporter's.
pub fn monitors_other_targets(set: &ManifestSet, exporter: &Exporter) -> bool {
    let exporter_workload = set.get(&exporter.id.workload).and_then(Workload::of);
    for service in set.of_kind("Service") {
        let pod_selector = &service.json["spec"]["selector"];
        let leads_to_exporter = exporter_workload
            .is_some_and(|workload| selector::selects(pod_selector, workload.labels()));
        if leads_to_exporter {
            continue;
        }
        if set.of_kind("ServiceMonitor").any(|monitor| selects_service(monitor, service)) {
            return true;
        }
    }

    set.workloads()
        .filter(|workload| workload.object.key() != exporter.id.workload)
        .any(|workload| set.of_kind("PodMonitor").any(|monitor| selects_pods(monitor, workload)))
}

/// Finds the first endpoint of a ServiceMonitor that leads to the exporter.
///
/// # Errors
/// The location and the reason, if there is none.
fn find_route<'set, 'role>(
    set: &'set ManifestSet,
    exporter: &'role Exporter,
) -> Result<ScrapeRoute<'set, 'role>, (Place, String)> {
    // A monitor may select the right Service and name the wrong port. That is the error to report,
    // unless a later monitor fits.
    let mut wrong_port = None;
    for monitor in set.of_kind("ServiceMonitor") {
        for port in &exporter.services {
            if !selects_service_of(set, monitor, port) {
                continue;
            }

            let endpoints = list(&monitor.json, "/spec/endpoints");
            match endpoints.iter().find(|endpoint| scrapes_port(set, endpoint, exporter, port)) {
                Some(endpoint) => return Ok(ScrapeRoute { monitor, endpoint, port }),
                None => wrong_port = Some(wrong_port_error(set, monitor, port)),
            }
        }
    }
    Err(wrong_port.unwrap_or_else(|| not_selected_error(set, exporter)))
}

/// Whether an endpoint names this Service port. Without `port`, its `targetPort` must be the number
/// of the exporter's port, or the name of a port of its container.
fn scrapes_port(
    set: &ManifestSet,
    endpoint: &Value,
    exporter: &Exporter,
    port: &ServicePort,
) -> bool {
    if let Some(name) = endpoint.get("port") {
        return name == port_name(set, port);
    }

    let target_port = &endpoint["targetPort"];
    if *target_port == exporter.port {
        return true;
    }
    let Some(workload) = set.get(&exporter.id.workload) else { return false };
    let container_ports = list(&workload.json, &format!("{}/ports", exporter.id.pointer));
    container_ports.iter().any(|container_port| container_port.get("name") == Some(target_port))
}

fn wrong_port_error(set: &ManifestSet, monitor: &Object, port: &ServicePort) -> (Place, String) {
    let name = port_name(set, port);
    let scraped_names: Vec<&str> = list(&monitor.json, "/spec/endpoints")
        .iter()
        .filter_map(|endpoint| endpoint["port"].as_str())
        .collect();
    let message = format!(
        "{} asks for port {}, and {} calls it {name:?}",
        monitor.key(),
        scraped_names.join(", "),
        port.key
    );
    (monitor.place_of("/spec/endpoints/0/port"), message)
}

fn not_selected_error(set: &ManifestSet, exporter: &Exporter) -> (Place, String) {
    let place = match set.of_kind("ServiceMonitor").next() {
        Some(monitor) => monitor.place_of("/spec/selector"),
        None => exporter.id.place.clone(),
    };
    let message =
        format!("no ServiceMonitor selects a Service that leads to container {}", exporter.id.name);
    (place, message)
}

/// Whether a PodMonitor selects the pods of a workload.
fn selects_pods(monitor: &Object, workload: Workload<'_>) -> bool {
    monitor.at("/spec/selector").is_some_and(|wanted| selector::matches(wanted, workload.labels()))
}

/// Whether a ServiceMonitor selects the Service that has this port.
fn selects_service_of(set: &ManifestSet, monitor: &Object, port: &ServicePort) -> bool {
    set.get(&port.key).is_some_and(|service| selects_service(monitor, service))
}

/// Whether a ServiceMonitor selects a Service, by its namespace and its labels.
fn selects_service(monitor: &Object, service: &Object) -> bool {
    let namespace_selector = &monitor.json["spec"]["namespaceSelector"];
    let namespace_matches = match list(namespace_selector, "/matchNames") {
        [] => service.namespace() == monitor.namespace(),
        names => names.iter().any(|name| name == service.namespace()),
    };
    let labels_match = monitor
        .at("/spec/selector")
        .is_some_and(|wanted| selector::matches(wanted, labels(&service.json)));

    (namespace_matches || namespace_selector["any"] == true) && labels_match
}

/// Returns the name of a Service's port; empty if it has none.
fn port_name<'set>(set: &'set ManifestSet, port: &ServicePort) -> &'set str {
    let entry = set.get(&port.key).and_then(|service| service.at(&port.pointer));
    entry.and_then(|entry| entry["name"].as_str()).unwrap_or_default()
}

/// Returns the target labels that Prometheus adds to every series of this pod's exporter.
#[must_use]
pub fn target(set: &ManifestSet, exporter: &Exporter, pod: &str) -> Labels {
    // Without a working ServiceMonitor, assume that the exporter's first Service is scraped.
    let port = monitored(set, exporter).ok().or(exporter.services.first());
    let service = port.map_or("", |port| port.key.name.as_str());
    let endpoint = port.map_or("", |port| port_name(set, port));

    let default_labels = [
        ("namespace", exporter.id.workload.namespace.as_str()),
        ("pod", pod),
        ("container", &exporter.id.name),
        ("service", service),
        ("job", service),
        ("endpoint", endpoint),
        // The address is known only on a cluster. Queries just need a distinct value for each pod.
        ("instance", pod),
    ];
    // The configured labels come last, so that they replace default labels of the same name.
    default_labels
        .into_iter()
        .chain(configured_labels(set, exporter))
        .filter(|(_, value)| !value.is_empty())
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect()
}

/// Returns the labels that the ServiceMonitor sets by `jobLabel`, `targetLabels` and relabelings to
/// a constant.
fn configured_labels<'set>(
    set: &'set ManifestSet,
    exporter: &Exporter,
) -> Vec<(&'set str, &'set str)> {
    let Ok(ScrapeRoute { monitor, endpoint, port }) = find_route(set, exporter) else {
        return Vec::new();
    };

    let mut configured = Vec::new();
    if let Some(job) = service_label(set, port, text(&monitor.json, "/spec/jobLabel")) {
        configured.push(("job", job));
    }

    for name in list(&monitor.json, "/spec/targetLabels").iter().filter_map(Value::as_str) {
        if let Some(value) = service_label(set, port, name) {
            configured.push((name, value));
        }
    }

    for relabeling in list(endpoint, "/relabelings") {
        // Without `sourceLabels`, the replacement is a constant, such as `cluster: production`.
        if relabeling["sourceLabels"].is_null()
            && let Some(name) = relabeling["targetLabel"].as_str()
            && let Some(value) = relabeling["replacement"].as_str()
        {
            configured.push((name, value));
        }
    }
    configured
}

/// Returns a label of the Service that has this port.
fn service_label<'set>(
    set: &'set ManifestSet,
    port: &ServicePort,
    name: &str,
) -> Option<&'set str> {
    let service = set.get(&port.key)?;
    labels(&service.json).get(name)?.as_str()
}

#[cfg(test)]
mod tests {
    use super::*;
    use redis_conformance_manifest::Roles;

    const SET: &str = "apiVersion: v1
kind: Pod
metadata: { name: redis, namespace: a, labels: { app: redis } }
spec: { containers: [{ name: exporter, image: oliver006/redis_exporter }] }
---
apiVersion: v1
kind: Service
metadata: { name: figures, namespace: a, labels: { app: redis } }
spec: { selector: { app: redis }, ports: [{ name: metrics, port: 9121 }] }
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata: { name: redis, namespace: a }
spec: { selector: { matchLabels: { app: redis } }, endpoints: [{ port: metrics }] }
";

    fn way(text: &str) -> Result<Labels, String> {
        let set = ManifestSet::parse(text, "a.yaml").expect("manifests");
        let exporter = Roles::of(&set).exporters.remove(0);
        monitored(&set, &exporter)
            .map(|_| target(&set, &exporter, "redis"))
            .map_err(|(_, words)| words)
    }

    #[test]
    fn a_monitor_leads_to_the_exporter_under_labels_of_its_own() {
        let labels = way(SET).expect("it leads there");
        assert_eq!(
            (labels["namespace"].as_str(), labels["job"].as_str(), labels["endpoint"].as_str()),
            ("a", "figures", "metrics")
        );
    }

    #[rstest::rstest]
    #[case("{ port: metrics }", "{ port: http }", "asks for port http")]
    #[case("{ port: metrics }", "{ port: metrics, path: /stats }", "scrapes with path /stats")]
    #[case(
        "matchLabels: { app: redis }",
        "matchLabels: { app: valkey }",
        "no ServiceMonitor selects"
    )]
    #[case(
        "name: redis, namespace: a }",
        "name: redis, namespace: b }",
        "no ServiceMonitor selects"
    )]
    #[case("kind: ServiceMonitor", "kind: PodMonitor", "no ServiceMonitor selects")]
    fn a_monitor_that_leads_elsewhere_is_reported(
        #[case] from: &str,
        #[case] to: &str,
        #[case] expected: &str,
    ) {
        let words = way(&SET.replace(from, to)).expect_err("it leads elsewhere");
        assert!(words.contains(expected), "{words}");
    }

    #[rstest::rstest]
    #[case("jobLabel: app, endpoints: [{ port: metrics }]", "redis")]
    #[case(
        "endpoints: [{ targetPort: 9121, relabelings: [{ targetLabel: job, replacement: cache }] \
         }]",
        "cache"
    )]
    fn a_monitor_may_name_the_job(#[case] spec: &str, #[case] job: &str) {
        assert_eq!(
            way(&SET.replace("endpoints: [{ port: metrics }]", spec)).expect("it leads there")["job"],
            job
        );
    }
}
