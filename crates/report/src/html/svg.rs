//! Draws the chart of a fault as inline SVG for the HTML report. The `picture` module computes its
//! layout. The chart stretches only along the time axis, so that texts keep their size.

use super::{
    picture::{ChartLabel, Flag, LABEL_GAP, Lane, MeasuredSpan, Picture, WriteHistogram, XRange},
    text::plain,
};
use maud::{Html, html};
use redis_conformance_verdicts::history::{EventKind, State};
use std::fmt::Write as _;

/// The height of a line of text.
const LINE_HEIGHT: u32 = 16;
/// The distance from the top of a line of text to its baseline.
const BASELINE: u32 = 12;
/// The vertical gap between two parts of the chart, such as two histograms.
const GAP: u32 = 7;
/// The height of a strip, the horizontal bar that shows a server's states over time.
const STRIP_HEIGHT: u32 = 12;
/// The space above the first row of event labels.
const TOP_MARGIN: u32 = 2;
/// The distance from the top of an event's row to the centre of its symbol.
const SYMBOL_OFFSET: u32 = 7;
/// How far the grid lines reach below the time axis.
const TICK_LENGTH: u32 = 4;

/// The chart while it is drawn from top to bottom. It has two layers, because the lines of events
/// go over the shapes and under the texts.
#[derive(Default)]
struct Canvas {
    shapes: Vec<Html>,
    texts: Vec<Html>,
    /// The y coordinate at which the next element is drawn.
    y: u32,
}

/// Draws the whole chart. From top to bottom it has the labels of the events, the requests to
/// each application, the writes to Redis, the servers and the time axis.
///
/// Each event is drawn as a flag: a label at the top, with a vertical line down to the axis.
pub(super) fn draw(picture: &Picture) -> Html {
    // The rows at the top stay free for the flags, which are drawn last.
    let top = flag_row_top(picture.flag_rows) + GAP;
    let mut canvas = Canvas { y: top, ..Canvas::default() };
    for row in &picture.applications {
        canvas.draw_label(&row.title, "client");
        canvas.draw_writes(&row.histograms, &row.measures);
    }
    if !picture.applications.is_empty() && !picture.histograms.is_empty() {
        let title = ChartLabel { at: 0.0, is_right_aligned: false, text: "writes to Redis".into() };
        canvas.draw_label(&title, "client");
    }
    canvas.draw_writes(&picture.histograms, &picture.measures);
    canvas.draw_servers(&picture.servers, picture.two_masters.as_ref());

    let bottom = canvas.y;
    let height = bottom + 6 + LINE_HEIGHT;
    html! {
        svg.picture role="img" width="100%" height=(height) {
            title { "What happened over time" }
            desc { (plain(&picture.summary)) }
            @for tick in &picture.ticks {
                line.grid x1=(percent(tick.at)) x2=(percent(tick.at))
                    y1=(top) y2=(bottom + TICK_LENGTH) {}
            }
            @for shape in &canvas.shapes { (shape) }
            @for flag in &picture.flags { (flag_line(flag, bottom)) }
            @for text in &canvas.texts { (text) }
            @for flag in &picture.flags { (flag_label(flag)) }
            line.axis x1="0" x2="100%" y1=(bottom) y2=(bottom) {}
            @for tick in &picture.ticks {
                @let anchor = tick_anchor(tick.at);
                text.tick x=(percent(tick.at)) y=(bottom + TICK_LENGTH + BASELINE)
                    text-anchor=(anchor) {
                    (tick.text)
                }
            }
        }
    }
}

/// Aligns the label of a tick so that it stays inside the chart.
fn tick_anchor(at: f64) -> &'static str {
    if at < 0.03 {
        "start"
    } else if at > 0.95 {
        "end"
    } else {
        "middle"
    }
}

/// Draws only the first histogram, that of the acknowledged writes, small enough for a line of
/// text.
pub(super) fn sparkline(picture: &Picture) -> Html {
    let acknowledged = picture.histograms.first().filter(|histogram| !histogram.columns.is_empty());
    html! {
        @if let Some(WriteHistogram { columns, .. }) = acknowledged {
            svg.spark width="72" height="16" viewBox={ "0 0 " (columns.len()) " 100" }
                preserveAspectRatio="none" aria-hidden="true" {
                path.acknowledged d=(outline(columns)) {}
            }
        }
    }
}

/// Draws a sample of a server's state for the legend.
pub(super) fn swatch(state: State) -> Html {
    html! {
        svg.swatch width="26" height=(STRIP_HEIGHT) aria-hidden="true" {
            (strip(state, XRange { from: 0.0, until: 1.0 }, 0))
        }
    }
}

