//! Steps about what Prometheus sees: exporters, alerts and dashboards.

use crate::{
    base::{
        assumption::{Assumption, Effect, Kind},
        wait::{Look, Until},
    },
    manifest::{Place, roles},
    plan::{
        built_in::BuiltIns,
        spec::{Property, declare},
    },
    scenario::{
        monitoring::{
            Blame, Course, Dashboard, Expected, Inputs, Labels, Measure, Otherwise, Promtool, Rule,
            Sample, Selector, Trouble, Value, at_latest, monitored, scrapes_more_than,
            selects_more_than, target, why_early, why_silent, wrong_labels,
        },
        steps::{
            Failure, Premise, Step, World,
            alert_messages::{listed, nearest, needs},
            stage::{Stage, obstacles::missing_image},
            words,
        },
    },
    survival::{run::peers, traffic::HttpRequest},
};
use cucumber::{gherkin, given, then, when};
use std::time::Duration;

/// Series that neither an exporter of Redis nor its client shows, but Prometheus itself, kubelets
/// and what watches a cluster.
const OF_OTHERS: [&str; 7] =
    ["up", "ALERTS", "scrape_", "kube_", "kubelet_", "container_", "node_"];

/// Prometheus evaluates rules once a minute by default.
const EVALUATION: Duration = Duration::from_secs(60);

/// The longest time that is simulated for stated metrics.
const LONGEST: Duration = Duration::from_secs(8 * 86_400);

const NO_DASHBOARD: &str = "no ConfigMap holds a Grafana dashboard, and the repository has no \
                            grafana/redis-cache-dashboard.json";

impl Stage {
    /// The exporters in the pods of Redis, and then those in workloads of their own that are not
    /// for another Redis.
    pub(crate) fn exporters(&self) -> Step<Vec<roles::Exporter>> {
        let (set, roles, redis) = (self.set()?, self.roles()?, self.redis()?);
        let (own, mut exporters) = (peers(&roles, &redis.role), roles.exporters.clone());
        exporters.retain(|roles::Exporter { id, .. }| {
            if roles.servers().any(|server| server.id.workload == id.workload) {
                return id.workload == redis.workload;
            }
            let container = set.get(&id.workload).and_then(|workload| workload.at(&id.pointer));
            let text = container
                .map(|json| format!("{} {} {}", json["command"], json["args"], json["env"]))
                .unwrap_or_default();
            // `redis://` is no host.
            let text = text.replace("redis://", "");
            let words: Vec<&str> = text
                .split(|letter: char| !letter.is_alphanumeric() && !"-_".contains(letter))
                .collect();
            let is_named = |server: &roles::Server| {
                server.services.iter().any(|port| words.contains(&port.key.name.as_str()))
            };
            let is_ours =
                own.iter().any(|(server, _)| is_named(server)) || !roles.servers().any(is_named);
            is_ours && self.is_applied(&id.workload)
        });
        exporters.sort_by_key(|exporter| exporter.id.workload != redis.workload);
        if exporters.is_empty() {
            return Err(Failure::absent("no exporter of metrics runs beside Redis"));
        }
        Ok(exporters)
    }

    /// The labels of the pods that the manifests ask for.
    fn targets(&self) -> Step<Vec<Labels>> {
        let (set, exporters, object) = (self.set()?, self.exporters()?, self.redis_object()?);
        let replicas = object.json["spec"]["replicas"].as_u64().unwrap_or(1);
        if exporters[0].id.workload != object.key()
            && (replicas > 1 || self.roles()?.redis.len() > 1)
        {
            let reason = "the exporter runs in a pod of its own, so the run cannot tell which of \
                          several Redis it reports";
            return Err(Failure::skipped(format!(
                "{reason}; state its metrics with: When the metric \"NAME\" is 600"
            )));
        }
        Ok((0..replicas)
            .map(|ordinal| {
                target(set.as_ref(), &exporters[0], &format!("{}-{ordinal}", object.name()))
            })
            .collect())
    }

    /// The dashboards in ConfigMaps, or else the one in the file that the document names.
    fn dashboards(&self) -> Step<Vec<Dashboard>> {
        let deployed = Dashboard::all(self.set()?.as_ref());
        if !deployed.is_empty() {
            return Ok(deployed);
        }
        let file = Dashboard::file_near(&self.case.subject.system.tree)
            .ok_or_else(|| Failure::absent(NO_DASHBOARD))?;
        let bytes = std::fs::read(&file)
            .map_err(|error| Failure::broken(format!("cannot read {}: {error}", file.display())))?;
        let invalid = |why: String| {
            Failure::violated_at(
                Place::of_file(&file),
                format!("Grafana cannot import the dashboard: {why}"),
            )
            .titled("Grafana cannot import the dashboard")
        };
        let json = serde_json::from_slice(&bytes).map_err(|error| invalid(error.to_string()))?;
        Ok(vec![
            Dashboard::of(&json, Place::of_file(&file))
                .ok_or_else(|| invalid("it has no panels".into()))?,
        ])
    }

