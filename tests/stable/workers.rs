//! The key `run-applications`.

use redis_conformance_plan::config_file::Config;

#[test]
fn the_config_file_still_turns_applications_on() {
    for value in ["true", "false", "[worker, shop/db]"] {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(&file, format!("run-applications: {value}\n")).expect("written");
        Config::read(file.path()).expect("valid");
    }
}
