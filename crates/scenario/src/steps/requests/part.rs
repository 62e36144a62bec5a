//! Selects the part of an answer that a Gherkin check compares: the whole answer, a field, a
//! header, the length or the duration.
//!
//! Each selected value comes with its *meaning*: its unit, and the numbers that are special, such
//! as a `TTL` of -1.
//!
//! If the part is not found, the error is a [`Truth`] that answers the question "is the part
//! present?". `No` means that it is really absent. `Vacuous` means that the step has probably
//! mistyped it, and `Unknown` that the question cannot be decided. Both carry advice on how to
//! correct the step.

use super::{
    answer::{AnswerKind, AnswerStatus, RequestAnswer},
    field::{self, FoundField},
    lines, object, spelling,
    truth::Truth,
    typed::{Shape, TypedValue},
};
use crate::steps::words::{
    AnswerPart, CheckComparison, ExpectedValue, ImplicitUnit, ReplyLayout, StepCommand,
    SuffixConvention, ValueMeaning,
};
use redis_conformance_manifest::{Object, compose, pointer, schema};

/// The endings of the counters of `INFO` whose line is left out while they are 0. For example, an
/// empty database has no line for `db0.keys`.
const COUNTERS: [&str; 6] =
    [".keys", ".expires", ".calls", ".failed_calls", ".rejected_calls", ".count"];
/// A field whose name starts with one of these is read like a field of `INFO`.
const REDIS_FIELD_PREFIXES: [&str; 3] = ["redis_", "maxmemory", "used_memory"];
/// The advice for a check on an empty answer, which may come from a mistyped key.
pub(super) const NOTHING_SEARCHED: &str =
    "nothing was searched; correct the key, or write: is absent";

/// One value to compare.
pub(super) struct SelectedValue {
    pub(super) value: TypedValue,
    /// How to read the value: its unit, and which numbers are special.
    pub(super) meaning: ValueMeaning,
    /// Whose rules apply to suffixes such as `m` or `Mi`.
    pub(super) suffix_convention: SuffixConvention,
    /// The name of its field or setting; empty if it has none.
    pub(super) name: String,
    /// Whether the value stands for the whole answer.
    pub(super) is_whole: bool,
}

/// The selected values, each of which must fit the comparison. If there is no value, the error says
/// whether the part is present.
pub(super) type SelectedValues = Result<Vec<SelectedValue>, Truth>;

/// Selects a part of an answer. `comparison` must be a positive one, such as `is`, and not a
/// negation such as `is not`.
pub(super) fn select(
    answer: &RequestAnswer,
    part: &AnswerPart,
    comparison: &CheckComparison,
) -> SelectedValues {
    let kind = &answer.source.kind;
    // The object or the file does not exist. There is a hint if its name looks mistyped.
    if let AnswerKind::Missing(typo_hint) = kind {
        return Err(typo_hint.clone().map_or(Truth::No, Truth::Vacuous));
    }

    let is_nil = matches!(answer.value.shape, Shape::Nothing);
    match part {
        AnswerPart::Duration => {
            let duration = format!("{:.1} ms", answer.duration.as_secs_f64() * 1000.0);
            Ok(vec![unnamed_value(answer, TypedValue::text(duration), ValueMeaning::UNKNOWN)])
        }
        AnswerPart::Header(name) => select_header(answer, name, comparison),
        _ if is_nil && kind.setting().is_some() => {
            Err(Truth::vacuous("this Redis has no such setting; correct the name"))
        }
        _ if answer.text.is_empty() && kind.is_command("CONFIG|GET INFO") => {
            Err(Truth::vacuous("this Redis has nothing of this name; correct it"))
        }
        // A nil can be compared as a whole, but it has no length and no fields.
        AnswerPart::Whole => Ok(vec![whole_value(answer, comparison)]),
        _ if is_nil => Err(Truth::vacuous(NOTHING_SEARCHED)),
        AnswerPart::Length => select_length(answer, comparison),
        AnswerPart::Field(name) => match kind.document() {
            Some(document) => select_in_document(answer, document, name, comparison),
            None if is_pointer(name) => select_by_pointer(answer, name),
            None => select_by_name(answer, name, comparison),
        },
    }
}

/// Whether a step names a field by a JSON pointer, and not by a plain name.
fn is_pointer(field: &str) -> bool {
    field.is_empty() || field.starts_with('/')
}

