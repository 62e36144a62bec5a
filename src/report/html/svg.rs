//! Draws the picture of a fault as SVG within the page: it scales along the time only, so that
//! texts keep their size.

use super::{
    picture::{BESIDE, Fate, Flag, Label, Lane, Measure, Part, Picture},
    text::plain,
};
use crate::verdicts::history::{EventKind, State};
use maud::{Markup, html};
use std::fmt::Write as _;

/// A line of text.
const TEXT: u32 = 16;
/// From the top of a line of text to its letters' feet.
const FEET: u32 = 12;
/// Between two lanes.
const GAP: u32 = 7;
/// A bracket or a server's strip.
const STRIP: u32 = 12;

/// What is drawn, in layers: lines of events go over shapes and under texts.
#[derive(Default)]
struct Sheet {
    shapes: Vec<Markup>,
    texts: Vec<Markup>,
    /// How far down it is full.
    y: u32,
}

pub(super) fn draw(picture: &Picture) -> Markup {
    let mut sheet = Sheet {
        y: 2 + u32::try_from(picture.flag_rows).unwrap_or(u32::MAX) * TEXT,
        ..Sheet::default()
    };
    sheet.y += GAP;
    let top = sheet.y;
    for fate in &picture.fates {
        sheet.fate(fate);
    }
    for measure in &picture.measures {
        sheet.measure(measure);
    }
    sheet.servers(&picture.servers, picture.two_masters.as_ref());
    let bottom = sheet.y;
    let height = bottom + 6 + TEXT;
    html! {
        svg.picture role="img" width="100%" height=(height) {
            title { "What happened over time" }
            desc { (plain(&picture.summary)) }
            @for tick in &picture.ticks {
                line.grid x1=(x(tick.at)) x2=(x(tick.at)) y1=(top) y2=(bottom + 4) {}
            }
            @for shape in &sheet.shapes { (shape) }
            @for flag in &picture.flags { (line_of(flag, bottom)) }
            @for text in &sheet.texts { (text) }
            @for flag in &picture.flags { (text_of(flag)) }
            line.axis x1="0" x2="100%" y1=(bottom) y2=(bottom) {}
            @for tick in &picture.ticks {
                @let anchor = if tick.at < 0.03 { "start" } else if tick.at > 0.95 { "end" } else { "middle" };
                text.tick x=(x(tick.at)) y=(bottom + 4 + FEET) text-anchor=(anchor) { (tick.text) }
            }
        }
    }
}

/// The acknowledged writes alone, small enough for a line of text.
pub(super) fn sparkline(picture: &Picture) -> Markup {
    html! {
        @if let Some(Fate { columns, .. }) = picture.fates.first().filter(|fate| !fate.columns.is_empty()) {
            svg.spark width="72" height="16" viewBox={ "0 0 " (columns.len()) " 100" } preserveAspectRatio="none" aria-hidden="true" {
                path.acknowledged d=(outline(columns)) {}
            }
        }
    }
}

/// How a server's state is drawn, for the legend.
pub(super) fn swatch(state: State) -> Markup {
    html! {
        svg.swatch width="26" height=(STRIP) aria-hidden="true" { (strip(state, Part { from: 0.0, until: 1.0 }, 0)) }
    }
}

/// A share of the width.
pub(super) fn x(share: f64) -> String {
    format!("{:.2}%", share * 100.0)
}

fn wide(part: Part) -> String {
    x((part.until - part.from).max(0.0))
}

/// Fillings for all pictures of a page: level lines stay level however wide a picture is, slanted
/// ones keep their slant.
pub(super) fn patterns() -> Markup {
    html! {
        svg.patterns width="0" height="0" aria-hidden="true" {
            @for name in ["lost", "unknown"] {
                pattern id=(name) width="4" height="25" patternUnits="userSpaceOnUse" { rect class=(name) width="4" height="15" {} }
            }
            @for name in ["refusing", "unlinked"] {
                pattern id=(name) width="5" height="5" patternUnits="userSpaceOnUse" patternTransform="rotate(45)" {
                    rect class=(name) width="2.5" height="5" {}
                }
            }
        }
    }
}

impl Sheet {
    fn text(&mut self, label: &Label, class: &str) {
        let (anchor, beside) = if label.ends { ("end", -BESIDE) } else { ("start", BESIDE) };
        // Without a line beside it a text at the edge begins there.
        let beside = if label.at == 0.0 { 0.0 } else { beside };
        self.texts.push(html! { text class=(class) x=(x(label.at)) y=(self.y + FEET) dx=(beside) text-anchor=(anchor) { (label.text) } });
        self.y += TEXT;
    }

    fn name(&mut self, text: &str) {
        self.text(&Label { at: 0.0, ends: false, text: text.to_owned() }, "name");
    }

