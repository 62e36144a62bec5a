//! The timeline of a scenario in JSON.

use super::{PlaceJson, each, milliseconds};
use redis_conformance_verdicts::history::{
    Application, Contents, Event, EventKind, History, Outage, Server, Span, State, Writes,
};
use serde::Serialize;
use std::{collections::BTreeSet, ops::Not};

#[derive(Serialize)]
pub(super) struct HistoryJson<'a> {
    #[serde(flatten)]
    span: SpanJson,
    events: Vec<EventJson<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    writes: Option<WritesJson<'a>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    servers: Vec<ServerJson<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    outage: Option<OutageJson>,
    #[serde(skip_serializing_if = "Option::is_none")]
    loss: Option<LossJson>,
    #[serde(skip_serializing_if = "Option::is_none")]
    two_masters: Option<TwoMastersJson<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    limit: Option<LimitJson<'a>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    contents: Vec<ContentsJson<'a>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    applications: Vec<ApplicationJson<'a>>,
}

impl<'a> From<&'a History> for HistoryJson<'a> {
    fn from(history: &'a History) -> Self {
        Self {
            span: history.span.into(),
            events: each(&history.events),
            writes: history.writes.as_ref().map(Into::into),
            servers: each(&history.servers),
            outage: history.outage.as_ref().map(Into::into),
            loss: history.loss.as_ref().map(|loss| LossJson {
                span: loss.span.into(),
                writes: loss.writes,
                total: loss.total,
            }),
            two_masters: history
                .two_masters
                .as_ref()
                .map(|both| TwoMastersJson { span: both.span.into(), servers: &both.servers }),
            limit: history.limit.as_ref().map(|limit| LimitJson {
                span: limit.span.into(),
                by: &limit.by,
                place: limit.place.as_ref().map(Into::into),
            }),
            contents: each(&history.contents),
            applications: each(&history.applications),
        }
    }
}

#[derive(Serialize)]
struct ApplicationJson<'a> {
    name: &'a str,
    writes: WritesJson<'a>,
    #[serde(skip_serializing_if = "Option::is_none")]
    outage: Option<OutageJson>,
    #[serde(skip_serializing_if = "Option::is_none")]
    limit_ms: Option<f64>,
}

impl<'a> From<&'a Application> for ApplicationJson<'a> {
    fn from(Application { name, writes, outage, limit }: &'a Application) -> Self {
        Self {
            name,
            writes: writes.into(),
            outage: outage.as_ref().map(Into::into),
            limit_ms: limit.map(milliseconds),
        }
    }
}

#[derive(Serialize)]
struct SpanJson {
    from_ms: f64,
    until_ms: f64,
}

impl From<Span> for SpanJson {
    fn from(span: Span) -> Self {
        Self { from_ms: milliseconds(span.from), until_ms: milliseconds(span.until) }
    }
}

#[derive(Serialize)]
struct EventJson<'a> {
    at_ms: f64,
    kind: EventKind,
    what: &'a str,
}

impl<'a> From<&'a Event> for EventJson<'a> {
    fn from(event: &'a Event) -> Self {
        Self { at_ms: milliseconds(event.at), kind: event.kind, what: &event.what }
    }
}

#[derive(Serialize)]
struct WritesJson<'a> {
    bin_ms: f64,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    acknowledged: &'a [u32],
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    refused: &'a [u32],
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    unknown: &'a [u32],
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    lost: &'a [u32],
    acknowledged_before: u32,
    lost_before: u32,
    went_on: Vec<SpanJson>,
    compared: bool,
}

impl<'a> From<&'a Writes> for WritesJson<'a> {
    fn from(writes: &'a Writes) -> Self {
        Self {
            bin_ms: milliseconds(writes.bin),
            acknowledged: &writes.acknowledged,
            refused: &writes.refused,
            unknown: &writes.unknown,
            lost: &writes.lost,
            acknowledged_before: writes.acknowledged_before,
            lost_before: writes.lost_before,
            went_on: each(writes.went_on.iter().copied()),
            compared: writes.compared,
        }
    }
}

#[derive(Serialize)]
struct ServerJson<'a> {
    name: &'a str,
    stood: Vec<StoodJson>,
}

impl<'a> From<&'a Server> for ServerJson<'a> {
    fn from(server: &'a Server) -> Self {
        let stood =
            server.stood.iter().map(|it| StoodJson { span: it.span.into(), state: it.state });
        Self { name: &server.name, stood: stood.collect() }
    }
}

#[derive(Serialize)]
struct StoodJson {
    #[serde(flatten)]
    span: SpanJson,
    state: State,
}

#[derive(Serialize)]
struct OutageJson {
    #[serde(flatten)]
    span: SpanJson,
    recovered: bool,
}

impl From<&Outage> for OutageJson {
    fn from(outage: &Outage) -> Self {
        Self { span: outage.span.into(), recovered: outage.recovered }
    }
}

#[derive(Serialize)]
struct LossJson {
    #[serde(flatten)]
    span: SpanJson,
    writes: usize,
    #[serde(skip_serializing_if = "Not::not")]
    total: bool,
}

#[derive(Serialize)]
struct TwoMastersJson<'a> {
    #[serde(flatten)]
    span: SpanJson,
    servers: &'a [String; 2],
}

#[derive(Serialize)]
struct LimitJson<'a> {
    #[serde(flatten)]
    span: SpanJson,
    by: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    place: Option<PlaceJson<'a>>,
}

#[derive(Serialize)]
struct ContentsJson<'a> {
    holder: &'a str,
    item: &'a str,
    before: &'a BTreeSet<String>,
    after: &'a BTreeSet<String>,
}

impl<'a> From<&'a Contents> for ContentsJson<'a> {
    fn from(Contents { holder, item, before, after }: &'a Contents) -> Self {
        Self { holder, item, before, after }
    }
}
