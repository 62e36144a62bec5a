//! Steps that check the monitoring in the manifests: exporters, ServiceMonitors, alerts and
//! dashboards.
//!
//! No Prometheus server runs. The steps scrape the exporters themselves, and test the alert rules
//! with `promtool` on simulated metrics. The steps that state their own metrics are in
//! `stated_metrics.rs`.
//!
//! The "cache client" is an application of one of the [`BuiltIns`] that publishes metrics of its
//! own, such as its hit rate.

use crate::steps::{
    Failure, Premise, StepResult, World,
    alert_simulation::{
        EVALUATION_INTERVAL, check_an_alert_fires, check_no_alert_fires, combine_mistakes,
        has_fired, has_metric, prometheus_rules, simulate, unknown_labels_assumption,
        unsimulated_metric_reason, with_unique_names,
    },
    stage::{ScenarioStage, obstacles::missing_image},
};
use cucumber::then;
use redis_conformance_base::{
    assumption::{Assumption, AssumptionKind, VerdictEffect},
    text,
    wait::{Look, Until},
};
use redis_conformance_manifest::{
    ManifestSet, Place, Roles,
    roles::{Exporter, Server},
};
use redis_conformance_monitoring::{
    AlertExpectation, AlertSimulation, Dashboard, Labels, Measure, Promtool, Rule, Sample,
    Selector, SimulatedFailure, fix_for_early_alert, has_monitor_without_exporter, monitored,
    monitors_other_targets, target as labels_of_pod, wrong_labels,
};
use redis_conformance_plan::{built_in::BuiltIns, spec::declare};
use redis_conformance_survival::run::peers;
use redis_conformance_traffic::{Client, HttpRequest};
use serde_json::Value;
use std::time::Duration;

/// Metrics that come from Prometheus itself, from kubelets or from the monitoring of the cluster.
/// An entry that ends with `_` is a prefix.
const PLATFORM_METRICS: [&str; 7] =
    ["up", "ALERTS", "scrape_", "kube_", "kubelet_", "container_", "node_"];

const NO_DASHBOARD: &str = "no ConfigMap holds a Grafana dashboard, and the repository has no \
                            grafana/redis-cache-dashboard.json";

impl ScenarioStage {
    /// Returns the exporters of the Redis under test: first those in its pods, then those in
    /// workloads of their own. Fails if there is none.
    pub fn exporters(&self) -> StepResult<Vec<Exporter>> {
        let set = self.set()?;
        let roles = self.roles()?;
        let redis = self.redis()?;
        // These are the Redis under test, and the replicas and Sentinels that may belong to it.
        let own_servers: Vec<&Server> =
            peers(&roles, &redis.role).into_iter().map(|(server, _is_sentinel)| server).collect();

        let mut exporters: Vec<Exporter> = Vec::new();
        for exporter in &roles.exporters {
            let workload = &exporter.id.workload;
            let is_sidecar = roles.servers().any(|server| server.id.workload == *workload);
            let watches_tested_redis = if is_sidecar {
                *workload == redis.workload
            } else {
                // An exporter in a workload of its own counts unless it names another Redis, or the
                // scenario does not run that workload.
                !watches_another_redis(&set, &roles, &own_servers, exporter)
                    && self.is_applied(workload)
            };
            if watches_tested_redis {
                exporters.push(exporter.clone());
            }
        }
        if exporters.is_empty() {
            return Err(Failure::absent("no exporter of metrics runs beside Redis"));
        }

        // `false` sorts first, so the sidecars move to the front.
        exporters.sort_by_key(|exporter| exporter.id.workload != redis.workload);
        Ok(exporters)
    }
}

/// Whether the command, arguments or variables of an exporter name the Service of some Redis or
/// Sentinel, but of none of `own_servers`.
fn watches_another_redis(
    set: &ManifestSet,
    roles: &Roles,
    own_servers: &[&Server],
    exporter: &Exporter,
) -> bool {
    let id = &exporter.id;
    let container = set.get(&id.workload).and_then(|workload| workload.at(&id.pointer));
    let settings = container
        .map_or_default(|json| format!("{} {} {}", json["command"], json["args"], json["env"]));
    // The scheme of a URL must not count as a Service that is named `redis`.
    let settings = settings.replace("redis://", "");
    let words: Vec<&str> = settings
        .split(|letter: char| !letter.is_alphanumeric() && !"-_".contains(letter))
        .collect();

    let names_own_server = own_servers.iter().any(|server| names_service_of(&words, server));
    !names_own_server && roles.servers().any(|server| names_service_of(&words, server))
}

