//! Steps about what Prometheus sees: exporters, alerts and dashboards.

use crate::{
    base::wait::{Look, Until},
    manifest::{Place, roles},
    plan::built_in::BuiltIns,
    scenario::{
        monitoring::{
            Course, Dashboard, Expected, Labels, Measure, Otherwise, Promtool, PromtoolError, Rule, Sample, Selector, Trouble, monitored,
            scrapes_more_than, target,
        },
        steps::{
            Failure, Step, World,
            stage::{Stage, obstacles::missing_image},
        },
    },
    survival::traffic::HttpRequest,
    targets::Capability,
};
use cucumber::then;
use std::{collections::BTreeSet, time::Duration};

/// Series that neither an exporter of Redis nor its client shows, but Prometheus itself, kubelets and what watches a cluster.
const OF_OTHERS: [&str; 7] = ["up", "ALERTS", "scrape_", "kube_", "kubelet_", "container_", "node_"];

const NO_DASHBOARD: &str = "no ConfigMap holds a Grafana dashboard, and the repository has no grafana/redis-cache-dashboard.json";

impl From<PromtoolError> for Failure {
    fn from(error: PromtoolError) -> Self {
        match error {
            PromtoolError::Missing => Self::unsupported(Capability::Program("promtool".into()), error.to_string()),
            other => Self::broken(format!("{:#}", anyhow::Error::from(other))),
        }
    }
}

impl Stage {
    /// The exporters beside Redis, in its own pods.
    fn exporters(&self) -> Step<Vec<roles::Exporter>> {
        let redis = self.redis()?;
        let mut exporters = self.roles()?.exporters.clone();
        exporters.retain(|exporter| exporter.id.workload == redis.workload);
        if exporters.is_empty() {
            return Err(Failure::absent("no exporter of metrics runs beside Redis"));
        }
        Ok(exporters)
    }

    /// The labels of the pods that the manifests ask for.
    fn targets(&self) -> Step<Vec<Labels>> {
        let (set, exporters, object) = (self.set()?, self.exporters()?, self.redis_object()?);
        let replicas = object.json["spec"]["replicas"].as_u64().unwrap_or(1);
        Ok((0..replicas).map(|ordinal| target(set.as_ref(), &exporters[0], &format!("{}-{ordinal}", object.name()))).collect())
    }

    /// The dashboards in ConfigMaps, or else the one in the file that the document names.
    fn dashboards(&self) -> Step<Vec<Dashboard>> {
        let deployed = Dashboard::all(self.set()?.as_ref());
        if !deployed.is_empty() {
            return Ok(deployed);
        }
        let file = Dashboard::file_near(&self.case.subject.system.tree).ok_or_else(|| Failure::absent(NO_DASHBOARD))?;
        let bytes = std::fs::read(&file).map_err(|error| Failure::broken(format!("cannot read {}: {error}", file.display())))?;
        let invalid = |why: String| Failure::violated_at(Place::of_file(&file), format!("Grafana cannot import the dashboard: {why}"));
        let json = serde_json::from_slice(&bytes).map_err(|error| invalid(error.to_string()))?;
        Ok(vec![Dashboard::of(&json, Place::of_file(&file)).ok_or_else(|| invalid("it has no panels".into()))?])
    }

    fn rules(&self) -> Step<Vec<Rule>> {
        let no_query = |(place, words)| Failure::violated_at(place, format!("no query that Prometheus understands: {words}"));
        let rules = Rule::all(self.set()?.as_ref()).map_err(no_query)?;
        if rules.is_empty() { Err(Failure::absent("no alert rules for Prometheus")) } else { Ok(rules) }
    }

    /// Why a query may miss its series through no fault of its own.
    fn doubt_about_labels(&self) -> Step<Option<String>> {
        let set = self.set()?;
        let is_unscraped = self.exporters()?.iter().any(|exporter| monitored(&set, exporter).is_err());
        Ok(is_unscraped.then(|| "no ServiceMonitor scrapes the exporter, so the labels of its series are unknown".to_owned()))
    }