fn unnamed_value(
    answer: &RequestAnswer,
    value: TypedValue,
    meaning: ValueMeaning,
) -> SelectedValue {
    SelectedValue {
        value,
        meaning,
        suffix_convention: answer.source.kind.suffix_convention(),
        name: String::new(),
        is_whole: false,
    }
}

fn whole_value(answer: &RequestAnswer, comparison: &CheckComparison) -> SelectedValue {
    let kind = &answer.source.kind;
    let layout = kind.command().and_then(|command| command.layout());

    // In some replies, one item is the answer and the others describe it. `ROLE` replies with
    // `master`, an offset and the replicas, and `the answer is "master"` compares only the first
    // item. A step that quotes the whole reply gets the whole reply.
    let main_item = match (layout, comparison) {
        (Some(ReplyLayout::Record(index)), CheckComparison::Is(expected))
            if expected.text != answer.text =>
        {
            answer.value.items().and_then(|items| items.get(index))
        }
        _ => None,
    };
    let value = main_item.unwrap_or(&answer.value).clone();
    SelectedValue {
        name: kind.setting().unwrap_or_default(),
        is_whole: true,
        ..unnamed_value(answer, value, kind.meaning())
    }
}

fn select_header(
    answer: &RequestAnswer,
    name: &str,
    comparison: &CheckComparison,
) -> SelectedValues {
    if !matches!(answer.status, AnswerStatus::Http(_)) {
        return Err(Truth::unknown("it has no headers; only an HTTP answer has"));
    }
    if name.is_empty() || name.contains([':', ' ', '*']) {
        return Err(Truth::unknown("no header can have this name; write it like Retry-After"));
    }

    let meaning = ValueMeaning::for_header(name);
    let values = answer.header(name);
    if values.is_empty() {
        let header_names = answer.headers.iter().map(|(header, _)| header.as_str());
        return Err(spelling::suspected_typo(name, header_names).map_or(Truth::No, Truth::Vacuous));
    }
    // A header may occur several times, as `Set-Cookie` does. For `contains`, a hit in any of its
    // values is enough. Any other comparison must hold for each value.
    if matches!(comparison, CheckComparison::Contains(_)) {
        return Ok(vec![unnamed_value(answer, TypedValue::text(values.join(", ")), meaning)]);
    }
    Ok(values
        .into_iter()
        .map(|value| unnamed_value(answer, TypedValue::text(value), meaning))
        .collect())
}

fn select_length(answer: &RequestAnswer, comparison: &CheckComparison) -> SelectedValues {
    let (length, unit) = length_with_unit(answer, comparison)?;
    let meaning = ValueMeaning { unit, ..ValueMeaning::UNKNOWN };
    Ok(vec![unnamed_value(answer, TypedValue::from_json(&length.into()), meaning)])
}

/// Returns the length of an answer, and the unit of that length.
fn length_with_unit(
    answer: &RequestAnswer,
    comparison: &CheckComparison,
) -> Result<(usize, ImplicitUnit), Truth> {
    if counts_name_and_value(answer, comparison) {
        return Ok((2, ImplicitUnit::Plain));
    }

    let kind = &answer.source.kind;
    match &answer.value.shape {
        // `XREAD` wraps the entries of a stream in an outer list, whose length is the same for any
        // number of entries.
        Shape::List(_) if kind.command().is_some_and(|command| command.has_envelope()) => {
            Err(Truth::unknown(
                "the items of this reply are not its entries; compare a field of it, or send XLEN \
                 or XRANGE",
            ))
        }
        // `MGET a b` has the length 2 even if neither key exists.
        Shape::List(items) if kind.is_command("HMGET MGET ZMSCORE") && has_nil(items) => {
            Err(Truth::unknown("some of its items are nil; write: the answer is present"))
        }
        Shape::List(items) | Shape::Set(items) => Ok((items.len(), ImplicitUnit::Plain)),
        Shape::Map(fields) => Ok((fields.len(), ImplicitUnit::Plain)),
        Shape::Text => measure_text(answer, comparison),
        Shape::Nothing | Shape::Flag | Shape::Number => {
            Err(Truth::unknown("a number has no length; leave out: the length of"))
        }
    }
}

fn has_nil(items: &[TypedValue]) -> bool {
    items.iter().any(|item| matches!(item.shape, Shape::Nothing))
}

