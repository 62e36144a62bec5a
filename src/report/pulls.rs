//! Images that come from registries, as the progress of a run shows them.

use super::style::harmless;
use crate::targets::image_store::{Progress, Stage};
use bytesize::{ByteSize, Display};
use std::{collections::BTreeMap, time::Instant};

/// The images that come now, by their names in the manifests.
#[derive(Debug, Default)]
pub(super) struct Pulls(BTreeMap<String, Pull>);

#[derive(Debug)]
struct Pull {
    since: Instant,
    /// Bytes that were there before.
    before: u64,
    now: Progress,
}

impl Pulls {
    /// Takes in how far an image is, and returns a line when it begins to come.
    pub(super) fn take(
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
            pull.now = progress;
            return None;
        }
        self.0.insert(image.to_owned(), Pull { since: now, before: progress.done, now: progress });
        if progress.total == 0 {
            return Some(format!("pulling {}", harmless(image)));
        }
        Some(format!("pulling {}, {}", harmless(image), size(progress.total)))
    }

    /// The same for a log.
    pub(super) fn reminder(&self, now: Instant) -> Vec<String> {
        self.lines(now).map(|(text, _)| format!("still pulling {text}")).collect()
    }

    /// What is done with each image, and how fast.
    pub(super) fn lines(&self, now: Instant) -> impl Iterator<Item = (String, String)> {
        self.0.iter().map(
            move |(image, Pull { since, before, now: Progress { stage, done, total } })| {
                let image = harmless(image);
                match stage {
                    Stage::Unpack => (format!("{image} · unpacks {}", size(*total)), String::new()),
                    Stage::Download if *total == 0 => {
                        (format!("{image} · Docker pulls it"), String::new())
                    }
                    Stage::Download => {
                        let milliseconds =
                            now.saturating_duration_since(*since).as_millis().max(100);
                        let speed = u128::from(done.saturating_sub(*before)) * 1000 / milliseconds;
                        let speed = size(u64::try_from(speed).unwrap_or(u64::MAX));
                        (
                            format!("{image} · {} of {}", size(*done), size(*total)),
                            format!("{speed}/s"),
                        )
                    }
                }
            },
        )
    }
}

/// `15.2 MB`.
pub(crate) fn size(bytes: u64) -> Display {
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
            pulls.take("redis:7", at(Stage::Download, 200_000), began).as_deref(),
            Some("pulling redis:7, 15.2 MB")
        );
        assert_eq!(pulls.take("redis:7", at(Stage::Download, 4_200_000), began), None);
        let shown = |pulls: &Pulls| pulls.lines(began + Duration::from_secs(2)).collect::<Vec<_>>();
        assert_eq!(
            shown(&pulls),
            [("redis:7 · 4.2 MB of 15.2 MB".to_owned(), "2.0 MB/s".to_owned())]
        );
        pulls.take("redis:7", at(Stage::Unpack, 9), began);
        assert_eq!(shown(&pulls), [("redis:7 · unpacks 15.2 MB".to_owned(), String::new())]);
        pulls.take("redis:7", None, began);
        assert_eq!(shown(&pulls), []);
    }
}
