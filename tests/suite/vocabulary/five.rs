//! The five promises get a tick only where it is earned, in the words that a team would choose.

use super::{AOF, Report, redis};
use rstest::rstest;
use serde_json::json;

#[rstest]
#[case::with_an_append_only_file(AOF, "holds")]
#[case::without_persistence("save \"\"", "violated")]
fn only_a_volume_keeps_the_data_when_all_pods_are_deleted(
    #[case] config: &str,
    #[case] standing: &str,
) {
    let manifests = ("redis.yaml", redis("redis", config, &json!({})));
    Report::of("restart", manifests, &["--guarantee", "DATA-1"]).stands(&[standing]);
}