    /// Evaluates the alerts on simulated metrics. They must do what is expected.
    async fn alerts(&self, course: &Course, expected: Expected) -> Step {
        let rules = self.rules()?;
        let Some(seen) = evaluate(self.built_ins(), &rules, course, expected).await? else { return Ok(()) };
        let alerts = || rules.iter().filter(|rule| rule.is_alert);
        if matches!(expected, Expected::Silence(_)) {
            return Err(blame("an alert fires", &alerts().filter(|alert| has_fired(alert, &seen)).collect::<Vec<_>>()));
        }
        // By name, so that an alert with a wrong label is found too.
        let watches =
            |alert: &&Rule| alert.selectors.iter().any(|selector| course.changed().any(|series| series.name() == selector.name()));
        let watching: Vec<&Rule> = alerts().filter(watches).collect();
        if !watching.is_empty() {
            let mut selectors = watching.iter().flat_map(|alert| &alert.selectors);
            let misses_series = selectors.any(|selector| !course.series().any(|series| selector.finds(series)));
            return Err(blame("no alert fires; what looks at it", &watching).unless(self.doubt_about_labels()?.filter(|_| misses_series)));
        }
        // An alert may watch the same thing through a metric that is not simulated.
        let is_unknown = |name: &&str| name.starts_with("redis_") && course.series().all(|series| series.name() != *name);
        let unknown = rules.iter().flat_map(|rule| &rule.selectors).map(Selector::name).find(is_unknown);
        let blind = alerts().find(|alert| !course.series().any(|series| alert.reads(series))).or(rules.first());
        let failure = Failure::violated("no alert fires, and none reads a metric that changes");
        let doubt = unknown.map(|name| format!("a rule reads {name}, which is not simulated"));
        Err(failure.pointing_to(blind.map(|alert| alert.place.clone())).unless(doubt))
    }
}

/// Runs promtool. Returns the alerts that it saw if they are not as expected.
async fn evaluate(built_ins: BuiltIns, rules: &[Rule], course: &Course, expected: Expected) -> Step<Option<String>> {
    let expects_percent = rules.iter().any(|rule| rule.expects_percent(built_ins));
    let course = &if expects_percent { course.clone().with_hit_rate_in_percent(built_ins) } else { course.clone() };
    match Promtool::find()?.test(rules, course, expected).await? {
        Ok(()) => Ok(None),
        Err(Otherwise::Seen(seen)) => Ok(Some(seen)),
        Err(Otherwise::Refused(words)) => Err(Failure::violated(format!("Prometheus would not load the rules: {words}"))
            .pointing_to(rules.iter().find(|rule| words.contains(&rule.name)).map(|rule| rule.place.clone()))),
    }
}

fn has_fired(alert: &Rule, seen: &str) -> bool {
    seen.contains(&format!("alertname={:?}", alert.name))
}

fn blame(problem: &str, alerts: &[&Rule]) -> Failure {
    let names: Vec<String> = alerts.iter().map(|alert| format!("{} at {}", alert.name, alert.place)).collect();
    Failure::violated(format!("{problem}: {}", names.join(", "))).standing_at(alerts.iter().map(|alert| alert.place.clone()))
}

impl World {
    /// What the exporter of each pod shows, one list a pod.
    async fn scrapes(&mut self) -> Step<Vec<Vec<Sample>>> {
        let (set, exporters) = (self.stage.set()?, self.stage.exporters()?);
        for exporter in &exporters {
            if let Some(without) = self.stage.applied()?.left_out(&exporter.id.workload, &exporter.id.name) {
                return Err(missing_image(without, "redis_exporter"));
            }
        }
        let pods = self.stage.redis_pods().await?;
        if pods.is_empty() {
            return Err(Failure::violated("there is no pod of Redis"));
        }
        let client = self.client().await?;
        let mut all = Vec::new();
        for pod in &pods {
            let (name, address) =
                (pod["metadata"]["name"].as_str().unwrap_or_default(), pod["status"]["podIP"].as_str().unwrap_or_default());
            for exporter in &exporters {
                let request = HttpRequest { url: format!("http://{address}:{}/metrics", exporter.port), ..HttpRequest::default() };
                // Without a probe of its own it may begin to listen after its pod is ready.
                let text = Until::within(self.stage.default_timeout())
                    .met::<_, Failure, _>(format!("the exporter of {name} to answer"), || async {
                        Ok(match client.http(&request).await? {
                            Ok(answer) if answer.status == 200 => Look::Ready(String::from_utf8_lossy(&answer.body).into_owned()),
                            Ok(answer) => Look::NotYet(format!("status {}", answer.status)),
                            Err(reason) => Look::NotYet(reason),
                        })
                    })
                    .await?;
                self.stage.evidence().file(&format!("{name}.metrics"), text.clone());
                let labels = target(set.as_ref(), exporter, name);
                let samples = Sample::all(&text)
                    .map_err(|line| Failure::violated(format!("the exporter of {name} answers with a line that is no metric: {line}")))?;
                all.push(samples.into_iter().map(|sample| sample.at(&labels)).collect());
            }
        }
        Ok(all)
    }
}

