//! `patch`, `label` and `annotate` of the built-in `kubectl`, which answers the shell commands of a
//! scenario. All three are merge patches.

use super::{CallError, ToolCall, fields::texts, flags::Args, select};
use redis_conformance_base::text;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;

/// Patches one object.
pub(super) async fn run(call: &mut ToolCall, args: Args) -> Result<(), CallError> {
    let patch = read_patch(call, &args).await?;
    if args.value("type") != Some("merge") {
        check_strategic_patch(&patch)?;
    }

    let (resource, name) = select::parse_single_name(&args.positional)?;
    let before = select::get_live_object(call, resource, args.namespace(), &name).await?;
    let after = call.target.patch(&resource.key(args.namespace(), &name), &patch).await?;

    let new_version = resource_version(&after);
    let is_unchanged = new_version.is_some() && new_version == resource_version(&before.object);
    let line = if args.value("output").is_some() {
        before.label()
    } else if is_unchanged {
        format!("{} patched (no change)", before.label())
    } else {
        format!("{} patched", before.label())
    };
    call.print_line(line).await
}

/// Reads the JSON patch from `--patch` or `--patch-file`.
async fn read_patch(call: &ToolCall, args: &Args) -> Result<Value, CallError> {
    let text = match (args.value("patch"), args.value("patch-file")) {
        (Some(text), None) => text.to_owned(),
        (None, Some(file)) => {
            let file = call.local_path(file);
            text::read(&file).map_err(|error| {
                CallError::error(format!("unable to read patch file: {}: {error}", file.display()))
            })?
        }
        _ => {
            return Err(CallError::error(
                "must specify --patch or --patch-file containing the contents of the patch",
            ));
        }
    };

    serde_json::from_str(&text)
        .map_err(|error| CallError::error(format!("unable to parse \"{text}\" as JSON: {error}")))
}

fn resource_version(object: &Value) -> Option<&Value> {
    object.pointer("/metadata/resourceVersion")
}

/// Fails if a strategic merge patch contains a list or a directive such as `$patch`. We apply it as
/// a plain merge patch, which has the same effect only without those.
fn check_strategic_patch(patch: &Value) -> Result<(), CallError> {
    let unsupported_part = match patch {
        Value::Array(_) => "a list",
        Value::Object(map) if map.keys().any(|key| key.starts_with('$')) => "a directive",
        Value::Object(map) => return map.values().try_for_each(check_strategic_patch),
        _ => return Ok(()),
    };
    Err(CallError::Unsupported {
        what: format!("a strategic patch with {unsupported_part}"),
        instead: String::from(
            "give --type=merge with the whole list, or change the manifest and apply it",
        ),
    })
}

/// `kubectl label`.
pub(super) async fn label(call: &mut ToolCall, args: Args) -> Result<(), CallError> {
    patch_metadata(call, args, "labels", "labeled").await
}

/// `kubectl annotate`.
pub(super) async fn annotate(call: &mut ToolCall, args: Args) -> Result<(), CallError> {
    patch_metadata(call, args, "annotations", "annotated").await
}

/// Sets and removes entries of the map `metadata.<field>`, and prints `outcome` for each object.
async fn patch_metadata(
    call: &mut ToolCall,
    args: Args,
    field: &str,
    outcome: &str,
) -> Result<(), CallError> {
    // The arguments name the objects first, and then the changes.
    let first_change = args.positional.iter().take_while(|word| !is_change(word)).count();
    let (object_words, change_words) = args.positional.split_at(first_change);
    if change_words.is_empty() || object_words.is_empty() {
        return Err(CallError::error(format!(
            "an object and at least one change of its {field} are wanted"
        )));
    }
    let changes = parse_changes(change_words);
    let overwrite = args.switch_or("overwrite", false).unwrap_or(false);

    let objects = select::find_existing_objects(call, &args, object_words).await?;
    for selected in &objects {
        if !overwrite {
            let current = texts(&selected.object, &format!("/metadata/{field}"));
            check_nothing_overwritten(&current, &changes)?;
        }
        call.target.patch(&selected.key(), &json!({ "metadata": { field: changes } })).await?;
        call.print_line(format!("{} {outcome}", selected.label())).await?;
    }
    Ok(())
}

/// Whether the argument sets an entry (`KEY=VALUE`) or removes one (`KEY-`).
fn is_change(word: &str) -> bool {
    word.contains('=') || word.ends_with('-')
}

/// Turns the changes into a merge patch, in which `null` removes an entry.
fn parse_changes(words: &[String]) -> Map<String, Value> {
    let mut changes = Map::new();
    for word in words {
        let (key, value) = match word.split_once('=') {
            Some((key, value)) => (key, Value::from(value)),
            None => (word.trim_end_matches('-'), Value::Null),
        };
        changes.insert(key.to_owned(), value);
    }
    changes
}

/// Fails if a change would give an existing entry a different value.
fn check_nothing_overwritten(
    current: &BTreeMap<String, String>,
    changes: &Map<String, Value>,
) -> Result<(), CallError> {
    for (key, value) in changes {
        if let Some(old) = current.get(key)
            && let Some(new) = value.as_str()
            && new != old.as_str()
        {
            return Err(CallError::error(format!(
                "'{key}' already has a value ({old}), and --overwrite is false"
            )));
        }
    }
    Ok(())
}