fn names_service_of(words: &[&str], server: &Server) -> bool {
    server.services.iter().any(|service| words.contains(&service.key.name.as_str()))
}

/// Returns the labels that Prometheus would give the metrics of each Redis pod in the manifests.
fn target_labels(stage: &ScenarioStage) -> StepResult<Vec<Labels>> {
    let set = stage.set()?;
    let exporters = stage.exporters()?;
    let workload = stage.redis_object()?;
    let exporter = &exporters[0];
    let replicas = workload.json["spec"]["replicas"].as_u64().unwrap_or(1);

    let has_own_pod = exporter.id.workload != workload.key();
    if has_own_pod && (replicas > 1 || stage.roles()?.redis.len() > 1) {
        let reason = "the exporter runs in a pod of its own, so the run cannot tell which of \
                      several Redis it reports";
        return Err(Failure::skipped(format!(
            "{reason}; state its metrics with: When the metric \"NAME\" is 600"
        )));
    }

    let pod_names = (0..replicas).map(|ordinal| format!("{}-{ordinal}", workload.name()));
    Ok(pod_names.map(|pod_name| labels_of_pod(&set, exporter, &pod_name)).collect())
}

/// Returns the dashboards in ConfigMaps, or else the one in the dashboard file that is nearest to
/// the system's manifests.
fn dashboards(stage: &ScenarioStage) -> StepResult<Vec<Dashboard>> {
    let deployed = Dashboard::all(stage.set()?.as_ref());
    if !deployed.is_empty() {
        return Ok(deployed);
    }

    let file = Dashboard::file_near(&stage.case.subject.system.tree)
        .ok_or_else(|| Failure::absent(NO_DASHBOARD))?;
    let text = text::read(&file)
        .map_err(|error| Failure::broken(format!("cannot read {}: {error}", file.display())))?;

    let place = Place::of_file(&file);
    let json = serde_json::from_str(&text)
        .map_err(|error| unimportable_dashboard(&place, &error.to_string()))?;
    let dashboard = Dashboard::from_json(&json, place.clone())
        .ok_or_else(|| unimportable_dashboard(&place, "it has no panels"))?;
    Ok(vec![dashboard])
}

fn unimportable_dashboard(place: &Place, reason: &str) -> Failure {
    Failure::violated_at(place.clone(), format!("Grafana cannot import the dashboard: {reason}"))
        .titled("Grafana cannot import the dashboard")
}

fn invalid_dashboard_query(dashboard: &Dashboard, error: &str) -> Failure {
    Failure::violated_at(dashboard.place.clone(), error)
        .titled("the dashboard has a query that is not valid")
}

/// Scrapes each exporter in each of its pods, and returns one list of samples for each scrape.
pub async fn scrape_exporters(world: &mut World) -> StepResult<Vec<Vec<Sample>>> {
    let set = world.stage.set()?;
    let exporters = world.stage.exporters()?;
    for Exporter { id, .. } in &exporters {
        if let Some(container) = world.stage.applied()?.left_out(&id.workload, &id.name) {
            return Err(missing_image(container, "redis_exporter"));
        }
    }

    let client = world.get_or_start_client().await?;
    let redis_workload = world.stage.redis()?.workload;
    let mut scrapes = Vec::new();
    for exporter in &exporters {
        let is_sidecar = exporter.id.workload == redis_workload;
        let pods = if is_sidecar {
            // Only this workload is scraped. The report must say so if Redis runs in others too.
            world.record_other_workloads_unchecked()?;
            world.stage.redis_pods().await?
        } else {
            let accept_any_pod = |_pod: &Value| Ok(true);
            world.stage.await_ready_pods(&exporter.id.workload, accept_any_pod).await?
        };
        if pods.is_empty() {
            return Err(Failure::violated("there is no pod of Redis"));
        }

        for pod in &pods {
            let name = pod["metadata"]["name"].as_str().unwrap_or_default();
            let samples = scrape_pod(&world.stage, &client, pod, exporter.port).await?;
            // One exporter can serve many servers, through `/scrape?target=…`. Its `/metrics` then
            // has no `redis_up`, and no other metric of Redis to check.
            if !is_sidecar && find_sample(&samples, "redis_up").is_none() {
                return Err(Failure::skipped(format!(
                    "the exporter of {name} has no Redis of its own: each scrape must name its \
                     target"
                )));
            }

            // Add the target labels to each sample, as Prometheus does.
            let labels = labels_of_pod(&set, exporter, name);
            scrapes.push(samples.into_iter().map(|sample| sample.at(&labels)).collect());
        }
    }
    Ok(scrapes)
}

