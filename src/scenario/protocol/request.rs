//! What a caller asks of a run, beside the flags that a user could give too.

use super::{DecodeError, decode, encode};
use crate::config_file::Use;
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    ffi::OsStr,
    path::PathBuf,
    str::FromStr,
};

/// The hidden flag of `verify` that carries the request.
const FLAG: &str = "--request=";

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Request {
    /// Test the manifests as they are, with no repaired copy and no documents. The reply ends with
    /// the results.
    Compare(Comparison),
    /// Test all that the config file names. The reply has the outcome of each test as it comes.
    Tests(TestFilter),
    /// Do what standard input asks until it ends. The first ask has the steps that start the
    /// deployment, which may hold a password.
    Serve,
}

/// The tests that run, by their names.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum TestFilter {
    Only(Vec<String>),
    Skip(Vec<String>),
}

impl TestFilter {
    /// Names the skipped tests, so that events which only the run finds still run. Linux limits an
    /// argument to 128 KiB, so a long list gives way to a shorter one of the selected tests.
    pub(crate) fn new(selected: Vec<String>, skipped: Vec<String>) -> Self {
        let is_long = skipped.iter().map(String::len).sum::<usize>() > 64 * 1024;
        if is_long && selected.len() < skipped.len() {
            Self::Only(selected)
        } else {
            Self::Skip(skipped)
        }
    }

    pub(crate) fn selects(&self, name: &String) -> bool {
        match self {
            Self::Only(names) => names.contains(name),
            Self::Skip(names) => !names.contains(name),
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct Comparison {
    /// Replaces `uses` of the config file.
    pub(crate) uses: Option<BTreeMap<String, Use>>,
    /// Redis workloads whose events are skipped, if there are others.
    pub(crate) unchanged: Vec<String>,
    /// The only releases to render, also within other releases; all if empty.
    pub(crate) releases: Vec<String>,
    /// The manifests of `--from` already hold their version of the objects of `--with`.
    pub(crate) is_old_supplied: bool,
    /// By system, what replaces `features` of the config file.
    pub(crate) features: BTreeMap<String, PathBuf>,
    /// The fingerprints of the only scenarios to run.
    pub(crate) scenarios: Option<BTreeSet<String>>,
}

impl Request {
    pub(super) fn argument(&self) -> serde_json::Result<String> {
        Ok(format!("{FLAG}{}", encode(self)?))
    }

    /// Whether an argument is this very request, from this version.
    pub(crate) fn is_written_as(&self, argument: &OsStr) -> bool {
        self.argument().is_ok_and(|own| argument.as_encoded_bytes() == own.as_bytes())
    }

    /// Whether an argument is a request, even one that this version cannot read.
    pub(crate) fn is_argument(argument: &OsStr) -> bool {
        argument.as_encoded_bytes().starts_with(FLAG.as_bytes())
    }
}

impl FromStr for Request {
    type Err = DecodeError;

    fn from_str(text: &str) -> Result<Self, DecodeError> {
        decode(text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[rstest::rstest]
    fn a_request_for_one_or_all_but_one_of_many_tests_is_short(#[values(1, 9_999)] count: usize) {
        let names: Vec<String> =
            (0..10_000).map(|number| format!("local::deploy-{number}::pod-deleted")).collect();
        let filter = TestFilter::new(names[..count].to_vec(), names[count..].to_vec());
        assert!(filter.selects(&names[0]) && !filter.selects(&names[9_999]));
        assert!(Request::Tests(filter).argument().unwrap().len() < 200);
    }
}