    fn rules(&self) -> Step<Vec<Rule>> {
        let no_query = |(place, words)| {
            Failure::violated_at(place, format!("no query that Prometheus understands: {words}"))
                .titled("an alert rule has a query that is not valid")
        };
        let rules = Rule::all(self.set()?.as_ref()).map_err(no_query)?;
        if rules.is_empty() {
            Err(Failure::absent("no alert rules for Prometheus"))
        } else {
            Ok(rules)
        }
    }

    /// Why a query may miss its series through no fault of its own.
    fn record_of_labels(&self) -> Step<Option<Assumption>> {
        let set = self.set()?;
        let is_unscraped =
            self.exporters()?.iter().any(|exporter| monitored(&set, exporter).is_err());
        let text =
            "no ServiceMonitor scrapes the exporter, so the labels of its series are unknown";
        Ok(is_unscraped.then(|| Assumption::hindering(Kind::Invented, "labels", text)))
    }

    /// No alert may fire on these simulated metrics until `end`. `change` gives the fix for one
    /// that does.
    async fn alerts_are_silent(
        &self,
        course: &Course,
        end: Duration,
        change: impl Fn(&Rule) -> Option<String>,
    ) -> Step {
        let rules = self.rules()?;
        let Some(seen) = evaluate(self.built_ins(), &rules, course, Expected::Silence(end)).await?
        else {
            return Ok(());
        };
        let fires = |alert: &Rule| Failure::from(Blame::of_firing(alert, change(alert)));
        Failure::all(
            rules.iter().filter(|rule| rule.is_alert && has_fired(rule, &seen)).map(fires),
        )?;
        Err(Failure::violated(format!("an alert fires: {seen}"))
            .titled("an alert fires when it should not"))
    }

    /// An alert must fire on these simulated metrics of `what`, at most `limit` after they change.
    async fn an_alert_fires(&self, course: &Course, what: &str, limit: Duration) -> Step {
        let rules = self.rules()?;
        if evaluate(
            self.built_ins(),
            &at_latest(&rules),
            course,
            Expected::Alarm(Course::CHANGE + limit),
        )
        .await?
        .is_none()
        {
            return Ok(());
        }
        let blames = why_silent(&rules, course, what, limit.saturating_sub(EVALUATION));
        let failure = Failure::all(blames.into_iter().map(Failure::from)).err();
        let failure = failure.unwrap_or_else(|| {
            Failure::violated(format!("no alert fires, and no metric of these pods shows {what}"))
        });
        // A new alert belongs beside the others.
        let failure = if failure.places().is_empty() {
            failure.pointing_to(Some(rules[0].place.clone()))
        } else {
            failure
        };
        Err(failure.held_against(self.record_of_silence(&rules, course)?))
    }

    /// Why alerts that are silent here may fire in a cluster.
    fn record_of_silence(&self, rules: &[Rule], course: &Course) -> Step<Option<Assumption>> {
        // By name, so that an alert with a wrong label is found too.
        let watches = |rule: &&Rule| {
            rule.selectors
                .iter()
                .any(|selector| course.changed().any(|series| series.name() == selector.name()))
        };
        let watching: Vec<&Rule> =
            rules.iter().filter(|rule| rule.is_alert).filter(watches).collect();
        if !watching.is_empty() {
            let mut selectors = watching.iter().flat_map(|alert| &alert.selectors);
            let misses_series =
                selectors.any(|selector| !course.series().any(|series| selector.finds(series)));
            return Ok(self.record_of_labels()?.filter(|_| misses_series));
        }
        // An alert may watch the same thing through a metric that is not simulated.
        let is_unknown = |name: &&str| {
            name.starts_with("redis_") && course.series().all(|series| series.name() != *name)
        };
        let unknown =
            rules.iter().flat_map(|rule| &rule.selectors).map(Selector::name).find(is_unknown);
        Ok(unknown.map(|name| {
            Assumption::hindering(
                Kind::Ignored,
                name,
                format!("a rule reads {name}, which is not simulated"),
            )
        }))
    }
}

/// Runs promtool on simulated metrics. Returns the alerts that it saw if they are not as expected.
async fn evaluate(
    built_ins: BuiltIns,
    rules: &[Rule],
    course: &Course,
    expected: Expected,
) -> Step<Option<String>> {
    let expects_percent = rules.iter().any(|rule| rule.expects_percent(built_ins));
    run_promtool(
        rules,
        &if expects_percent {
            course.clone().with_hit_rate_in_percent(built_ins)
        } else {
            course.clone()
        },
        expected,
    )
    .await
}

