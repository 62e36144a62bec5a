//! Reads Redis's configuration as Redis does: config files with their includes, then command-line
//! arguments. A later line overrides an earlier one.
//!
//! The manifests do not always show the whole configuration. [`Config::unknown`] says which
//! settings only the running container knows. Within a text, such an unresolved part (for example
//! `$HOSTNAME`) is enclosed in two marks. A [`Guard`]
//! stops include cycles and limits how much is read.

use super::launch::place_of;
use crate::{
    Place,
    object::guard::{Guard, GuardError},
};
use redis_conformance_base::redact::names::{CREDENTIALS, names_secret_of_kind};
use redis_conformance_shell::{
    Piece, Text, UNRESOLVED_START, config_words, has_unresolved_part, mark_unresolved,
    without_marks,
};
use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
};

/// Redis's default `save` points, as (seconds, changes).
const DEFAULT_SAVE_POINTS: [(u64, u64); 3] = [(3600, 1), (300, 100), (60, 10_000)];

/// The other names that a server accepts for a setting, as (part of a name, its usual form).
/// `slave` is the old word of Redis, and `primary` the word of Valkey.
const ALIASES: [(&str, &str); 3] =
    [("slave", "replica"), ("primaryauth", "masterauth"), ("primaryuser", "masteruser")];

/// The settings of which each line counts, and not only the last.
const REPEATED_SETTINGS: [&str; 6] =
    ["client-output-buffer-limit", "loadmodule", "rename-command", "save", "sentinel", "user"];

/// Returns the one name under which a setting is known here: `replicaof` for `slaveof`.
#[must_use]
pub fn usual_setting_name(name: &str) -> Cow<'_, str> {
    match ALIASES.iter().find(|(alias, _)| name.contains(alias)) {
        Some((alias, usual)) => name.replace(alias, usual).into(),
        None => name.into(),
    }
}

/// One line of configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Setting {
    /// The words after the name, without their quotes.
    pub values: Vec<String>,
    /// Where the line is written.
    pub place: Place,
    /// Whether only the running container knows a part of the values. `values` then has that part
    /// as the script writes it.
    pub open: bool,
    /// The position of the line among all lines of the configuration.
    order: usize,
}

/// The reason why a setting is not known.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unknown {
    /// The reason, as a clause that can follow "because".
    pub why: String,
    /// The location that decides the setting.
    pub place: Place,
}

/// A configuration as Redis would have it after its start.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Config {
    settings: BTreeMap<String, Vec<Setting>>,
    /// The paths of the files that were read, in order.
    pub files: Vec<String>,
    /// The files that Redis is asked to read and that the manifests do not contain, each with the
    /// location that names it.
    pub missing: Vec<(String, Place)>,
    /// Set if a config file is on a volume whose content is not in the manifests, such as a
    /// hostPath. That volume is empty in a test run, so the file is missing there.
    pub outside: Option<Unknown>,
    unknown_lines: Vec<UnknownLine>,
    /// The settings whose value depends on the branch that a start script takes.
    undecided: BTreeMap<String, Unknown>,
    /// The number of lines so far, known or unknown. It gives each new line its `order`.
    line_count: usize,
    longest_file: Option<LongestFile>,
    /// Whether the server takes no snapshots unless `save` is written.
    pub(super) lacks_default_save_points: bool,
    pub include_cycle: Option<(String, Place)>,
}

/// A part of the configuration whose content is unknown, so that it may override any earlier line.
#[derive(Clone, Debug, PartialEq, Eq)]
struct UnknownLine {
    /// Its position, comparable with [`Setting::order`].
    order: usize,
    reason: Unknown,
}

/// The longest file that was read. It counts as the main one, because a script may write a short
/// file that includes it.
#[derive(Clone, Debug, PartialEq, Eq)]
struct LongestFile {
    length: usize,
    start: Place,
}

/// Returns the content of the file at a path, or `None` if there is no such file.
pub(super) type OpenFile<'o> = &'o dyn Fn(&str) -> Option<Text>;

impl Config {
    /// Returns the line of a setting that is in force, which is the last one.
    #[must_use]
    pub fn setting(&self, name: &str) -> Option<&Setting> {
        self.settings(name).last()
    }

    /// Returns all lines of a setting that may be repeated (`save`, `rename-command`, `sentinel`),
    /// in order.
    #[must_use]
    pub fn settings(&self, name: &str) -> &[Setting] {
        self.settings.get(usual_setting_name(name).as_ref()).map_or_default(Vec::as_slice)
    }

