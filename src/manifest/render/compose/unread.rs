//! Sets aside the services that cannot be read in full, so that no rule judges half of one.

use super::{Project, Remarks, command::Command, service::memory_limit, unset::Usage};
use crate::{
    base::products::mentions_redis,
    manifest::{
        ImageRef, Place, Untested,
        object::json::{list, map, text},
    },
};
use serde_json::Value;

/// A reference or a value that cannot be read.
pub(super) struct Unread {
    /// `None` for an included project, which may hold any service.
    pub(super) service: Option<String>,
    pub(super) place: Place,
    /// Why, and what to do.
    pub(super) reason: String,
}

impl Project {
    /// Takes those services out of the model. What may be a Redis is untested; the rest gets a
    /// remark.
    pub(super) fn set_aside_unread(&mut self, remarks: &mut Remarks) -> Vec<Untested> {
        let servers = map(&self.model, "/services")
            .iter()
            .filter(|(name, service)| self.may_be_server(name, service));
        let values: Vec<Unread> =
            servers.filter_map(|(name, service)| self.unreadable_value(name, service)).collect();
        self.unread.extend(values);
        let mut untested = Vec::new();
        for Unread { service, place, reason } in &self.unread {
            let (subject, fingerprint, may_be_redis) = match service {
                None => ("an included project".to_owned(), reason.clone(), mentions_redis(reason)),
                Some(name) => {
                    let Some(service) = self.model["services"]
                        .get_mut(name)
                        .map(Value::take)
                        .filter(Value::is_object)
                    else {
                        continue;
                    };
                    let may_be_redis = self.may_be_server(name, &service)
                        || mentions_redis(&service["extends"].to_string());
                    (format!("service {name}"), service.to_string(), may_be_redis)
                }
            };
            if may_be_redis {
                untested.push(Untested {
                    subject,
                    place: place.clone(),
                    reason: reason.clone(),
                    fingerprint,
                    needs_operator: false,
                });
            } else {
                remarks.push((place.clone(), format!("{subject} is left out, because {reason}")));
            }
        }
        self.model["services"]
            .as_object_mut()
            .into_iter()
            .for_each(|services| services.retain(|_, service| service.is_object()));
        untested
    }

    fn may_be_server(&self, name: &str, service: &Value) -> bool {
        ImageRef::parse(text(service, "/image")).family().is_some()
            || self.looks_like_redis(name, service)
    }

    fn unreadable_value(&self, name: &str, service: &Value) -> Option<Unread> {
        let is_unset =
            |field: &str| self.unset_in(name).any(|(_, usage)| field.starts_with(&usage.field));
        let targets = || list(service, "/volumes").iter().map(|mount| text(mount, "/target"));
        let is_in_target = |usage: &Usage| {
            usage.field == "volumes"
                && usage.before.ends_with(':')
                && usage.before.matches(':').count() == 1
        };
        let (field, problem) = if let Some(field) = ["entrypoint", "command"]
            .into_iter()
            .find(|field| Command::of(&service[field]).is_none())
        {
            (field, "has an open quote or an unquoted parenthesis: write it as a list")
        } else if let Some((field, None)) =
            memory_limit(service).filter(|(field, _)| !is_unset(field))
        {
            (field, "is not a size: write one such as 256m")
        } else if targets().any(|target| target.contains(':')) {
            (
                "volumes",
                "has a name of one letter, which Docker Compose takes for a drive: use a longer \
                 name",
            )
        } else if targets().any(|target| !target.starts_with('/'))
            || self.unset_in(name).any(|(_, usage)| is_in_target(usage))
        {
            (
                "volumes",
                "has a target that is unknown or relative: write an absolute path, and set its \
                 variables",
            )
        } else {
            return None;
        };
        let reason = format!("`{}` of {name} {problem}", field.replace('/', "."));
        Some(Unread { service: Some(name.into()), place: self.place(name, field, ""), reason })
    }
}