async fn run_promtool(rules: &[Rule], course: &Course, expected: Expected) -> Step<Option<String>> {
    match Promtool::find()?.test(rules, course, expected).await? {
        Ok(()) => Ok(None),
        Err(Otherwise::Seen(seen)) => Ok(Some(seen)),
        Err(Otherwise::Refused(words)) => {
            Err(Failure::violated(format!("Prometheus would not load the rules: {words}"))
                .titled("Prometheus would not load the alert rules")
                .pointing_to(
                    rules
                        .iter()
                        .find(|rule| words.contains(&rule.name))
                        .map(|rule| rule.place.clone()),
                ))
        }
    }
}

fn has_fired(alert: &Rule, seen: &str) -> bool {
    seen.contains(&format!("alertname={:?}", alert.name))
}

/// What the exporter of each pod shows, one list a pod.
pub(crate) async fn scrapes(world: &mut World) -> Step<Vec<Vec<Sample>>> {
    let (set, exporters) = (world.stage.set()?, world.stage.exporters()?);
    for exporter in &exporters {
        if let Some(without) =
            world.stage.applied()?.left_out(&exporter.id.workload, &exporter.id.name)
        {
            return Err(missing_image(without, "redis_exporter"));
        }
    }
    let (client, redis, mut all) =
        (world.client().await?, world.stage.redis()?.workload, Vec::new());
    for exporter in &exporters {
        let pods = if exporter.id.workload == redis {
            world.asks_one_workload()?;
            world.stage.redis_pods().await?
        } else {
            world.stage.ready_pods(&exporter.id.workload, |_| Ok(true)).await?
        };
        if pods.is_empty() {
            return Err(Failure::violated("there is no pod of Redis"));
        }
        for pod in &pods {
            let (name, address) = (
                pod["metadata"]["name"].as_str().unwrap_or_default(),
                pod["status"]["podIP"].as_str().unwrap_or_default(),
            );
            let request = HttpRequest {
                url: format!("http://{address}:{}/metrics", exporter.port),
                ..HttpRequest::default()
            };
            // Without a probe of its own it may begin to listen after its pod is ready.
            let text = Until::within(world.stage.default_timeout())
                .met::<_, Failure, _>(format!("the exporter of {name} to answer"), || async {
                    Ok(match client.http(&request).await? {
                        Ok(answer) if answer.status == 200 => {
                            Look::Ready(String::from_utf8_lossy(&answer.body).into_owned())
                        }
                        Ok(answer) => Look::NotYet(format!("status {}", answer.status)),
                        Err(reason) => Look::NotYet(reason),
                    })
                })
                .await?;
            world.stage.evidence().file(&format!("{name}.metrics"), text.clone());
            let labels = target(set.as_ref(), exporter, name);
            // Prometheus adds `up` to each scrape.
            let samples = Sample::all(&format!("up 1\n{text}")).map_err(|line| {
                Failure::violated(format!(
                    "the exporter of {name} answers with a line that is no metric: {line}"
                ))
                .titled(&format!("the exporter of {name} serves invalid metrics"))
            })?;
            if exporter.id.workload != redis
                && samples.iter().all(|sample| sample.name() != "redis_up")
            {
                return Err(Failure::skipped(format!(
                    "the exporter of {name} has no Redis of its own: each scrape must name its \
                     target"
                )));
            }
            all.push(samples.into_iter().map(|sample| sample.at(&labels)).collect());
        }
    }
    Ok(all)
}

/// Reads the metrics of every exporter, in the pods of Redis or in its own. Each must report
/// `redis_up 1`.
#[then("each exporter says that its Redis is up")]
async fn each_redis_is_up(world: &mut World) -> Step {
    let (exporters, mut failures) = (world.stage.exporters()?, Vec::new());
    for samples in scrapes(world).await? {
        let of = |name: &str| samples.iter().find(|sample| sample.name() == name);
        let up = of("redis_up")
            .ok_or_else(|| Failure::violated("an exporter does not say whether its Redis is up"))?;
        if up.value < 1.0 {
            let why = of("redis_exporter_last_scrape_error").map_or("", |error| error.label("err"));
            let seen =
                format!("the exporter of {} shows redis_up {}: {why}", up.label("pod"), up.value);
            let exporter = exporters
                .iter()
                .find(|exporter| exporter.id.name == up.label("container"))
                .or(exporters.first());
            let failure = Failure::violated(seen)
                .titled("an exporter cannot reach its Redis")
                .pointing_to(exporter.map(|exporter| exporter.id.place.clone()));
            let change = "Give the exporter the address, TLS options and login of Redis. \
                          `REDIS_PASSWORD` holds the password itself.";
            failures.push(if world.fault.began().is_none() {
                failure.fixed_by(change)
            } else {
                failure
            });
        }
        if let Some(build) = of("redis_exporter_build_info") {
            world.stage.note(format!("exporter {}", build.label("version")));
        }
    }
    Failure::all(failures)
}

