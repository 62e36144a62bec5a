//! Computes the layout of the HTML report's chart of a fault that a scenario injected. The `svg`
//! module draws it. The input is the scenario's history: its events, writes and server states over
//! time.
//!
//! Horizontal positions are fractions of the width, and text keeps its size, so the same chart fits
//! a phone and a wide screen. Labels are placed for the narrowest screen. On a wider one they only
//! move apart.

use crate::{
    effects::{brief_duration, summary},
    style::{Style, plural},
};
use redis_conformance_verdicts::history::{
    Application, Event, EventKind, History, Outage, Server, Span, State, Writes,
};
use std::{cmp::Ordering, ops::RangeInclusive, time::Duration};

/// The narrowest width in points: that of a phone without its margins.
const MIN_CHART_WIDTH: f64 = 314.0;
/// An upper bound for the average width of a letter, in points.
const LETTER_WIDTH: f64 = 7.0;
/// The width of a bold letter, as in the label of a fault. Labels are truncated for this width.
const BOLD_LETTER_WIDTH: f64 = 8.0;
/// The gap between a line and its label, in points.
pub(super) const LABEL_GAP: f64 = 7.0;
/// The most steps on the time axis, so that their labels fit.
const MAX_AXIS_STEPS: u128 = 6;
/// A longer name, such as the generated one of a pod, leaves no room to say what happens to it.
const MAX_NAME_BYTES: usize = 14;

/// The layout of a chart, from top to bottom.
#[derive(Debug, PartialEq)]
pub(super) struct Picture {
    /// A one-sentence description, for screen readers.
    pub(super) summary: String,
    /// A flag for each event: a label at the top of the chart, with a vertical line that runs down
    /// through everything below.
    pub(super) flags: Vec<Flag>,
    /// The number of rows that the events' labels take.
    pub(super) flag_rows: usize,
    /// A histogram for each outcome of the writes.
    pub(super) histograms: Vec<WriteHistogram>,
    /// The brackets for the lost writes (recovery point, RPO), the outage (recovery time, RTO) and
    /// the time that recovery may take.
    pub(super) measures: Vec<MeasuredSpan>,
    /// The same for each application that got requests.
    pub(super) applications: Vec<ApplicationRow>,
    /// One lane for each server.
    pub(super) servers: Vec<Lane>,
    /// The period in which two masters accepted writes at once.
    pub(super) two_masters: Option<MeasuredSpan>,
    /// The marks of the time axis, which counts from the first fault.
    pub(super) ticks: Vec<AxisTick>,
}

/// The requests to one application, with its outage and the scenario's limit for it.
#[derive(Debug, PartialEq)]
pub(super) struct ApplicationRow {
    pub(super) title: ChartLabel,
    pub(super) histograms: Vec<WriteHistogram>,
    pub(super) measures: Vec<MeasuredSpan>,
}

/// A text at a horizontal position.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct ChartLabel {
    /// The position, from 0 (left edge) to 1 (right edge).
    pub(super) at: f64,
    /// Whether the text ends at the position. Otherwise it starts there.
    pub(super) is_right_aligned: bool,
    pub(super) text: String,
}

/// The marker of an event, with its label.
#[derive(Debug, PartialEq)]
pub(super) struct Flag {
    pub(super) kind: EventKind,
    pub(super) label: ChartLabel,
    /// The row of the label, counted from 0 at the top. Labels that would overlap get different
    /// rows.
    pub(super) row: usize,
}

/// A histogram over time of the writes with one outcome.
#[derive(Debug, PartialEq)]
pub(super) struct WriteHistogram {
    /// `acknowledged`, `lost`, `refused` or `unknown`.
    pub(super) name: &'static str,
    pub(super) text: String,
    /// The heights of the bars, from 0 to 1. Together the bars span the whole width.
    pub(super) columns: Vec<f64>,
    /// The periods in which clients were writing.
    pub(super) active_periods: Vec<XRange>,
}

/// A horizontal range, in fractions of the width.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct XRange {
    pub(super) from: f64,
    pub(super) until: f64,
}

/// A period that is drawn as a labelled bracket.
#[derive(Debug, PartialEq)]
pub(super) struct MeasuredSpan {
    /// The CSS class: `rto`, `rpo`, `limit`, or `two` for two masters.
    pub(super) name: &'static str,
    pub(super) range: XRange,
    /// Whether the period lasts beyond the end of the chart.
    pub(super) is_open_ended: bool,
    pub(super) label: ChartLabel,
}