/// Reads the metrics of every exporter. Each must report `redis_up 1`.
/// Fix: Give the exporter the address of its Redis, and the password itself in `REDIS_PASSWORD`.
#[then("each exporter says that its Redis is up")]
async fn each_redis_is_up(world: &mut World) -> Step {
    for samples in world.scrapes().await? {
        let of = |name: &str| samples.iter().find(|sample| sample.name() == name);
        let up = of("redis_up").ok_or_else(|| Failure::violated("an exporter does not say whether its Redis is up"))?;
        if up.value < 1.0 {
            let why = of("redis_exporter_last_scrape_error").map_or("", |error| error.label("err"));
            let place = world.stage.exporters()?.first().map(|exporter| exporter.id.place.clone());
            return Err(
                Failure::violated(format!("the exporter of {} shows redis_up {}: {why}", up.label("pod"), up.value)).pointing_to(place)
            );
        }
        if let Some(build) = of("redis_exporter_build_info") {
            world.stage.note(format!("exporter {}", build.label("version")));
        }
    }
    Ok(())
}

/// Checks that a ServiceMonitor in the manifests selects every exporter that runs beside Redis.
/// Fix: Let a `ServiceMonitor` select the exporter's Service, and use the name that this Service gives the port.
#[then("a ServiceMonitor leads Prometheus to each exporter")]
async fn a_monitor_leads_to_each(world: &mut World) -> Step {
    let set = world.stage.set()?;
    for exporter in world.stage.exporters()? {
        monitored(set.as_ref(), &exporter).map_err(|(place, words)| Failure::violated_at(place, words))?;
    }
    Ok(())
}

/// Searches the exporters' output for each metric in the alert rules. Metrics of Kubernetes and Prometheus are not searched for.
/// Fix: Correct the metric's name and labels in the alert to those that the exporter shows.
#[then("every series that alerts ask for is shown by an exporter, or is one of the cache's own client")]
async fn the_series_of_alerts_exist(world: &mut World) -> Step {
    let rules = world.stage.rules()?;
    let is_recorded = |selector: &Selector| rules.iter().any(|rule| !rule.is_alert && rule.name == selector.name());
    let asked = rules.iter().flat_map(|rule| rule.selectors.iter().map(move |selector| (rule, selector)));
    let asked = asked.filter(|(_, selector)| !is_recorded(selector));
    let asked: Vec<_> = asked.map(|(rule, selector)| (rule.name.clone(), rule.place.clone(), selector.clone())).collect();
    all_are_shown(world, &asked).await
}

/// Searches the exporters' output for each metric in the Grafana dashboards. Metrics of Kubernetes are not searched for.
/// Fix: Correct the metric's name and labels in the panel to those that the exporter shows.
#[then("every series that the dashboard asks for is shown by an exporter, or is one of the cache's own client")]
async fn the_series_of_the_dashboard_exist(world: &mut World) -> Step {
    let (mut asked, dashboards) = (Vec::new(), world.stage.dashboards()?);
    for dashboard in dashboards {
        let selectors = dashboard.selectors().map_err(|words| Failure::violated_at(dashboard.place.clone(), words))?;
        for (title, selector) in selectors {
            let line = world.stage.place_in_config_maps(&format!("{title:?}")).filter(|line| line.file == dashboard.place.file);
            asked.push((format!("panel {title:?}"), line.unwrap_or_else(|| dashboard.place.clone()), selector));
        }
    }
    all_are_shown(world, &asked).await
}

