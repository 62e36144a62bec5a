//! Phrases about what Prometheus sees: exporters, alerts and dashboards.

use crate::{
    manifest::{Place, roles},
    monitoring::{
        Course, Dashboard, Expected, Labels, Measure, Otherwise, Promtool, PromtoolError, Rule, Sample, Selector, Trouble, monitored,
        target,
    },
    steps::{
        Failure, Step, World,
        stage::{Stage, live::is_ending, obstacles::nothing_stands_for},
    },
    target::Capability,
    traffic::HttpRequest,
    wait::{Look, Until},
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

    /// Lets Prometheus evaluate the alerts while something goes on; they must do what is expected.
    async fn alerts(&self, course: &Course, expected: Expected) -> Step {
        let rules = self.rules()?;
        let course = &if rules.iter().any(Rule::expects_percent) { course.clone().with_hit_rate_in_percent() } else { course.clone() };
        let seen = match Promtool::find()?.test(&rules, course, expected).await? {
            Ok(()) => return Ok(()),
            Err(Otherwise::Refused(words)) => return Err(Failure::violated(format!("Prometheus would not load the rules: {words}"))),
            Err(Otherwise::Seen(seen)) => seen,
        };
        let alerts = rules.iter().filter(|rule| rule.is_alert);
        let (what, alerts): (_, Vec<&Rule>) = match expected {
            Expected::Silence(_) => {
                ("an alert fires", alerts.filter(|alert| seen.contains(&format!("alertname={:?}", alert.name))).collect())
            }
            Expected::Alarm(_) => {
                let looks = |alert: &&Rule| course.changed().any(|series| alert.reads(series));
                ("no alert fires; what looks at it", alerts.filter(looks).collect())
            }
        };
        let names: Vec<String> = alerts.iter().map(|alert| format!("{} at {}", alert.name, alert.place)).collect();
        let names = if names.is_empty() { "none".to_owned() } else { names.join(", ") };
        let places = alerts.iter().map(|alert| alert.place.clone());
        // An alert may watch the same thing through a metric that is not simulated.
        let is_unknown = |name: &&str| name.starts_with("redis_") && course.series().all(|series| series.name() != *name);
        let unknown = rules.iter().flat_map(|rule| &rule.selectors).map(Selector::name).find(is_unknown).filter(|_| alerts.is_empty());
        let doubt = unknown.map(|name| format!("a rule reads {name}, which is not simulated"));
        Err(Failure::violated(format!("{what}: {names} (promtool saw {seen})")).standing_at(places).unless(doubt))
    }
}

