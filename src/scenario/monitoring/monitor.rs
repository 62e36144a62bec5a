//! How Prometheus comes to an exporter: by which ServiceMonitor, and under which labels.

use super::Labels;
use crate::manifest::{
    ManifestSet, Object, Place, Workload,
    json::{labels, list, text},
    roles::{Exporter, ServicePort},
    selector,
};
use serde_json::Value;

/// The Service's port by which a ServiceMonitor leads Prometheus to the exporter.
///
/// # Errors
/// Why none does, and where that stands.
pub fn monitored<'role>(
    set: &ManifestSet,
    exporter: &'role Exporter,
) -> Result<&'role ServicePort, (Place, String)> {
    let (port, monitor, endpoint) = scrape(set, exporter)?;
    let container = set
        .get(&exporter.id.workload)
        .and_then(|workload| workload.at(&exporter.id.pointer))
        .map(Value::to_string);
    let is_configured = |option: &str| {
        container
            .as_ref()
            .is_some_and(|container| container.to_lowercase().replace('_', "-").contains(option))
    };
    for (field, default, option) in
        [("path", "/metrics", "telemetry-path"), ("scheme", "http", "tls-server-cert-file")]
    {
        if let Some(value) = endpoint[field]
            .as_str()
            .filter(|value| ![default, "/scrape"].contains(value) && !is_configured(option))
        {
            let pointer = monitor
                .items_at("/spec/endpoints")
                .find(|(_, other)| *other == endpoint)
                .unwrap_or_default()
                .0;
            let text = format!(
                "{} scrapes with {field} {value}, and the exporter serves {default}",
                monitor.key()
            );
            return Err((monitor.place_of(&format!("{pointer}/{field}")), text));
        }
    }
    Ok(port)
}

/// Whether there is a PodMonitor or a ServiceMonitor that is not for the exporter.
pub(crate) fn scrapes_more_than(set: &ManifestSet, exporter: &Exporter) -> bool {
    let services = || exporter.services.iter().filter_map(|port| set.get(&port.key));
    let is_for_exporter = |monitor: &Object| services().any(|service| selects(monitor, service));
    let workload = set.get(&exporter.id.workload).and_then(Workload::of);
    let selects_its_pods = |monitor: &Object| {
        monitor
            .at("/spec/selector")
            .zip(workload.as_ref())
            .is_some_and(|(wanted, workload)| selector::matches(wanted, workload.labels()))
    };
    !set.of_kind("PodMonitor").all(selects_its_pods)
        || !set.of_kind("ServiceMonitor").all(is_for_exporter)
}

/// Whether a PodMonitor or a ServiceMonitor selects something of the manifests that is not the
/// exporter.
pub(crate) fn selects_more_than(set: &ManifestSet, exporter: &Exporter) -> bool {
    let own = set.get(&exporter.id.workload).and_then(Workload::of);
    let is_own = |service: &Object| {
        own.as_ref()
            .is_some_and(|own| selector::selects(&service.json["spec"]["selector"], own.labels()))
    };
    let mut services = set.of_kind("Service").filter(|service| !is_own(service));
    let mut workloads =
        set.workloads().filter(|workload| workload.object.key() != exporter.id.workload);
    let of_pods = || set.of_kind("PodMonitor").filter_map(|monitor| monitor.at("/spec/selector"));
    services.any(|service| set.of_kind("ServiceMonitor").any(|monitor| selects(monitor, service)))
        || workloads
            .any(|workload| of_pods().any(|wanted| selector::matches(wanted, workload.labels())))
}

