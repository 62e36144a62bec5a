//! Methods that released versions of the library offered, and that the program itself does not use.
//! They stand here because only the crate of a type can give it methods.

use super::{
    Container, ImageRef, Version,
    roles::{Redis, Sentinel, Server},
};
use std::ops::Deref;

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
