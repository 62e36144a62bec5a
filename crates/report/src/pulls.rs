//! Tracks the images that are being pulled, for the progress display.

use super::style::strip_control_chars;
use bytesize::{ByteSize, Display};
use redis_conformance_base::image::pull::{Progress, Stage};
use std::{collections::BTreeMap, time::Instant};

/// The download speed is averaged over at least this time.
const MIN_ELAPSED_MS: u128 = 100;

/// The pulls in progress, by the image's name in the manifests.
#[derive(Debug, Default)]
pub(super) struct Pulls(BTreeMap<String, ImagePull>);

#[derive(Debug)]
struct ImagePull {
    /// When the first progress of this pull was recorded.
    since: Instant,
    /// The bytes that were already downloaded at `since`.
    initial_bytes: u64,
    progress: Progress,
}

impl ImagePull {
    /// Returns the state of the pull, and its speed. The speed is empty if it is not known.
    fn describe(&self, image: &str, now: Instant) -> (String, String) {
        let image = strip_control_chars(image);
        let total = self.progress.total;
        match self.progress.stage {
            Stage::Unpack => (format!("{image} · unpacks {}", size(total)), String::new()),
            Stage::Download if total == 0 => (format!("{image} · Docker pulls it"), String::new()),
            Stage::Download => {
                let state = format!("{image} · {} of {}", size(self.progress.done), size(total));
                (state, format!("{}/s", size(self.bytes_per_second(now))))
            }
        }
    }

    fn bytes_per_second(&self, now: Instant) -> u64 {
        let elapsed_ms = now.saturating_duration_since(self.since).as_millis().max(MIN_ELAPSED_MS);
        let downloaded = u128::from(self.progress.done.saturating_sub(self.initial_bytes));
        u64::try_from(downloaded * 1000 / elapsed_ms).unwrap_or(u64::MAX)
    }
}

impl Pulls {
    /// Records the progress of a pull, which is `None` once it has ended. Returns a line to print
    /// if the pull has just begun.
    pub(super) fn record(
        &mut self,
        image: &str,
        progress: Option<Progress>,
        now: Instant,
    ) -> Option<String> {
        let Some(progress) = progress else {
            self.0.remove(image);
            return None;
        };
        if let Some(pull) = self.0.get_mut(image) {
            pull.progress = progress;
            return None;
        }

        let pull = ImagePull { since: now, initial_bytes: progress.done, progress };
        self.0.insert(image.to_owned(), pull);
        if progress.total == 0 {
            return Some(format!("pulling {}", strip_control_chars(image)));
        }
        Some(format!("pulling {}, {}", strip_control_chars(image), size(progress.total)))
    }

    /// Returns a line for a log about each pull in progress.
    pub(super) fn reminder(&self, now: Instant) -> Vec<String> {
        self.lines(now).map(|(text, _)| format!("still pulling {text}")).collect()
    }

    /// Returns the state and the speed of each pull.
    pub(super) fn lines(&self, now: Instant) -> impl Iterator<Item = (String, String)> {
        self.0.iter().map(move |(image, pull)| pull.describe(image, now))
    }
}

/// Formats a number of bytes, such as `15.2 MB`.
pub fn size(bytes: u64) -> Display {
    ByteSize::b(bytes).display().si()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn an_image_is_reported_once_and_shown_with_its_speed_until_it_is_there() {
        let (mut pulls, began) = (Pulls::default(), Instant::now());
        let at = |stage, done| Some(Progress { stage, done, total: 15_200_000 });
        assert_eq!(
            pulls.record("redis:7", at(Stage::Download, 200_000), began).as_deref(),
            Some("pulling redis:7, 15.2 MB")
        );
        assert_eq!(pulls.record("redis:7", at(Stage::Download, 4_200_000), began), None);
        let shown = |pulls: &Pulls| pulls.lines(began + Duration::from_secs(2)).collect::<Vec<_>>();
        assert_eq!(
            shown(&pulls),
            [("redis:7 · 4.2 MB of 15.2 MB".to_owned(), "2.0 MB/s".to_owned())]
        );
        pulls.record("redis:7", at(Stage::Unpack, 9), began);
        assert_eq!(shown(&pulls), [("redis:7 · unpacks 15.2 MB".to_owned(), String::new())]);
        pulls.record("redis:7", None, began);
        assert_eq!(shown(&pulls), []);
    }
}
