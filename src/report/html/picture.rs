//! Where everything stands in the picture of a fault, from its history alone; it draws nothing.
//!
//! What lies along the time is given as a share of the width, and texts keep their size: the same
//! picture fits a phone and a wide screen. Texts find their room on the narrowest one, and
//! everything only moves apart on wider ones.

use crate::{
    report::{
        effects::{short, summary},
        style::{Style, plural},
    },
    verdicts::history::{Event, EventKind, History, Server, Span, State, Writes},
};
use std::{ops::RangeInclusive, time::Duration};

/// The narrowest width in points: that of a phone without its margins.
const NARROWEST: f64 = 314.0;
/// The widest that a letter is on average, in points.
const LETTER: f64 = 7.0;
/// The same in bold type, which the text of a fault has. A text that must be cut is cut for that.
const BOLD_LETTER: f64 = 8.0;
/// Between a line and the text beside it.
pub(super) const BESIDE: f64 = 7.0;
/// So many steps of the axis at most, for their texts to fit.
const STEPS: u128 = 6;
/// A longer name, such as the generated one of a pod, leaves no room to say what happens to it.
const LONGEST_NAME: usize = 14;

/// A picture, from top to bottom.
#[derive(Debug, PartialEq)]
pub(super) struct Picture {
    /// What it shows, in one sentence for those who do not see it.
    pub(super) summary: String,
    /// Events, with lines that go through everything below.
    pub(super) flags: Vec<Flag>,
    /// How many rows their texts take.
    pub(super) flag_rows: usize,
    /// What became of writes.
    pub(super) fates: Vec<Fate>,
    /// RPO, RTO and the limit.
    pub(super) measures: Vec<Measure>,
    /// Each server.
    pub(super) servers: Vec<Lane>,
    /// Two that took writes at once.
    pub(super) two_masters: Option<Measure>,
    /// The time since the first fault.
    pub(super) ticks: Vec<Tick>,
}

/// A text that begins or ends at a place.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Label {
    pub(super) at: f64,
    /// It ends there.
    pub(super) ends: bool,
    pub(super) text: String,
}

/// An event.
#[derive(Debug, PartialEq)]
pub(super) struct Flag {
    pub(super) kind: EventKind,
    pub(super) label: Label,
    pub(super) row: usize,
}

/// Writes of one fate by time.
#[derive(Debug, PartialEq)]
pub(super) struct Fate {
    /// `acknowledged`, `lost`, `refused` or `unknown`.
    pub(super) name: &'static str,
    pub(super) text: String,
    /// Each from 0 to 1, side by side over the whole width.
    pub(super) columns: Vec<f64>,
    /// When clients wrote at all.
    pub(super) went_on: Vec<Part>,
}

/// A part of the width.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Part {
    pub(super) from: f64,
    pub(super) until: f64,
}

/// A time that matters, with its figure.
#[derive(Debug, PartialEq)]
pub(super) struct Measure {
    /// `rto`, `rpo`, `limit` or `two`.
    pub(super) name: &'static str,
    pub(super) part: Part,
    /// It does not end within the picture.
    pub(super) open: bool,
    pub(super) label: Label,
}

/// A server by time.
#[derive(Debug, PartialEq)]
pub(super) struct Lane {
    pub(super) name: String,
    pub(super) stood: Vec<(State, Part)>,
}

/// A step of the axis.
#[derive(Debug, PartialEq)]
pub(super) struct Tick {
    pub(super) at: f64,
    pub(super) text: String,
}