    /// Returns the first value of the line in force: `yes` for `appendonly yes`.
    #[must_use]
    pub fn value(&self, name: &str) -> Option<&str> {
        self.setting(name).and_then(|setting| setting.values.first()).map(String::as_str)
    }

    /// Whether a setting is `yes`. Returns `default` if the setting is not written.
    #[must_use]
    pub fn is_on(&self, name: &str, default: bool) -> bool {
        self.value(name).map_or(default, |value| value.eq_ignore_ascii_case("yes"))
    }

    /// Returns a setting as a size in bytes: `256mb` is 256 × 1024 × 1024, `256m` is 256,000,000.
    #[must_use]
    pub fn bytes(&self, name: &str) -> Option<u64> {
        bytes(self.value(name)?)
    }

    /// Returns the points at which Redis writes a snapshot, as (seconds, changes). These are the
    /// defaults of its version if `save` is not written, and none after `save ""`.
    #[must_use]
    pub fn saves(&self) -> Vec<(u64, u64)> {
        let lines = self.settings("save");
        if lines.is_empty() && !self.lacks_default_save_points {
            return DEFAULT_SAVE_POINTS.to_vec();
        }

        let mut points = Vec::new();
        for line in lines {
            // One argument may hold all numbers: `save "900 1 300 10"`.
            let numbers: Vec<&str> =
                line.values.iter().flat_map(|value| value.split_whitespace()).collect();
            // `save ""` removes the points of all earlier lines.
            if numbers.is_empty() {
                points.clear();
            }
            points.extend(numbers.chunks(2).filter_map(parse_save_point));
        }
        points
    }

    /// Returns why the value of a setting is not known. `None` if it is known, which includes a
    /// setting that keeps Redis's default.
    #[must_use]
    pub fn unknown(&self, name: &str) -> Option<Unknown> {
        let usual_name = usual_setting_name(name);
        let setting = self.settings.get(usual_name.as_ref()).and_then(|lines| lines.last());
        // `open` means that a part of the value is unresolved, as in `maxmemory $LIMIT`.
        if let Some(setting) = setting
            && setting.open
        {
            let why = format!(
                "{name} is {:?}, which only the running container knows",
                setting.values.join(" ")
            );
            return Some(Unknown { why, place: setting.place.clone() });
        }

        if let Some(reason) = self.undecided.get(usual_name.as_ref()) {
            return Some(reason.clone());
        }

        // An unknown line, such as the `include` of a missing file, may set anything. It matters if
        // it comes after the setting's own line, or if the setting has no line.
        let overriding_line = self
            .unknown_lines
            .iter()
            .rfind(|line| setting.is_none_or(|setting| setting.order < line.order))?;
        Some(overriding_line.reason.clone())
    }

    /// Returns the names of the settings whose last line has other values than in `old`.
    pub fn changed_since<'c>(&'c self, old: &'c Self) -> impl Iterator<Item = &'c str> {
        let removed_names = old.names().filter(|name| !self.settings.contains_key(*name));
        self.names()
            .chain(removed_names)
            .filter(|name| self.values_in_force(name) != old.values_in_force(name))
    }

    fn values_in_force(&self, name: &str) -> Option<&[String]> {
        self.setting(name).map(|setting| setting.values.as_slice())
    }

    /// Whether the configuration has an unknown part, which may set anything.
    pub fn has_unknown_lines(&self) -> bool {
        !self.unknown_lines.is_empty()
    }

    /// Whether the certificate of a client names its ACL user, so that it needs no password.
    pub fn logs_in_by_certificate(&self) -> bool {
        self.value("tls-auth-clients-user").is_some_and(|field| !field.eq_ignore_ascii_case("off"))
    }

    /// Parses one config or ACL file, without the files that it includes.
    pub fn from_text(text: &str) -> Self {
        let mut config = Self::default();
        let is_argument = false;
        config.read(text, &Place::of_file(""), is_argument, &Guard::default(), &|_| None);
        config
    }

    /// Appends a part whose content is unknown, and which may therefore set anything.
    pub(super) fn add_unknown_line(&mut self, why: String, place: Place) {
        self.line_count += 1;
        let reason = Unknown { why, place };
        self.unknown_lines.push(UnknownLine { order: self.line_count, reason });
    }

    /// Appends a setting that does not come from a line of a file.
    pub(super) fn append_value(&mut self, name: &str, value: &str, place: &Place) {
        self.append_line(name, &[value.to_owned()], place.clone());
    }