fn is_of_a_client(built_ins: BuiltIns, selector: &Selector) -> bool {
    built_ins.client_metrics().any(|client| selector.name().starts_with(client.prefix))
}

/// Each selector must find a series. It comes with the name and the location of the alert or panel that has it.
async fn all_are_shown(world: &mut World, asked: &[(String, Place, Selector)]) -> Step {
    let shown: Vec<Sample> = world.scrapes().await?.into_iter().flatten().collect();
    if shown.iter().any(|sample| sample.name() == "redis_up" && sample.value < 1.0) {
        return Err(Failure::skipped("an exporter does not reach its Redis, so its series are unknown"));
    }
    let built_ins = world.stage.built_ins();
    let is_of_others = |name: &str| OF_OTHERS.iter().any(|other| name == *other || other.ends_with('_') && name.starts_with(other));
    let (elsewhere, here): (Vec<_>, Vec<_>) =
        asked.iter().partition(|(.., selector)| is_of_a_client(built_ins, selector) || is_of_others(selector.name()));
    if here.is_empty() {
        return Err(Failure::violated("nothing asks for any series of Redis").pointing_to(asked.first().map(|(_, place, _)| place.clone())));
    }
    let missing: Vec<_> = here.iter().filter(|(.., selector)| !shown.iter().any(|sample| selector.finds(sample))).collect();
    if !missing.is_empty() {
        let names: Vec<String> =
            missing.iter().map(|(who, place, selector)| format!("{selector}, for which {who} at {place} asks")).collect();
        let failure = Failure::violated(format!("no exporter shows {}", names.join("; ")));
        return Err(failure.standing_at(missing.iter().map(|(_, place, _)| place.clone())).unless(world.stage.doubt_about_labels()?));
    }
    let others: BTreeSet<&str> = elsewhere.iter().map(|(.., selector)| selector.name()).collect();
    world.stage.note(format!("{} selectors find their series; not looked for: {}", here.len(), Vec::from_iter(others).join(", ")));
    Ok(())
}

/// If an alert reads a metric of the cache's client, there must be a ServiceMonitor or PodMonitor besides the exporter's.
/// Fix: Add a `ServiceMonitor` for the application that publishes these metrics.
#[then("Prometheus scrapes the cache's client if an alert reads its metrics")]
async fn the_client_is_scraped(world: &mut World) -> Step {
    let (set, rules) = (world.stage.set()?, world.stage.rules()?);
    let built_ins = world.stage.built_ins();
    let reads_client = |rule: &&Rule| {
        rule.selectors.iter().any(|selector| built_ins.client_metrics().any(|client| client.names().contains(&selector.name())))
    };
    match rules.iter().find(reads_client) {
        Some(rule) if !scrapes_more_than(&set, &world.stage.exporters()?[0]) => Err(Failure::violated_at(
            rule.place.clone(),
            format!("{} reads metrics of the cache's client, which no ServiceMonitor or PodMonitor of the manifests scrapes", rule.name),
        )),
        _ => Ok(()),
    }
}

/// Simulates each failure at its worst. Every alert whose metrics are simulated must fire at least once, whatever the others do.
/// Fix: Correct the `expr` of this alert, or remove it.
#[then("each alert can fire")]
async fn each_alert_can_fire(world: &mut World) -> Step {
    let built_ins = world.stage.built_ins();
    let (rules, courses) = (world.stage.rules()?, Course::worst_cases(built_ins, &world.stage.targets()?));
    // Alerts for two levels of severity often share a name.
    let numbered: Vec<Rule> = rules.iter().enumerate().map(|(index, rule)| rule.with_alert_name(format!("alert{index}"))).collect();
    let is_simulated =
        |selector: &Selector| is_of_a_client(built_ins, selector) || courses[0].series().any(|series| series.name() == selector.name());
    let mut silent: Vec<(&Rule, &Rule)> = rules.iter().zip(&numbered).collect();
    silent.retain(|(rule, _)| rule.is_alert && !rule.selectors.is_empty() && rule.selectors.iter().all(is_simulated));
    for course in &courses {
        if silent.is_empty() {
            break;
        }
        let seen = evaluate(built_ins, &numbered, course, Expected::Silence(Course::CHANGE + Course::REST)).await?.unwrap_or_default();
        silent.retain(|(_, numbered)| !has_fired(numbered, &seen));
    }
    if silent.is_empty() {
        return Ok(());
    }
    let silent: Vec<&Rule> = silent.into_iter().map(|(alert, _)| alert).collect();
    Err(blame("no simulated failure makes this alert fire", &silent).unless(world.stage.doubt_about_labels()?))
}

