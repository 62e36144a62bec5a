//! Steps about the metrics that the document names.

use crate::scenario::steps::{Failure, Premise, Step, World, monitoring::scrapes, phrase::rows};
use cucumber::{gherkin, then};

/// Each exporter, or a Service of it, must have this port. Needs a table with a heading and the
/// name of a metric in each row.
#[then(expr = "each exporter serves these metrics on port {int}")]
async fn each_exporter_serves(world: &mut World, step: &gherkin::Step, port: u16) -> Step {
    let table = rows(step)?;
    let names: Vec<&String> = table.iter().skip(1).flatten().collect();
    world.premise(Premise::AtLeastOne("metric"), !names.is_empty());

    let exporters = world.stage.exporters()?;
    for exporter in &exporters {
        let has_port = exporter.port == port
            || exporter.services.iter().any(|service| service.port == port && !service.headless);
        if !has_port {
            let seen = format!(
                "the exporter {} listens on port {}, not on {port}",
                exporter.id.name, exporter.port
            );
            return Err(Failure::violated_at(exporter.id.place.clone(), seen));
        }
    }

    for samples in scrapes(world).await? {
        let missing =
            names.iter().find(|name| samples.iter().all(|sample| sample.name() != name.as_str()));
        if let Some(name) = missing {
            let place = exporters.first().map(|exporter| exporter.id.place.clone());
            return Err(Failure::violated(format!("an exporter does not serve the metric {name}"))
                .pointing_to(place));
        }
    }
    Ok(())
}