/// The states of a server over time.
#[derive(Debug, PartialEq)]
pub(super) struct Lane {
    pub(super) name: String,
    pub(super) states: Vec<(State, XRange)>,
}

/// A labelled mark on the time axis.
#[derive(Debug, PartialEq)]
pub(super) struct AxisTick {
    pub(super) at: f64,
    pub(super) text: String,
}

impl Picture {
    pub(super) fn from_history(history: &History) -> Self {
        let scale = Scale(history.span);
        let (flags, flag_rows) = flags(&history.events, scale);
        let two_masters = history.two_masters.as_ref().map(|period| {
            let text = format!("two writable masters for {}", brief_duration(period.span.time()));
            scale.bracket("two", period.span, text)
        });

        Self {
            summary: summary(history),
            flags,
            flag_rows,
            histograms: history
                .writes
                .iter()
                .flat_map(|writes| write_histograms(writes, scale))
                .collect(),
            measures: recovery_measures(history, scale),
            applications: history
                .applications
                .iter()
                .map(|application| application_row(application, history.fault(), scale))
                .collect(),
            servers: history.servers.iter().map(|server| lane(server, scale)).collect(),
            two_masters,
            ticks: ticks(history, scale),
        }
    }
}

/// Returns the brackets for the lost writes (RPO), the outage (RTO) and the recovery limit.
fn recovery_measures(history: &History, scale: Scale) -> Vec<MeasuredSpan> {
    let mut measures = Vec::new();
    if let Some(loss) = &history.loss {
        // If every write is lost, the span only shows how long the test had been writing. That is
        // no recovery point.
        let text = if loss.total {
            format!("total loss of {}", plural(loss.writes, "write"))
        } else {
            format!("RPO {}, {} lost", brief_duration(loss.span.time()), loss.writes)
        };
        measures.push(scale.bracket("rpo", loss.span, text));
    }

    measures.extend(history.outage.iter().map(|outage| outage_bracket(outage, scale)));
    measures.extend(history.limit.iter().map(|limit| limit_bracket(limit.span, scale)));
    measures
}

fn outage_bracket(outage: &Outage, scale: Scale) -> MeasuredSpan {
    let text = if outage.recovered {
        format!("down {} (RTO)", brief_duration(outage.span.time()))
    } else {
        "writes had not come through again".into()
    };
    let mut bracket = scale.bracket("rto", outage.span, text);
    bracket.is_open_ended |= !outage.recovered;
    bracket
}

fn limit_bracket(span: Span, scale: Scale) -> MeasuredSpan {
    scale.bracket("limit", span, format!("limit {}", brief_duration(span.time())))
}

/// The limit is one for the outage, so its bracket starts there, or else at the `fault`.
fn application_row(application: &Application, fault: Duration, scale: Scale) -> ApplicationRow {
    let Application { name, writes, outage, limit } = application;
    let from = outage.as_ref().map_or(fault, |outage| outage.span.from);
    let limit = limit.map(|limit| limit_bracket(Span { from, until: from + limit }, scale));
    ApplicationRow {
        title: ChartLabel::at(0.0, &format!("requests to {name}")),
        histograms: write_histograms(writes, scale),
        measures: outage.iter().map(|outage| outage_bracket(outage, scale)).chain(limit).collect(),
    }
}

/// Maps times to fractions of the chart's width. It holds the period that the whole chart covers.
#[derive(Clone, Copy)]
struct Scale(Span);

impl Scale {
    fn position_of(self, time: Duration) -> f64 {
        let Self(chart_span) = self;
        let since_start = time.as_secs_f64() - chart_span.from.as_secs_f64();
        // The minimum avoids a division by zero.
        let chart_seconds = chart_span.time().as_secs_f64().max(0.001);
        (since_start / chart_seconds).clamp(0.0, 1.0)
    }

    fn range_of(self, span: Span) -> XRange {
        XRange { from: self.position_of(span.from), until: self.position_of(span.until) }
    }

    /// Lays out the bracket for a period, with `text` as its label.
    fn bracket(self, name: &'static str, span: Span, text: String) -> MeasuredSpan {
        let range = self.range_of(span);
        let label_width = (width(&text) + LABEL_GAP) / MIN_CHART_WIDTH;
        // The label has its row to itself. It starts with the bracket if it fits, else it ends with
        // the bracket, else it starts at the left edge.
        let (at, is_right_aligned) = match range {
            XRange { from, .. } if from + label_width <= 1.0 => (from, false),
            XRange { until, .. } if label_width <= until => (until, true),
            _ => (0.0, false),
        };
        MeasuredSpan {
            name,
            range,
            is_open_ended: span.until > self.0.until,
            label: ChartLabel { at, is_right_aligned, text },
        }
    }
}