impl Picture {
    pub(super) fn of(history: &History) -> Self {
        let scale = Scale(history.span);
        let (flags, flag_rows) = flags(&history.events, scale);
        let rpo = history.loss.as_ref().map(|loss| {
            let text = if loss.total {
                format!("total loss of {}", plural(loss.writes, "write"))
            } else {
                format!("RPO {}, {} lost", short(loss.span.time()), loss.writes)
            };
            scale.measure("rpo", loss.span, false, text)
        });
        let rto = history.outage.as_ref().map(|outage| {
            let text = if outage.recovered {
                format!("down {} (RTO)", short(outage.span.time()))
            } else {
                "writes had not come through again".into()
            };
            scale.measure("rto", outage.span, !outage.recovered, text)
        });
        let limit = history.limit.as_ref().map(|limit| {
            scale.measure("limit", limit.span, false, format!("limit {}", short(limit.span.time())))
        });
        let two = |two: &crate::verdicts::history::TwoMasters| {
            scale.measure(
                "two",
                two.span,
                false,
                format!("two writable masters for {}", short(two.span.time())),
            )
        };
        Self {
            summary: summary(history),
            flags,
            flag_rows,
            fates: history.writes.iter().flat_map(|writes| fates(writes, scale)).collect(),
            measures: [rpo, rto, limit].into_iter().flatten().collect(),
            servers: history.servers.iter().map(|server| lane(server, scale)).collect(),
            two_masters: history.two_masters.as_ref().map(two),
            ticks: ticks(history, scale),
        }
    }
}

/// From times to shares of the width.
#[derive(Clone, Copy)]
struct Scale(Span);

impl Scale {
    fn at(self, time: Duration) -> f64 {
        let since = time.as_secs_f64() - self.0.from.as_secs_f64();
        (since / self.0.time().as_secs_f64().max(0.001)).clamp(0.0, 1.0)
    }

    fn part(self, span: Span) -> Part {
        Part { from: self.at(span.from), until: self.at(span.until) }
    }

    fn measure(self, name: &'static str, span: Span, open: bool, text: String) -> Measure {
        let part = self.part(span);
        let needs = (width(&text) + BESIDE) / NARROWEST;
        // Nothing else is in its row: from its beginning on, or up to its end, or wherever there is
        // room.
        let (at, ends) = match part {
            Part { from, .. } if from + needs <= 1.0 => (from, false),
            Part { until, .. } if needs <= until => (until, true),
            _ => (0.0, false),
        };
        Measure {
            name,
            part,
            open: open || span.until > self.0.until,
            label: Label { at, ends, text },
        }
    }
}

impl Label {
    /// A text beside a place: to its right if it fits there, else on the roomier side, and cut to
    /// what there is.
    fn at(at: f64, text: &str) -> Self {
        let (right, left) = ((1.0 - at) * NARROWEST - BESIDE, at * NARROWEST - BESIDE);
        let ends = width(text) > right && left > right;
        let room = if ends { left } else { right };
        #[expect(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            reason = "a number of letters"
        )]
        let letters = (room / BOLD_LETTER).max(1.0) as usize;
        Self {
            at,
            ends,
            text: if width(text) > room { Style::cut(text, letters) } else { text.to_owned() },
        }
    }

    /// The points that it takes on the narrowest screen.
    fn takes(&self) -> RangeInclusive<f64> {
        let (at, width) = (self.at * NARROWEST, width(&self.text) + BESIDE);
        if self.ends { at - width..=at } else { at..=at + width }
    }
}

#[expect(clippy::cast_precision_loss, reason = "a text has few letters")]
fn width(text: &str) -> f64 {
    text.chars().count() as f64 * LETTER
}

/// What a Sentinel itself calls such an event.
pub(super) fn sentinels_word(kind: EventKind) -> Option<&'static str> {
    match kind {
        EventKind::Fault | EventKind::Healed | EventKind::Writable | EventKind::Ready => None,
        EventKind::SubjectivelyDown => Some("+sdown"),
        EventKind::ObjectivelyDown => Some("+odown"),
        EventKind::SwitchMaster => Some("+switch-master"),
    }
}

/// The short text of an event. The timeline has all of it.
fn flag_text(event: &Event) -> String {
    match event.kind {
        EventKind::SubjectivelyDown => "seen as down".into(),
        EventKind::ObjectivelyDown => "quorum agrees".into(),
        EventKind::SwitchMaster => "failover".into(),
        EventKind::Healed => "healed".into(),
        EventKind::Fault | EventKind::Writable | EventKind::Ready => {
            let clause = event.what.split(", which ").next().unwrap_or_default();
            match clause.split_once(' ') {
                Some((name, rest)) if name.len() > LONGEST_NAME => {
                    rest.trim_start_matches("is ").to_owned()
                }
                _ => clause.to_owned(),
            }
        }
    }
}

