//! Methods that released versions of the library offered, and that the program itself no longer
//! uses. They stay so that code which depends on the library still compiles.

use crate::{
    manifest::{
        Container, ImageRef, Version,
        roles::{Redis, Sentinel, Server},
    },
    report::{Event, Paint, Progress, Screen, Style},
    targets::image::{Image, Programs},
};
use std::{ops::Deref, time::Instant};

impl ImageRef {
    /// The version in the tag; `None` for `latest`, `alpine` or a digest alone.
    #[must_use]
    pub fn version(&self) -> Option<Version> {
        let tag = self.tag.as_deref()?;
        let numbers = tag.strip_prefix('v').unwrap_or(tag).split(['-', '_', '+']).next()?;
        let mut parts = numbers.split('.').map(str::parse::<u32>);
        Some(Version {
            major: parts.next()?.ok()?,
            minor: parts.next().transpose().ok()?,
            patch: parts.next().and_then(Result::ok),
        })
    }
}

impl<'s> Container<'s> {
    /// The strings of a list field, such as `args`.
    #[must_use]
    pub fn strings(&self, field: &str) -> Vec<&'s str> {
        self.items(field).filter_map(|(_, item)| item.as_str()).collect()
    }
}

/// `redis.port` reads `redis.server.port`.
impl Deref for Redis {
    type Target = Server;

    fn deref(&self) -> &Server {
        &self.server
    }
}

/// `sentinel.port` reads `sentinel.server.port`.
impl Deref for Sentinel {
    type Target = Server;

    fn deref(&self) -> &Server {
        &self.server
    }
}

impl Progress {
    /// [`Screen::take`], without the trait in scope.
    pub fn take(&mut self, event: Event, now: Instant) -> Vec<String> {
        Screen::take(self, event, now)
    }

    /// [`Screen::frame`], without the trait in scope.
    #[must_use]
    pub fn frame(&self, now: Instant) -> Vec<String> {
        Screen::frame(self, now)
    }
}

impl Style {
    /// The text in the colour of a success.
    #[must_use]
    pub fn good(&self, text: &str) -> String {
        self.paint(Paint::Good, text)
    }

    /// The text in the colour of a failure.
    #[must_use]
    pub fn bad(&self, text: &str) -> String {
        self.paint(Paint::Bad, text)
    }

    /// The text in the colour of a warning.
    #[must_use]
    pub fn odd(&self, text: &str) -> String {
        self.paint(Paint::Warning, text)
    }

    /// The text in the colour of a detail.
    #[must_use]
    pub fn quiet(&self, text: &str) -> String {
        self.paint(Paint::Quiet, text)
    }
}

impl Image {
    /// Returns the name of the example program that runs in place of the image, if there is one.
    #[must_use]
    pub fn fixture_name(&self) -> Option<&'static str> {
        self.fixture
    }
}

impl Programs {
    /// Returns the version of the Redis program that runs in place of `image`, if the image's tag
    /// asks for another version.
    #[must_use]
    pub fn other_version(&self, image: &str) -> Option<&str> {
        let reference = ImageRef::parse(image);
        let redis = self.redis_for(&reference)?.ok()?;
        (!redis.matches_tag(reference.tag.as_deref().unwrap_or_default())).then_some(&redis.version)
    }
}
