//! The key `run-applications`, and the fields that it adds to the JSON report.

use redis_conformance_plan::config_file::Config;
use redis_conformance_verdicts::survival::Details;
use serde_json::json;

#[test]
fn the_config_file_still_turns_applications_on() {
    for value in ["true", "false", "[worker, shop/db]"] {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(&file, format!("run-applications: {value}\n")).expect("written");
        Config::read(file.path()).expect("valid");
    }
}

#[test]
fn each_result_of_a_worker_keeps_its_fields() {
    let details = json!({"only_workers": true, "workers": [
        {"workload": "a", "fault": "f", "result": "listens-again", "after_ms": 3100, "restarts": 1, "exit_code": 1},
        {"workload": "b", "fault": "f", "result": "never-listens-again"},
        {"workload": "c", "fault": "f", "result": "exits", "exit_code": 1},
        {"workload": "d", "fault": "f", "result": "not-tested", "reason": "r"},
        {"workload": "e", "fault": "f", "result": "no-worker", "reason": "r"},
    ]});
    assert_eq!(
        json!(serde_json::from_value::<Details>(details.clone()).expect("details")),
        details
    );
}