    fn append_line(&mut self, name: &str, values: &[String], place: Place) {
        let is_unresolved = values.iter().any(|value| has_unresolved_part(value));
        let values = values.iter().map(|value| without_marks(value)).collect();
        let setting = Setting { values, place, open: is_unresolved, order: 0 };
        self.append_setting(&usual_setting_name(&name.to_lowercase()), setting);
    }

    fn append_setting(&mut self, name: &str, setting: Setting) {
        let turns_snapshots_off = name == "save" && setting.values.concat().is_empty();
        if !REPEATED_SETTINGS.contains(&name) || turns_snapshots_off {
            self.undecided.remove(name);
        }

        self.line_count += 1;
        let setting = Setting { order: self.line_count, ..setting };
        self.settings.entry(name.to_owned()).or_default().push(setting);
    }

    /// Returns the values of the lines of a setting that count.
    fn effective_values(&self, name: &str) -> Vec<&[String]> {
        let count = if REPEATED_SETTINGS.contains(&name) { usize::MAX } else { 1 };
        self.settings(name).iter().rev().take(count).map(|line| line.values.as_slice()).collect()
    }

    /// Returns why each setting is unknown that may differ between two branches of a start script.
    /// Both hold only the lines that they add to `self`.
    fn differences(&self, branches: [&Self; 2]) -> BTreeMap<String, Unknown> {
        let mut differences = BTreeMap::new();
        let names = branches
            .iter()
            .flat_map(|branch| branch.settings.keys().chain(branch.undecided.keys()));
        for name in names.collect::<BTreeSet<_>>() {
            let is_repeated = REPEATED_SETTINGS.contains(&name.as_str());
            let [first, second] = branches.map(|branch| {
                if is_repeated || branch.setting(name).is_some() { branch } else { self }
            });

            let mut reason =
                [branches[0], branches[1], first, second].iter().find_map(|it| it.unknown(name));
            if first.effective_values(name) != second.effective_values(name)
                && let Some(setting) = branches.iter().find_map(|branch| branch.setting(name))
            {
                let why = format!("{name} depends on a branch of its start script");
                reason.get_or_insert(Unknown { why, place: setting.place.clone() });
            }
            differences.extend(reason.map(|reason| (name.clone(), reason)));
        }
        differences
    }

    /// Makes each setting unknown that another way to start the server may give another value.
    pub(super) fn doubt_differences(&mut self, other: &Self) {
        self.undecided.extend(Self::default().differences([self, other]));
        // These are left for the settings that neither writes.
        let unknown_lines = other.unknown_lines.iter().cloned();
        self.unknown_lines.splice(..0, unknown_lines.map(|line| UnknownLine { order: 0, ..line }));
    }

    /// Appends the lines of both branches of a start script, so that rules find all that it may
    /// write. A setting stays known only if it is the same after each of them.
    fn append_branches(&mut self, branches: [Self; 2]) {
        let differences = self.differences(branches.each_ref());
        for line in branches.iter().flat_map(|branch| &branch.unknown_lines) {
            self.add_unknown_line(line.reason.why.clone(), line.reason.place.clone());
        }

        let [mut first, second] = branches;
        first.settings.retain(|name, _| {
            differences.contains_key(name) || !second.settings.contains_key(name)
        });
        // An unresolved value comes last, so that no rule takes a placeholder for the real value.
        let mut unresolved = first.settings.clone();
        unresolved.retain(|name, lines| {
            !REPEATED_SETTINGS.contains(&name.as_str()) && lines.last().is_some_and(|it| it.open)
        });
        first.settings.retain(|name, _| !unresolved.contains_key(name));
        for branch in [first, second, Self { settings: unresolved, ..Self::default() }] {
            for (name, lines) in branch.settings {
                lines.into_iter().for_each(|line| self.append_setting(&name, line));
            }
            self.files.extend(branch.files);
            self.missing.extend(branch.missing);
            self.include_cycle = self.include_cycle.take().or(branch.include_cycle);
            if let Some(file) = branch.longest_file {
                self.note_file(file);
            }
        }
        self.undecided.extend(differences);
    }

    fn note_file(&mut self, file: LongestFile) {
        if self.longest_file.as_ref().is_none_or(|longest| longest.length < file.length) {
            self.longest_file = Some(file);
        }
    }

