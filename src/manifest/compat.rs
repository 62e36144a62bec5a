//! Items that earlier versions of the library offered and the program no longer uses.

use super::{
    Container, ImageRef,
    roles::{Redis, Sentinel, Server},
};
use std::{fmt, ops::Deref};

/// A version as an image tag gives it: `7-alpine` has no minor version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Version {
    /// The first number.
    pub major: u32,
    /// The second, if the tag has one.
    pub minor: Option<u32>,
    /// The third, if the tag has one.
    pub patch: Option<u32>,
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.major)?;
        [self.minor, self.patch].into_iter().flatten().try_for_each(|part| write!(f, ".{part}"))
    }
}

impl ImageRef {
    /// The version in the tag; `None` for `latest`, `alpine` or a digest alone.
    #[must_use]
    pub fn version(&self) -> Option<Version> {
        let tag = self.tag.as_deref()?;
        let numbers = tag.strip_prefix('v').unwrap_or(tag).split(['-', '_', '+']).next()?;
        let mut parts = numbers.split('.').map(str::parse::<u32>);
        Some(Version { major: parts.next()?.ok()?, minor: parts.next().transpose().ok()?, patch: parts.next().and_then(Result::ok) })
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
