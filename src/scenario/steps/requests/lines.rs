//! Finds a field by its name in lines of text: `INFO`, `CLIENT LIST`, a `redis.conf`, or the
//! metrics of Prometheus.

use super::{spelling, truth::Truth};
use crate::scenario::steps::words::Command;
use regex::Regex;
use std::sync::LazyLock;

/// The fields that `INFO` has only at times, with their section. A `#` is a number, and a `*` any
/// text.
const OPTIONAL: [(&str, &str); 6] = [
    ("cmdstat_*", "Commandstats"),
    ("errorstat_*", "Errorstats"),
    ("latency_percentiles_usec_*", "Latencystats"),
    ("db#", "Keyspace"),
    (
        "slave# master_host master_port master_link_status master_link_down_since_seconds \
         master_last_io_seconds_ago master_sync_* slave_priority slave_read_only \
         slave_repl_offset min_slaves_good_slaves",
        "Replication",
    ),
    (
        "aof_base_size aof_buffer_length aof_current_size aof_delayed_fsync aof_pending_* \
         loading_*",
        "Persistence",
    ),
];

/// `code="500"`, also with single quotes or none.
static LABEL: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r#"\s*(\w+)\s*=\s*(?:"((?:[^"\\]|\\.)*)"|'([^']*)'|([^\s,"'~]+))\s*,?"#)
        .expect("a valid pattern")
});
/// A line with a name and a value.
static FIELD: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"^[\w.|-]+[:={ \t]").expect("a valid pattern"));

/// Every value of the field. A metric has one for each series.
pub(super) fn values<'t>(text: &'t str, name: &str) -> Vec<&'t str> {
    lines(text).filter_map(|line| in_line(line, name)).collect()
}

fn lines(text: &str) -> impl Iterator<Item = &str> {
    text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'))
}

/// `role:master`, `db0:keys=3,expires=1` as `db0.keys`, `redis_up{job="a"} 1`, `maxmemory 1gb`, or
/// `id=3 name=web`.
fn in_line<'l>(line: &'l str, name: &str) -> Option<&'l str> {
    if let Some(value) =
        line.strip_prefix(name).and_then(|rest| rest.strip_prefix([':', ' ', '\t']))
    {
        return Some(plain(value.trim().trim_start_matches("= ")));
    }
    let nested = name
        .split_once('.')
        .and_then(|(outer, inner)| assigned(line.strip_prefix(outer)?.strip_prefix(':')?, inner));
    sample(line, name).or(nested).or_else(|| assigned(line, name))
}

/// Without the timestamp of a sample, and without quotes.
fn plain(value: &str) -> &str {
    match value.split_once(' ') {
        Some((number, time))
            if number.parse::<f64>().is_ok()
                && time.parse::<f64>().is_ok_and(|time| time >= 1e9) =>
        {
            number
        }
        _ => ['"', '\'']
            .into_iter()
            .find_map(|quote| value.strip_prefix(quote)?.strip_suffix(quote))
            .unwrap_or(value),
    }
}

fn assigned<'l>(text: &'l str, name: &str) -> Option<&'l str> {
    // The only assignment of a line may have spaces and commas in its value.
    let only = text
        .strip_prefix(name)
        .and_then(|rest| rest.strip_prefix('='))
        .filter(|value| !value.contains('='));
    only.or_else(|| {
        text.split([',', ' ']).find_map(|part| part.strip_prefix(name)?.strip_prefix('='))
    })
    .map(plain)
}

type Labels<'t> = Vec<(&'t str, &'t str)>;

/// The metric, its labels, and what follows them. `None` if the labels cannot be read.
fn series(text: &str) -> Option<(&str, Labels<'_>, &str)> {
    let Some((metric, rest)) = text.split_once('{') else { return Some((text, Vec::new(), "")) };
    let (inside, after) = rest.rsplit_once('}')?;
    let labels = LABEL.captures_iter(inside).map(|label| label.extract::<2>().1.into());
    LABEL
        .replace_all(inside, "")
        .trim()
        .is_empty()
        .then(|| (metric.trim(), labels.collect(), after))
}

fn sample<'l>(line: &'l str, name: &str) -> Option<&'l str> {
    let (metric, wanted, _) = series(name).filter(|(metric, ..)| line.starts_with(metric))?;
    let (own, labels, after) = series(line)?;
    after
        .split_whitespace()
        .next()
        .filter(|_| own == metric && wanted.iter().all(|label| labels.contains(label)))
}