impl ChartLabel {
    /// Puts a text to the right of the position `at` if it fits there, or else on the side with
    /// more space. A text that is too long for both loses its subject, and is truncated only then.
    fn at(at: f64, text: &str) -> Self {
        let room_right = (1.0 - at) * MIN_CHART_WIDTH - LABEL_GAP;
        let room_left = at * MIN_CHART_WIDTH - LABEL_GAP;
        let text =
            if width(text) > room_right.max(room_left) { without_subject(text) } else { text };
        let is_right_aligned = width(text) > room_right && room_left > room_right;
        let room = if is_right_aligned { room_left } else { room_right };
        #[expect(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            reason = "a number of letters"
        )]
        let letters = (room / BOLD_LETTER_WIDTH).max(1.0) as usize;
        Self {
            at,
            is_right_aligned,
            text: if width(text) > room { Style::cut(text, letters) } else { text.to_owned() },
        }
    }

    /// Returns the range of points that the label covers on the narrowest screen.
    fn extent(&self) -> RangeInclusive<f64> {
        let at = self.at * MIN_CHART_WIDTH;
        let width = width(&self.text) + LABEL_GAP;
        if self.is_right_aligned { at - width..=at } else { at..=at + width }
    }
}

/// Shortens `redis-0 is killed` to `killed`, and `redis-1 takes writes` to `takes writes`.
fn without_subject(text: &str) -> &str {
    if let Some((_, state)) = text.split_once(" is ").or_else(|| text.split_once(" are ")) {
        return state;
    }
    text.find("takes writes").map_or(text, |start| &text[start..])
}

/// Estimates the width of a text, in points.
#[expect(clippy::cast_precision_loss, reason = "a text has few letters")]
fn width(text: &str) -> f64 {
    text.chars().count() as f64 * LETTER_WIDTH
}

/// Returns Sentinel's own name for an event, or `None` if it is not a Sentinel event.
pub(super) fn sentinel_event_name(kind: EventKind) -> Option<&'static str> {
    match kind {
        EventKind::Fault | EventKind::Healed | EventKind::Writable | EventKind::Ready => None,
        EventKind::SubjectivelyDown => Some("+sdown"),
        EventKind::ObjectivelyDown => Some("+odown"),
        EventKind::SwitchMaster => Some("+switch-master"),
    }
}

/// Returns the short label of an event. The timeline below the chart has the full description.
fn flag_text(event: &Event) -> String {
    match event.kind {
        EventKind::SubjectivelyDown => "seen as down".into(),
        EventKind::ObjectivelyDown => "quorum agrees".into(),
        EventKind::SwitchMaster => "failover".into(),
        EventKind::Healed => "healed".into(),
        EventKind::Fault | EventKind::Writable | EventKind::Ready => {
            // `each of 3 pods is cut off, which hides the master` loses its second clause.
            let clause = event.what.split(", which ").next().unwrap_or_default();
            // A long name is dropped: `redis-zv67lf4sf8-cmf8n is deleted` becomes `deleted`.
            match clause.split_once(' ') {
                Some((name, rest)) if name.len() > MAX_NAME_BYTES => {
                    rest.trim_start_matches("is ").to_owned()
                }
                _ => clause.to_owned(),
            }
        }
    }
}

/// Puts each event's label into the first row where it fits. Returns the flags and the number of
/// rows.
fn flags(events: &[Event], scale: Scale) -> (Vec<Flag>, usize) {
    let mut flags: Vec<Flag> = Vec::new();
    let mut row_count: usize = 0;
    for event in events {
        let label = ChartLabel::at(scale.position_of(event.at), &flag_text(event));
        let is_free = |row: &usize| flags.iter().all(|other| is_clear_of(&label, *row, other));
        let row = (0..row_count).find(is_free).unwrap_or(row_count);

        row_count = row_count.max(row + 1);
        flags.push(Flag { kind: event.kind, label, row });
    }
    (flags, row_count)
}