declare!(a_monitor_leads_to_each: ReadsMonitoring);
/// Checks that a ServiceMonitor in the manifests selects every exporter that runs beside Redis.
/// Fix: Let a `ServiceMonitor` select the exporter's Service, with that Service's name for the port
/// and the exporter's path and scheme.
#[then("a ServiceMonitor selects each exporter")]
async fn a_monitor_leads_to_each(world: &mut World) -> Step {
    let set = world.stage.set()?;
    let exporters = world.stage.exporters()?;
    let missed = exporters.iter().filter_map(|exporter| monitored(set.as_ref(), exporter).err());
    Failure::all(missed.map(|(place, words)| {
        Failure::violated_at(place, &words)
            .titled("no ServiceMonitor scrapes the exporter")
            .titled(&words)
    }))?;
    world.asks_one_workload()
}

declare!(the_series_of_alerts_exist: ReadsMonitoring);
/// Searches the exporters' output for each metric in the alert rules. An alert on metrics from
/// elsewhere counts as not asked.
#[then("every metric in the alerts comes from an exporter or from the cache client")]
async fn the_series_of_alerts_exist(world: &mut World) -> Step {
    let rules = world.stage.rules()?;
    let is_recorded = |selector: &Selector| {
        rules.iter().any(|rule| !rule.is_alert && rule.name == selector.name())
    };
    let asked =
        rules.iter().flat_map(|rule| rule.selectors.iter().map(move |selector| (rule, selector)));
    let asked = asked.filter(|(_, selector)| !is_recorded(selector));
    let asked: Vec<_> = asked
        .map(|(rule, selector)| {
            (
                format!("{} {}", if rule.is_alert { "alert" } else { "rule" }, rule.name),
                rule.place.clone(),
                selector.clone(),
            )
        })
        .collect();
    all_are_shown(world, &asked).await
}

declare!(the_series_of_the_dashboard_exist: ReadsMonitoring);
/// Searches the exporters' output for each metric in the Grafana dashboards. A panel on metrics
/// from elsewhere counts as not asked.
#[then("every metric in the dashboard comes from an exporter or from the cache client")]
async fn the_series_of_the_dashboard_exist(world: &mut World) -> Step {
    let (mut asked, dashboards) = (Vec::new(), world.stage.dashboards()?);
    for dashboard in dashboards {
        let selectors = dashboard.selectors().map_err(|words| {
            Failure::violated_at(dashboard.place.clone(), words)
                .titled("the dashboard has a query that is not valid")
        })?;
        for (title, selector) in selectors {
            let line = world
                .stage
                .place_in_config_maps(&format!("{title:?}"))
                .filter(|line| line.file == dashboard.place.file);
            asked.push((
                format!("panel {title:?}"),
                line.unwrap_or_else(|| dashboard.place.clone()),
                selector,
            ));
        }
    }
    all_are_shown(world, &asked).await
}

fn is_of_a_client(built_ins: BuiltIns, selector: &Selector) -> bool {
    built_ins.client_metrics().any(|client| selector.name().starts_with(client.prefix))
}

