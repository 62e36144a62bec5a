//! Fits the stand-in for Redis to the settings of the manifests: finds the version that they need,
//! and turns off what its build lacks.

use super::Programs;
use crate::{
    base::assumption::{Assumption, Kind, Topic},
    manifest::{ImageRef, json::every_text},
};
use serde_json::Value;
use std::{collections::BTreeMap, sync::LazyLock};

/// The official images have it. A build with the allocator of its distribution refuses it.
const DEFRAG: &str = "activedefrag";

impl Programs {
    /// From here on, a stand-in also has the settings that this object names, if its image and a
    /// Redis of this machine have them.
    ///
    /// The choice holds for all containers of an image: a replica cannot load the snapshot of a
    /// later version.
    pub(in crate::targets) fn require_settings_of(&mut self, object: &Value) {
        self.needed_version = self.needed_version.max(needed_version(object));
    }

    /// Turns off `activedefrag` in an object if the stand-in for one of these images would exit on
    /// it.
    pub(in crate::targets) fn leave_out_settings(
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
        Some(Assumption::hindering(Kind::StandIn, DEFRAG, text).about(Topic::Capacity))
    }

    fn lacks_defrag(&self, image: &str) -> bool {
        let is_stand_in = self.image(image).is_ok_and(|found| found.unpacked.is_none());
        is_stand_in
            && matches!(self.redis_for(&ImageRef::parse(image)), Some(Ok(redis)) if redis.refuses(DEFRAG, "yes"))
    }
}

/// The first version of Redis that has all settings which the texts of an object name outside
/// comments.
fn needed_version(object: &Value) -> Option<(u32, u32)> {
    static LATER: LazyLock<BTreeMap<&str, (u32, u32)>> =
        LazyLock::new(|| ImageRef::later_settings().collect());

    let mut texts = Vec::new();
    every_text(object, &mut texts);
    let lines = texts
        .iter()
        .flat_map(|text| text.lines())
        .filter(|line| !line.trim_start().starts_with('#'));
    let words = lines.flat_map(|line| line.split([' ', '\t', '"', '\'']));
    // A single word such as `lookahead` may be anything.
    words
        .filter(|word| word.contains('-'))
        .filter_map(|word| LATER.get(word.trim_start_matches('-')).copied())
        .max()
}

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
        Value::Object(fields) => fields.values_mut().for_each(turn_off_defrag),
        _ => {}
    }
}

/// A line of a config file, a script or a command.
fn line_without_defrag(line: &str) -> String {
    let Some((before, after)) = line.split_once(DEFRAG) else { return line.to_owned() };
    let is_on = after.trim_start_matches([' ', '\t', '"', '\'']).starts_with("yes")
        && !before.trim_start().starts_with('#');
    if is_on { [before, DEFRAG, &after.replacen("yes", "no", 1)].concat() } else { line.to_owned() }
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