/// Whether `label` can go into `row` without touching `other`. A line runs down from each label,
/// and must not cross a label in a lower row.
fn is_clear_of(label: &ChartLabel, row: usize, other: &Flag) -> bool {
    let extent = label.extent();
    let line = label.at * MIN_CHART_WIDTH;
    let other_extent = other.label.extent();
    let other_line = other.label.at * MIN_CHART_WIDTH;

    match other.row.cmp(&row) {
        // In the same row, the two labels must not overlap.
        Ordering::Equal => {
            other_extent.end() < extent.start() || extent.end() < other_extent.start()
        }
        // The other label is further down, so this label's line must miss it.
        Ordering::Greater => !other_extent.contains(&line),
        // The other label is further up, so its line must miss this label.
        Ordering::Less => other_line <= *extent.start() || other_line >= *extent.end(),
    }
}

/// Returns a histogram of the acknowledged writes, and one for each other outcome that occurred.
fn write_histograms(writes: &Writes, scale: Scale) -> Vec<WriteHistogram> {
    let active_periods: Vec<XRange> =
        writes.went_on.iter().map(|span| scale.range_of(*span)).collect();
    let mut histograms = vec![histogram(
        "acknowledged",
        &writes.acknowledged,
        acknowledged_caption(writes),
        &active_periods,
    )];

    if writes.lost_count() > 0 {
        let text =
            format!("{} of them lost{}", total(&writes.lost), before_note(writes.lost_before));
        histograms.push(histogram("lost", &writes.lost, text, &active_periods));
    }
    if peak(&writes.refused) > 0 {
        let text = format!("{} refused", total(&writes.refused));
        histograms.push(histogram("refused", &writes.refused, text, &active_periods));
    }
    if peak(&writes.unknown) > 0 {
        let text = format!("{} of unknown fate", total(&writes.unknown));
        histograms.push(histogram("unknown", &writes.unknown, text, &active_periods));
    }
    histograms
}

/// Scales `bins`, the numbers of writes in equal slices of time, so that the tallest bar has height
/// 1.
fn histogram(
    name: &'static str,
    bins: &[u32],
    text: String,
    active_periods: &[XRange],
) -> WriteHistogram {
    let full_height = f64::from(peak(bins).max(1));
    let columns = bins.iter().map(|count| f64::from(*count) / full_height).collect();
    WriteHistogram { name, text, columns, active_periods: active_periods.to_vec() }
}

fn acknowledged_caption(writes: &Writes) -> String {
    let peak = peak(&writes.acknowledged);
    let per_second = (f64::from(peak) / writes.bin.as_secs_f64().max(0.001)).round();
    let rate = if peak > 0 { format!(", up to {per_second} a second") } else { String::new() };
    let before = before_note(writes.acknowledged_before);
    format!("{} acknowledged{before}{rate}", total(&writes.acknowledged))
}

/// Returns the end of a caption that counts the writes from before the chart begins, if there are
/// any.
fn before_note(count: u32) -> String {
    if count > 0 { format!(", {count} before") } else { String::new() }
}

fn peak(bins: &[u32]) -> u32 {
    bins.iter().copied().max().unwrap_or(0)
}

fn total(bins: &[u32]) -> u32 {
    bins.iter().sum()
}

fn lane(server: &Server, scale: Scale) -> Lane {
    // Pods differ at the ends of their names, as `redis-0` and `redis-1` do, so a long name must
    // lose its start. A label is truncated at its end, so the name is reversed before and after.
    let reversed = |text: &str| text.chars().rev().collect::<String>();
    let reversed_label = ChartLabel::at(0.0, &reversed(&server.name));
    let name = reversed(&reversed_label.text);
    Lane {
        name,
        states: server
            .stood
            .iter()
            .map(|period| (period.state, scale.range_of(period.span)))
            .collect(),
    }
}

/// Returns the ticks of the time axis: whole steps before and after the first fault.
fn ticks(history: &History, scale: Scale) -> Vec<AxisTick> {
    let fault_time = history.fault();
    let step = tick_step(history.span.time());
    let mut ticks = Vec::new();

    let mut steps_before: u32 = 1;
    while let Some(time) = fault_time.checked_sub(step * steps_before)
        && time >= history.span.from
    {
        let text = format!("\u{2212}{}", tick_text(step, steps_before));
        ticks.push(AxisTick { at: scale.position_of(time), text });
        steps_before += 1;
    }
    ticks.reverse();

    let mut steps_after: u32 = 0;
    while fault_time + step * steps_after <= history.span.until {
        let text = if steps_after == 0 { "0".into() } else { tick_text(step, steps_after) };
        ticks.push(AxisTick { at: scale.position_of(fault_time + step * steps_after), text });
        steps_after += 1;
    }
    ticks
}