/// Reads the metrics that a pod serves at this port, and saves them as evidence.
async fn scrape_pod(
    stage: &ScenarioStage,
    client: &Client,
    pod: &Value,
    port: u16,
) -> StepResult<Vec<Sample>> {
    let name = pod["metadata"]["name"].as_str().unwrap_or_default();
    let address = pod["status"]["podIP"].as_str().unwrap_or_default();
    let request =
        HttpRequest { url: format!("http://{address}:{port}/metrics"), ..HttpRequest::default() };

    // An exporter without a probe of its own may begin to listen only after its pod is ready.
    // `met` polls until `poll_metrics` returns `Look::Ready`.
    let text = Until::within(stage.default_timeout())
        .met(format!("the exporter of {name} to answer"), || poll_metrics(client, &request))
        .await?;
    stage.evidence().file(&format!("{name}.metrics"), text.clone());

    // Prometheus adds `up` to each scrape.
    Sample::all(&format!("up 1\n{text}")).map_err(|line| {
        let message =
            format!("the exporter of {name} answers with a line that is no metric: {line}");
        Failure::violated(message).titled(&format!("the exporter of {name} serves invalid metrics"))
    })
}

async fn poll_metrics(client: &Client, request: &HttpRequest) -> StepResult<Look<String>> {
    Ok(match client.http(request).await? {
        Ok(answer) if answer.status == 200 => {
            Look::Ready(String::from_utf8_lossy(&answer.body).into_owned())
        }
        Ok(answer) => Look::NotYet(format!("status {}", answer.status)),
        Err(reason) => Look::NotYet(reason),
    })
}

fn find_sample<'s>(samples: &'s [Sample], name: &str) -> Option<&'s Sample> {
    samples.iter().find(|sample| sample.name() == name)
}

/// Reads the metrics of every exporter, in the pods of Redis or in its own. Each must report
/// `redis_up 1`.
#[then("each exporter says that its Redis is up")]
async fn each_redis_is_up(world: &mut World) -> StepResult {
    let exporters = world.stage.exporters()?;

    let mut failures = Vec::new();
    for samples in scrape_exporters(world).await? {
        let Some(up) = find_sample(&samples, "redis_up") else {
            return Err(Failure::violated("an exporter does not say whether its Redis is up"));
        };
        if up.value < 1.0 {
            let mut failure = redis_is_down(up, &samples, &exporters);
            // If an earlier step has injected a fault, such as killing Redis, then Redis may really
            // be down. Advice about the exporter's settings would then mislead.
            if world.fault_timeline.last_fault_or_healing().is_none() {
                failure = failure.fixed_by(
                    "Give the exporter the address, TLS options and login of Redis. \
                     `REDIS_PASSWORD` holds the password itself.",
                );
            }
            failures.push(failure);
        }
        if let Some(build) = find_sample(&samples, "redis_exporter_build_info") {
            world.stage.note(format!("exporter {}", build.label("version")));
        }
    }
    Failure::all(failures)
}

/// Returns the violation for a scrape whose `redis_up` sample, `up`, shows that Redis is down.
fn redis_is_down(up: &Sample, samples: &[Sample], exporters: &[Exporter]) -> Failure {
    let error = find_sample(samples, "redis_exporter_last_scrape_error")
        .map_or("", |sample| sample.label("err"));
    let message =
        format!("the exporter of {} shows redis_up {}: {error}", up.label("pod"), up.value);
    let exporter = exporters
        .iter()
        .find(|exporter| exporter.id.name == up.label("container"))
        .or(exporters.first());

    Failure::violated(message)
        .titled("an exporter cannot reach its Redis")
        .pointing_to(exporter.map(|exporter| exporter.id.place.clone()))
}