    /// Appends a file or the standard input. It has several pieces if a script has put it together,
    /// as with `echo … >> redis.conf`.
    pub(super) fn read_text(&mut self, text: &Text, guard: &Guard, open_file: OpenFile<'_>) {
        for piece in text.pieces() {
            match piece {
                Piece::Lines(lines, line_above) => {
                    let origin = place_of(line_above);
                    let start = Place { line: origin.line.max(1), ..origin.clone() };
                    self.note_file(LongestFile { length: lines.len(), start });
                    self.read(lines, &origin, /* is_argument */ false, guard, open_file);
                }
                Piece::Either(texts) => self.append_branches(texts.each_ref().map(|text| {
                    let mut branch = Self::default();
                    branch.read_text(text, guard, open_file);
                    branch
                })),
            }
        }
    }

    /// Appends the lines of a text and of the files that it includes. A missing file is recorded.
    ///
    /// For the text of a file, `origin` is the line above its first line. For a command-line
    /// argument, it is the location of that argument.
    pub(super) fn read(
        &mut self,
        text: &str,
        origin: &Place,
        is_argument: bool,
        guard: &Guard,
        open_file: OpenFile<'_>,
    ) {
        for (line_text, number) in text.lines().zip(1..) {
            let mut words = config_words(line_text).into_iter();
            let Some(name) = words.next() else { continue };
            let mut values: Vec<String> = words.collect();
            let line = if is_argument { origin.line } else { origin.line + number };
            let place = Place { line, ..origin.clone() };

            if name.eq_ignore_ascii_case("include") {
                let path = values.first().map_or_default(String::as_str);
                self.include(path, &place, guard, open_file);
                continue;
            }

            // A line such as `${EXTRA_CONFIG}` may be replaced by any settings.
            let name_is_placeholder = !is_argument && name.starts_with("${");
            if has_unresolved_part(&name) || name_is_placeholder {
                let why = format!(
                    "its configuration has a line {:?}, which only the running container knows",
                    without_marks(line_text)
                );
                self.add_unknown_line(why, place);
                continue;
            }

            if !is_argument {
                mark_placeholders(&name, &mut values);
            }
            self.append_line(&name, &values, place);
        }
    }

    /// Appends the lines of a file, or records why that is not possible. `named_at` is the location
    /// that names the file.
    pub(super) fn include(
        &mut self,
        path: &str,
        named_at: &Place,
        guard: &Guard,
        open_file: OpenFile<'_>,
    ) {
        // If the guard's budget is used up, an earlier file has recorded that already.
        if guard.check().is_err() {
            return;
        }

        if let Err(guard_error) = self.read_file(path, named_at, guard, open_file) {
            self.record_refused_file(path, named_at, guard_error);
        }
    }

    /// Records that a file was not read, because it includes itself or exceeds a limit.
    fn record_refused_file(&mut self, path: &str, named_at: &Place, guard_error: GuardError) {
        if guard_error == GuardError::Cycle {
            self.include_cycle = Some((without_marks(path), named_at.clone()));
        }

        // Such a file makes every setting unknown, including those of later lines. So its unknown
        // line gets the highest possible `order`.
        let why = format!("its config file {} {guard_error}", without_marks(path));
        let reason = Unknown { why, place: named_at.clone() };
        self.unknown_lines.push(UnknownLine { order: usize::MAX, reason });
    }

    /// Returns the path of a file that includes itself, and the line that closes the cycle.
    pub fn include_cycle(&self) -> Option<&(String, Place)> {
        self.include_cycle.as_ref()
    }

    fn read_file(
        &mut self,
        path: &str,
        named_at: &Place,
        guard: &Guard,
        open_file: OpenFile<'_>,
    ) -> Result<(), GuardError> {
        let guard = guard.follow(path)?;
        let Some(text) = open_file(path) else {
            let why = format!(
                "its configuration is in {}, which no file of these manifests holds",
                without_marks(path)
            );
            self.add_unknown_line(why, named_at.clone());
            self.missing.push((without_marks(path), named_at.clone()));
            return Ok(());
        };

        guard.spend_texts(text.all_lines().iter().flat_map(|(lines, _)| lines.lines()))?;
        self.files.push(path.to_owned());
        self.read_text(&text, &guard, open_file);
        Ok(())
    }

    /// Returns the last line `sentinel NAME …`. For `quorum`, which has no line of its own, returns
    /// the line `sentinel monitor` that contains it.
    pub fn sentinel_option(&self, name: &str) -> Option<&Setting> {
        let name = if name == "quorum" { "monitor" } else { name };
        self.settings("sentinel")
            .iter()
            .rfind(|setting| setting.values.first().is_some_and(|first| first == name))
    }

