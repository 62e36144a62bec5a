//! Methods that released versions of the library offered, and that the program itself does not use.
//! They stand here because only the crate of a type can give it methods.

use super::{Image, Programs};
use redis_conformance_manifest::ImageRef;
use redis_conformance_plan::built_in::BuiltIns;
use std::{collections::BTreeMap, path::PathBuf};

impl Image {
    /// Returns the name of the example program that runs in place of the image, if there is one.
    #[must_use]
    pub fn fixture_name(&self) -> Option<&'static str> {
        self.fixture
    }
}

impl Programs {
    /// Looks for Redis servers and their companions and asks for their versions; blocks for some
    /// milliseconds.
    #[must_use]
    pub fn find() -> Self {
        Self::configured(&BTreeMap::new())
    }

    /// Like [`Self::find`], but `images` (image → program, from a config file) takes precedence.
    #[must_use]
    pub fn configured(images: &BTreeMap<String, PathBuf>) -> Self {
        Self::new(BuiltIns::of_program(), images)
    }

    /// Returns the version of the Redis program that runs in place of `image`, if the image's tag
    /// asks for another version.
    #[must_use]
    pub fn other_version(&self, image: &str) -> Option<&str> {
        let reference = ImageRef::parse(image);
        let redis = self.redis_for(&reference)?.ok()?;
        (!redis.matches_tag(reference.tag.as_deref().unwrap_or_default())).then_some(&redis.version)
    }
}