/// Each selector must find a series. It comes with the name and the location of the alert or panel
/// that has it.
async fn all_are_shown(world: &mut World, asked: &[(String, Place, Selector)]) -> Step {
    let shown: Vec<Sample> = scrapes(world).await?.into_iter().flatten().collect();
    if shown.iter().any(|sample| sample.name() == "redis_up" && sample.value < 1.0) {
        return Err(Failure::skipped(
            "an exporter does not reach its Redis, so its series are unknown",
        ));
    }
    let built_ins = world.stage.built_ins();
    let is_of_others = |name: &str| {
        OF_OTHERS
            .iter()
            .any(|other| name == *other || other.ends_with('_') && name.starts_with(other))
    };
    let (elsewhere, here): (Vec<_>, Vec<_>) = asked.iter().partition(|(.., selector)| {
        is_of_a_client(built_ins, selector) || is_of_others(selector.name())
    });
    if here.is_empty() {
        return Err(Failure::violated("nothing asks for any series of Redis")
            .pointing_to(asked.first().map(|(_, place, _)| place.clone())));
    }
    let mut failures = Vec::new();
    for (who, place, selector) in
        here.iter().filter(|(.., selector)| !shown.iter().any(|sample| selector.finds(sample)))
    {
        let unknown = Failure::violated_at(
            place.clone(),
            format!("no exporter shows {selector}, for which {who} asks"),
        )
        .titled(&format!("no exporter shows the metric {}", selector.name()))
        .fixed_by(format!(
            "In {who}, replace `{}` by a metric that the exporter shows.",
            selector.name()
        ));
        let wrong = wrong_labels(who, place, selector, shown.iter());
        failures.push(Failure::all(wrong.into_iter().map(Failure::from)).err().unwrap_or(unknown));
    }
    let record = world.stage.record_of_labels()?;
    Failure::all(failures).map_err(|failure| failure.held_against(record))?;
    let is_client_scraped =
        scrapes_more_than(world.stage.set()?.as_ref(), &world.stage.exporters()?[0]);
    for (who, _, selector) in
        elsewhere.iter().filter(|(.., selector)| !shown.iter().any(|sample| selector.finds(sample)))
    {
        let why = match (
            world
                .stage
                .built_ins()
                .client_metrics()
                .any(|client| client.names().contains(&selector.name())),
            is_client_scraped,
        ) {
            (true, true) => continue,
            (true, false) => "no ServiceMonitor or PodMonitor of the manifests scrapes",
            (false, _) => "nothing in this run publishes",
        };
        world.not_asked(who.clone(), &format!("reads {}, which {why}", selector.name()));
    }
    world.stage.note(format!("{} selectors find their series", here.len()));
    Ok(())
}

declare!(the_client_is_scraped: ReadsMonitoring);
/// If an alert reads a metric of the cache's client, there must be a ServiceMonitor or PodMonitor
/// besides the exporter's. Fix: Add a `ServiceMonitor` for the application that publishes these
/// metrics.
#[then("Prometheus scrapes the cache's client if an alert reads its metrics")]
async fn the_client_is_scraped(world: &mut World) -> Step {
    let (set, rules) = (world.stage.set()?, world.stage.rules()?);
    let reads_client = |rule: &&Rule| {
        rule.selectors.iter().any(|selector| {
            world
                .stage
                .built_ins()
                .client_metrics()
                .any(|client| client.names().contains(&selector.name()))
        })
    };
    let readers: Vec<&Rule> = rules.iter().filter(reads_client).collect();
    if readers.is_empty() || selects_more_than(&set, &world.stage.exporters()?[0]) {
        return Ok(());
    }
    if scrapes_more_than(&set, &world.stage.exporters()?[0]) {
        let text = "the monitor for the cache's client selects nothing in these manifests; check \
                    its selector against your application";
        world.stage.assumed.add(Assumption::new(
            Kind::Invented,
            Effect::Helps,
            "a client that the monitor selects",
            text,
        ));
        return Ok(());
    }
    let problem = "reads metrics of the cache's client, which no ServiceMonitor or PodMonitor of \
                   the manifests scrapes";
    Failure::all(
        readers.iter().map(|rule| {
            Failure::violated_at(rule.place.clone(), format!("{} {problem}", rule.name))
        }),
    )
}

declare!(each_alert_can_fire: ReadsMonitoring);
/// Simulates each failure at its worst. Every alert must fire at least once. One whose metrics are
/// not simulated counts as not asked.
#[then("each alert can fire")]
async fn each_alert_can_fire(world: &mut World) -> Step {
    let built_ins = world.stage.built_ins();
    let (rules, courses) =
        (world.stage.rules()?, Course::worst_cases(built_ins, &world.stage.targets()?));
    // Alerts for two levels of severity often share a name.
    let numbered: Vec<Rule> = rules
        .iter()
        .enumerate()
        .map(|(index, rule)| rule.with_alert_name(format!("alert{index}")))
        .collect();
    let is_simulated = |selector: &Selector| {
        is_of_a_client(built_ins, selector)
            || courses[0].series().any(|series| series.name() == selector.name())
    };
    let mut silent: Vec<(&Rule, &Rule)> = rules.iter().zip(&numbered).collect();
    silent.retain(|(rule, _)| rule.is_alert && !rule.selectors.is_empty());
    silent.retain(|(alert, _)| {
        let Some(unknown) = alert.selectors.iter().find(|selector| !is_simulated(selector)) else {
            return true;
        };
        world.not_asked(
            format!("alert {}", alert.name),
            &format!("reads {}, which is not simulated", unknown.name()),
        );
        false
    });
    world.premise(Premise::AtLeastOne("alert on simulated metrics"), !silent.is_empty());
    for course in &courses {
        if silent.is_empty() {
            break;
        }
        let seen = evaluate(
            built_ins,
            &numbered,
            course,
            Expected::Silence(Course::CHANGE + Course::REST),
        )
        .await?
        .unwrap_or_default();
        silent.retain(|(_, numbered)| !has_fired(numbered, &seen));
    }
    let mut failures = Vec::new();
    for (alert, _) in silent {
        let wrong = alert.selectors.iter().flat_map(|selector| {
            wrong_labels(&alert.name, &alert.place, selector, courses[0].series())
        });
        let never = Failure::violated_at(
            alert.place.clone(),
            format!("no simulated failure makes this alert fire: {}", alert.name),
        )
        .fixed_by(format!("Correct the `expr` of {}, or remove the alert.", alert.name));
        failures.push(Failure::all(wrong.map(Failure::from)).err().unwrap_or(never));
    }
    let record = world.stage.record_of_labels()?;
    Failure::all(failures).map_err(|failure| failure.held_against(record))
}

