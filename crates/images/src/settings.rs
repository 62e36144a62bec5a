//! Adapts the Redis stand-in to the settings in the manifests: finds the Redis version that they
//! need, and turns off a setting that this machine's build lacks.

use super::Programs;
use redis_conformance_base::{
    assumption::{Assumption, AssumptionKind, VerdictTopic},
    image::ImageRef,
};
use redis_conformance_manifest::json::every_text;
use serde_json::Value;
use std::{collections::BTreeMap, sync::LazyLock};

/// A setting that the official images support. A Redis that was built with its distribution's
/// allocator refuses it.
const DEFRAG: &str = "activedefrag";

const SPACES_AND_QUOTES: [char; 4] = [' ', '\t', '"', '\''];

impl Programs {
    /// Makes future stand-ins support the settings that this object names, provided that both the
    /// real image and an installed Redis support them.
    ///
    /// The choice holds for all containers of an image, because a replica cannot load the snapshot
    /// of a later version.
    pub fn require_settings_of(&mut self, object: &Value) {
        self.needed_version = self.needed_version.max(needed_version(object));
    }

    /// Turns off `activedefrag` in an object if the stand-in for one of the images would refuse it.
    ///
    /// Returns the [`Assumption`] that reports this difference from production, or `None` if the
    /// object is unchanged.
    pub fn leave_out_settings(
        &self,
        images: impl FnOnce() -> Vec<String>,
        object: &mut Value,
    ) -> Option<Assumption> {
        let mut changed = object.clone();
        turn_off_defrag(&mut changed);
        if changed == *object {
            return None;
        }

        let image = images().into_iter().find(|image| self.lacks_defrag(image))?;
        *object = changed;

        let text = format!(
            "`{DEFRAG}` was turned off, because the stand-in for {image} lacks it; run with \
             access to the registry"
        );
        Some(
            Assumption::hindering(AssumptionKind::StandIn, DEFRAG, text)
                .about(VerdictTopic::Capacity),
        )
    }

    fn lacks_defrag(&self, image: &str) -> bool {
        let is_stand_in = self.image(image).is_ok_and(|resolved| resolved.unpacked.is_none());
        if !is_stand_in {
            return false;
        }

        let Some(Ok(redis)) = self.redis_for(&ImageRef::parse(image)) else { return false };
        redis.refuses(DEFRAG, "yes")
    }
}

/// Returns the first Redis version that has all settings that the object's strings name outside
/// comments. `None` if they name no setting that came after Redis 7.0.
fn needed_version(object: &Value) -> Option<(u32, u32)> {
    let mut texts = Vec::new();
    every_text(object, &mut texts);

    texts
        .iter()
        .flat_map(|text| text.lines())
        .filter(|line| !is_comment(line))
        .flat_map(|line| line.split(SPACES_AND_QUOTES))
        .filter_map(version_that_introduced)
        .max()
}

/// Returns the version that introduced a setting, which may be written as an option (`--name`).
fn version_that_introduced(word: &str) -> Option<(u32, u32)> {
    static VERSION_BY_SETTING: LazyLock<BTreeMap<&str, (u32, u32)>> =
        LazyLock::new(|| ImageRef::later_settings().collect());

    // A word without a hyphen, such as `lookahead`, need not be a setting at all.
    if !word.contains('-') {
        return None;
    }
    VERSION_BY_SETTING.get(word.trim_start_matches('-')).copied()
}

/// Changes `activedefrag yes` to `no` in all strings and argument lists within `value`.
fn turn_off_defrag(value: &mut Value) {
    match value {
        Value::String(text) if text.contains(DEFRAG) => {
            *text = text.split_inclusive('\n').map(line_without_defrag).collect();
        }
        Value::Array(items) => {
            let mut follows_option = false;
            for item in items {
                if follows_option && *item == "yes" {
                    *item = "no".into();
                }
                follows_option = *item == "--activedefrag";
                turn_off_defrag(item);
            }
        }
        Value::Object(fields) => {
            for field in fields.values_mut() {
                turn_off_defrag(field);
            }
        }
        _ => {}
    }
}

/// Turns off `activedefrag` in one line of a config file, a script or a command.
fn line_without_defrag(line: &str) -> String {
    let Some((before, after)) = line.split_once(DEFRAG) else { return line.to_owned() };
    let is_enabled = after.trim_start_matches(SPACES_AND_QUOTES).starts_with("yes");
    if !is_enabled || is_comment(before) {
        return line.to_owned();
    }

    [before, DEFRAG, &after.replacen("yes", "no", 1)].concat()
}

fn is_comment(line: &str) -> bool {
    line.trim_start().starts_with('#')
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;
    use serde_json::json;

    #[rstest]
    #[case(json!({"redis.conf": "port 1\nlocale-collate \"\"\n# hide-user-data-from-log yes"}), Some((7, 2)))]
    #[case(json!(["--locale-collate", "C", "--hide-user-data-from-log", "yes"]), Some((7, 4)))]
    #[case(json!("appendonly yes"), None)]
    fn the_latest_setting_decides_the_version(
        #[case] object: Value,
        #[case] expected: Option<(u32, u32)>,
    ) {
        assert_eq!(needed_version(&object), expected);
    }

    #[rstest]
    #[case(json!({"a": "appendonly yes\nactivedefrag yes\n"}), json!({"a": "appendonly yes\nactivedefrag no\n"}))]
    #[case(json!(["--activedefrag", "yes", "--appendonly", "yes"]), json!(["--activedefrag", "no", "--appendonly", "yes"]))]
    #[case(json!("redis-server --activedefrag 'yes'"), json!("redis-server --activedefrag 'no'"))]
    #[case(json!("# CONFIG SET activedefrag yes"), json!("# CONFIG SET activedefrag yes"))]
    fn only_defragmentation_is_turned_off(#[case] mut object: Value, #[case] expected: Value) {
        turn_off_defrag(&mut object);
        assert_eq!(object, expected);
    }
}
