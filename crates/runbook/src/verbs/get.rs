//! `get` of the built-in `kubectl`, which answers the shell commands of a scenario.

use super::{
    CallError, ToolCall,
    fields::text,
    flags::Args,
    jsonpath::JsonPathTemplate,
    print::OutputFormat,
    select::{self, ObjectQuery, SelectedObject},
    table::TableOptions,
};

/// Prints the objects that exist. Fails afterwards if some of the named objects do not.
pub(super) async fn run(call: &mut ToolCall, args: Args) -> Result<(), CallError> {
    let output_format = OutputFormat::parse(args.value("output"))?;
    let (mut objects, mut not_found) = select::find_objects(call, &args, &args.positional).await?;
    if args.switch_or("ignore-not-found", false)? {
        not_found.clear();
    }
    sort(&mut objects, &args)?;

    let query = select::parse_query(&args.positional)?;
    let names_one_object = matches!(query, ObjectQuery::Names(names) if names.len() == 1);
    let is_only_object_missing = names_one_object && objects.is_empty();
    if !is_only_object_missing {
        match output_format.render(&objects, names_one_object)? {
            Some(document) => call.write_stdout(document).await?,
            None if objects.is_empty() && not_found.is_empty() => {
                warn_no_resources(call, &args).await?;
            }
            None => print_tables(call, &args, &output_format, &objects).await?,
        }
    }

    for error in &not_found {
        call.warn(error.to_string()).await?;
    }
    // The errors have been printed, so only the exit code is left.
    if not_found.is_empty() { Ok(()) } else { Err(CallError::Silent(1)) }
}

/// Sorts by `--sort-by`. Without that flag, events are sorted by time and other objects keep their
/// order.
fn sort(objects: &mut [SelectedObject], args: &Args) -> Result<(), CallError> {
    if let Some(path) = args.value("sort-by") {
        let template = JsonPathTemplate::parse_relaxed(path).map_err(CallError::error)?;
        objects
            .sort_by_cached_key(|selected| template.render(&selected.object).unwrap_or_default());
    } else if objects.iter().all(|selected| selected.resource.kind == "Event") {
        objects.sort_by_cached_key(|selected| text(&selected.object, "/lastTimestamp").to_owned());
    }
    Ok(())
}

async fn warn_no_resources(call: &ToolCall, args: &Args) -> Result<(), CallError> {
    let message = if args.switch_or("all-namespaces", false)? {
        String::from("No resources found")
    } else {
        format!("No resources found in {} namespace.", args.namespace())
    };
    call.warn(message).await
}

/// Prints one table for each run of objects of the same kind.
async fn print_tables(
    call: &ToolCall,
    args: &Args,
    output_format: &OutputFormat,
    objects: &[SelectedObject],
) -> Result<(), CallError> {
    let groups: Vec<_> = objects.chunk_by(|a, b| a.resource == b.resource).collect();
    let layout = TableOptions {
        wide: matches!(output_format, OutputFormat::Table { wide: true }),
        show_namespace: args.switch_or("all-namespaces", false)?,
        no_headers: args.switch_or("no-headers", false)?,
        show_labels: args.switch_or("show-labels", false)?,
        show_kind: groups.len() > 1,
    };

    let tables: Vec<_> = groups.iter().map(|group| layout.render(group)).collect();
    call.write_stdout(tables.join("\n")).await
}