declare!(the_dashboard_is_there: ReadsMonitoring);
/// Finds the Grafana dashboard with this uid, in a ConfigMap or a nearby `grafana` folder, and
/// checks its queries with `promtool`. Fix: Provide a dashboard with the `uid` {1} and a valid
/// query in each panel.
#[then(expr = "the dashboard {string} exists, and its queries are valid")]
async fn the_dashboard_is_there(world: &mut World, uid: String) -> Step {
    let all = world.stage.dashboards()?;
    let Some(dashboard) = all.iter().find(|dashboard| dashboard.uid == uid) else {
        let known: Vec<&str> = all.iter().map(|dashboard| dashboard.uid.as_str()).collect();
        return Err(Failure::violated(format!(
            "no dashboard has the uid {uid}; there are {}",
            known.join(", ")
        ))
        .titled(&format!("no dashboard has the uid {uid}")));
    };
    let queries = dashboard
        .panels
        .iter()
        .flat_map(|panel| panel.queries.iter().map(|query| (panel.title.as_str(), query.as_str())));
    let queries: Vec<_> = queries.collect();
    if queries.is_empty() {
        return Err(Failure::violated_at(dashboard.place.clone(), "no panel asks for anything"));
    }
    Promtool::find()?.check(queries).await?.map_err(|words| {
        Failure::violated_at(dashboard.place.clone(), words)
            .titled("the dashboard has a query that is not valid")
    })
}

declare!(no_alert_fires: ReadsMonitoring);
/// Tests the alert rules with simulated metrics in which one value is at this level, such as
/// `90 percent of maxmemory in use`.
#[then(expr = "no alert fires at {int} {}")]
async fn no_alert_fires(world: &mut World, value: u32, measure: String) -> Step {
    let measured: Measure = measure.parse().map_err(Failure::broken)?;
    let course =
        Course::constant(world.stage.built_ins(), &world.stage.targets()?, measured, value.into());
    let is_watched =
        world.stage.rules()?.iter().any(|rule| course.series().any(|series| rule.reads(series)));
    world.premise(Premise::AtLeastOne("alert on simulated metrics"), is_watched);
    world.stage.alerts_are_silent(&course, Course::CHANGE + Course::REST, |_| None).await
}

declare!(an_alert_fires: ReadsMonitoring);
/// Simulates metrics that reach this level, such as `91 percent of maxmemory in use`. An alert must
/// fire in time.
#[then(expr = "an alert fires within {int} minutes at {int} {}")]
async fn an_alert_fires(world: &mut World, within: u32, value: u32, measure: String) -> Step {
    let measured: Measure = measure.parse().map_err(Failure::broken)?;
    let course =
        Course::changing(world.stage.built_ins(), &world.stage.targets()?, measured, value.into());
    world
        .stage
        .an_alert_fires(&course, &format!("{value} {measure}"), Duration::from_mins(within.into()))
        .await
}

declare!(an_alert_fires_after: ReadsMonitoring);
/// Simulates `a Redis that does not answer its exporter`, `a pod that answers no scrape` or
/// `a replica without its master`.
#[then(expr = "an alert fires after {int} minutes of {}, and not before")]
async fn an_alert_fires_after(world: &mut World, after: u32, trouble: String) -> Step {
    let simulated: Trouble = trouble.parse().map_err(Failure::broken)?;
    let course = Course::failing(world.stage.built_ins(), &world.stage.targets()?, simulated);
    let after = Duration::from_mins(after.into());
    world
        .stage
        .alerts_are_silent(&course, Course::CHANGE + after - Course::STEP, |alert| {
            Some(why_early(alert, after))
        })
        .await?;
    world.stage.an_alert_fires(&course, &trouble, after + EVALUATION).await
}

/// The metrics that the steps of the scenario have stated.
#[derive(Default)]
struct Stated {
    course: Option<Course>,
    /// A `Given` step has stated a value and saw no change coming, so the value is missing before
    /// the change.
    lacks_baseline: bool,
}

