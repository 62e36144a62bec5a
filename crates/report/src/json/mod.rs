//! The public JSON: version 1 of the schema that `docs/reference/json.md` describes.
//!
//! Its types are only written. They borrow from the engine's results, and derive what the schema
//! has and the engine lacks, so the engine's types may change freely. The order of their fields is
//! the order of the keys.
//!
//! Two kinds of types are shared with the engine: enums whose variants are written as words, such
//! as `holds`, and the records that `observation.json` has too, such as `Capacity`.
//!
//! Nothing here redacts. A result has lost its secrets before a report sees it.

pub(super) mod check;
mod finding;
pub(super) mod fix;
pub(super) mod gate;
mod history;
pub(super) mod mutate;
mod scenario;
mod survival;
pub(super) mod verify;

use redis_conformance_base::build;
use redis_conformance_manifest::Place;
use redis_conformance_verdicts::{Ending, Exit};
pub use scenario::scenario_json;
use serde::Serialize;
use std::{path::Path, time::Duration};

/// The schema version. It increases when a field changes its meaning or is removed, but not when
/// one is added.
const SCHEMA: u32 = 1;

/// A whole report: the fields that all commands write, and then those of one command.
#[derive(Serialize)]
struct ReportJson<'a, Body> {
    schema: u32,
    tool: ToolJson<'a>,
    #[serde(flatten)]
    body: Body,
}

#[derive(Serialize)]
struct ToolJson<'a> {
    name: &'a str,
    version: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    build: Option<&'a str>,
}

/// Renders a report. If `version` is that of this build, the package's version and the build's
/// digest get a field each. The digest of another version is not known.
fn render_report(version: &str, body: impl Serialize) -> String {
    let tool = if version == build::version() {
        let digest = build::current().digest;
        ToolJson { name: build::NAME, version: env!("CARGO_PKG_VERSION"), build: Some(digest) }
    } else {
        ToolJson { name: build::NAME, version, build: None }
    };
    format!("{:#}\n", serde_json::json!(ReportJson { schema: SCHEMA, tool, body }))
}

#[derive(Serialize)]
struct ExitJson {
    code: u8,
    name: Exit,
    reason: String,
}

impl From<Ending> for ExitJson {
    fn from(Ending { exit, reason }: Ending) -> Self {
        Self { code: exit.code(), name: exit, reason }
    }
}

#[derive(Serialize)]
struct PlaceJson<'a> {
    file: &'a Path,
    line: u64,
    column: u64,
}

impl<'a> From<&'a Place> for PlaceJson<'a> {
    fn from(place: &'a Place) -> Self {
        Self { file: &place.file, line: place.line, column: place.column }
    }
}

/// Converts each item to its JSON type.
fn each<Item: Into<Json>, Json>(items: impl IntoIterator<Item = Item>) -> Vec<Json> {
    items.into_iter().map(Into::into).collect()
}

/// Returns milliseconds with one decimal.
fn milliseconds(time: Duration) -> f64 {
    (time.as_secs_f64() * 10_000.0).round() / 10.0
}

fn whole_milliseconds(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}
