//! A step of the built-in system `aikernel`. It checks that the Prometheus exporters of Redis serve
//! the metrics that the system's design document lists.

use cucumber::{gherkin, then};
use redis_conformance_scenario::steps::{
    Failure, Premise, StepResult, World, monitoring::scrape_exporters, phrase::table_rows,
};

/// Each exporter, or a Service of it, must have this port. Needs a table with a heading and the
/// name of a metric in each row.
#[then(expr = "each exporter serves these metrics on port {int}")]
async fn each_exporter_serves(world: &mut World, step: &gherkin::Step, port: u16) -> StepResult {
    let table = table_rows(step)?;
    let names: Vec<&String> = table.iter().skip(1).flatten().collect();
    // With an empty table, a pass would prove nothing.
    world.require_premise(Premise::AtLeastOne("metric"), !names.is_empty());

    let exporters = world.stage.exporters()?;
    for exporter in &exporters {
        let service_has_port =
            exporter.services.iter().any(|service| service.port == port && !service.headless);
        if exporter.port != port && !service_has_port {
            let message = format!(
                "the exporter {} listens on port {}, not on {port}",
                exporter.id.name, exporter.port
            );
            return Err(Failure::violated_at(exporter.id.place.clone(), message));
        }
    }

    for samples in scrape_exporters(world).await? {
        for name in &names {
            let is_served = samples.iter().any(|sample| sample.name() == name.as_str());
            if !is_served {
                let place = exporters.first().map(|exporter| exporter.id.place.clone());
                let message = format!("an exporter does not serve the metric {name}");
                return Err(Failure::violated(message).pointing_to(place));
            }
        }
    }
    Ok(())
}