/// Finds the Grafana dashboard with this uid, in a ConfigMap or a nearby `grafana` folder, and checks its queries with `promtool`.
/// Fix: Provide a dashboard with the `uid` {1} and a valid query in each panel.
#[then(expr = "the dashboard {string} is there, and Prometheus understands its queries")]
async fn the_dashboard_is_there(world: &mut World, uid: String) -> Step {
    let all = world.stage.dashboards()?;
    let Some(dashboard) = all.iter().find(|dashboard| dashboard.uid == uid) else {
        let known: Vec<&str> = all.iter().map(|dashboard| dashboard.uid.as_str()).collect();
        return Err(Failure::violated(format!("no dashboard has the uid {uid}; there are {}", known.join(", "))));
    };
    let queries = dashboard.panels.iter().flat_map(|panel| panel.queries.iter().map(|query| (panel.title.as_str(), query.as_str())));
    let queries: Vec<_> = queries.collect();
    if queries.is_empty() {
        return Err(Failure::violated_at(dashboard.place.clone(), "no panel asks for anything"));
    }
    Promtool::find()?.check(queries).await?.map_err(|words| Failure::violated_at(dashboard.place.clone(), words))
}

/// Tests the alert rules with simulated metrics in which one value is at this level, such as `90 percent of maxmemory in use`.
/// Fix: Move the threshold in the alert's `expr`, so that it is false at {1} {2}.
#[then(expr = "no alert fires at {int} {}")]
async fn no_alert_fires(world: &mut World, value: u32, measure: String) -> Step {
    let measure: Measure = measure.parse().map_err(Failure::broken)?;
    let course = Course::constant(world.stage.built_ins(), &world.stage.targets()?, measure, value.into());
    world.stage.alerts(&course, Expected::Silence(Course::CHANGE + Course::REST)).await
}

/// Simulates metrics that reach this level, such as `91 percent of maxmemory in use`. An alert must fire in time.
/// Fix: Write an alert whose `expr` is true at {2} {3}, with a `for` below {1}m.
#[then(expr = "an alert fires within {int} minutes at {int} {}")]
async fn an_alert_fires(world: &mut World, within: u32, value: u32, measure: String) -> Step {
    let measure: Measure = measure.parse().map_err(Failure::broken)?;
    let course = Course::changing(world.stage.built_ins(), &world.stage.targets()?, measure, value.into());
    world.stage.alerts(&course, Expected::Alarm(Course::CHANGE + Duration::from_mins(within.into()))).await
}

/// Simulates `a Redis that does not answer its exporter`, `a pod that answers no scrape` or `a replica without its master`.
/// Fix: Give the alert for {2} `for: {1}m`.
#[then(expr = "an alert fires after {int} minutes of {}, and not before")]
async fn an_alert_fires_after(world: &mut World, after: u32, trouble: String) -> Step {
    let trouble: Trouble = trouble.parse().map_err(Failure::broken)?;
    let course = Course::failing(world.stage.built_ins(), &world.stage.targets()?, trouble);
    let due = Course::CHANGE + Duration::from_mins(after.into());
    world.stage.alerts(&course, Expected::Silence(due - Course::STEP)).await?;
    // Prometheus evaluates rules once a minute by default.
    world.stage.alerts(&course, Expected::Alarm(due + Duration::from_mins(1))).await
}