    /// Returns the line of a setting, or else the config file to add it to.
    pub fn place_of(&self, name: &str) -> Option<Place> {
        match self.setting(name).or_else(|| self.sentinel_option(name)) {
            Some(setting) => Some(setting.place.clone()),
            None => self.main_file().cloned(),
        }
    }

    /// Returns the start of the longest config file. `None` if no file was read.
    pub fn main_file(&self) -> Option<&Place> {
        self.longest_file.as_ref().map(|file| &file.start)
    }

    /// Returns the names of all settings that are written.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.settings.keys().map(String::as_str)
    }
}

fn parse_save_point(numbers: &[&str]) -> Option<(u64, u64)> {
    let [seconds, changes] = numbers else { return None };
    Some((seconds.parse().ok()?, changes.parse().ok()?))
}

/// Marks each value with a `${…}` as unknown. Redis expands no variables, so a deployment tool must
/// fill these in.
fn mark_placeholders(name: &str, values: &mut [String]) {
    for value in values.iter_mut().filter(|value| value.contains("${")) {
        // In a password, `${` may be meant literally. A `sentinel` line may hold one too, as in
        // `sentinel auth-pass`.
        let may_be_password = names_secret_of_kind(name, CREDENTIALS) || name == "sentinel";
        if !may_be_password {
            // An empty mark is shown as `$`, so the value still reads as it was written.
            *value = value.replacen('$', &mark_unresolved(""), 1);
        }
    }
}

/// Parses a size such as `256mb` into bytes, as Redis does.
#[must_use]
pub fn bytes(text: &str) -> Option<u64> {
    let text = text.to_lowercase();
    let unit_start = text.find(|letter: char| !letter.is_ascii_digit()).unwrap_or(text.len());
    let (number, unit) = text.split_at(unit_start);

    let factor: u64 = match unit {
        "" | "b" => 1,
        "k" => 1000,
        "kb" => 1 << 10,
        "m" => 1_000_000,
        "mb" => 1 << 20,
        "g" => 1_000_000_000,
        "gb" => 1 << 30,
        _ => return None,
    };
    number.parse::<u64>().ok()?.checked_mul(factor)
}

/// Turns command-line arguments into config lines as Redis does. Each `--name` begins a line, and
/// the arguments that follow are its values.
pub(super) fn arguments_to_lines(arguments: &[(String, Place)]) -> Vec<(String, Place)> {
    let mut lines: Vec<(String, Place)> = Vec::new();
    // Whether the last option still lacks its value. `--port` does, but `"--port 6379"` does not.
    let mut expects_value = false;

    for (index, (argument, place)) in arguments.iter().enumerate() {
        let is_value = expects_value && is_taken_as_value(arguments, index);
        if !is_value && let Some(option) = argument.strip_prefix("--") {
            // `--sentinel` selects the mode, and is not a setting.
            if option != "sentinel" {
                lines.push((option.to_owned(), place.clone()));
                expects_value = !option.contains(char::is_whitespace);
            }
        } else if !expects_value && argument.starts_with(UNRESOLVED_START) {
            // In `--port 6379 $EXTRA_FLAGS`, the variable is not a value of `--port`, and may hold
            // any options. As a line of its own, it is later read as an unknown line.
            lines.push((argument.clone(), place.clone()));
        } else if let Some((line, _)) = lines.last_mut() {
            let escaped = argument.replace('\\', "\\\\").replace('"', "\\\"");
            line.push_str(&format!(" \"{escaped}\""));
            expects_value = false;
        }
    }
    lines
}

