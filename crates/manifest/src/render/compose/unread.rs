//! Removes the Compose services that cannot be read in full, so that no diagnostic rule judges an
//! incomplete service.
//!
//! A removed service that may be a Redis is reported as untested. Any other gets a remark.

use super::{Project, Remarks, command::SplitCommand, service::memory_limit, unset::VariableUsage};
use crate::{
    Place, Untested,
    object::json::{list, map, text},
};
use redis_conformance_base::{image::ImageRef, products::mentions_redis};
use serde_json::Value;

/// A service or an included project with a reference or a value that cannot be read.
pub(super) struct UnreadService {
    /// The name of the service. `None` for an included project, which may hold any service.
    pub(super) service: Option<String>,
    pub(super) place: Place,
    /// The cause and its remedy, for the report.
    pub(super) reason: String,
}

/// Describes a service or an included project that is left out.
struct LeftOutPart {
    /// Its name in reports, such as `service redis`.
    subject: String,
    /// A text that changes when the part does, so that two versions can be compared.
    fingerprint: String,
    may_be_redis: bool,
}

impl Project {
    /// Removes the unreadable services from the model. Those that may be a Redis are returned as
    /// untested, and the others get a remark.
    pub(super) fn set_aside_unread(&mut self, remarks: &mut Remarks) -> Vec<Untested> {
        let with_unreadable_values: Vec<UnreadService> = map(&self.model, "/services")
            .iter()
            .filter(|(name, service)| self.may_be_server(name, service))
            .filter_map(|(name, service)| self.unreadable_value(name, service))
            .collect();
        self.unread.extend(with_unreadable_values);

        let mut untested = Vec::new();
        for UnreadService { service, place, reason } in &self.unread {
            let part = match service {
                None => LeftOutPart {
                    subject: "an included project".to_owned(),
                    fingerprint: reason.clone(),
                    may_be_redis: mentions_redis(reason),
                },
                Some(name) => {
                    let definition = self.model["services"].get_mut(name).map(Value::take);
                    let Some(definition) = definition.filter(Value::is_object) else { continue };
                    self.describe_left_out_service(name, &definition)
                }
            };

            let LeftOutPart { subject, fingerprint, may_be_redis } = part;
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

        // Each service that was taken above has left a null behind.
        if let Some(services) = self.model["services"].as_object_mut() {
            services.retain(|_, service| service.is_object());
        }
        untested
    }

    fn describe_left_out_service(&self, name: &str, service: &Value) -> LeftOutPart {
        let may_be_redis =
            self.may_be_server(name, service) || mentions_redis(&service["extends"].to_string());
        LeftOutPart {
            subject: format!("service {name}"),
            fingerprint: service.to_string(),
            may_be_redis,
        }
    }

    fn may_be_server(&self, name: &str, service: &Value) -> bool {
        ImageRef::parse(text(service, "/image")).family().is_some()
            || self.looks_like_redis(name, service)
    }

    /// Returns the first field of a service whose value cannot be read, if there is one.
    fn unreadable_value(&self, name: &str, service: &Value) -> Option<UnreadService> {
        for field in ["entrypoint", "command"] {
            if SplitCommand::parse(&service[field]).is_none() {
                let problem = "has an open quote or an unquoted parenthesis: write it as a list";
                return Some(self.unreadable_field(name, field, problem));
            }
        }

        // An invalid size is the user's mistake only if no unset variable is part of it.
        if let Some((field, None)) = memory_limit(service)
            && !self.unset_variables_in(name).any(|(_, usage)| field.starts_with(&usage.field))
        {
            let problem = "is not a size: write one such as 256m";
            return Some(self.unreadable_field(name, field, problem));
        }

        let mounts = list(service, "/volumes");
        if mounts.iter().any(|mount| text(mount, "/target").contains(':')) {
            let problem = "has a name of one letter, which Docker Compose takes for a drive: use \
                           a longer name";
            return Some(self.unreadable_field(name, "volumes", problem));
        }

        let has_relative_target =
            mounts.iter().any(|mount| !text(mount, "/target").starts_with('/'));
        if has_relative_target
            || self.unset_variables_in(name).any(|(_, usage)| begins_mount_target(usage))
        {
            let problem = "has a target that is unknown or relative: write an absolute path, and \
                           set its variables";
            return Some(self.unreadable_field(name, "volumes", problem));
        }
        None
    }

    fn unreadable_field(&self, name: &str, field: &str, problem: &str) -> UnreadService {
        let reason = format!("`{}` of {name} {problem}", field.replace('/', "."));
        UnreadService { service: Some(name.into()), place: self.place(name, field, ""), reason }
    }
}

/// Whether an unset variable stands at the start of a mount's target, as in `data:${DIR}`.
fn begins_mount_target(usage: &VariableUsage) -> bool {
    usage.field == "volumes"
        && usage.text_before.ends_with(':')
        && usage.text_before.matches(':').count() == 1
}