impl World {
    /// What the exporter of each pod shows, one list a pod.
    async fn scrapes(&mut self) -> Step<Vec<Vec<Sample>>> {
        let (set, exporters) = (self.stage.set()?, self.stage.exporters()?);
        for exporter in &exporters {
            if let Some(without) = self.stage.applied()?.left_out(&exporter.id.workload, &exporter.id.name) {
                return Err(nothing_stands_for(without, "redis_exporter"));
            }
        }
        let pods: Vec<_> = self.stage.redis_pods().await?.into_iter().filter(|pod| !is_ending(pod)).collect();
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
                let text = Until::within(self.stage.patience())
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

fn minutes(number: u32) -> Duration {
    Duration::from_secs(60 * u64::from(number))
}

/// Reads the metrics of every exporter. Each must report `redis_up 1`.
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
#[then("a ServiceMonitor leads Prometheus to each exporter")]
async fn a_monitor_leads_to_each(world: &mut World) -> Step {
    let set = world.stage.set()?;
    for exporter in world.stage.exporters()? {
        monitored(set.as_ref(), &exporter).map_err(|(place, words)| Failure::violated_at(place, words))?;
    }
    Ok(())
}

/// Searches the exporters' output for each metric in the alert rules. Metrics of Kubernetes and Prometheus are not searched for.
#[then("every series that alerts ask for is shown by an exporter, or is one of the cache's own client")]
async fn the_series_of_alerts_exist(world: &mut World) -> Step {
    let rules = world.stage.rules()?;
    let is_recorded = |selector: &Selector| rules.iter().any(|rule| !rule.is_alert && rule.name == selector.name());
    let asked = rules.iter().flat_map(|rule| rule.selectors.iter().map(move |selector| (rule, selector)));
    let asked = asked.filter(|(_, selector)| !is_recorded(selector));
    let asked: Vec<_> = asked.map(|(rule, selector)| (format!("{} at {}", rule.name, rule.place), selector.clone())).collect();
    all_are_shown(world, &asked).await
}

/// Searches the exporters' output for each metric in the Grafana dashboards. Metrics of Kubernetes are not searched for.
#[then("every series that the dashboard asks for is shown by an exporter, or is one of the cache's own client")]
async fn the_series_of_the_dashboard_exist(world: &mut World) -> Step {
    let (mut asked, dashboards) = (Vec::new(), world.stage.dashboards()?);
    for dashboard in dashboards {
        let selectors = dashboard.selectors().map_err(|words| Failure::violated_at(dashboard.place.clone(), words))?;
        asked.extend(selectors.into_iter().map(|(title, selector)| (format!("panel {title:?} at {}", dashboard.place), selector)));
    }
    all_are_shown(world, &asked).await
}

/// Each selector, with who asks, finds a series.
async fn all_are_shown(world: &mut World, asked: &[(String, Selector)]) -> Step {
    let shown: Vec<Sample> = world.scrapes().await?.into_iter().flatten().collect();
    let is_of_others = |name: &str| OF_OTHERS.iter().any(|other| name == *other || other.ends_with('_') && name.starts_with(other));
    let (elsewhere, here): (Vec<_>, Vec<_>) =
        asked.iter().partition(|(_, selector)| selector.name().starts_with("aikernel_") || is_of_others(selector.name()));
    if here.is_empty() {
        return Err(Failure::violated("nothing asks for any series of Redis"));
    }
    let missing = here.iter().filter(|(_, selector)| !shown.iter().any(|sample| selector.finds(sample)));
    let missing: Vec<String> = missing.map(|(who, selector)| format!("{selector}, for which {who} asks")).collect();
    if !missing.is_empty() {
        return Err(Failure::violated(format!("no exporter shows {}", missing.join("; "))));
    }
    let others: BTreeSet<&str> = elsewhere.iter().map(|(_, selector)| selector.name()).collect();
    let others: Vec<&str> = others.into_iter().collect();
    world.stage.note(format!("{} selectors find their series; not looked for: {}", here.len(), others.join(", ")));
    Ok(())
}

/// Finds the Grafana dashboard with this uid, in a ConfigMap or a nearby `grafana` folder, and checks its queries with `promtool`.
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
#[then(expr = "no alert fires at {int} {}")]
async fn no_alert_fires(world: &mut World, value: u32, measure: String) -> Step {
    let measure: Measure = measure.parse().map_err(Failure::broken)?;
    let course = Course::at(&world.stage.targets()?, measure, value.into());
    world.stage.alerts(&course, Expected::Silence(Course::CHANGE + Course::REST)).await
}

/// Simulates metrics that reach this level, such as `91 percent of maxmemory in use`. An alert must fire in time.
#[then(expr = "an alert fires within {int} minutes at {int} {}")]
async fn an_alert_fires(world: &mut World, within: u32, value: u32, measure: String) -> Step {
    let measure: Measure = measure.parse().map_err(Failure::broken)?;
    let course = Course::to(&world.stage.targets()?, measure, value.into());
    world.stage.alerts(&course, Expected::Alarm(Course::CHANGE + minutes(within))).await
}

/// Simulates `a Redis that does not answer its exporter`, `a pod that answers no scrape` or `a replica without its master`.
#[then(expr = "an alert fires after {int} minutes of {}, and not before")]
async fn an_alert_fires_after(world: &mut World, after: u32, trouble: String) -> Step {
    let trouble: Trouble = trouble.parse().map_err(Failure::broken)?;
    let course = Course::into_trouble(&world.stage.targets()?, trouble);
    let due = Course::CHANGE + minutes(after);
    world.stage.alerts(&course, Expected::Silence(due - Course::STEP)).await?;
    // A minute is what Prometheus takes from one look to the next unless it is told otherwise.
    world.stage.alerts(&course, Expected::Alarm(due + minutes(1))).await
}