/// Returns the length of a text: in lines for a listing, in bytes if the check names a unit, and
/// otherwise in characters.
fn measure_text(
    answer: &RequestAnswer,
    comparison: &CheckComparison,
) -> Result<(usize, ImplicitUnit), Truth> {
    let kind = &answer.source.kind;
    if kind.is_command("CLIENT|LIST CLUSTER|NODES") {
        return Ok((answer.text.lines().count(), ImplicitUnit::Plain));
    }
    // `redis-cli` prints lists and numbers as plain text too. Only for these commands is the value
    // certainly a text.
    if kind.calls_redis_cli() && !kind.is_command("CONFIG|GET GET HGET") {
        return Err(Truth::unknown(
            "this output may be a list or a number; send the command with: is sent to Redis",
        ));
    }
    if answer.value.embedded_json().is_some_and(|inner| inner.items().is_some()) {
        return Err(Truth::unknown(
            "this text holds a list of JSON; send STRLEN for its size, or check that a field such \
             as /2 is present",
        ));
    }

    let is_in_bytes = match comparison {
        CheckComparison::Is(expected) => expected.has_unit(),
        CheckComparison::Range(low, high) => low.iter().chain(high).any(ExpectedValue::has_unit),
        _ => false,
    };
    let text = &answer.value.text;
    let length = if is_in_bytes { text.len() } else { text.chars().count() };
    let unit_of_one_byte = ImplicitUnit::Size(1.0);
    Ok((length, unit_of_one_byte))
}

/// Whether the step says `the length of the answer is 2` after a `CONFIG GET` of one setting.
/// Usually the value of the setting is measured. But this step means the two items of the reply:
/// the name and the value.
pub(super) fn counts_name_and_value(answer: &RequestAnswer, comparison: &CheckComparison) -> bool {
    let is_of_one_setting = answer.reply.is_some() && answer.source.kind.setting().is_some();
    is_of_one_setting && matches!(comparison, CheckComparison::Is(expected) if expected.text == "2")
}

/// Returns the value of a field, with the meaning that its name has in this answer.
fn field_value(answer: &RequestAnswer, mut value: TypedValue, name: &str) -> SelectedValue {
    let kind = &answer.source.kind;
    // In the reply to a report command, such as `INFO`, Redis itself names the fields, so their
    // units are known.
    let report_command = kind.command().filter(StepCommand::has_fields_named_by_redis);
    let is_redis_field = REDIS_FIELD_PREFIXES.iter().any(|prefix| name.starts_with(prefix));
    let meaning = match (&report_command, kind) {
        (Some(command), _) => ValueMeaning::for_report_field(&command.name(), name),
        (None, AnswerKind::Object(_) | AnswerKind::File(Some(_))) => {
            ValueMeaning::for_resource(name)
        }
        // A plain file may be a `redis.conf`, so the name is looked up as one of Redis. No command
        // has reported it, and its value is not limited to a list of choices.
        (None, AnswerKind::File(None)) => {
            ValueMeaning { choices: "", ..ValueMeaning::for_report_field("", name) }
        }
        // These are the metrics of an exporter, or fields of `INFO` that an application passes on.
        _ if is_redis_field => ValueMeaning::for_report_field("", name),
        _ => ValueMeaning::for_field(name),
    };

    // Redis reports numbers as text too.
    if report_command.is_some() && matches!(value.shape, Shape::Text) {
        value = TypedValue::from_reported(&value.text);
    }
    // In a field such as `used_memory_human`, `1M` means 1024 * 1024 bytes, as it does in Compose.
    let units =
        if name.ends_with("_human") { SuffixConvention::Compose } else { kind.suffix_convention() };
    SelectedValue { value, meaning, suffix_convention: units, name: name.into(), is_whole: false }
}

/// Adds the meaning to the value that a JSON pointer has led to.
fn pointer_value(answer: &RequestAnswer, target: FoundField) -> SelectedValue {
    match target.name {
        Some(name) => field_value(answer, target.value, &name),
        // An item of a list from Redis has no name, so it is read like the reply as a whole.
        None if answer.reply.is_some() => {
            unnamed_value(answer, target.value, answer.source.kind.meaning())
        }
        None => field_value(answer, target.value, ""),
    }
}