/// Whether an argument that may look like an option is the value of the option before it. With an
/// empty variable, `--requirepass $P --masterauth $P` gives Redis 7 the password `--masterauth`.
fn is_taken_as_value(arguments: &[(String, Place)], index: usize) -> bool {
    let word_at = |index: usize| arguments.get(index).map(|(word, _)| word.as_str());
    // `--save` alone turns snapshots off.
    let follows_save = index.checked_sub(1).and_then(word_at) == Some("--save");
    // If values follow, Redis refuses the line. Both options are kept, to report the empty one.
    let has_values = word_at(index + 1).is_some_and(|next| !next.starts_with("--"));

    !follows_save && !has_values && word_at(index) != Some("--sentinel")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::redis::roles::launch::location_of;
    use rstest::rstest;

    fn config(text: &str) -> Config {
        let mut config = Config::default();
        let included = |path: &str| {
            (path == "/b.conf").then(|| {
                Text::new("port 7000\nappendonly yes\n", location_of(&Place::of_file("b.conf")))
            })
        };
        config.read(
            text,
            &Place { line: 10, ..Place::of_file("a.yaml") },
            false,
            &Guard::default(),
            &included,
        );
        config
    }

    #[test]
    fn the_last_line_wins_and_knows_its_place() {
        let config = config(
            "# port 1\nport 6379\nPORT 6380\n  requirepass \"a \\\" b\"\ndir ./ # no comment \
             here\n",
        );
        assert_eq!(config.value("port"), Some("6380"));
        assert_eq!(config.setting("port").unwrap().place.to_string(), "a.yaml:13");
        assert_eq!(config.value("requirepass"), Some("a \" b"));
        assert_eq!(config.setting("dir").unwrap().values.len(), 5);
    }

    #[test]
    fn included_files_are_read_where_they_stand_and_missing_ones_are_noted() {
        let config = config("port 1\ninclude /b.conf\ninclude /none.conf\n");
        assert_eq!(config.value("port"), Some("7000"));
        assert_eq!(config.setting("port").unwrap().place.to_string(), "b.conf:1");
        assert_eq!(config.files, ["/b.conf"]);
        assert_eq!(config.missing[0].0, "/none.conf");
    }

    #[rstest]
    #[case("", vec![(3600, 1), (300, 100), (60, 10_000)])]
    #[case("save 60 10000\nsave 1 1\n", vec![(60, 10_000), (1, 1)])]
    #[case("save \"\"\n", vec![])]
    #[case("save 60 1\nsave \"\"\n", vec![])]
    #[case("save \"900 1 300 10\"\n", vec![(900, 1), (300, 10)])]
    fn snapshots_are_those_that_redis_would_make(
        #[case] text: &str,
        #[case] points: Vec<(u64, u64)>,
    ) {
        assert_eq!(config(text).saves(), points);
    }

    #[test]
    fn the_names_of_valkey_are_those_of_redis() {
        let config = config("masterauth old\nprimaryauth new\nPrimaryUser copier\n");
        assert_eq!(config.names().collect::<Vec<_>>(), ["masterauth", "masteruser"]);
        assert_eq!(config.value("masterauth"), Some("new"));
        assert_eq!(config.value("primaryuser"), Some("copier"));
    }

    #[test]
    fn old_names_are_the_new_ones() {
        assert_eq!(
            config("slaveof a 1\nslave-priority 0\n").settings.into_keys().collect::<Vec<_>>(),
            ["replica-priority", "replicaof"]
        );
    }

    #[test]
    fn arguments_make_lines_of_their_own() {
        let words = ["--sentinel", "--appendonly yes", "--save", "", "--requirepass", "a b"];
        let arguments: Vec<_> = words
            .iter()
            .zip(1..)
            .map(|(word, line)| ((*word).to_owned(), Place { line, ..Place::default() }))
            .collect();
        let mut config = Config::default();
        for (line, place) in arguments_to_lines(&arguments) {
            config.read(&line, &place, true, &Guard::default(), &|_| None);
        }
        assert_eq!(config.setting("save").unwrap().place.line, 3);
        assert!(config.is_on("appendonly", false));
        assert_eq!(config.saves(), []);
        assert_eq!(config.value("requirepass"), Some("a b"));
    }

    #[rstest]
    #[case("--requirepass --masterauth", &[r#"requirepass "--masterauth""#])]
    #[case("--requirepass --x --port 1", &[r#"requirepass "--x""#, r#"port "1""#])]
    #[case("--requirepass --port 1", &["requirepass", r#"port "1""#])]
    #[case("--save --requirepass", &["save", "requirepass"])]
    #[case("--requirepass --sentinel", &["requirepass"])]
    fn an_option_without_a_value_takes_the_next(#[case] command: &str, #[case] expected: &[&str]) {
        let arguments: Vec<_> =
            command.split(' ').map(|word| (word.to_owned(), Place::default())).collect();
        let lines: Vec<String> =
            arguments_to_lines(&arguments).into_iter().map(|(line, _)| line).collect();
        assert_eq!(lines, expected);
    }

    #[rstest]
    #[case("256mb", Some(268_435_456))]
    #[case("256m", Some(256_000_000))]
    #[case("1GB", Some(1 << 30))]
    #[case("100", Some(100))]
    #[case("256Mi", None)]
    #[case("", None)]
    #[case("99999999999999999999gb", None)]
    fn sizes_are_redis_own(#[case] text: &str, #[case] size: Option<u64>) {
        assert_eq!(bytes(text), size);
    }
}
