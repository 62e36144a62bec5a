//! The hidden flags by which earlier versions of `gate`, `fix` and test programs start `verify`.
//! The current version passes a `RunRequest` instead, and this file converts the flags to its
//! parts.

use clap::Args;
use redis_conformance_plan::config_file::Use;
use redis_conformance_scenario::protocol::{CompareOptions, TestFilter};
use std::collections::BTreeMap;

// Each flag means the same as the matching field of a `RunRequest`.
#[derive(Debug, Args)]
pub(super) struct ReleasedFlags {
    #[arg(long, hide = true)]
    pub(super) for_comparison: bool,

    #[arg(long, hide = true, requires = "from")]
    from_supplied: bool,

    #[arg(long, hide = true, value_parser = |text: &str| serde_json::from_str::<BTreeMap<String, Use>>(text))]
    uses: Option<BTreeMap<String, Use>>,

    #[arg(long, hide = true)]
    unchanged: Vec<String>,

    #[arg(long, hide = true, allow_hyphen_values = true)]
    render: Vec<String>,

    #[arg(long, hide = true)]
    cargo_test: bool,

    #[arg(long, hide = true, requires = "cargo_test")]
    skip_test: Vec<String>,
}

impl ReleasedFlags {
    pub(super) fn comparison(&self) -> CompareOptions {
        CompareOptions {
            uses: self.uses.clone(),
            unchanged: self.unchanged.clone(),
            releases: self.render.clone(),
            is_old_supplied: self.from_supplied,
            ..CompareOptions::default()
        }
    }

    pub(super) fn tests(&self) -> Option<TestFilter> {
        self.cargo_test.then(|| TestFilter::Skip(self.skip_test.clone()))
    }
}