/// Whether a field that has no value in the text is present.
pub(super) fn presence(text: &str, name: &str) -> Truth {
    let Some((base, wanted, _)) = series(name) else {
        return Truth::unknown("write each label as name=\"value\"; no other matcher works");
    };
    if !wanted.is_empty() && !values(text, base).is_empty() {
        let known: Labels<'_> = lines(text)
            .filter_map(series)
            .filter(|(own, ..)| *own == base)
            .flat_map(|(_, labels, _)| labels)
            .collect();
        let unknown = wanted.iter().find(|(label, _)| known.iter().all(|(own, _)| own != label));
        return unknown.map_or(Truth::No, |(label, _)| {
            Truth::vacuous(format!("{base} has no label {label}; correct the name"))
        });
    }
    let outer = base.split('.').next().unwrap_or(base);
    let mut words = lines(text).flat_map(|line| {
        line.split(|letter: char| !letter.is_alphanumeric() && !"_-".contains(letter))
    });
    if words.any(|word| word.eq_ignore_ascii_case(outer)) {
        return Truth::unknown(format!(
            "it has {outer} in another form; correct the name, or write: contains"
        ));
    }
    // The names of commands are known, and many are alike.
    if let Some(doubt) = spelling::doubt(outer, lines(text).flat_map(names))
        .filter(|_| !outer.starts_with("cmdstat_"))
    {
        return Truth::Vacuous(doubt);
    }
    if lines(text).any(|line| FIELD.is_match(line)) {
        Truth::No
    } else {
        Truth::vacuous("it has no fields; write: does not contain")
    }
}

/// The first word of a line, and each name before a `=`.
fn names(line: &str) -> impl Iterator<Item = &str> {
    let assigned = line.split([' ', ',']).filter_map(|part| Some(part.split_once('=')?.0));
    line.split([':', '=', '{', ' ', '\t']).take(1).chain(assigned)
}

/// The section of a field that `INFO` has only at times.
pub(super) fn section_of(name: &str) -> Option<&'static str> {
    let name = name.split('.').next().unwrap_or(name);
    if name
        .strip_prefix("cmdstat_")
        .is_some_and(|command| !Command::is_name(command.split('|').next().unwrap_or(command)))
    {
        return None;
    }
    OPTIONAL
        .iter()
        .find(|(patterns, _)| patterns.split(' ').any(|pattern| fits(pattern, name)))
        .map(|(_, section)| *section)
}

fn fits(pattern: &str, name: &str) -> bool {
    match name.strip_prefix(pattern.trim_end_matches(['*', '#'])) {
        Some(number) if pattern.ends_with('#') => number.parse::<u32>().is_ok(),
        Some(rest) => rest.is_empty() || pattern.ends_with('*'),
        None => false,
    }
}

/// Whether a field that has no value in this reply to `INFO` is present.
pub(super) fn presence_in_info(text: &str, name: &str) -> Truth {
    match (section_of(name), presence(text, name)) {
        (_, unknown @ Truth::Unknown(_)) => unknown,
        (_, Truth::Vacuous(doubt)) if lines(text).next().is_some() => Truth::Unknown(doubt),
        (Some(section), _) if text.contains(&format!("# {section}")) => Truth::No,
        (Some(section), _) => Truth::unknown(format!(
            "this reply cannot have {name}; send \"INFO {}\"",
            section.to_lowercase()
        )),
        (None, _) => Truth::unknown(format!(
            "this reply has no field {name}; correct the name, or send \"INFO everything\""
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use rstest::rstest;

    const TEXT: &str = "# role of it\r\nrole:master\r\nrole_of:x\r\ndb0:keys=3,expires=1\r\
                        \nup{db=\"0\",job=\"a\"} 1 170\nup{db=\"1\",job=\"a\"} 0\nid=7 \
                        name=web\nsave 900 1";

    #[rstest]
    #[case("role", &["master"])]
    #[case("db0.expires", &["1"])]
    #[case("up", &["1", "0"])]
    #[case("up{db=\"1\"}", &["0"])]
    #[case("up{job=a, db='1'}", &["0"])]
    #[case("name", &["web"])]
    #[case("save", &["900 1"])]
    #[case("rol", &[])]
    #[case("/role", &[])]
    fn a_name_is_found_in_text(#[case] name: &str, #[case] expected: &[&str]) {
        assert_eq!(values(TEXT, name), expected);
    }

    proptest! {
        #![proptest_config(crate::seeded(128))]

        #[test]
        fn each_field_of_info_has_its_own_value(fields in prop::collection::btree_map("[ab_]{1,4}", "[a-c0-9.]{0,5}", 1..8)) {
            let info = fields.iter().map(|(name, value)| format!("{name}:{value}")).collect::<Vec<_>>().join("\r\n");
            for (name, value) in &fields {
                prop_assert_eq!(values(&info, name), [value.as_str()]);
            }
        }
    }
}
