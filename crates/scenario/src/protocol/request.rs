//! The request that a caller, such as `gate`, `fix` or a test program, passes to `verify` in a
//! child process.
//!
//! It is JSON in one hidden flag, and holds what the ordinary flags cannot express. A comparison
//! tests two versions of the manifests, before and after a change, in one run each.

use super::{DecodeError, decode, encode};
use redis_conformance_plan::config_file::Use;
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    ffi::OsStr,
    path::PathBuf,
    str::FromStr,
};

/// The hidden flag of `verify` that carries the request.
const REQUEST_FLAG: &str = "--request=";
/// The size in bytes above which a list of test names is too long. Linux limits an argument to
/// 128 KiB.
const MAX_NAME_BYTES: usize = 64 * 1024;

/// The task that the child process is to perform.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum RunRequest {
    /// Test the manifests as they are: try a repaired copy of them only if the options ask for one,
    /// and do not check the documents that state their guarantees. The reply ends with the results.
    Compare(CompareOptions),
    /// Test everything that the config file names. The outcome of each test is sent when it ends.
    Tests(TestFilter),
    /// Serve requests from standard input until it is closed. The steps that start the deployment
    /// may contain a password. They come as the first of these requests.
    Serve,
}

/// Selects tests by name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TestFilter {
    Only(Vec<String>),
    Skip(Vec<String>),
}

impl TestFilter {
    /// Prefers to list the skipped tests, so that events which are only discovered during the run
    /// still run. If that list is too long, lists the selected tests, provided they are fewer.
    pub fn new(selected: Vec<String>, skipped: Vec<String>) -> Self {
        let skipped_bytes: usize = skipped.iter().map(String::len).sum();
        if skipped_bytes > MAX_NAME_BYTES && selected.len() < skipped.len() {
            Self::Only(selected)
        } else {
            Self::Skip(skipped)
        }
    }

    pub fn selects(&self, name: &String) -> bool {
        match self {
            Self::Only(names) => names.contains(name),
            Self::Skip(names) => !names.contains(name),
        }
    }
}

/// The options of a run that tests one of the two versions in a comparison.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct CompareOptions {
    /// Replaces `uses` of the config file, which states what each Redis is used for.
    pub uses: Option<BTreeMap<String, Use>>,
    /// The unchanged Redis workloads. Their events are skipped if there are other Redis workloads.
    pub unchanged: Vec<String>,
    /// The only Helm releases to render, including those within other releases. Empty means all.
    pub releases: Vec<String>,
    /// Whether the old manifests (`--from`) already contain their own version of the objects from
    /// the extra files (`--with`).
    pub is_old_supplied: bool,
    /// Replaces `features` of the config file. The key is the name of the system.
    pub features: BTreeMap<String, PathBuf>,
    /// The fingerprints of the only scenarios to run. `None` means all.
    pub scenarios: Option<BTreeSet<String>>,
    /// The scenarios that do not run, because the other version's results make them needless.
    pub left_out: BTreeSet<ScenarioLine>,
    /// The file with the rendered objects to test. `None` for a system, which the config file
    /// defines.
    pub rendered_input: Option<PathBuf>,
    /// Whether a build error is repaired in a copy, as in a plain `verify`.
    pub repairs_build: bool,
    /// Whether a fault that blocks scenarios is repaired in a copy, as in a plain `verify`.
    pub repairs_start: bool,
    /// Whether a system tries the connections of its applications, as in a plain `verify`.
    pub tries_connections: bool,
    /// The file in which the run counts its jobs, if other runs share the machine with it.
    pub room_share: Option<PathBuf>,
}

/// Identifies a scenario, for all Redis workloads that it is repeated for.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ScenarioLine {
    pub guarantee: String,
    /// The line of the scenario in its feature file.
    pub line: u64,
}

impl RunRequest {
    /// Encodes the request as a command-line argument.
    pub(super) fn to_argument(&self) -> serde_json::Result<String> {
        Ok(format!("{REQUEST_FLAG}{}", encode(self)?))
    }

    /// Whether an argument is exactly this request, as this version encodes it.
    pub fn matches_argument(&self, argument: &OsStr) -> bool {
        self.to_argument().is_ok_and(|encoded| argument.as_encoded_bytes() == encoded.as_bytes())
    }

    /// Whether an argument is a request, even one that this version cannot read.
    pub fn is_argument(argument: &OsStr) -> bool {
        argument.as_encoded_bytes().starts_with(REQUEST_FLAG.as_bytes())
    }
}

impl FromStr for RunRequest {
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
        assert!(RunRequest::Tests(filter).to_argument().unwrap().len() < 200);
    }
}
