//! `kubectl get`.

use super::{
    Call, Halt,
    access::text,
    flags::Args,
    jsonpath::Template,
    print::Form,
    select::{self, Found, Meant},
    table::Look,
};

/// Prints the objects that exist. Fails afterwards if some of the named objects do not.
pub(super) async fn run(call: &mut Call, args: Args) -> Result<(), Halt> {
    let output_format = Form::parse(args.one("output"))?;
    let (mut objects, mut not_found) = select::all(call, &args, &args.words).await?;
    if args.is("ignore-not-found", false)? {
        not_found.clear();
    }
    sort(&mut objects, &args)?;

    let names_one_object =
        matches!(select::meant(&args.words)?, Meant::Names(names) if names.len() == 1);
    let is_only_object_missing = names_one_object && objects.is_empty();
    if !is_only_object_missing {
        match output_format.written(&objects, names_one_object)? {
            Some(document) => call.out(document).await?,
            None if objects.is_empty() && not_found.is_empty() => {
                warn_no_resources(call, &args).await?;
            }
            None => print_tables(call, &args, &output_format, &objects).await?,
        }
    }

    for error in &not_found {
        call.warn(error.to_string()).await?;
    }
    if not_found.is_empty() { Ok(()) } else { Err(Halt::Silent(1)) }
}

/// Sorts by `--sort-by`. Without that flag, events are sorted by time and other objects keep their
/// order.
fn sort(objects: &mut [Found], args: &Args) -> Result<(), Halt> {
    if let Some(path) = args.one("sort-by") {
        let template = Template::parse_relaxed(path).map_err(Halt::error)?;
        objects.sort_by_cached_key(|live| template.render(&live.object).unwrap_or_default());
    } else if objects.iter().all(|live| live.resource.kind == "Event") {
        objects.sort_by_cached_key(|live| text(&live.object, "/lastTimestamp").to_owned());
    }
    Ok(())
}

async fn warn_no_resources(call: &Call, args: &Args) -> Result<(), Halt> {
    let message = if args.is("all-namespaces", false)? {
        String::from("No resources found")
    } else {
        format!("No resources found in {} namespace.", args.namespace())
    };
    call.warn(message).await
}

/// Prints one table for each run of objects of the same kind.
async fn print_tables(
    call: &Call,
    args: &Args,
    output_format: &Form,
    objects: &[Found],
) -> Result<(), Halt> {
    let groups: Vec<_> = objects.chunk_by(|a, b| a.resource == b.resource).collect();
    let layout = Look {
        wide: matches!(output_format, Form::Table { wide: true }),
        namespaces: args.is("all-namespaces", false)?,
        bare: args.is("no-headers", false)?,
        labels: args.is("show-labels", false)?,
        kinds: groups.len() > 1,
    };

    let tables: Vec<_> = groups.iter().map(|group| layout.written(group)).collect();
    call.out(tables.join("\n")).await
}