declare!(a_monitor_leads_to_each: ReadsMonitoring);
/// Checks that a ServiceMonitor in the manifests selects every exporter that runs beside Redis.
/// Fix: Let a `ServiceMonitor` select the exporter's Service, with that Service's name for the port
/// and the exporter's path and scheme.
#[then("a ServiceMonitor selects each exporter")]
async fn a_monitor_leads_to_each(world: &mut World) -> StepResult {
    let set = world.stage.set()?;
    let exporters = world.stage.exporters()?;

    let mut failures = Vec::new();
    for exporter in &exporters {
        if let Err((place, reason)) = monitored(&set, exporter) {
            let failure = Failure::violated_at(place, &reason)
                .titled("no ServiceMonitor scrapes the exporter")
                .titled(&reason);
            failures.push(failure);
        }
    }
    Failure::all(failures)?;
    world.record_other_workloads_unchecked()
}

/// A selector in the query of an alert, a recording rule or a dashboard panel.
struct MetricUse {
    /// The owner of the query, as a message names it: `alert RedisDown`, `panel "Memory"`.
    query_owner: String,
    place: Place,
    selector: Selector,
}

impl MetricUse {
    fn is_served_by(&self, samples: &[Sample]) -> bool {
        samples.iter().any(|sample| self.selector.finds(sample))
    }
}

declare!(the_series_of_alerts_exist: ReadsMonitoring);
/// Searches the exporters' output for each metric in the alert rules. An alert on metrics from
/// elsewhere counts as not asked.
#[then("every metric in the alerts comes from an exporter or from the cache client")]
async fn the_series_of_alerts_exist(world: &mut World) -> StepResult {
    let rules = prometheus_rules(&world.stage)?;
    // A recording rule creates a metric of its own name, which no exporter needs to serve.
    let recorded_metrics: Vec<&str> =
        rules.iter().filter(|rule| !rule.is_alert).map(|rule| rule.name.as_str()).collect();

    let mut uses = Vec::new();
    for rule in &rules {
        let kind = if rule.is_alert { "alert" } else { "rule" };
        for selector in &rule.selectors {
            if !recorded_metrics.contains(&selector.name()) {
                uses.push(MetricUse {
                    query_owner: format!("{kind} {}", rule.name),
                    place: rule.place.clone(),
                    selector: selector.clone(),
                });
            }
        }
    }
    check_metrics_are_served(world, &uses).await
}

declare!(the_series_of_the_dashboard_exist: ReadsMonitoring);
/// Searches the exporters' output for each metric in the Grafana dashboards. A panel on metrics
/// from elsewhere counts as not asked.
#[then("every metric in the dashboard comes from an exporter or from the cache client")]
async fn the_series_of_the_dashboard_exist(world: &mut World) -> StepResult {
    let mut uses = Vec::new();
    for dashboard in dashboards(&world.stage)? {
        let selectors =
            dashboard.selectors().map_err(|error| invalid_dashboard_query(&dashboard, &error))?;
        for (title, selector) in selectors {
            // Point at the title of the panel if it is found in the dashboard's file.
            let place = world
                .stage
                .place_in_config_maps(&format!("{title:?}"))
                .filter(|place| place.file == dashboard.place.file)
                .unwrap_or_else(|| dashboard.place.clone());
            uses.push(MetricUse { query_owner: format!("panel {title:?}"), place, selector });
        }
    }
    check_metrics_are_served(world, &uses).await
}

/// Whether the selector's metric has the prefix of a built-in system's cache client.
fn has_client_prefix(built_ins: BuiltIns, selector: &Selector) -> bool {
    built_ins.client_metrics().any(|client| selector.name().starts_with(client.prefix))
}

/// Whether a built-in system's cache client publishes a metric of exactly the selector's name.
fn is_published_by_client(built_ins: BuiltIns, selector: &Selector) -> bool {
    built_ins.client_metrics().any(|client| client.names().contains(&selector.name()))
}

fn is_platform_metric(name: &str) -> bool {
    PLATFORM_METRICS
        .iter()
        .any(|&entry| if entry.ends_with('_') { name.starts_with(entry) } else { name == entry })
}

