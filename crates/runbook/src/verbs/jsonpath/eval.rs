//! Evaluates a parsed JSONPath template against an object, for the built-in `kubectl`. The error
//! messages follow those of the real `kubectl`, which is written in Go.

use super::{Compare, FilterOperand, JsonPathNode, JsonPathStep, SliceBounds, format_json_value};
use serde_json::Value;
use std::cmp::Ordering;

/// Appends to `output` the text that the nodes print for this object.
pub(super) fn render(
    nodes: &[JsonPathNode],
    object: &Value,
    output: &mut String,
) -> Result<(), String> {
    for node in nodes {
        match node {
            JsonPathNode::Text(text) => output.push_str(text),
            JsonPathNode::Path(steps) => {
                let values: Vec<_> =
                    find(steps, object)?.into_iter().map(format_json_value).collect();
                output.push_str(&values.join(" "));
            }
            JsonPathNode::Range { path, body } => {
                for item in find(path, object)? {
                    render(body, item, output)?;
                }
            }
        }
    }
    Ok(())
}

/// Returns the values at a path.
pub(super) fn find<'v>(
    steps: &[JsonPathStep],
    object: &'v Value,
) -> Result<Vec<&'v Value>, String> {
    let mut values = vec![object];
    for step in steps {
        values = apply_step(step, &values)?;
    }
    Ok(values)
}

/// Applies one step of a path, such as `.name` or `[0]`, to each value that the earlier steps
/// found.
fn apply_step<'v>(step: &JsonPathStep, values: &[&'v Value]) -> Result<Vec<&'v Value>, String> {
    let mut results = Vec::new();

    // A union has an order of its own. `.items[*]['a','b']` gives the `a` of every item, and then
    // the `b` of every item. Any other step goes through the values one by one.
    if let JsonPathStep::Union(paths) = step {
        for path in paths {
            for value in values {
                results.extend(find(path, value)?);
            }
        }
        return Ok(results);
    }

    for value in values {
        match step {
            JsonPathStep::Field(name) => results.extend(value.get(name)),
            JsonPathStep::Wildcard => results.extend(children(value)),
            JsonPathStep::Descend => collect_recursively(value, &mut results),
            JsonPathStep::Slice(bounds) => results.extend(slice(value, *bounds)?),
            JsonPathStep::Filter { left, right } => {
                results.extend(filter(value, left, right.as_ref())?);
            }
            // A union was handled above.
            JsonPathStep::Union(_) => {}
        }
    }
    Ok(results)
}

fn children(value: &Value) -> Vec<&Value> {
    match value {
        Value::Array(items) => items.iter().collect(),
        Value::Object(map) => map.values().collect(),
        _ => Vec::new(),
    }
}

/// Adds the value and all values nested in it to `results`.
fn collect_recursively<'v>(value: &'v Value, results: &mut Vec<&'v Value>) {
    results.push(value);
    for child in children(value) {
        collect_recursively(child, results);
    }
}

/// Returns `None` if the value is not an array. Null counts as an empty array, like Go's nil slice.
fn array_items(value: &Value) -> Option<&[Value]> {
    match value {
        Value::Array(items) => Some(items),
        Value::Null => Some(&[]),
        _ => None,
    }
}

fn go_type_name(value: &Value) -> &'static str {
    match value {
        Value::Null => "nil",
        Value::Bool(_) => "bool",
        Value::Number(number) if number.is_f64() => "float64",
        Value::Number(_) => "int64",
        Value::String(_) => "string",
        Value::Array(_) => "slice",
        Value::Object(_) => "map",
    }
}

/// Returns the items that `[n]` or `[start:end:step]` selects.
fn slice(value: &Value, bounds: SliceBounds) -> Result<Vec<&Value>, String> {
    // `[0]` of null finds nothing, whereas `[0]` of an empty array is an error.
    if value.is_null() {
        return Ok(Vec::new());
    }
    let Some(items) = array_items(value) else {
        return Err(format!("{} is not array or slice", go_type_name(value)));
    };

    let length = i64::try_from(items.len()).unwrap_or(i64::MAX);
    // A negative index counts from the end.
    let absolute = |index: i64| if index < 0 { index + length } else { index };
    let (start, end, step) = match bounds {
        SliceBounds::Index(index) => (absolute(index), absolute(index) + 1, 1),
        SliceBounds::Range { start, end, step } => {
            (start.map_or(0, absolute), end.map_or(length, absolute), step)
        }
    };
    // An empty range is never out of bounds, so `[0:]` works on an empty array.
    if start == end {
        return Ok(Vec::new());
    }
    check_bounds(start, end, length)?;

    let to_usize = |number: i64| usize::try_from(number).unwrap_or_default();
    let selected = &items[to_usize(start)..to_usize(end)];
    Ok(selected.iter().step_by(to_usize(step).max(1)).collect())
}

/// Fails unless `start..end` is a range within an array of this length.
fn check_bounds(start: i64, end: i64, length: i64) -> Result<(), String> {
    let out_of_bounds =
        |index: i64| format!("array index out of bounds: index {index}, length {length}");

    if !(0..length).contains(&start) {
        return Err(out_of_bounds(start));
    }
    if !(0..=length).contains(&end) {
        let last_index = end - 1;
        return Err(out_of_bounds(last_index));
    }
    if start > end {
        return Err(format!("starting index {start} is greater than ending index {end}"));
    }
    Ok(())
}

/// Returns the items of an array that pass a filter.
fn filter<'v>(
    value: &'v Value,
    left: &FilterOperand,
    comparison: Option<&(Compare, FilterOperand)>,
) -> Result<Vec<&'v Value>, String> {
    let Some(items) = array_items(value) else {
        return Err(format!(
            "{} is not array or slice and cannot be filtered",
            format_json_value(value)
        ));
    };

    let mut passed = Vec::new();
    for item in items {
        if passes_filter(item, left, comparison)? {
            passed.push(item);
        }
    }
    Ok(passed)
}

/// Whether an item passes a filter. In `[?(@.type=="Ready")]`, `left` is `@.type`, and `comparison`
/// is the operator with its right operand. A filter without one, such as `[?(@.type)]`, only tests
/// that `left` exists.
fn passes_filter(
    item: &Value,
    left: &FilterOperand,
    comparison: Option<&(Compare, FilterOperand)>,
) -> Result<bool, String> {
    let Some(left) = operand_value(item, left)? else { return Ok(false) };
    let Some((operator_accepts, right)) = comparison else { return Ok(true) };
    let Some(right) = operand_value(item, right)? else { return Ok(false) };

    let order = match (left, right) {
        (Value::String(left), Value::String(right)) => left.cmp(right),
        (Value::Bool(left), Value::Bool(right)) => left.cmp(right),
        (Value::Number(left), Value::Number(right)) => {
            left.as_f64().partial_cmp(&right.as_f64()).unwrap_or(Ordering::Equal)
        }
        _ => return Err(String::from("incompatible types for comparison")),
    };
    Ok(operator_accepts(order))
}

/// Returns `None` if the operand is a path that finds nothing in the item.
fn operand_value<'v>(
    item: &'v Value,
    operand: &'v FilterOperand,
) -> Result<Option<&'v Value>, String> {
    match operand {
        FilterOperand::Constant(value) => Ok(Some(value)),
        FilterOperand::Path(steps) => Ok(find(steps, item)?.first().copied()),
    }
}
