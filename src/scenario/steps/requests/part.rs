//! Takes from an answer the part that a check looks at, with its meaning.

use super::{
    answer::{Answer, Kind, Status},
    field::{self, Found},
    lines, object, spelling,
    truth::Truth,
    typed::{Shape, Typed},
};
use crate::{
    manifest::{Object, compose, pointer, schema},
    scenario::steps::words::{Command, Comparison, Layout, Meaning, Part, Unit, Units, Value},
};

/// The counters of `INFO` whose line is left out while they are 0.
const COUNTERS: [&str; 6] =
    [".keys", ".expires", ".calls", ".failed_calls", ".rejected_calls", ".count"];
pub(super) const NOTHING_SEARCHED: &str =
    "nothing was searched; correct the key, or write: is absent";

/// One value to compare.
pub(super) struct Seen {
    pub(super) value: Typed,
    pub(super) meaning: Meaning,
    pub(super) units: Units,
    /// The name of its field or setting.
    pub(super) name: String,
    pub(super) is_whole: bool,
}

/// The values of the part, each of which must fit. If there is none, the error says whether the
/// part is present.
pub(super) type Selected = Result<Vec<Seen>, Truth>;

/// The comparison is no denial.
pub(super) fn select(answer: &Answer, part: &Part, comparison: &Comparison) -> Selected {
    let kind = &answer.origin.kind;
    let is_nothing = matches!(answer.value.shape, Shape::Nothing);
    match (part, kind) {
        (_, Kind::Missing(doubt)) => Err(doubt.clone().map_or(Truth::No, Truth::Vacuous)),
        (Part::Duration, _) => Ok(vec![seen(
            answer,
            Typed::text(format!("{:.1} ms", answer.took.as_secs_f64() * 1000.0)),
            Meaning::UNKNOWN,
        )]),
        (Part::Header(name), _) => header(answer, name, comparison),
        _ if is_nothing && kind.setting().is_some() => {
            Err(Truth::vacuous("this Redis has no such setting; correct the name"))
        }
        _ if answer.text.is_empty() && kind.is("CONFIG|GET INFO") => {
            Err(Truth::vacuous("this Redis has nothing of this name; correct it"))
        }
        (Part::Whole, _) => Ok(vec![whole(answer, comparison)]),
        _ if is_nothing => Err(Truth::vacuous(NOTHING_SEARCHED)),
        (Part::Length, _) => length(answer, comparison),
        (Part::Field(name), _) => match kind.document() {
            Some(document) => in_document(answer, document, name, comparison),
            None if name.is_empty() || name.starts_with('/') => at_pointer(answer, name),
            None => named(answer, name, comparison),
        },
    }
}

fn seen(answer: &Answer, value: Typed, meaning: Meaning) -> Seen {
    Seen { value, meaning, units: answer.origin.kind.units(), name: String::new(), is_whole: false }
}

fn whole(answer: &Answer, comparison: &Comparison) -> Seen {
    let kind = &answer.origin.kind;
    let main = match (kind.command().and_then(|command| command.layout()), comparison) {
        (Some(Layout::Record(index)), Comparison::Is(wanted)) if wanted.text != answer.text => {
            answer.value.items().and_then(|items| items.get(index))
        }
        _ => None,
    };
    Seen {
        name: kind.setting().unwrap_or_default(),
        is_whole: true,
        ..seen(answer, main.unwrap_or(&answer.value).clone(), kind.meaning())
    }
}

fn header(answer: &Answer, name: &str, comparison: &Comparison) -> Selected {
    if !matches!(answer.status, Status::Http(_)) {
        return Err(Truth::unknown("it has no headers; only an HTTP answer has"));
    }
    if name.is_empty() || name.contains([':', ' ', '*']) {
        return Err(Truth::unknown("no header can have this name; write it like Retry-After"));
    }
    let meaning = Meaning::of_header(name);
    match (answer.header(name), comparison) {
        (lines, _) if lines.is_empty() => {
            Err(spelling::doubt(name, answer.headers.iter().map(|(own, _)| own.as_str()))
                .map_or(Truth::No, Truth::Vacuous))
        }
        (lines, Comparison::Contains(_)) => {
            Ok(vec![seen(answer, Typed::text(lines.join(", ")), meaning)])
        }
        (lines, _) => {
            Ok(lines.into_iter().map(|line| seen(answer, Typed::text(line), meaning)).collect())
        }
    }
}