fn select_by_pointer(answer: &RequestAnswer, pointer: &str) -> SelectedValues {
    // `answer.value` may be only a part of a Redis reply, such as the items of a `SCAN` without its
    // cursor. A pointer starts at the whole reply.
    let root = answer.reply.as_ref().map_or(&answer.value, |(whole_reply, _)| whole_reply);
    let is_redis_reply = answer.reply.is_some();
    let dead_end = match field::at_pointer(root, pointer, is_redis_reply) {
        Ok(target) => return Ok(vec![pointer_value(answer, target)]),
        Err(dead_end) => dead_end,
    };

    // The pointer leads nowhere. The rest decides whether that proves that the field is absent.
    let kind = &answer.source.kind;
    let has_only_lines = matches!(kind, AnswerKind::File(_) | AnswerKind::Log)
        || kind.is_command("INFO CLUSTER|INFO");
    if has_only_lines && !root.has_parts() {
        return Err(Truth::unknown(
            "it is not one document of YAML or JSON; name the object instead, or the field \
             without a /",
        ));
    }
    if is_missing_key(answer) {
        return Err(Truth::vacuous(NOTHING_SEARCHED));
    }
    if kind.is_command("CONFIG|GET") {
        return Err(Truth::vacuous(
            "the command did not ask for it; write: the setting \"…\" of Redis",
        ));
    }
    // Only Kubernetes objects have a schema.
    let is_in_schema = false;
    Err(dead_end.judge_absence(is_in_schema))
}

/// Whether the command has read a key that does not exist.
pub(super) fn is_missing_key(answer: &RequestAnswer) -> bool {
    answer.is_of_unknown_key
        || (answer.text.is_empty() && answer.source.kind.is_command("HGETALL HKEYS HVALS"))
}

/// Selects a field of an object of the manifests, or of a YAML or JSON file.
fn select_in_document(
    answer: &RequestAnswer,
    document: &Object,
    name: &str,
    comparison: &CheckComparison,
) -> SelectedValues {
    let pointer = if is_pointer(name) { name.to_owned() } else { pointer::join("", name) };
    let is_redis_reply = false;
    let dead_end = match field::at_pointer(&answer.value, &pointer, is_redis_reply) {
        Ok(target) => {
            let is_null = matches!(target.value.shape, Shape::Nothing);
            if is_null && *comparison == CheckComparison::Present {
                let is_compose_file =
                    answer.source.kind.suffix_convention() == SuffixConvention::Compose;
                return Err(presence_of_null(&pointer, is_compose_file));
            }
            let selected = pointer_value(answer, target);
            return Ok(vec![with_unit_of_variable(selected, document, &pointer)]);
        }
        Err(dead_end) => dead_end,
    };
    if !is_pointer(name) {
        return Err(Truth::unknown("write the whole JSON pointer, such as /spec/replicas"));
    }

    if matches!(answer.source.kind, AnswerKind::Object(_)) {
        if pointer.starts_with("/status") {
            return Err(Truth::unknown(
                "the manifests have no status; check what the workload does",
            ));
        }
        if let Some(target) = find_in_stored_object(document, &pointer, comparison) {
            return Ok(vec![pointer_value(answer, target)]);
        }
    }

    // The field does not exist. That proves an absence only if the pointer is not mistyped.
    if let Some(field) = unknown_compose_field(document, &pointer) {
        return Err(Truth::vacuous(format!(
            "no Compose service has a field {field}; correct the pointer"
        )));
    }
    // `has_field` returns `None` if the schema of this kind is not known.
    let schema_has_field = schema::has_field(document.api_version(), document.kind(), &pointer);
    let is_ruled_out_by_schema = schema_has_field == Some(false);
    let is_in_schema = schema_has_field == Some(true);
    if is_ruled_out_by_schema {
        return Err(Truth::unknown(format!(
            "no {} has such a field; correct the pointer, and write a / within a name as ~1",
            document.kind()
        )));
    }
    Err(dead_end.judge_absence(is_in_schema))
}

/// Looks for a field in the object as the API server would store it, with its defaults.
///
/// A default has a value to compare, such as the `type` of a Service. But only a field that is
/// written counts for `is present`. The data of a Secret counts as written, whether it is in `data`
/// or in `stringData`.
fn find_in_stored_object(
    document: &Object,
    pointer: &str,
    comparison: &CheckComparison,
) -> Option<FoundField> {
    // The API server moves the `stringData` of a Secret to its `data`.
    let stored_pointer = pointer.replacen("/stringData/", "/data/", 1);
    if *comparison == CheckComparison::Present && !stored_pointer.starts_with("/data/") {
        return None;
    }
    let is_redis_reply = false;
    field::at_pointer(&object::with_defaults(document), &stored_pointer, is_redis_reply).ok()
}