async fn state_metric(world: &mut World, series: &str, value: Value) -> Step {
    let example = "such as \"jobs_waiting\" or \"jobs_waiting{queue='mail'}\"";
    let sample = Sample::named(&words::unescaped(series));
    let sample = sample.ok_or_else(|| {
        Failure::broken(format!("{series} is no series; write a name and its labels, {example}"))
    })?;
    if !matches!(value, Value::Is(number) | Value::Grows(number) if number.is_finite()) {
        return Err(Failure::broken(format!("the value of {series} is no finite number")));
    }
    if world.stage.set().is_err() {
        world.stage.read_set(".").await?;
    }
    // Unless a `When` step changes a metric, the time counts from the `Given` values.
    let steps = &world.stage.case.scenario.steps;
    let is_change = steps.role(world.step) != gherkin::StepType::Given;
    let has_change = steps
        .with_roles()
        .any(|(step, role)| role != gherkin::StepType::Given && Property::StatesMetric.is_of(step));
    let is_before = !is_change && has_change;
    let stated = world.state.get_mut::<Stated>();
    if is_change && stated.lacks_baseline {
        return Err(Failure::unforeseen("the Given that states a metric"));
    }
    stated.lacks_baseline |= !is_change && !is_before;
    stated.course.get_or_insert_with(Course::stated).state(sample, value, is_before);
    Ok(())
}

/// The stated metrics and the rules, which must have an alert of this name. A stated series
/// replaces the rule that records it.
fn stated_metrics_and_rules(world: &World, name: Option<&str>) -> Step<(Course, Vec<Rule>)> {
    let course = world.state.get::<Stated>().course.clone();
    let course = course.ok_or_else(|| {
        Failure::broken("no earlier step states a metric; add: When the metric \"NAME\" is 600")
    })?;
    let mut rules = world.stage.rules()?;
    if let Some(name) =
        name.filter(|name| !rules.iter().any(|rule| rule.is_alert && rule.name == *name))
    {
        let known = nearest(
            name,
            rules.iter().filter(|rule| rule.is_alert).map(|rule| rule.name.as_str()).collect(),
        );
        return Err(Failure::violated_at(
            rules[0].place.clone(),
            format!("there is no alert {name}; there are: {known}"),
        )
        .titled(&format!("there is no alert {name}"))
        .fixed_by(format!("Add the alert {name}, or correct its name.")));
    }
    rules.retain(|rule| rule.is_alert || course.series().all(|series| series.name() != rule.name));
    Ok((course, rules))
}

/// No alert, or none of this name, may fire on the stated metrics: within `time`, or else for an
/// hour beyond its `for`.
async fn stay_silent(world: &mut World, name: Option<&str>, time: Option<Duration>) -> Step {
    let (course, rules) = stated_metrics_and_rules(world, name)?;
    let mut alerts = Inputs::all(&rules, &course);
    if let Some(unread) =
        course.series().find(|series| !alerts.iter().any(|alert| alert.reads(series)))
    {
        let read = listed(alerts.iter().flat_map(Inputs::selectors).map(Selector::name));
        return Err(Failure::skipped(format!(
            "no alert reads {}, so their silence proves nothing; they read: {read}",
            unread.name()
        )));
    }
    alerts.retain(|inputs| {
        name.is_none_or(|name| inputs.alert.name == name)
            && course.series().any(|series| inputs.reads(series))
    });
    let longest = alerts
        .iter()
        .filter_map(|inputs| inputs.alert.pending())
        .map(|(_, time)| time)
        .max()
        .unwrap_or_default();
    if let Some(first) =
        firing(&rules, &alerts, &course, time.unwrap_or(longest.saturating_add(Course::REST)))
            .await?
            .first()
    {
        return Err(Blame::of_firing(first, None).into());
    }
    let unstated: Vec<_> = alerts
        .iter()
        .filter_map(|inputs| Some((&inputs.alert.name, needs(inputs.missed.first()?))))
        .collect();
    if unstated.len() == alerts.len() {
        let unread = || {
            format!(
                "{} reads none of the stated metrics, so its silence proves nothing",
                name.unwrap_or_default()
            )
        };
        return Err(Failure::skipped(
            unstated.first().map_or_else(unread, |(alert, why)| format!("{alert} {why}")),
        ));
    }
    for (alert, why) in unstated {
        world.not_asked(format!("alert {alert}"), &why);
    }
    Ok(())
}

