//! Adapts the Redis stand-in to the settings and the options of `redis-cli` in the manifests: finds
//! the Redis version that they need, and turns off a setting that this machine's build lacks.

use super::{
    Programs,
    redis::{RedisServer, is_before, redis_version_of},
};
use redis_conformance_base::{
    assumption::{Assumption, AssumptionKind, VerdictTopic},
    image::ImageRef,
    products::mentions_redis_with_suffix,
};
use serde_json::Value;
use std::{collections::BTreeMap, sync::LazyLock};

/// A setting that the official images support. A Redis that was built with its distribution's
/// allocator refuses it.
const DEFRAG: &str = "activedefrag";

/// The options of `redis-cli` that came after 7.0, each with its first version.
const LATER_CLI_OPTIONS: [(&str, (u32, u32)); 7] = [
    ("--count", (7, 2)),
    ("--cursor", (7, 4)),
    ("--keystats", (7, 4)),
    ("-4", (7, 4)),
    ("-6", (7, 4)),
    ("-t", (7, 4)),
    ("--name", (8, 8)),
];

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

    /// Returns an assumption if the object calls `redis-cli` with an option that one of the images
    /// has, and its stand-in lacks. Scripts often hide the error of such a call.
    pub fn lacking_cli_option(
        &self,
        images: impl FnOnce() -> Vec<String>,
        object: &Value,
    ) -> Option<Assumption> {
        let lines = lines_without_comments(object);
        let options = lines.iter().flat_map(|line| later_cli_options(line));
        let (option, since) = options.max_by_key(|(_, since)| *since)?;

        let lacks_option = |image: &String| {
            !is_before(redis_version_of(&ImageRef::parse(image)), since)
                && self
                    .running_stand_in(image)
                    .is_some_and(|it| is_before(it.redis_version(), since))
        };
        let image = images().into_iter().find(lacks_option)?;
        let text = format!(
            "the CLI of the stand-in for {image} lacks the option `{option}`; run with access to \
             the registry, or install the image's version"
        );
        Some(Assumption::hindering(AssumptionKind::StandIn, option, text))
    }

    fn lacks_defrag(&self, image: &str) -> bool {
        self.running_stand_in(image).is_some_and(|redis| redis.refuses(DEFRAG, "yes"))
    }

    /// Returns the installed server that runs for an image. `None` if the image was pulled.
    fn running_stand_in(&self, image: &str) -> Option<&RedisServer> {
        if self.image(image).ok()?.unpacked.is_some() {
            return None;
        }
        self.redis_for(&ImageRef::parse(image))?.ok()
    }
}

/// Returns the first Redis version that has all settings and options that the object's strings name
/// outside comments. `None` if they name none that came after Redis 7.0.
fn needed_version(object: &Value) -> Option<(u32, u32)> {
    let mut needed = None;
    for line in lines_without_comments(object) {
        let of_settings = line.split(SPACES_AND_QUOTES).filter_map(version_that_introduced).max();
        let of_options = later_cli_options(&line).into_iter().map(|(_, since)| since).max();
        needed = needed.max(of_settings).max(of_options);
    }
    needed
}

/// Returns the lines of all strings in a value. The words of a `command` or of `args` form one line.
fn lines_without_comments(value: &Value) -> Vec<String> {
    let text = match value {
        Value::String(text) => text.clone(),
        Value::Array(items) if items.iter().all(Value::is_string) => {
            items.iter().filter_map(Value::as_str).collect::<Vec<_>>().join(" ")
        }
        Value::Array(items) => return items.iter().flat_map(lines_without_comments).collect(),
        Value::Object(fields) => return fields.values().flat_map(lines_without_comments).collect(),
        _ => return Vec::new(),
    };
    let joined = text.replace("\\\n", " ");
    joined.lines().filter(|line| !is_comment(line)).map(str::to_owned).collect()
}

/// Returns the rows of [`LATER_CLI_OPTIONS`] that a line gives to `redis-cli`, or to a variable such
/// as `$VALKEY_CLI`.
fn later_cli_options(line: &str) -> Vec<(&'static str, (u32, u32))> {
    let mut options = Vec::new();
    for command in line.split(['|', ';', '&', '`']) {
        let arguments = command.split(SPACES_AND_QUOTES).skip_while(|word| !names_cli(word));
        for argument in arguments {
            options.extend(LATER_CLI_OPTIONS.into_iter().find(|(name, _)| *name == argument));
        }
    }
    options
}

fn names_cli(word: &str) -> bool {
    let is_variable = word.contains('$') && word.trim_end_matches('}').ends_with("CLI");
    is_variable || mentions_redis_with_suffix(word, "-cli")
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
    #[case(json!(["redis-cli", "-t", "2", "ping"]), Some((7, 4)))]
    #[case(json!(["sh", "-c", "a=$(valkey-cli -h b \\\n  -t 2 ping)"]), Some((7, 4)))]
    #[case(json!("${VALKEY_CLI} --scan --count 5"), Some((7, 2)))]
    #[case(json!("timeout -t 2 redis-cli info | sort -t :"), None)]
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
