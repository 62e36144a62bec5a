//! Finds the objects that a command line of the built-in `kubectl` selects: `KIND`, `KIND NAME…` or
//! `KIND/NAME…`, with `-l`, `-A` and `--field-selector`.

use super::{
    CallError, ToolCall,
    fields::{name, namespace},
    flags::Args,
    kinds::{self, Resource},
    selector::ObjectSelector,
};
use redis_conformance_manifest::ObjectKey;
use serde_json::Value;

/// A live object, with the resource type under which it was requested.
#[derive(Clone, Debug)]
pub(super) struct SelectedObject {
    pub(super) resource: &'static Resource,
    pub(super) object: Value,
}

impl SelectedObject {
    /// Returns the key that identifies the object in its cluster.
    pub(super) fn key(&self) -> ObjectKey {
        self.resource.key(namespace(&self.object), name(&self.object))
    }

    /// Returns the name as `kubectl` prints it, such as `pod/redis-0` or `deployment.apps/redis`.
    pub(super) fn label(&self) -> String {
        format!("{}/{}", self.resource.singular(), name(&self.object))
    }
}

/// The objects that the positional arguments ask for.
#[derive(Debug)]
pub(super) enum ObjectQuery {
    /// All objects of these kinds. Selectors may narrow them down.
    Kinds(Vec<&'static Resource>),
    /// Single objects, by resource type and name.
    Names(Vec<(&'static Resource, String)>),
}

/// Parses `KIND`, `KIND NAME…` or `KIND/NAME…`.
pub(super) fn parse_query(words: &[String]) -> Result<ObjectQuery, CallError> {
    let Some((kind_list, names)) = words.split_first() else {
        return Err(CallError::error(
            "You must specify the type of resource, such as pod, and perhaps a name",
        ));
    };

    if words.iter().any(|word| word.contains('/')) {
        let objects = words.iter().map(|word| parse_kind_and_name(word));
        return Ok(ObjectQuery::Names(objects.collect::<Result<_, _>>()?));
    }

    let resources = kinds::resolve_list(kind_list)?;
    if names.is_empty() {
        return Ok(ObjectQuery::Kinds(resources));
    }

    let mut objects = Vec::new();
    for resource in resources {
        objects.extend(names.iter().map(|name| (resource, name.clone())));
    }
    Ok(ObjectQuery::Names(objects))
}

/// Parses one `KIND/NAME`.
fn parse_kind_and_name(word: &str) -> Result<(&'static Resource, String), CallError> {
    match word.split_once('/') {
        Some((kind, name)) if !kind.is_empty() && !name.is_empty() => {
            Ok((kinds::resolve(kind)?, name.to_owned()))
        }
        _ => Err(CallError::error(
            "there is no need to specify a resource type as a separate argument when passing \
             arguments in resource/name form",
        )),
    }
}

/// Like [`parse_query`], but a kind without names needs a selector or `--all`. So
/// `pods -l app=redis` and `pods --all` are accepted, and `pods` alone is refused.
pub(super) fn parse_narrowed_query(args: &Args) -> Result<ObjectQuery, CallError> {
    let has_selector = args.value("selector").is_some() || args.value("field-selector").is_some();
    let allows_kinds = has_selector || args.switch_or("all", false)?;

    match parse_query(&args.positional)? {
        ObjectQuery::Kinds(_) if !allows_kinds => {
            Err(CallError::error("resource(s) were provided, but no name was specified"))
        }
        query => Ok(query),
    }
}

/// Parses arguments that must name exactly one object.
pub(super) fn parse_single_name(
    words: &[String],
) -> Result<(&'static Resource, String), CallError> {
    match parse_query(words)? {
        ObjectQuery::Names(mut names) if names.len() == 1 => Ok(names.remove(0)),
        _ => Err(CallError::error("exactly one KIND/NAME or KIND NAME is wanted")),
    }
}

/// Gets an object by name. If it does not exist, fails with the API server's `NotFound` message.
pub(super) async fn get_live_object(
    call: &ToolCall,
    resource: &'static Resource,
    namespace: &str,
    name: &str,
) -> Result<SelectedObject, CallError> {
    match call.target.get(&resource.key(namespace, name)).await? {
        Some(object) => Ok(SelectedObject { resource, object }),
        None => Err(CallError::not_found(&resource.plural(), name)),
    }
}

/// Returns the objects that `words` and the selectors in `args` select, and an error for each named
/// object that does not exist.
pub(super) async fn find_objects(
    call: &ToolCall,
    args: &Args,
    words: &[String],
) -> Result<(Vec<SelectedObject>, Vec<CallError>), CallError> {
    let labels = args.value("selector").map(ObjectSelector::parse).transpose()?;
    let fields = args.value("field-selector").map(ObjectSelector::parse).transpose()?;
    let all_namespaces = args.switch_or("all-namespaces", false)?;

    let mut selected = Vec::new();
    let mut missing = Vec::new();
    match parse_query(words)? {
        ObjectQuery::Names(_) if labels.is_some() || fields.is_some() => {
            return Err(CallError::error("name cannot be provided when a selector is specified"));
        }
        ObjectQuery::Names(_) if all_namespaces => {
            return Err(CallError::error(
                "a resource cannot be retrieved by name across all namespaces",
            ));
        }
        ObjectQuery::Names(names) => {
            for (resource, name) in names {
                match get_live_object(call, resource, args.namespace(), &name).await {
                    Ok(object) => selected.push(object),
                    // `get_live_object` returns a plain message only if the object does not exist.
                    Err(not_found @ CallError::Message(_)) => missing.push(not_found),
                    Err(other) => return Err(other),
                }
            }
        }
        ObjectQuery::Kinds(resources) => {
            for resource in resources {
                let namespace_filter = if resource.is_namespaced() && !all_namespaces {
                    Some(args.namespace())
                } else {
                    None
                };
                let mut objects = call.target.list(resource.kind, namespace_filter).await?;

                if let Some(labels) = &labels {
                    objects.retain(|object| labels.matches_labels(object));
                }
                if let Some(fields) = &fields {
                    objects.retain(|object| fields.matches_fields(object));
                }

                // Use the API server's order, so that `{.items[0]}` is the same each time.
                objects.sort_by(|a, b| (namespace(a), name(a)).cmp(&(namespace(b), name(b))));
                selected
                    .extend(objects.into_iter().map(|object| SelectedObject { resource, object }));
            }
        }
    }
    Ok((selected, missing))
}

/// Like [`find_objects`], but fails if a named object does not exist.
pub(super) async fn find_existing_objects(
    call: &ToolCall,
    args: &Args,
    words: &[String],
) -> Result<Vec<SelectedObject>, CallError> {
    let (selected, missing) = find_objects(call, args, words).await?;
    match missing.into_iter().next() {
        Some(not_found) => Err(not_found),
        None => Ok(selected),
    }
}