/// The same, with the ServiceMonitor and its endpoint.
fn scrape<'set, 'role>(
    set: &'set ManifestSet,
    exporter: &'role Exporter,
) -> Result<(&'role ServicePort, &'set Object, &'set Value), (Place, String)> {
    let container = set.get(&exporter.id.workload).map_or(&[][..], |workload| {
        list(&workload.json, &format!("{}/ports", exporter.id.pointer))
    });
    let is_target = |port: &Value| {
        *port == exporter.port || container.iter().any(|own| own.get("name") == Some(port))
    };
    let mut missed = None;
    for monitor in set.of_kind("ServiceMonitor") {
        let selected = exporter
            .services
            .iter()
            .filter(|port| set.get(&port.key).is_some_and(|service| selects(monitor, service)));
        for port in selected {
            let name = name(set, port);
            let endpoints: Vec<&str> = list(&monitor.json, "/spec/endpoints")
                .iter()
                .filter_map(|endpoint| endpoint["port"].as_str())
                .collect();
            let leads_there = |endpoint: &&Value| {
                endpoint
                    .get("port")
                    .map_or_else(|| is_target(&endpoint["targetPort"]), |port| port == name)
            };
            if let Some(endpoint) = list(&monitor.json, "/spec/endpoints").iter().find(leads_there)
            {
                return Ok((port, monitor, endpoint));
            }
            let words = format!(
                "{} asks for port {}, and {} calls it {name:?}",
                monitor.key(),
                endpoints.join(", "),
                port.key
            );
            missed = Some((monitor.place_of("/spec/endpoints/0/port"), words));
        }
    }
    let selector =
        set.of_kind("ServiceMonitor").next().map(|monitor| monitor.place_of("/spec/selector"));
    let text =
        format!("no ServiceMonitor selects a Service that leads to container {}", exporter.id.name);
    Err(missed.unwrap_or_else(|| (selector.unwrap_or_else(|| exporter.id.place.clone()), text)))
}

fn selects(monitor: &Object, service: &Object) -> bool {
    let spaces = monitor.json["spec"]["namespaceSelector"].clone();
    let near = match list(&spaces, "/matchNames") {
        [] => service.namespace() == monitor.namespace(),
        names => names.iter().any(|name| name == service.namespace()),
    };
    (near || spaces["any"] == true)
        && monitor
            .at("/spec/selector")
            .is_some_and(|wanted| selector::matches(wanted, labels(&service.json)))
}

fn name<'set>(set: &'set ManifestSet, port: &ServicePort) -> &'set str {
    let entry = set.get(&port.key).and_then(|service| service.at(&port.pointer));
    entry.and_then(|entry| entry["name"].as_str()).unwrap_or_default()
}

/// What Prometheus adds to whatever the exporter of this pod shows.
#[must_use]
pub fn target(set: &ManifestSet, exporter: &Exporter, pod: &str) -> Labels {
    let port = monitored(set, exporter).ok().or(exporter.services.first());
    let (service, endpoint) =
        port.map_or(("", ""), |port| (port.key.name.as_str(), name(set, port)));
    let labels = [
        ("namespace", exporter.id.workload.namespace.as_str()),
        ("pod", pod),
        ("container", &exporter.id.name),
        ("service", service),
        ("job", service),
        ("endpoint", endpoint),
        // The address is known on a cluster alone; one for each pod is all that queries need.
        ("instance", pod),
    ];
    let configured = configured_labels(set, exporter).into_iter();
    labels
        .into_iter()
        .chain(configured)
        .filter(|(_, value)| !value.is_empty())
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect()
}

/// The labels that the ServiceMonitor sets by `jobLabel`, `targetLabels` and relabelings to a
/// constant.
fn configured_labels<'set>(
    set: &'set ManifestSet,
    exporter: &Exporter,
) -> Vec<(&'set str, &'set str)> {
    let Ok((port, monitor, endpoint)) = scrape(set, exporter) else { return Vec::new() };
    let of_service = |name: &str| labels(&set.get(&port.key)?.json).get(name)?.as_str();
    let job = of_service(text(&monitor.json, "/spec/jobLabel")).map(|value| ("job", value));
    let copied = list(&monitor.json, "/spec/targetLabels")
        .iter()
        .filter_map(|name| Some((name.as_str()?, of_service(name.as_str()?)?)));
    let constant =
        list(endpoint, "/relabelings").iter().filter(|rule| rule["sourceLabels"].is_null());
    job.into_iter()
        .chain(copied)
        .chain(
            constant
                .filter_map(|rule| rule["targetLabel"].as_str().zip(rule["replacement"].as_str())),
        )
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manifest::Roles;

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