/// Formats a fraction of the width as a percentage.
pub(super) fn percent(share: f64) -> String {
    format!("{:.2}%", share * 100.0)
}

fn width_percent(range: XRange) -> String {
    percent((range.until - range.from).max(0.0))
}

/// Defines the striped fills for all charts of a page. Their stripes keep their angle at any chart
/// width. They fill the bars of writes that were lost or had no answer (`unknown`), and the strips
/// of a master that refuses writes or a replica that does not hear from its master (`unlinked`).
pub(super) fn patterns() -> Html {
    html! {
        svg.patterns width="0" height="0" aria-hidden="true" {
            @for name in ["lost", "unknown"] {
                pattern id=(name) width="4" height="25" patternUnits="userSpaceOnUse" {
                    rect class=(name) width="4" height="15" {}
                }
            }
            @for name in ["refusing", "unlinked"] {
                pattern id=(name) width="5" height="5" patternUnits="userSpaceOnUse"
                    patternTransform="rotate(45)" {
                    rect class=(name) width="2.5" height="5" {}
                }
            }
        }
    }
}

impl Canvas {
    /// Draws the writes of one client, and below them the periods such as its outage.
    fn draw_writes(&mut self, histograms: &[WriteHistogram], measures: &[MeasuredSpan]) {
        for histogram in histograms {
            self.draw_histogram(histogram);
        }
        for measure in measures {
            self.draw_bracket(measure);
        }
    }

    /// Draws a line of text, and moves `y` down past it.
    fn draw_label(&mut self, label: &ChartLabel, class: &str) {
        let (anchor, offset) =
            if label.is_right_aligned { ("end", -LABEL_GAP) } else { ("start", LABEL_GAP) };
        // A label at the left edge has no line beside it, so it needs no gap.
        let offset = if label.at == 0.0 { 0.0 } else { offset };
        self.texts.push(html! {
            text class=(class) x=(percent(label.at)) y=(self.y + BASELINE) dx=(offset)
                text-anchor=(anchor) {
                (label.text)
            }
        });
        self.y += LINE_HEIGHT;
    }

    fn draw_caption(&mut self, text: &str) {
        self.draw_label(
            &ChartLabel { at: 0.0, is_right_aligned: false, text: text.to_owned() },
            "name",
        );
    }

    fn draw_histogram(&mut self, histogram: &WriteHistogram) {
        self.draw_caption(&histogram.text);
        let height = if histogram.name == "acknowledged" { 40 } else { 14 };
        let top = self.y;
        let bottom = top + height;
        // These two get the striped fill of the same name. The others are coloured by a CSS class.
        let (class, fill) = match histogram.name {
            "lost" | "unknown" => (None, Some(format!("url(#{})", histogram.name))),
            name => (Some(name), None),
        };
        self.shapes.push(html! {
            @if !histogram.columns.is_empty() {
                svg x="0" y=(top) width="100%" height=(height)
                    viewBox=(format!("0 0 {} 100", histogram.columns.len()))
                    preserveAspectRatio="none" {
                    path class=[class] d=(outline(&histogram.columns)) fill=[fill] {}
                }
            }
            // A baseline marks the periods in which clients were writing.
            @for range in &histogram.active_periods {
                line.went-on x1=(percent(range.from)) x2=(percent(range.until))
                    y1=(bottom) y2=(bottom) {}
            }
        });
        self.y = bottom + GAP;
    }

    /// Draws a period as a labelled bracket. One that lasts beyond the chart ends in an arrowhead.
    fn draw_bracket(&mut self, measure: &MeasuredSpan) {
        self.draw_label(&measure.label, measure.name);

        let from = percent(measure.range.from);
        let until = percent(measure.range.until);
        let top = self.y;
        let middle = top + 4;
        let bottom = top + 8;
        self.shapes.push(html! {
            g class=(measure.name) {
                line x1=(from) x2=(until) y1=(middle) y2=(middle) {}
                line x1=(from) x2=(from) y1=(top) y2=(bottom) {}
                @if measure.is_open_ended {
                    svg x=(until) y=(middle) width="1" height="1" overflow="visible" {
                        path.head d="M-7 -5L0 0L-7 5" {}
                    }
                } @else {
                    line x1=(until) x2=(until) y1=(top) y2=(bottom) {}
                }
            }
        });
        self.y = bottom + GAP;
    }

