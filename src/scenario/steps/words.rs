//! The typed parameters of steps.

use crate::{
    manifest::applications,
    survival::{run, run::FaultKind, traffic::Kind},
};
use cucumber::Parameter;
use std::{str::FromStr, time};

/// The name and the pattern of each parameter.
pub(super) const PARAMETERS: [(&str, &str); 6] = [
    (Victim::NAME, Victim::REGEX),
    (Fault::NAME, Fault::REGEX),
    (Data::NAME, Data::REGEX),
    (Amount::NAME, Amount::REGEX),
    (Duration::NAME, Duration::REGEX),
    (Use::NAME, Use::REGEX),
];

/// Streams with a group, and with entries that were delivered and never acknowledged.
pub(super) const STREAMS: run::Data = run::Data { kind: Kind::Streams, keys: &[(0, "stream:")] };

/// Defines a parameter that is one of several texts.
macro_rules! one_of {
    ($name:ident($inner:ty) = $id:literal { $first:literal => $value:expr, $($text:literal => $other:expr,)* }) => {
        #[derive(Clone, Copy, Debug)]
        pub(super) struct $name(pub(super) $inner);

        impl Parameter for $name {
            const NAME: &'static str = $id;
            const REGEX: &'static str = concat!($first $(, "|", $text)*);
        }

        impl FromStr for $name {
            type Err = String;

            fn from_str(text: &str) -> Result<Self, String> {
                match text {
                    $first => Ok(Self($value)),
                    $($text => Ok(Self($other)),)*
                    _ => Err(format!("{text:?} is none of {}", Self::REGEX)),
                }
            }
        }
    };
}

one_of!(Use(applications::Use) = "use" {
    "cache" => applications::Use::Cache,
    "queue" => applications::Use::Queue,
    "store" => applications::Use::Store,
});

one_of!(Victim(run::Victim) = "victim" {
    "Redis" => run::Victim::Redis,
    "the master" => run::Victim::Master,
    "the old master" => run::Victim::OldMaster,
    "a replica" => run::Victim::Replica,
    "a Sentinel" => run::Victim::Sentinel,
});

one_of!(Fault(FaultKind) = "fault" {
    "killed" => FaultKind::Kill,
    "terminated" => FaultKind::Terminate,
    "deleted" => FaultKind::Delete,
    "force-deleted" => FaultKind::ForceDelete,
    "frozen" => FaultKind::Freeze,
    "stopped" => FaultKind::Stop,
    "isolated" => FaultKind::Isolate,
});

one_of!(Data(run::Data) = "data" {
    "keys" => run::Data::KEYS,
    "streams" => STREAMS,
});

one_of!(Amount(bool) = "amount" {
    "no" => false,
    "all" => true,
});

/// `500 ms`, `1.5 s`, `30 seconds`, `2 minutes`.
#[derive(Clone, Copy, Debug, Parameter)]
#[param(name = "duration", regex = r"\d+(?:\.\d+)? ?(?:ms|s|seconds?|minutes?)")]
pub(super) struct Duration(pub(super) time::Duration);

impl FromStr for Duration {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        const LONGEST: f64 = 86_400.0;
        let (number, unit) = text.split_at(text.find(|letter: char| letter.is_ascii_alphabetic()).unwrap_or(text.len()));
        let factor = match unit {
            "ms" => 0.001,
            "minute" | "minutes" => 60.0,
            _ => 1.0,
        };
        let seconds = number.trim().parse::<f64>().ok().map(|number| number * factor).filter(|seconds| (0.0..=LONGEST).contains(seconds));
        seconds.map(|seconds| Self(time::Duration::from_secs_f64(seconds))).ok_or_else(|| format!("{text} is no time of at most a day"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::{prelude::*, sample::select};

    proptest! {
        #![proptest_config(crate::seeded(256))]

        #[test]
        fn a_duration_is_read_in_any_unit_or_refused(
            number in prop_oneof![0..2000u64, any::<u64>()],
            gap in select(&["", " "][..]),
            unit in select(&[("ms", 1), ("s", 1000), ("second", 1000), ("seconds", 1000), ("minutes", 60_000)][..]),
        ) {
            let read = format!("{number}{gap}{}", unit.0).parse::<Duration>().ok().map(|read| (read.0.as_micros() + 500) / 1000);
            prop_assert_eq!(read, Some(u128::from(number) * unit.1).filter(|ms| *ms <= 86_400_000));
        }
    }
}