/// Each event with its text in the first row in which it meets no other one: neither texts nor the
/// lines that go down from them.
fn flags(events: &[Event], scale: Scale) -> (Vec<Flag>, usize) {
    let mut flags: Vec<Flag> = Vec::new();
    for event in events {
        let label = Label::at(scale.at(event.at), &flag_text(event));
        let (takes, line) = (label.takes(), label.at * NARROWEST);
        let is_free = |row: usize| {
            flags.iter().all(|other| {
                let (others, its_line) = (other.label.takes(), other.label.at * NARROWEST);
                match other.row.cmp(&row) {
                    std::cmp::Ordering::Equal => {
                        others.end() < takes.start() || takes.end() < others.start()
                    }
                    std::cmp::Ordering::Greater => !others.contains(&line),
                    std::cmp::Ordering::Less => {
                        its_line <= *takes.start() || its_line >= *takes.end()
                    }
                }
            })
        };
        let rows = flags.iter().map(|flag| flag.row + 1).max().unwrap_or(0);
        let row = (0..rows).find(|row| is_free(*row)).unwrap_or(rows);
        flags.push(Flag { kind: event.kind, label, row });
    }
    let rows = flags.iter().map(|flag| flag.row + 1).max().unwrap_or(0);
    (flags, rows)
}

fn fates(writes: &Writes, scale: Scale) -> Vec<Fate> {
    let went_on: Vec<Part> = writes.went_on.iter().map(|span| scale.part(*span)).collect();
    let fate = |name: &'static str, bins: &[u32], before: u32, text: String| {
        let most = bins.iter().copied().max().unwrap_or(0);
        let wanted = name == "acknowledged" || most > 0 || before > 0;
        let columns = bins.iter().map(|count| f64::from(*count) / f64::from(most.max(1))).collect();
        wanted.then(|| Fate { name, text, columns, went_on: went_on.clone() })
    };
    let sum = |bins: &[u32]| bins.iter().sum::<u32>();
    let before = |count: u32| if count > 0 { format!(", {count} before") } else { String::new() };
    let most = writes.acknowledged.iter().copied().max().unwrap_or(0);
    let a_second = (f64::from(most) / writes.bin.as_secs_f64().max(0.001)).round();
    let rate = if most > 0 { format!(", up to {a_second} a second") } else { String::new() };
    let acknowledged = format!(
        "{} acknowledged{}{rate}",
        sum(&writes.acknowledged),
        before(writes.acknowledged_before)
    );
    let lost = format!("{} of them lost{}", sum(&writes.lost), before(writes.lost_before));
    let all = [
        fate("acknowledged", &writes.acknowledged, writes.acknowledged_before, acknowledged),
        fate("lost", &writes.lost, writes.lost_before, lost),
        fate("refused", &writes.refused, 0, format!("{} refused", sum(&writes.refused))),
        fate("unknown", &writes.unknown, 0, format!("{} of unknown fate", sum(&writes.unknown))),
    ];
    all.into_iter().flatten().collect()
}

fn lane(server: &Server, scale: Scale) -> Lane {
    // Pods differ at the ends of their names, so a long name loses its start.
    let reversed = |text: &str| text.chars().rev().collect::<String>();
    let name = reversed(&Label::at(0.0, &reversed(&server.name)).text);
    Lane {
        name,
        stood: server.stood.iter().map(|stood| (stood.state, scale.part(stood.span))).collect(),
    }
}

