//! The files that `init` wrote still work. `init/` has them as they were written for its Compose file.

use crate::shop;
use redis_conformance_plan::config_file::{Config, Use};
use serde_json::json;
use std::{fs, path::PathBuf};

fn config_file() -> PathBuf {
    shop::files().with_file_name("init").join("redis-conformance.yaml")
}

#[test]
fn its_guarantees_still_hold() {
    let line = format!(
        "redis-conformance verify my-redis --format json --config '{}'",
        config_file().display()
    );
    let report = shop::run(shop::folder().path(), &line).json();
    let standings: Vec<_> = report["guarantees"]
        .as_array()
        .expect("guarantees")
        .iter()
        .map(|one| [&one["id"], &one["standing"]])
        .collect();
    assert_eq!(
        json!(standings),
        json!([["REDIS-1", "holds"], ["REDIS-2", "holds"], ["REDIS-3", "holds"]]),
        "{report:#}"
    );
}

#[test]
fn its_uses_are_still_read_also_if_all_are_commented_out() {
    assert_eq!(Config::read(&config_file()).expect("a config").uses["redis"], Use::Queue);
    let file = tempfile::NamedTempFile::new().expect("a file");
    fs::write(&file, "uses:\n  # redis: store # nothing shows its use\n").expect("written");
    assert!(Config::read(file.path()).expect("a config").uses.is_empty());
}

#[test]
fn the_keys_of_a_system_and_its_variants_still_choose_the_manifests() {
    let file = shop::files().with_file_name("systems").join("redis-conformance.yaml");
    shop::run(
        shop::folder().path(),
        &format!("redis-conformance verify shop --config '{}' 2>&1", file.display()),
    )
    .passes();
}

#[test]
fn the_key_start_is_still_read() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    for start in ["[]", "web", "[web, Job/seed]"] {
        fs::write(
            &file,
            format!("systems: {{shop: {{features: ., manifests: ., start: {start}}}}}"),
        )
        .expect("written");
        Config::read(file.path()).expect("a config");
    }
}