/// If the pointer leads into a Compose service through a field that Compose does not know, returns
/// the name of that field.
fn unknown_compose_field<'p>(document: &Object, pointer: &'p str) -> Option<&'p str> {
    let segments: Vec<&str> = pointer.split('/').collect();
    let ["", "services", service_name, field, ..] = segments[..] else {
        return None;
    };

    let service = &document.json["services"][service_name];
    let is_service = ["image", "build"].iter().any(|source| service[source].is_string());
    let is_unknown = service[field].is_null() && !compose::is_service_field(field);
    (is_service && is_unknown).then_some(field)
}

/// Gives the `value` of a container's environment variable the unit that its `name` implies, such
/// as milliseconds for `TIMEOUT_MS`.
fn with_unit_of_variable(
    mut selected: SelectedValue,
    document: &Object,
    pointer: &str,
) -> SelectedValue {
    if let Some(variable) = pointer.strip_suffix("/value")
        && let Some(name) = document.str_at(&format!("{variable}/name"))
    {
        selected.meaning.unit = ValueMeaning::for_field(name).unit;
    }
    selected
}

/// Whether a field whose value is null counts as present. Compose declares a volume, a network or a
/// variable by its name alone.
fn presence_of_null(pointer: &str, is_compose_file: bool) -> Truth {
    let parent_name = pointer.rsplit('/').nth(1);
    match parent_name {
        Some("volumes" | "networks") if is_compose_file => Truth::Yes,
        Some("environment") if is_compose_file => {
            Truth::unknown("Compose takes its value from the shell; check the running service")
        }
        _ => Truth::No,
    }
}

fn select_by_name(
    answer: &RequestAnswer,
    name: &str,
    comparison: &CheckComparison,
) -> SelectedValues {
    let kind = &answer.source.kind;
    // After `CONFIG GET maxmemory`, the answer is already the value of the field `maxmemory`.
    if kind.setting().is_some_and(|setting| setting == name) {
        return Ok(vec![whole_value(answer, comparison)]);
    }

    let embedded_json = answer.value.embedded_json();
    let root = embedded_json.as_ref().unwrap_or(&answer.value);
    let values = if root.has_parts() {
        field::find_by_name(root, name)
    } else {
        find_in_lines(answer, name, comparison)
    };
    match values {
        Ok(values) => {
            Ok(values.into_iter().map(|value| field_value(answer, value, name)).collect())
        }
        Err(_) if is_missing_key(answer) => Err(Truth::vacuous(NOTHING_SEARCHED)),
        Err(_) if kind.is_command("CONFIG|GET") => Err(Truth::unknown(format!(
            "the command did not ask for {name}; write: the setting \"{name}\" of Redis"
        ))),
        Err(presence) => Err(presence),
    }
}

/// Finds the values of a field in an answer that consists of lines, such as that of `INFO`.
fn find_in_lines(
    answer: &RequestAnswer,
    name: &str,
    comparison: &CheckComparison,
) -> Result<Vec<TypedValue>, Truth> {
    let text = &answer.value.text;
    let values = most_exact_values(text, name, comparison);
    if !values.is_empty() {
        return Ok(values.into_iter().map(TypedValue::text).collect());
    }
    if !answer.source.kind.is_command("INFO") {
        return Err(lines::judge_missing_field(text, name));
    }

    // A counter that `INFO` leaves out is compared as 0, although it does not count as present.
    let presence = lines::judge_missing_info_field(text, name);
    let is_counter = COUNTERS.iter().any(|counter| name.ends_with(counter));
    if is_counter && presence == Truth::No && *comparison != CheckComparison::Present {
        return Ok(vec![TypedValue::text("0")]);
    }
    Err(presence)
}

/// Returns the values of the lines with this name. A field such as `maxmemory_human` is rounded, so
/// a comparison of amounts prefers the exact field, `maxmemory`.
fn most_exact_values<'t>(text: &'t str, name: &str, comparison: &CheckComparison) -> Vec<&'t str> {
    let is_amount = match comparison {
        CheckComparison::Range(..) => true,
        CheckComparison::Is(expected) => expected.is_number,
        _ => false,
    };
    if is_amount && let Some(exact_name) = name.strip_suffix("_human") {
        let exact_values = lines::values(text, exact_name);
        if !exact_values.is_empty() {
            return exact_values;
        }
    }
    lines::values(text, name)
}