/// Whole steps from the first fault on, in both directions.
fn ticks(history: &History, scale: Scale) -> Vec<Tick> {
    let zero = history.fault();
    let nice = [
        1, 2, 5, 10, 20, 50, 100, 200, 500, 1000, 2000, 5000, 10_000, 20_000, 30_000, 60_000,
        120_000, 300_000, 600_000, 1_800_000,
    ];
    let whole = history.span.time().as_millis();
    let step = Duration::from_millis(
        nice.into_iter().find(|step| whole / u128::from(*step) <= STEPS).unwrap_or(3_600_000),
    );
    let text = |times: u32| match step * times {
        time if step.as_millis() >= 1000 => format!("{} s", time.as_secs()),
        time if step.as_millis() >= 100 => format!("{:.1} s", time.as_secs_f64()),
        time => format!("{} ms", time.as_millis()),
    };
    let mut ticks = Vec::new();
    for times in (1..).take_while(|times| {
        zero.checked_sub(step * *times).is_some_and(|at| at >= history.span.from)
    }) {
        ticks.push(Tick {
            at: scale.at(zero - step * times),
            text: format!("\u{2212}{}", text(times)),
        });
    }
    ticks.reverse();
    for times in (0..).take_while(|times| zero + step * *times <= history.span.until) {
        ticks.push(Tick {
            at: scale.at(zero + step * times),
            text: if times == 0 { "0".into() } else { text(times) },
        });
    }
    ticks
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::verdicts::history::{Limit, Loss, Outage, Stood, TwoMasters};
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
            limit: Some(Limit { span: span(2000, 62_000), by: "the document".into(), place: None }),
            ..History::default()
        }
    }

    fn names(picture: &Picture) -> Vec<&str> {
        picture.measures.iter().map(|measure| measure.label.text.as_str()).collect()
    }

    #[test]
    fn what_was_kept_shows_how_long_redis_was_missed_beside_the_limit() {
        let picture = Picture::of(&kept());
        assert_eq!(names(&picture), ["down 1.50 s (RTO)", "limit 60 s"]);
        let limit = &picture.measures[1];
        assert!(
            limit.open && (limit.part.until - 1.0).abs() < f64::EPSILON,
            "it ends beyond the picture: {limit:?}"
        );
        assert_eq!(
            picture.fates.iter().map(|fate| fate.text.as_str()).collect::<Vec<_>>(),
            ["4250 acknowledged, up to 500 a second", "50 refused"]
        );
        assert_eq!(
            picture.summary,
            "redis-0 is killed; clients are without Redis for 1.50 s (limit: 60 s, from the \
             document); no acknowledged write is lost"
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
        let picture = Picture::of(&history);
        assert_eq!(names(&picture)[0], "RPO 200 ms, 90 lost");
        assert!(
            picture.fates.iter().any(|fate| fate.text == "90 of them lost"),
            "{:?}",
            picture.fates
        );
        assert!(picture.summary.ends_with("90 acknowledged writes lost"), "{}", picture.summary);
    }

    #[test]
    fn a_total_loss_has_no_recovery_point() {
        let history = History {
            loss: Some(Loss { span: span(1300, 2000), writes: 300, total: true }),
            ..kept()
        };
        assert_eq!(names(&Picture::of(&history))[0], "total loss of 300 writes");
    }

    #[rstest]
    #[case("redis-0 is killed", "redis-0 is killed")]
    #[case("redis-zv67lf4sf8-cmf8n is deleted", "deleted")]
    #[case("each of 3 pods is cut off, which hides the master", "each of 3 pods is cut off")]
    fn a_flag_has_whole_words(#[case] what: &str, #[case] expected: &str) {
        assert_eq!(flag_text(&event(0, EventKind::Fault, what)), expected);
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
        let picture = Picture::of(&history);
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
        let picture = Picture::of(&History { outage: None, limit: None, ..kept() });
        assert_eq!(names(&picture), Vec::<&str>::new());
        assert!(picture.summary.contains("clients are never without Redis"), "{}", picture.summary);
    }

    #[rstest]
    #[case::a_phone(NARROWEST)]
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
            let (at, width) = (flag.label.at * wide, width(&flag.label.text) + BESIDE);
            if flag.label.ends { (at - width, at) } else { (at, at + width) }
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
