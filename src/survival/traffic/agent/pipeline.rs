//! The same command over a range of numbers, many at once: it loads, fills and touches, and counts
//! what came back.

use super::{
    connection::{Connection, Lost},
    discovery::connect,
    value,
    wire::{Pipeline, Tally, Value},
};
use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};
use tokio::task::JoinSet;

/// Runs the range over its connections.
pub(super) async fn run(pipeline: Pipeline) -> Tally {
    let next = Arc::new(AtomicU64::new(pipeline.load.from));
    let connections = pipeline.connections.max(1);
    let pipeline = Arc::new(pipeline);
    let mut running = JoinSet::new();
    for _ in 0..connections {
        running.spawn(batches(Arc::clone(&pipeline), Arc::clone(&next)));
    }
    let mut counts = Tally::default();
    while let Some(ended) = running.join_next().await {
        match ended {
            Ok(part) => counts.add(part),
            Err(panic) => {
                counts.unknown(1, &format!("a connection's task ended before its time: {panic}"));
            }
        }
    }
    counts.hits.sort_unstable();
    counts.hits.dedup_by(|next, before| {
        let follows = before.1 + 1 == next.0;
        if follows {
            before.1 = next.1;
        }
        follows
    });
    counts
}

async fn batches(pipeline: Arc<Pipeline>, next: Arc<AtomicU64>) -> Tally {
    let mut counts = Tally::default();
    let depth = u64::from(pipeline.depth.max(1));
    let mut connection = None;
    loop {
        let first = next.fetch_add(depth, Ordering::Relaxed);
        if first >= pipeline.load.to {
            return counts;
        }
        let numbers = first..(first + depth).min(pipeline.load.to);
        let ended = batch(&pipeline, connection, numbers, &mut counts).await;
        connection = ended.map_err(|(count, lost)| counts.lost(count, lost)).ok();
    }
}

/// One batch, over the connection that there is or a new one, which may then be used again; or how
/// many commands were lost with it.
async fn batch(
    pipeline: &Pipeline,
    open: Option<Connection>,
    numbers: std::ops::Range<u64>,
    counts: &mut Tally,
) -> Result<Connection, (u64, Lost)> {
    let from = |number: u64| move |lost: Lost| (numbers.end - number, lost);
    let mut connection = match open {
        Some(open) => open,
        None => connect(&pipeline.address, pipeline.limits).await.map_err(from(numbers.start))?,
    };
    let mut packed = Vec::new();
    for number in numbers.clone() {
        connection.encode(&args(pipeline, number), &mut packed);
    }
    connection.send(&packed).await.map_err(from(numbers.start))?;
    for number in numbers.clone() {
        match connection.reply(connection.deadline()).await.map_err(from(number))? {
            Value::Error(text) => counts.refused(1, text),
            value => counts.acknowledged(number, &value),
        }
    }
    Ok(connection)
}

fn args(pipeline: &Pipeline, number: u64) -> Vec<Vec<u8>> {
    let fill = |arg: &String| match arg.as_str() {
        "{value}" => value::value("{}", pipeline.seed, number, length(pipeline, number)),
        other => other.replace("{}", &number.to_string()).into_bytes(),
    };
    pipeline.load.args.iter().map(fill).collect()
}

/// The length of a number's value: lengths that follow one another have nothing to do with each
/// other, and are the same in every run.
fn length(pipeline: &Pipeline, number: u64) -> usize {
    let mixed =
        usize::try_from(number.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 33).unwrap_or_default();
    pipeline.load.value_bytes + mixed % (pipeline.load.value_spread + 1)
}

impl Tally {
    fn acknowledged(&mut self, number: u64, value: &Value) {
        self.acknowledged += 1;
        if value.is_hit() {
            self.hits.push((number, number));
        }
    }

    fn lost(&mut self, count: u64, lost: Lost) {
        match lost {
            Lost::NotSent(why) => self.refused(count, why),
            Lost::Unknown(why) => self.unknown(count, &why),
        }
    }

    fn refused(&mut self, count: u64, text: String) {
        *self.refused.entry(text).or_default() += count;
    }

    fn unknown(&mut self, count: u64, why: &str) {
        self.unknown += count;
        self.first_unknown.get_or_insert_with(|| why.to_owned());
    }

    fn add(&mut self, other: Self) {
        self.acknowledged += other.acknowledged;
        for (text, count) in other.refused {
            self.refused(count, text);
        }
        if let Some(why) = other.first_unknown {
            self.unknown(other.unknown, &why);
        }
        self.hits.extend(other.hits);
    }
}