    /// Draws the name and the strip of each server. `two_masters` is the period in which two
    /// servers took writes at once, and is drawn as a shaded box across all strips.
    fn draw_servers(&mut self, servers: &[Lane], two_masters: Option<&MeasuredSpan>) {
        if let Some(two_masters) = two_masters {
            self.draw_label(&two_masters.label, "two");
        }
        let top = self.y;

        // The strips must be drawn over the shaded box, whose height is known only after they are
        // laid out. So they are collected here and added last.
        let mut strips = Vec::new();
        for server in servers {
            self.draw_caption(&server.name);
            let y = self.y;
            strips.push(
                html! { @for (state, range) in &server.states { (strip(*state, *range, y)) } },
            );
            self.y += STRIP_HEIGHT + GAP;
        }
        if let Some(two_masters) = two_masters {
            self.shapes.push(html! {
                rect.both x=(percent(two_masters.range.from))
                    width=(width_percent(two_masters.range)) y=(top) height=(self.y - top) {}
            });
        }
        self.shapes.append(&mut strips);
    }
}

/// Returns the SVG path around the bars of a histogram. Neighbours of equal height are merged.
fn outline(columns: &[f64]) -> String {
    let tops: Vec<u8> = columns.iter().copied().map(bar_top).collect();

    // Start at the bottom left. `V` goes up or down to the top of a bar, and `h` goes right.
    let mut path = String::from("M0 100");
    for equal_tops in tops.chunk_by(PartialEq::eq) {
        let _ = write!(path, "V{}h{}", equal_tops[0], equal_tops.len());
    }
    path.push_str("V100z");
    path
}

/// Returns the y coordinate of a bar's top, from 0 (full height) to 100 (empty).
fn bar_top(fraction: f64) -> u8 {
    // One write among thousands must still be visible.
    const MIN_HEIGHT: u8 = 12;

    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "from 0 to 100")]
    let height = (fraction * 100.0).round() as u8;
    if fraction > 0.0 { 100 - height.clamp(MIN_HEIGHT, 100) } else { 100 }
}

/// Draws one state of a server. Height and fill distinguish the states; colour only helps.
fn strip(state: State, range: XRange, y: u32) -> Html {
    let from = percent(range.from);
    let strip_width = width_percent(range);
    html! {
        @match state {
            State::Writable => rect.writable x=(from) width=(strip_width) y=(y)
                height=(STRIP_HEIGHT) {},
            State::Refusing => rect.framed x=(from) width=(strip_width) y=(y) height=(STRIP_HEIGHT)
                fill="url(#refusing)" {},
            State::Replica => rect.replica x=(from) width=(strip_width) y=(y + 4) height="4" {},
            State::Unlinked => rect.framed x=(from) width=(strip_width) y=(y + 3) height="6"
                fill="url(#unlinked)" {},
            State::Silent => line.silent x1=(from) x2=(percent(range.until))
                y1=(y + STRIP_HEIGHT / 2) y2=(y + STRIP_HEIGHT / 2) {},
        }
    }
}

/// Returns the CSS class of an event, and the SVG path of its symbol.
fn marker(kind: EventKind) -> (&'static str, &'static str) {
    match kind {
        EventKind::Fault => ("event fault", "M-4.5 -4H4.5L0 5z"),
        EventKind::Healed => ("event healed", "M-4.5 4H4.5L0 -5z"),
        EventKind::SubjectivelyDown | EventKind::ObjectivelyDown | EventKind::SwitchMaster => {
            ("event sentinel", "M0 -5L5 0L0 5L-5 0z")
        }
        EventKind::Writable | EventKind::Ready => ("event recovery", "M-4 -4H4V4H-4z"),
    }
}

/// Returns the y coordinate at which a row of event labels begins.
fn flag_row_top(row: usize) -> u32 {
    TOP_MARGIN + u32::try_from(row).unwrap_or(u32::MAX) * LINE_HEIGHT
}

/// Returns the y coordinate of a flag's symbol, where its line begins.
fn symbol_y(flag: &Flag) -> u32 {
    flag_row_top(flag.row) + SYMBOL_OFFSET
}

fn flag_line(flag: &Flag, bottom: u32) -> Html {
    let (class, _symbol) = marker(flag.kind);
    let at = percent(flag.label.at);
    html! {
        line class=(class) x1=(at) x2=(at) y1=(symbol_y(flag)) y2=(bottom) {}
    }
}

/// Draws an event's symbol and label at the top of its line.
fn flag_label(flag: &Flag) -> Html {
    let (class, symbol) = marker(flag.kind);
    let (anchor, offset) =
        if flag.label.is_right_aligned { ("end", -LABEL_GAP) } else { ("start", LABEL_GAP) };
    html! {
        svg class=(class) x=(percent(flag.label.at)) y=(symbol_y(flag)) width="1" height="1"
            overflow="visible" {
            path d=(symbol) {}
            text x=(offset) y="4.5" text-anchor=(anchor) { (plain(&flag.label.text)) }
        }
    }
}