/// Fails unless the exporters serve a series for each selector. Metrics of the cache client or of
/// the platform are exempt.
async fn check_metrics_are_served(world: &mut World, uses: &[MetricUse]) -> StepResult {
    let samples: Vec<Sample> = scrape_exporters(world).await?.into_iter().flatten().collect();
    if samples.iter().any(|sample| sample.name() == "redis_up" && sample.value < 1.0) {
        return Err(Failure::skipped(
            "an exporter does not reach its Redis, so its series are unknown",
        ));
    }

    let built_ins = world.stage.built_ins();
    let (from_elsewhere, from_exporters): (Vec<&MetricUse>, Vec<&MetricUse>) =
        uses.iter().partition(|MetricUse { selector, .. }| {
            has_client_prefix(built_ins, selector) || is_platform_metric(selector.name())
        });
    if from_exporters.is_empty() {
        return Err(Failure::violated("nothing asks for any series of Redis")
            .pointing_to(uses.first().map(|metric| metric.place.clone())));
    }

    let failures: Vec<Failure> = from_exporters
        .iter()
        .filter(|metric| !metric.is_served_by(&samples))
        .map(|metric| explain_missing_series(metric, &samples))
        .collect();
    // Without a ServiceMonitor, the labels that Prometheus would add are unknown, so even a correct
    // selector may find nothing. A missing series then skips the check and is no violation.
    let unknown_labels = unknown_labels_assumption(&world.stage)?;
    Failure::all(failures).map_err(|failure| failure.skipped_if_explained_by(unknown_labels))?;

    report_unchecked_metrics(world, &from_elsewhere, &samples)?;
    world.stage.note(format!("{} selectors find their series", from_exporters.len()));
    Ok(())
}

/// Returns the violation for a selector that finds none of the samples. It blames the wrong labels
/// if there are any, and otherwise the name of the metric.
fn explain_missing_series(metric: &MetricUse, samples: &[Sample]) -> Failure {
    let MetricUse { query_owner, place, selector } = metric;
    if let Some(failure) =
        combine_mistakes(wrong_labels(query_owner, place, selector, samples.iter()))
    {
        return failure;
    }

    let name = selector.name();
    let message = format!("no exporter shows {selector}, for which {query_owner} asks");
    Failure::violated_at(place.clone(), message)
        .titled(&format!("no exporter shows the metric {name}"))
        .fixed_by(format!(
            "In {query_owner}, replace `{name}` by a metric that the exporter shows."
        ))
}

/// Records in the report each use that could not be checked, because its metric is not among the
/// samples. `uses` are those of metrics that do not come from an exporter.
///
/// A metric of the cache client needs no record if the manifests have a monitor besides that of the
/// exporter, because that monitor is taken to scrape the client.
fn report_unchecked_metrics(
    world: &mut World,
    uses: &[&MetricUse],
    samples: &[Sample],
) -> StepResult {
    let set = world.stage.set()?;
    let is_client_scraped = has_monitor_without_exporter(&set, &world.stage.exporters()?[0]);

    for metric in uses.iter().filter(|metric| !metric.is_served_by(samples)) {
        let is_client_metric = is_published_by_client(world.stage.built_ins(), &metric.selector);
        if is_client_metric && is_client_scraped {
            continue;
        }

        let reason = if is_client_metric {
            "no ServiceMonitor or PodMonitor of the manifests scrapes"
        } else {
            "nothing in this run publishes"
        };
        let name = metric.selector.name();
        world.record_not_checked(
            metric.query_owner.clone(),
            &format!("reads {name}, which {reason}"),
        );
    }
    Ok(())
}

declare!(the_client_is_scraped: ReadsMonitoring);
/// If an alert reads a metric of the cache's client, there must be a ServiceMonitor or PodMonitor
/// besides the exporter's. Fix: Add a `ServiceMonitor` for the application that publishes these
/// metrics.
#[then("Prometheus scrapes the cache's client if an alert reads its metrics")]
async fn the_client_is_scraped(world: &mut World) -> StepResult {
    let set = world.stage.set()?;
    let built_ins = world.stage.built_ins();
    let mut client_rules = prometheus_rules(&world.stage)?;
    client_rules.retain(|rule| {
        rule.selectors.iter().any(|selector| is_published_by_client(built_ins, selector))
    });
    if client_rules.is_empty() {
        return Ok(());
    }

    let exporters = world.stage.exporters()?;
    // A monitor selects some other workload or Service of the manifests, which may be the client.
    if monitors_other_targets(&set, &exporters[0]) {
        return Ok(());
    }

    // There is a further monitor, but it selects nothing here. The client may be deployed from
    // other manifests.
    if has_monitor_without_exporter(&set, &exporters[0]) {
        let subject = "a client that the monitor selects";
        let text = "the monitor for the cache's client selects nothing in these manifests; check \
                    its selector against your application";
        // The step passes, and the report says that the pass assumes such a client.
        world.stage.assumptions.add(Assumption::new(
            AssumptionKind::Invented,
            VerdictEffect::Helps,
            subject,
            text,
        ));
        return Ok(());
    }

    let problem = "reads metrics of the cache's client, which no ServiceMonitor or PodMonitor of \
                   the manifests scrapes";
    let failures = client_rules
        .iter()
        .map(|rule| Failure::violated_at(rule.place.clone(), format!("{} {problem}", rule.name)));
    Failure::all(failures)
}