fn length(answer: &Answer, comparison: &Comparison) -> Selected {
    let is_in_bytes = match comparison {
        Comparison::Is(wanted) => wanted.has_unit(),
        Comparison::Range(low, high) => low.iter().chain(high).any(Value::has_unit),
        _ => false,
    };
    let (length, unit) = match &answer.value.shape {
        _ if counts_name_and_value(answer, comparison) => (2, Unit::Plain),
        Shape::List(_)
            if answer.origin.kind.command().is_some_and(|command| command.has_envelope()) =>
        {
            return Err(Truth::unknown(
                "the items of this reply are not its entries; compare a field of it, or send XLEN \
                 or XRANGE",
            ));
        }
        Shape::List(items)
            if answer.origin.kind.is("HMGET MGET ZMSCORE")
                && items.iter().any(|item| matches!(item.shape, Shape::Nothing)) =>
        {
            return Err(Truth::unknown("some of its items are nil; write: the answer is present"));
        }
        Shape::List(items) | Shape::Set(items) => (items.len(), Unit::Plain),
        Shape::Map(fields) => (fields.len(), Unit::Plain),
        Shape::Text if answer.origin.kind.is("CLIENT|LIST CLUSTER|NODES") => {
            (answer.text.lines().count(), Unit::Plain)
        }
        Shape::Text
            if answer.origin.kind.has_cli() && !answer.origin.kind.is("CONFIG|GET GET HGET") =>
        {
            return Err(Truth::unknown(
                "this output may be a list or a number; send the command with: is sent to Redis",
            ));
        }
        Shape::Text if answer.value.opened().is_some_and(|inner| inner.items().is_some()) => {
            return Err(Truth::unknown(
                "this text holds a list of JSON; send STRLEN for its size, or check that a field \
                 such as /2 is present",
            ));
        }
        Shape::Text if is_in_bytes => (answer.value.text.len(), Unit::Size(1.0)),
        Shape::Text => (answer.value.text.chars().count(), Unit::Size(1.0)),
        Shape::Nothing | Shape::Flag | Shape::Number => {
            return Err(Truth::unknown("a number has no length; leave out: the length of"));
        }
    };
    Ok(vec![seen(answer, Typed::of_json(&length.into()), Meaning { unit, ..Meaning::UNKNOWN })])
}

/// Whether a length is that of the reply to `CONFIG GET`, and not that of the value in it.
pub(super) fn counts_name_and_value(answer: &Answer, comparison: &Comparison) -> bool {
    let is_of_one_setting = answer.reply.is_some() && answer.origin.kind.setting().is_some();
    is_of_one_setting && matches!(comparison, Comparison::Is(wanted) if wanted.text == "2")
}

/// A field with the meaning that its name has in this answer.
fn of_field(answer: &Answer, mut value: Typed, name: &str) -> Seen {
    let kind = &answer.origin.kind;
    let report = kind.command().filter(Command::is_report);
    let meaning = match (&report, kind) {
        (Some(command), _) => Meaning::of_report(&command.name(), name),
        (None, Kind::Object(_) | Kind::File(Some(_))) => Meaning::of_resource(name),
        // A `redis.conf`, the metrics of an exporter, or fields of `INFO` that an application
        // passes on.
        (None, Kind::File(None)) => Meaning { choices: "", ..Meaning::of_report("", name) },
        _ if ["redis_", "maxmemory", "used_memory"].iter().any(|start| name.starts_with(start)) => {
            Meaning::of_report("", name)
        }
        _ => Meaning::of_field(name),
    };
    if report.is_some() && matches!(value.shape, Shape::Text) {
        value = Typed::reported(&value.text);
    }
    let units = if name.ends_with("_human") { Units::Compose } else { kind.units() };
    Seen { value, meaning, units, name: name.into(), is_whole: false }
}

fn of_found(answer: &Answer, found: Found) -> Seen {
    match found.name {
        Some(name) => of_field(answer, found.value, &name),
        None if answer.reply.is_some() => seen(answer, found.value, answer.origin.kind.meaning()),
        None => of_field(answer, found.value, ""),
    }
}

fn at_pointer(answer: &Answer, pointer: &str) -> Selected {
    let root = answer.reply.as_ref().map_or(&answer.value, |(whole, _)| whole);
    let has_only_lines = matches!(answer.origin.kind, Kind::File(_) | Kind::Log)
        || answer.origin.kind.is("INFO CLUSTER|INFO");
    match field::at_pointer(root, pointer, answer.reply.is_some()) {
        Ok(found) => Ok(vec![of_found(answer, found)]),
        Err(_) if has_only_lines && !root.has_parts() => Err(Truth::unknown(
            "it is not one document of YAML or JSON; name the object instead, or the field \
             without a /",
        )),
        Err(_) if is_missing_key(answer) => Err(Truth::vacuous(NOTHING_SEARCHED)),
        Err(_) if answer.origin.kind.is("CONFIG|GET") => {
            Err(Truth::vacuous("the command did not ask for it; write: the setting \"…\" of Redis"))
        }
        Err(dead_end) => Err(dead_end.presence(false)),
    }
}

pub(super) fn is_missing_key(answer: &Answer) -> bool {
    answer.is_of_unknown_key
        || answer.text.is_empty() && answer.origin.kind.is("HGETALL HKEYS HVALS")
}

