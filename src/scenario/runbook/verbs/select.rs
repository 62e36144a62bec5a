//! Finds the objects that a `kubectl` command line selects: `KIND`, `KIND NAME…` or `KIND/NAME…`,
//! with `-l`, `-A` and `--field-selector`.

use super::{
    Call, Halt,
    access::{name, namespace},
    flags::Args,
    kinds::{self, Resource},
    selector::Selector,
};
use crate::manifest::ObjectKey;
use serde_json::Value;

/// A live object, with the resource type under which it was requested.
#[derive(Clone, Debug)]
pub(super) struct Found {
    pub(super) resource: &'static Resource,
    pub(super) object: Value,
}

impl Found {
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
pub(super) enum Meant {
    /// All objects of these kinds. Selectors may narrow them down.
    Kinds(Vec<&'static Resource>),
    /// Single objects, by resource type and name.
    Names(Vec<(&'static Resource, String)>),
}

/// Parses `KIND`, `KIND NAME…` or `KIND/NAME…`.
pub(super) fn meant(words: &[String]) -> Result<Meant, Halt> {
    let Some((kind_list, names)) = words.split_first() else {
        return Err(Halt::error(
            "You must specify the type of resource, such as pod, and perhaps a name",
        ));
    };

    if words.iter().any(|word| word.contains('/')) {
        let objects = words.iter().map(|word| parse_kind_and_name(word));
        return Ok(Meant::Names(objects.collect::<Result<_, _>>()?));
    }

    let resources = kinds::named(kind_list)?;
    if names.is_empty() {
        return Ok(Meant::Kinds(resources));
    }

    let mut objects = Vec::new();
    for resource in resources {
        objects.extend(names.iter().map(|name| (resource, name.clone())));
    }
    Ok(Meant::Names(objects))
}

/// Parses one `KIND/NAME`.
fn parse_kind_and_name(word: &str) -> Result<(&'static Resource, String), Halt> {
    match word.split_once('/') {
        Some((kind, name)) if !kind.is_empty() && !name.is_empty() => {
            Ok((kinds::one(kind)?, name.to_owned()))
        }
        _ => Err(Halt::error(
            "there is no need to specify a resource type as a separate argument when passing \
             arguments in resource/name form",
        )),
    }
}

/// Like [`meant`], but a kind without names needs a selector or `--all`.
pub(super) fn narrowed(args: &Args) -> Result<Meant, Halt> {
    let has_selector = args.one("selector").is_some() || args.one("field-selector").is_some();
    let allows_kinds = has_selector || args.is("all", false)?;

    match meant(&args.words)? {
        Meant::Kinds(_) if !allows_kinds => {
            Err(Halt::error("resource(s) were provided, but no name was specified"))
        }
        query => Ok(query),
    }
}

/// Parses arguments that must name exactly one object.
pub(super) fn single(words: &[String]) -> Result<(&'static Resource, String), Halt> {
    match meant(words)? {
        Meant::Names(mut names) if names.len() == 1 => Ok(names.remove(0)),
        _ => Err(Halt::error("exactly one KIND/NAME or KIND NAME is wanted")),
    }
}

/// Gets an object by name. If it does not exist, fails with the API server's `NotFound` message.
pub(super) async fn live(
    call: &Call,
    resource: &'static Resource,
    namespace: &str,
    name: &str,
) -> Result<Found, Halt> {
    match call.target.get(&resource.key(namespace, name)).await? {
        Some(object) => Ok(Found { resource, object }),
        None => Err(Halt::not_found(&resource.plural(), name)),
    }
}

/// Returns the objects that `words` and the selectors in `args` select, and an error for each named
/// object that does not exist.
pub(super) async fn all(
    call: &Call,
    args: &Args,
    words: &[String],
) -> Result<(Vec<Found>, Vec<Halt>), Halt> {
    let labels = args.one("selector").map(Selector::labels).transpose()?;
    let fields = args.one("field-selector").map(Selector::labels).transpose()?;
    let all_namespaces = args.is("all-namespaces", false)?;

    let mut selected = Vec::new();
    let mut missing = Vec::new();
    match meant(words)? {
        Meant::Names(_) if labels.is_some() || fields.is_some() => {
            return Err(Halt::error("name cannot be provided when a selector is specified"));
        }
        Meant::Names(_) if all_namespaces => {
            return Err(Halt::error(
                "a resource cannot be retrieved by name across all namespaces",
            ));
        }
        Meant::Names(names) => {
            for (resource, name) in names {
                match live(call, resource, args.namespace(), &name).await {
                    Ok(object) => selected.push(object),
                    Err(not_found @ Halt::Says(_)) => missing.push(not_found),
                    Err(other) => return Err(other),
                }
            }
        }
        Meant::Kinds(resources) => {
            for resource in resources {
                let is_one_namespace = resource.is_namespaced() && !all_namespaces;
                let only_namespace = is_one_namespace.then(|| args.namespace());
                let mut objects = call.target.list(resource.kind, only_namespace).await?;

                if let Some(labels) = &labels {
                    objects.retain(|object| labels.takes(object));
                }
                if let Some(fields) = &fields {
                    objects.retain(|object| fields.takes_fields(object));
                }

                // Use the API server's order, so that `{.items[0]}` is the same each time.
                objects.sort_by(|a, b| (namespace(a), name(a)).cmp(&(namespace(b), name(b))));
                selected.extend(objects.into_iter().map(|object| Found { resource, object }));
            }
        }
    }
    Ok((selected, missing))
}

/// Like [`all`], but fails if a named object does not exist.
pub(super) async fn present(
    call: &Call,
    args: &Args,
    words: &[String],
) -> Result<Vec<Found>, Halt> {
    let (selected, missing) = all(call, args, words).await?;
    match missing.into_iter().next() {
        Some(not_found) => Err(not_found),
        None => Ok(selected),
    }
}