declare!(each_alert_can_fire: ReadsMonitoring, RunsPromtool);
/// Simulates each failure at its worst. Every alert must fire at least once. One whose metrics are
/// not simulated counts as not asked.
#[then("each alert can fire")]
async fn each_alert_can_fire(world: &mut World) -> StepResult {
    let built_ins = world.stage.built_ins();
    let rules = prometheus_rules(&world.stage)?;
    let simulations = AlertSimulation::worst_cases(built_ins, &target_labels(&world.stage)?);

    let renamed_rules = with_unique_names(&rules);

    // Each alert on simulated metrics counts as silent until a simulation makes it fire.
    let mut silent_alerts: Vec<SimulatedAlert<'_>> = Vec::new();
    for (original, renamed) in rules.iter().zip(&renamed_rules) {
        if !original.is_alert || original.selectors.is_empty() {
            continue;
        }
        match first_unsimulated_metric(built_ins, original, &simulations[0]) {
            Some(name) => world.record_not_checked(
                format!("alert {}", original.name),
                &unsimulated_metric_reason(name, &simulations[0]),
            ),
            None => silent_alerts.push(SimulatedAlert { original, renamed }),
        }
    }
    // With no alert left to test, the scenario must not count as passed.
    world.require_premise(
        Premise::AtLeastOne("alert on simulated metrics"),
        !silent_alerts.is_empty(),
    );

    // promtool lists alerts only when a test fails. So the test claims that no alert fires, and its
    // failure shows those that do.
    let expected = AlertExpectation::Silence(simulation_length());
    for simulation in &simulations {
        if silent_alerts.is_empty() {
            break;
        }
        let fired =
            simulate(built_ins, &renamed_rules, simulation, expected).await?.unwrap_or_default();
        silent_alerts.retain(|alert| !has_fired(alert.renamed, &fired));
    }

    let failures: Vec<Failure> = silent_alerts
        .iter()
        .map(|alert| explain_never_firing(alert.original, &simulations[0]))
        .collect();
    let unknown_labels = unknown_labels_assumption(&world.stage)?;
    Failure::all(failures).map_err(|failure| failure.skipped_if_explained_by(unknown_labels))
}

/// Returns how long a simulation lasts: the time until its metrics change, and the time after that.
fn simulation_length() -> Duration {
    AlertSimulation::CHANGE + AlertSimulation::REST
}

/// An alert of the manifests, and its copy with a unique name that promtool evaluates.
struct SimulatedAlert<'r> {
    original: &'r Rule,
    renamed: &'r Rule,
}

/// Returns the first metric of the alert that the simulation lacks. Metrics of the cache client
/// always count as simulated.
fn first_unsimulated_metric<'r>(
    built_ins: BuiltIns,
    alert: &'r Rule,
    simulation: &AlertSimulation,
) -> Option<&'r str> {
    alert
        .selectors
        .iter()
        .filter(|selector| !has_client_prefix(built_ins, selector))
        .map(Selector::name)
        .find(|name| !has_metric(simulation, name))
}

/// Returns the violation for an alert that no simulated failure makes fire. It blames the wrong
/// labels if there are any, and otherwise the whole expression.
fn explain_never_firing(alert: &Rule, simulation: &AlertSimulation) -> Failure {
    let mistakes = alert.selectors.iter().flat_map(|selector| {
        wrong_labels(&alert.name, &alert.place, selector, simulation.series())
    });
    if let Some(failure) = combine_mistakes(mistakes) {
        return failure;
    }

    let message = format!("no simulated failure makes this alert fire: {}", alert.name);
    Failure::violated_at(alert.place.clone(), message)
        .fixed_by(format!("Correct the `expr` of {}, or remove the alert.", alert.name))
}