/// A default of the API server has a value, but only what is written is present.
fn in_document(
    answer: &Answer,
    document: &Object,
    name: &str,
    comparison: &Comparison,
) -> Selected {
    let is_pointer = name.is_empty() || name.starts_with('/');
    let pointer = if is_pointer { name.to_owned() } else { pointer::join("", name) };
    let dead_end = match field::at_pointer(&answer.value, &pointer, false) {
        Ok(found)
            if *comparison == Comparison::Present
                && matches!(found.value.shape, Shape::Nothing) =>
        {
            return Err(presence_of_null(&pointer, answer.origin.kind.units()));
        }
        Ok(found) => {
            return Ok(vec![with_unit_of_variable(of_found(answer, found), document, &pointer)]);
        }
        Err(_) if !is_pointer => {
            return Err(Truth::unknown("write the whole JSON pointer, such as /spec/replicas"));
        }
        Err(dead_end) => dead_end,
    };
    if matches!(answer.origin.kind, Kind::Object(_)) {
        if pointer.starts_with("/status") {
            return Err(Truth::unknown(
                "the manifests have no status; check what the workload does",
            ));
        }
        // The API server moves the `stringData` of a Secret to its `data`.
        let stored = pointer.replacen("/stringData/", "/data/", 1);
        if (*comparison != Comparison::Present || stored.starts_with("/data/"))
            && let Ok(found) = field::at_pointer(&object::with_defaults(document), &stored, false)
        {
            return Ok(vec![of_found(answer, found)]);
        }
    }
    if let ["", "services", service, field, ..] = pointer.split('/').collect::<Vec<_>>()[..]
        && ["image", "build"]
            .iter()
            .any(|source| document.json["services"][service][source].is_string())
        && document.json["services"][service][field].is_null()
        && !compose::is_service_field(field)
    {
        return Err(Truth::vacuous(format!(
            "no Compose service has a field {field}; correct the pointer"
        )));
    }
    Err(match schema::has_field(document.api_version(), document.kind(), &pointer) {
        Some(false) => Truth::unknown(format!(
            "no {} has such a field; correct the pointer, and write a / within a name as ~1",
            document.kind()
        )),
        is_in_schema => dead_end.presence(is_in_schema.is_some()),
    })
}

/// A variable of a container has its name beside its value.
fn with_unit_of_variable(mut seen: Seen, document: &Object, pointer: &str) -> Seen {
    if let Some(name) = pointer
        .strip_suffix("/value")
        .and_then(|variable| document.str_at(&format!("{variable}/name")))
    {
        seen.meaning.unit = Meaning::of_field(name).unit;
    }
    seen
}

/// Compose declares a volume, a network or a variable by its name alone.
fn presence_of_null(pointer: &str, units: Units) -> Truth {
    match (units, pointer.rsplit('/').nth(1)) {
        (Units::Compose, Some("volumes" | "networks")) => Truth::Yes,
        (Units::Compose, Some("environment")) => {
            Truth::unknown("Compose takes its value from the shell; check the running service")
        }
        _ => Truth::No,
    }
}

fn named(answer: &Answer, name: &str, comparison: &Comparison) -> Selected {
    let kind = &answer.origin.kind;
    if kind.setting().is_some_and(|setting| setting == name) {
        return Ok(vec![whole(answer, comparison)]);
    }
    let opened = answer.value.opened();
    let root = opened.as_ref().unwrap_or(&answer.value);
    let values = if root.has_parts() {
        field::named(root, name)
    } else {
        in_lines(answer, name, comparison)
    };
    match values {
        Ok(values) => Ok(values.into_iter().map(|value| of_field(answer, value, name)).collect()),
        Err(_) if is_missing_key(answer) => Err(Truth::vacuous(NOTHING_SEARCHED)),
        Err(_) if kind.is("CONFIG|GET") => Err(Truth::unknown(format!(
            "the command did not ask for {name}; write: the setting \"{name}\" of Redis"
        ))),
        Err(presence) => Err(presence),
    }
}

fn in_lines(answer: &Answer, name: &str, comparison: &Comparison) -> Result<Vec<Typed>, Truth> {
    let text = &answer.value.text;
    let is_amount = matches!(comparison, Comparison::Range(..))
        || matches!(comparison, Comparison::Is(wanted) if wanted.is_number);
    // `maxmemory_human` is rounded.
    let exact =
        name.strip_suffix("_human").filter(|_| is_amount).map(|name| lines::values(text, name));
    let values =
        exact.filter(|values| !values.is_empty()).unwrap_or_else(|| lines::values(text, name));
    if !values.is_empty() {
        return Ok(values.into_iter().map(Typed::text).collect());
    }
    if !answer.origin.kind.is("INFO") {
        return Err(lines::presence(text, name));
    }
    match lines::presence_in_info(text, name) {
        Truth::No
            if *comparison != Comparison::Present
                && COUNTERS.iter().any(|counter| name.ends_with(counter)) =>
        {
            Ok(vec![Typed::text("0")])
        }
        presence => Err(presence),
    }
}