/// Those of the alerts that fire within this time of the change, and only because of the stated
/// metrics.
async fn firing<'r>(
    rules: &[Rule],
    alerts: &[Inputs<'r>],
    course: &Course,
    time: Duration,
) -> Step<Vec<&'r Rule>> {
    let mut alerts: Vec<&Rule> = alerts
        .iter()
        .filter(|inputs| inputs.fires_only_by_them())
        .map(|inputs| inputs.alert)
        .collect();
    let tried: Vec<Rule> =
        rules.iter().filter(|rule| !rule.is_alert).chain(alerts.iter().copied()).cloned().collect();
    if time > LONGEST {
        return Err(Failure::skipped(
            "an alert waits for more than a week, which is not simulated",
        ));
    }
    let seen = run_promtool(
        &tried,
        &course.clone().lasting(time),
        Expected::Silence(Course::CHANGE + time),
    )
    .await?;
    let Some(seen) = seen else { return Ok(Vec::new()) };
    alerts.retain(|alert| has_fired(alert, &seen));
    if alerts.is_empty() {
        Err(Failure::broken(format!("promtool cannot evaluate the rules: {seen}")))
    } else {
        Ok(alerts)
    }
}

declare!(the_metric_is: StatesMetric);
/// States a metric for the steps about alerts, such as `jobs{queue='mail'}`. A `When` step changes
/// it ten minutes after the `Given` steps.
#[given(expr = "the metric {string} is {float}")]
#[when(expr = "the metric {string} is {float}")]
async fn the_metric_is(world: &mut World, series: String, value: f64) -> Step {
    state_metric(world, &series, Value::Is(value)).await
}

declare!(the_metric_rises: StatesMetric);
/// The same for a counter, which rises evenly: `by 30 every 1 minute`.
#[given(expr = "the metric {string} rises by {float} every {duration}")]
#[when(expr = "the metric {string} rises by {float} every {duration}")]
async fn the_metric_rises(
    world: &mut World,
    series: String,
    amount: f64,
    time: words::Duration,
) -> Step {
    if amount.is_sign_negative() {
        return Err(Failure::broken(format!("a counter cannot rise by {amount}")));
    }
    state_metric(world, &series, Value::Grows(amount / time.0.as_secs_f64())).await
}

declare!(the_alert_fires: ReadsMonitoring);
/// `promtool` evaluates the alert rules of the manifests on the stated metrics. The time is
/// simulated, and counts from their change.
#[then(expr = "the alert {string} fires within {duration}")]
async fn the_alert_fires(world: &mut World, name: String, limit: words::Duration) -> Step {
    let (course, mut rules) = stated_metrics_and_rules(world, Some(&name))?;
    rules.retain(|rule| !rule.is_alert || rule.name == name);
    let delayed = at_latest(&rules);
    let alerts = Inputs::all(&delayed, &course);
    let reads_a_change =
        alerts.iter().any(|inputs| course.with_new_value().any(|series| inputs.reads(series)));
    if !firing(&rules, &alerts, &course, limit.0).await?.is_empty() {
        let unchanged = format!(
            "{name} fires, but no metric that it reads has changed, so its delay is unknown; \
             state the value with When"
        );
        return if reads_a_change { Ok(()) } else { Err(Failure::broken(unchanged)) };
    }
    if let Some(selector) = alerts.iter().find_map(|inputs| inputs.unstated(&course)) {
        return Err(Failure::skipped(format!("{name} {}", needs(selector))));
    }
    if reads_a_change {
        Failure::all(
            why_silent(&rules, &course, "the stated values", limit.0)
                .into_iter()
                .map(Failure::from),
        )?;
    }
    let (read, stated) = (
        alerts.iter().flat_map(Inputs::selectors).map(Selector::name),
        course.series().map(Sample::name),
    );
    let seen = format!(
        "{name} does not fire: it reads {}, and the steps state {}",
        listed(read),
        listed(stated)
    );
    Err(Failure::violated(seen)
        .titled(&format!("the alert {name} does not fire"))
        .pointing_to(alerts.first().map(|inputs| inputs.alert.place.clone())))
}

declare!(the_alert_does_not_fire: ReadsMonitoring);
/// The alert must stay silent for this long on the stated metrics. It is not tested unless each
/// metric that it reads has a value.
#[then(expr = "the alert {string} does not fire within {duration}")]
async fn the_alert_does_not_fire(world: &mut World, name: String, time: words::Duration) -> Step {
    stay_silent(world, Some(&name), Some(time.0)).await
}

declare!(no_alert_fires_on_stated_metrics: ReadsMonitoring);
/// Each alert that reads a stated metric must stay silent for an hour beyond its `for`. A metric
/// that no alert reads tests nothing.
#[then("no alert fires")]
async fn no_alert_fires_on_stated_metrics(world: &mut World) -> Step {
    stay_silent(world, None, None).await
}
