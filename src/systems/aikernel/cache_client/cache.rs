//! Answers from Redis what it has, and puts there what it has not. It keeps nothing in its own
//! memory: the document knows one cache, and a second one would have changes of its own to hear of.

use super::{
    catalogue::Thing,
    invalidation::Invalidations,
    master::{Away, Master},
    settings::Settings,
    statistics::Statistics,
};
use crate::plan::example_server::causes;
use anyhow::Context as _;
use flate2::{Compression, read::GzDecoder, write::GzEncoder};
use std::{
    borrow::Cow,
    io::{Read as _, Write as _},
};

/// What every gzip file begins with, and no text does.
const GZIP: [u8; 2] = [0x1f, 0x8b];

/// The cache and what it needs.
pub(crate) struct Cache {
    pub(crate) settings: Settings,
    pub(crate) master: Master,
    pub(crate) invalidations: Invalidations,
    pub(crate) statistics: Statistics,
}

/// The text of a thing, and where it comes from.
#[derive(Clone, Debug)]
pub(crate) struct Answer {
    pub(crate) text: String,
    pub(crate) from_cache: bool,
}

impl Cache {
    /// Nothing is connected yet.
    pub(crate) fn new(settings: Settings) -> Self {
        let master = Master::new(settings.servers.clone());
        let invalidations = Invalidations::new(settings.invalidation);
        Self {
            master,
            invalidations,
            statistics: Statistics::new(settings.metrics.clone()),
            settings,
        }
    }

    /// Under which key the thing lies in Redis.
    pub(crate) fn key(&self, thing: Thing) -> String {
        format!("{}{thing}", self.settings.servers.instance_name)
    }

    /// The text of a thing. Whatever is the matter with Redis, there is one.
    pub(crate) async fn get(&self, thing: Thing) -> Answer {
        let found = self.look_up(thing).await;
        self.statistics.count(thing.kind, found.is_some());
        if let Some(text) = found {
            return Answer { text, from_cache: true };
        }
        Answer { text: self.put(thing).await.0, from_cache: false }
    }

    /// Whether answers come from Redis now.
    pub(crate) fn is_used(&self) -> bool {
        self.master.connected_for().is_some_and(|time| self.invalidations.are_settled(time))
    }

    async fn look_up(&self, thing: Thing) -> Option<String> {
        if !self.is_used() {
            return None;
        }
        let value: Option<Vec<u8>> =
            self.master.ask(redis::cmd("GET").arg(self.key(thing))).await.ok()?;
        match unpacked(&value?) {
            Ok(text) => Some(text),
            // Foreign or damaged: it is replaced by what is put there next.
            Err(error) => {
                eprintln!(
                    "{}",
                    serde_json::json!({ "key": self.key(thing), "unreadable": causes(&error) })
                );
                None
            }
        }
    }

    /// Loads a thing from behind the cache and puts it there; returns whether Redis has taken it.
    pub(crate) async fn put(&self, thing: Thing) -> (String, Result<(), Away>) {
        let (text, defaults) = (thing.load(), &self.settings.defaults);
        let value = if defaults.compresses(text.len()) {
            Cow::Owned(packed(text.as_bytes()))
        } else {
            Cow::Borrowed(text.as_bytes())
        };
        let mut set = redis::cmd("SET");
        set.arg(self.key(thing))
            .arg(value.as_ref())
            .arg("EX")
            .arg(defaults.time_to_live(thing.kind));
        let taken = self.master.ask(&set).await;
        (text, taken)
    }

    /// The thing has changed behind the cache.
    pub(crate) fn changed(&self, thing: Thing) {
        self.invalidations.add(self.key(thing));
    }
}

fn packed(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder
        .write_all(bytes)
        .and_then(|()| encoder.finish())
        .expect("memory takes what is written to it")
}

fn unpacked(bytes: &[u8]) -> anyhow::Result<String> {
    if !bytes.starts_with(&GZIP) {
        return String::from_utf8(bytes.to_vec()).context("neither text nor gzip");
    }
    let mut text = String::new();
    GzDecoder::new(bytes).read_to_string(&mut text).context("gzip that is damaged")?;
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_packed_is_recognised_and_unpacked() {
        let text = "words ".repeat(500);
        let packed = packed(text.as_bytes());
        assert!(packed.starts_with(&GZIP) && packed.len() < text.len() / 10);
        assert_eq!(unpacked(&packed).expect("gzip"), text);
        assert_eq!(unpacked(b"plain").expect("text"), "plain");
        assert!(unpacked(&packed[..20]).is_err() && unpacked(&[0xff]).is_err());
    }
}
