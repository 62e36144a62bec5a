//! Keeps the released list of events (disruptions such as a deleted pod).
//!
//! Users of the library match this enum exhaustively, so it must not gain variants. The program
//! itself uses `observation::Event`, here called `Engine`, which may.

use redis_conformance_observation::events::Event as Engine;
use serde::{Deserialize, Serialize};
use std::{fmt, str::FromStr};

/// Defines the released `Event` with these variants, and its conversion to the engine's type.
macro_rules! released {
    ($($variant:ident)+) => {
        /// Something that can happen to a Redis, in the order of the report.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        #[serde(rename_all = "kebab-case")]
        pub enum Event {
            $(#[doc = "See [`Event::meaning`]."] $variant,)+
        }

        impl Event {
            /// Every released event, in order.
            pub const ALL: &[Self] = &[$(Self::$variant),+];
        }

        impl From<Event> for Engine {
            fn from(event: Event) -> Self {
                match event {
                    $(Event::$variant => Self::$variant,)+
                }
            }
        }
    };
}

released! {
    ContainerKilled ContainerTerminated PodDeleted PodForceDeleted Rollout NodeDrained
    NodeRebooted NodeLost Failover MasterIsolated AllPodsDeleted Upgrade PowerCut MemoryFull
    DiskFull RestartAtCapacity BackupRestored
}

impl Event {
    /// Returns `None` for an event that was added after this list was released.
    pub fn from_engine(event: Engine) -> Option<Self> {
        Self::ALL.iter().copied().find(|released| *released == event)
    }

    /// Returns the id of the event, such as `pod-deleted`.
    #[must_use]
    pub fn name(self) -> &'static str {
        Engine::from(self).name()
    }

    /// Describes the event in one sentence.
    #[must_use]
    pub fn meaning(self) -> &'static str {
        Engine::from(self).meaning()
    }

    /// Returns the name for use in a sentence, such as `pod deleted`.
    #[must_use]
    pub fn words(self) -> String {
        Engine::from(self).words()
    }

    /// The Docker Compose commands that do the same to a service, if there are any.
    #[must_use]
    pub fn in_compose(self) -> Option<&'static str> {
        Engine::from(self).in_compose()
    }
}

impl PartialEq<Engine> for Event {
    fn eq(&self, other: &Engine) -> bool {
        Engine::from(*self) == *other
    }
}

impl PartialEq<Event> for Engine {
    fn eq(&self, other: &Event) -> bool {
        other == self
    }
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for Event {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        Self::from_engine(text.parse()?)
            .ok_or_else(|| format!("this type has no variant for the event {text}"))
    }
}