    fn fate(&mut self, fate: &Fate) {
        self.name(&fate.text);
        let height = if fate.name == "acknowledged" { 40 } else { 14 };
        let (top, foot) = (self.y, self.y + height);
        let (class, fill) = match fate.name {
            "lost" | "unknown" => (None, Some(format!("url(#{})", fate.name))),
            name => (Some(name), None),
        };
        self.shapes.push(html! {
            @if !fate.columns.is_empty() {
                svg x="0" y=(top) width="100%" height=(height) viewBox=(format!("0 0 {} 100", fate.columns.len())) preserveAspectRatio="none" {
                    path class=[class] d=(outline(&fate.columns)) fill=[fill] {}
                }
            }
            @for part in &fate.went_on { line.went-on x1=(x(part.from)) x2=(x(part.until)) y1=(foot) y2=(foot) {} }
        });
        self.y = foot + GAP;
    }

    fn measure(&mut self, measure: &Measure) {
        self.text(&measure.label, measure.name);
        let (from, until, top, middle, foot) =
            (x(measure.part.from), x(measure.part.until), self.y, self.y + 4, self.y + 8);
        self.shapes.push(html! {
            g class=(measure.name) {
                line x1=(from) x2=(until) y1=(middle) y2=(middle) {}
                line x1=(from) x2=(from) y1=(top) y2=(foot) {}
                @if measure.open {
                    svg x=(until) y=(middle) width="1" height="1" overflow="visible" { path.head d="M-7 -5L0 0L-7 5" {} }
                } @else {
                    line x1=(until) x2=(until) y1=(top) y2=(foot) {}
                }
            }
        });
        self.y = foot + GAP;
    }

    fn servers(&mut self, servers: &[Lane], two: Option<&Measure>) {
        if let Some(two) = two {
            self.text(&two.label, "two");
        }
        let top = self.y;
        let mut strips = Vec::new();
        for server in servers {
            self.name(&server.name);
            let y = self.y;
            strips
                .push(html! { @for (state, part) in &server.stood { (strip(*state, *part, y)) } });
            self.y += STRIP + GAP;
        }
        if let Some(two) = two {
            self.shapes.push(html! { rect.both x=(x(two.part.from)) width=(wide(two.part)) y=(top) height=(self.y - top) {} });
        }
        self.shapes.append(&mut strips);
    }
}

/// One path around all columns.
fn outline(columns: &[f64]) -> String {
    let mut path = String::from("M0 100");
    let mut same = (100, 0);
    let mut draw = |(top, run): (u8, usize)| {
        if run > 0 {
            let _ = write!(path, "V{top}h{run}");
        }
    };
    for column in columns {
        #[expect(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            reason = "from 0 to 100"
        )]
        let height = (column * 100.0).round() as u8;
        // One write among thousands is still to be seen.
        let top = if *column > 0.0 { 100 - height.clamp(12, 100) } else { 100 };
        if top == same.0 {
            same.1 += 1;
        } else {
            draw(same);
            same = (top, 1);
        }
    }
    draw(same);
    path.push_str("V100z");
    path
}

/// Height and filling distinguish states, colour only helps.
fn strip(state: State, part: Part, y: u32) -> Markup {
    let (from, wide) = (x(part.from), wide(part));
    html! {
        @match state {
            State::Writable => rect.writable x=(from) width=(wide) y=(y) height=(STRIP) {},
            State::Refusing => rect.framed x=(from) width=(wide) y=(y) height=(STRIP) fill="url(#refusing)" {},
            State::Replica => rect.replica x=(from) width=(wide) y=(y + 4) height="4" {},
            State::Unlinked => rect.framed x=(from) width=(wide) y=(y + 3) height="6" fill="url(#unlinked)" {},
            State::Silent => line.silent x1=(from) x2=(x(part.until)) y1=(y + STRIP / 2) y2=(y + STRIP / 2) {},
        }
    }
}

/// The class of an event, and the path of its sign.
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

fn top_of(flag: &Flag) -> u32 {
    2 + u32::try_from(flag.row).unwrap_or(u32::MAX) * TEXT
}

fn line_of(flag: &Flag, bottom: u32) -> Markup {
    let at = x(flag.label.at);
    html! { line class=(marker(flag.kind).0) x1=(at) x2=(at) y1=(top_of(flag) + 7) y2=(bottom) {} }
}

/// The text with a sign of its own at the head of the line.
fn text_of(flag: &Flag) -> Markup {
    let (class, sign) = marker(flag.kind);
    let (anchor, beside) = if flag.label.ends { ("end", -BESIDE) } else { ("start", BESIDE) };
    html! {
        svg class=(class) x=(x(flag.label.at)) y=(top_of(flag) + 7) width="1" height="1" overflow="visible" {
            path d=(sign) {}
            text x=(beside) y="4.5" text-anchor=(anchor) { (plain(&flag.label.text)) }
        }
    }
}