/// Returns the smallest round step that divides `length` into at most [`MAX_AXIS_STEPS`] parts.
fn tick_step(length: Duration) -> Duration {
    const ONE_HOUR_MS: u64 = 3_600_000;

    let round_steps_ms: [u64; 20] = [
        1, 2, 5, 10, 20, 50, 100, 200, 500, 1000, 2000, 5000, 10_000, 20_000, 30_000, 60_000,
        120_000, 300_000, 600_000, 1_800_000,
    ];
    let step_ms = round_steps_ms
        .into_iter()
        .find(|step| length.as_millis() / u128::from(*step) <= MAX_AXIS_STEPS);
    Duration::from_millis(step_ms.unwrap_or(ONE_HOUR_MS))
}

/// Formats `count` steps in a unit that suits the step.
fn tick_text(step: Duration, count: u32) -> String {
    let time = step * count;
    match step.as_millis() {
        1000.. => format!("{} s", time.as_secs()),
        100..=999 => format!("{:.1} s", time.as_secs_f64()),
        _ => format!("{} ms", time.as_millis()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use redis_conformance_verdicts::history::{Limit, Loss, Stood, TwoMasters};
    use rstest::rstest;

    fn span(from: u64, until: u64) -> Span {
        Span { from: Duration::from_millis(from), until: Duration::from_millis(until) }
    }

    fn event(at: u64, kind: EventKind, what: &str) -> Event {
        Event { at: Duration::from_millis(at), kind, what: what.into() }
    }

    /// Ten seconds, of which the third begins with a fault.
    fn kept() -> History {
        let writes = Writes {
            bin: Duration::from_secs(1),
            acknowledged: vec![500, 500, 0, 250, 500, 500, 500, 500, 500, 500],
            refused: vec![0, 0, 40, 10, 0, 0, 0, 0, 0, 0],
            went_on: vec![span(0, 10_000)],
            compared: true,
            ..Writes::default()
        };
        History {
            span: span(0, 10_000),
            events: vec![event(2000, EventKind::Fault, "redis-0 is killed")],
            writes: Some(writes),
            outage: Some(Outage { span: span(2000, 3500), recovered: true }),
            limit: Some(Limit { span: span(2000, 62_000), by: "the scenario".into(), place: None }),
            ..History::default()
        }
    }

    fn names(picture: &Picture) -> Vec<&str> {
        picture.measures.iter().map(|measure| measure.label.text.as_str()).collect()
    }

    #[test]
    fn what_was_kept_shows_how_long_redis_was_missed_beside_the_limit() {
        let picture = Picture::from_history(&kept());
        assert_eq!(names(&picture), ["down 1.50 s (RTO)", "limit 60 s"]);
        let limit = &picture.measures[1];
        assert!(
            limit.is_open_ended && (limit.range.until - 1.0).abs() < f64::EPSILON,
            "it ends beyond the picture: {limit:?}"
        );
        assert_eq!(
            picture.histograms.iter().map(|fate| fate.text.as_str()).collect::<Vec<_>>(),
            ["4250 acknowledged, up to 500 a second", "50 refused"]
        );
        assert_eq!(
            picture.summary,
            "redis-0 is killed; clients are without Redis for 1.50 s (limit: 60 s, from the \
             scenario); no acknowledged write is lost"
        );
        assert_eq!(
            picture.ticks.iter().map(|tick| tick.text.as_str()).collect::<Vec<_>>(),
            ["\u{2212}2 s", "0", "2 s", "4 s", "6 s", "8 s"]
        );
    }

    #[test]
    fn what_was_lost_has_a_lane_and_a_bracket() {
        let mut history = kept();
        history.loss = Some(Loss { span: span(1800, 2000), writes: 90, total: false });
        history.writes.as_mut().expect("writes").lost = vec![0, 90, 0, 0, 0, 0, 0, 0, 0, 0];
        let picture = Picture::from_history(&history);
        assert_eq!(names(&picture)[0], "RPO 200 ms, 90 lost");
        assert!(
            picture.histograms.iter().any(|fate| fate.text == "90 of them lost"),
            "{:?}",
            picture.histograms
        );
        assert!(picture.summary.ends_with("90 acknowledged writes lost"), "{}", picture.summary);
    }

    #[test]
    fn an_application_has_a_row_with_the_limit_of_the_scenario() {
        let orders = Application {
            name: "orders".into(),
            writes: Writes { acknowledged: vec![20, 0, 20], ..kept().writes.expect("writes") },
            outage: Some(Outage { span: span(3000, 7000), recovered: true }),
            limit: Some(Duration::from_secs(5)),
        };
        let picture = Picture::from_history(&History { applications: vec![orders], ..kept() });
        let [row] = &picture.applications[..] else { panic!("one row in {picture:?}") };
        assert_eq!(row.title.text, "requests to orders");
        assert_eq!(row.histograms[0].text, "40 acknowledged, up to 20 a second");
        let brackets =
            Vec::from_iter(row.measures.iter().map(|it| (it.label.text.as_str(), it.range)));
        assert_eq!(
            brackets,
            [
                ("down 4 s (RTO)", XRange { from: 0.3, until: 0.7 }),
                ("limit 5 s", XRange { from: 0.3, until: 0.8 })
            ]
        );
    }

    #[test]
    fn a_total_loss_has_no_recovery_point() {
        let history = History {
            loss: Some(Loss { span: span(1300, 2000), writes: 300, total: true }),
            ..kept()
        };
        assert_eq!(names(&Picture::from_history(&history))[0], "total loss of 300 writes");
    }

    #[rstest]
    #[case("redis-0 is killed", "redis-0 is killed")]
    #[case("redis-zv67lf4sf8-cmf8n is deleted", "deleted")]
    #[case("each of 3 pods is cut off, which hides the master", "each of 3 pods is cut off")]
    fn a_flag_has_whole_words(#[case] what: &str, #[case] expected: &str) {
        assert_eq!(flag_text(&event(0, EventKind::Fault, what)), expected);
    }

    #[rstest]
    #[case(0.1, "trial-redis-1 takes writes", "trial-redis-1 takes writes")]
    #[case(0.5, "trial-redis-1 takes writes", "takes writes")]
    #[case(0.5, "all Redis pods are deleted", "deleted")]
    fn a_label_without_room_loses_its_subject(
        #[case] at: f64,
        #[case] text: &str,
        #[case] expected: &str,
    ) {
        assert_eq!(ChartLabel::at(at, text).text, expected);
    }

    #[test]
    fn two_masters_stand_out() {
        let two =
            TwoMasters { span: span(4000, 4812), servers: ["redis-0".into(), "redis-1".into()] };
        let stood = vec![Stood { span: span(0, 10_000), state: State::Writable }];
        let history = History {
            two_masters: Some(two),
            servers: vec![Server { name: "redis-0".into(), stood }],
            ..kept()
        };
        let picture = Picture::from_history(&history);
        assert_eq!(
            picture.two_masters.expect("a band").label.text,
            "two writable masters for 812 ms"
        );
        assert!(
            picture.summary.ends_with("redis-0 and redis-1 both take writes for 812 ms"),
            "{}",
            picture.summary
        );
    }

    #[test]
    fn without_an_outage_there_is_no_bracket() {
        let picture = Picture::from_history(&History { outage: None, limit: None, ..kept() });
        assert_eq!(names(&picture), Vec::<&str>::new());
        assert!(picture.summary.contains("clients are never without Redis"), "{}", picture.summary);
    }

    #[rstest]
    #[case::a_phone(MIN_CHART_WIDTH)]
    #[case::a_tablet(700.0)]
    #[case::a_screen(1400.0)]
    fn no_two_texts_of_events_meet(#[case] wide: f64) {
        let kinds =
            [EventKind::SubjectivelyDown, EventKind::ObjectivelyDown, EventKind::SwitchMaster];
        let events: Vec<Event> = (0..24)
            .zip(kinds.into_iter().cycle())
            .map(|(number, kind)| event(2000 + number * number * 14, kind, ""))
            .collect();
        let (flags, rows) = flags(&events, Scale(span(0, 10_000)));
        let takes = |flag: &Flag| {
            let (at, width) = (flag.label.at * wide, width(&flag.label.text) + LABEL_GAP);
            if flag.label.is_right_aligned { (at - width, at) } else { (at, at + width) }
        };
        for (number, one) in flags.iter().enumerate() {
            assert!(one.row < rows && takes(one).0 >= 0.0 && takes(one).1 <= wide, "{one:?}");
            for other in flags[number + 1..].iter().filter(|other| other.row == one.row) {
                assert!(
                    takes(one).1 <= takes(other).0 || takes(other).1 <= takes(one).0,
                    "{one:?} meets {other:?}"
                );
            }
        }
    }
}