declare!(the_dashboard_is_there: ReadsMonitoring, RunsPromtool);
/// Finds the Grafana dashboard with this uid, in a ConfigMap or a nearby `grafana` folder, and
/// checks its queries with `promtool`. Fix: Provide a dashboard with the `uid` {1} and a valid
/// query in each panel.
#[then(expr = "the dashboard {string} exists, and its queries are valid")]
async fn the_dashboard_is_there(world: &mut World, uid: String) -> StepResult {
    let dashboards = dashboards(&world.stage)?;
    let Some(dashboard) = dashboards.iter().find(|dashboard| dashboard.uid == uid) else {
        let uids: Vec<&str> = dashboards.iter().map(|dashboard| dashboard.uid.as_str()).collect();
        let message = format!("no dashboard has the uid {uid}; there are {}", uids.join(", "));
        return Err(Failure::violated(message).titled(&format!("no dashboard has the uid {uid}")));
    };

    let mut queries = Vec::new();
    for panel in &dashboard.panels {
        for query in &panel.queries {
            queries.push((panel.title.as_str(), query.as_str()));
        }
    }
    if queries.is_empty() {
        return Err(Failure::violated_at(dashboard.place.clone(), "no panel asks for anything"));
    }

    let query_check = Promtool::find()?.check(queries).await?;
    query_check.map_err(|error| invalid_dashboard_query(dashboard, &error))
}

declare!(no_alert_fires: ReadsMonitoring, RunsPromtool);
/// Tests the alert rules with simulated metrics in which one value is at this level, such as
/// `90 percent of maxmemory in use`.
#[then(expr = "no alert fires at {int} {}")]
async fn no_alert_fires(world: &mut World, value: u32, measure: String) -> StepResult {
    let measured: Measure = measure.parse().map_err(Failure::broken)?;
    let pod_labels = target_labels(&world.stage)?;
    let simulation =
        AlertSimulation::constant(world.stage.built_ins(), &pod_labels, measured, value.into());

    let rules = prometheus_rules(&world.stage)?;
    // Silence proves nothing unless some rule reads a series that follows the measure. No healthy
    // value is half a unit off a whole number, so this change shows all of them.
    let other_value = f64::from(value) + 0.5;
    let change =
        AlertSimulation::changing(world.stage.built_ins(), &pod_labels, measured, other_value);
    let is_watched = rules.iter().any(|rule| change.changed().any(|series| rule.reads(series)));
    world.require_premise(Premise::AtLeastOne("alert on this measure"), is_watched);

    let no_fix = |_alert: &Rule| None;
    check_no_alert_fires(&world.stage, &simulation, simulation_length(), no_fix).await
}

declare!(an_alert_fires: ReadsMonitoring, RunsPromtool);
/// Simulates metrics that reach this level, such as `91 percent of maxmemory in use`. An alert must
/// fire in time.
#[then(expr = "an alert fires within {int} minutes at {int} {}")]
async fn an_alert_fires(world: &mut World, within: u32, value: u32, measure: String) -> StepResult {
    let measured: Measure = measure.parse().map_err(Failure::broken)?;
    let pod_labels = target_labels(&world.stage)?;
    let simulation =
        AlertSimulation::changing(world.stage.built_ins(), &pod_labels, measured, value.into());

    let limit = Duration::from_mins(within.into());
    check_an_alert_fires(&world.stage, &simulation, &format!("{value} {measure}"), limit).await
}

declare!(an_alert_fires_after: ReadsMonitoring, RunsPromtool);
/// Simulates `a Redis that does not answer its exporter`, `a pod that answers no scrape` or
/// `a replica without its master`.
#[then(expr = "an alert fires after {int} minutes of {}, and not before")]
async fn an_alert_fires_after(world: &mut World, after: u32, trouble: String) -> StepResult {
    let simulated_failure: SimulatedFailure = trouble.parse().map_err(Failure::broken)?;
    let pod_labels = target_labels(&world.stage)?;
    let simulation =
        AlertSimulation::failing(world.stage.built_ins(), &pod_labels, simulated_failure);

    let delay = Duration::from_mins(after.into());
    let failure_start = AlertSimulation::CHANGE;
    let scrape_interval = AlertSimulation::STEP;
    let silent_until = failure_start + delay - scrape_interval;
    check_no_alert_fires(&world.stage, &simulation, silent_until, |alert| {
        Some(fix_for_early_alert(alert, delay))
    })
    .await?;
    // Prometheus notices that the delay is over only when it next evaluates the rules.
    check_an_alert_fires(&world.stage, &simulation, &trouble, delay + EVALUATION_INTERVAL).await
}
