//! Finds the reasons why a Redis or Sentinel of a Compose project cannot be tested.
//!
//! A service that Docker Compose itself would refuse is an error. A server that would behave
//! differently here than in Docker gets an obstacle: it is reported as untested, with the reason.
//! An obstacle is returned as its location and that reason. A service or file is unread if it could
//! not be read in full, for example because an `include` is missing.

use super::{Project, dns::is_loopback, fields, network::shares_network_stack, storage};
use crate::{
    ManifestError, Place, Roles,
    object::json::{list, map, text},
    redis::roles::Server,
};
use redis_conformance_base::root::Under as _;
use serde_json::Value;

impl Project {
    /// Fails if Docker Compose would refuse the service.
    pub(super) fn validate_service(
        &self,
        name: &str,
        service: &Value,
    ) -> Result<(), ManifestError> {
        if let Some(place) = self.source_map.files.iter().find_map(|file| file.repeated_key.clone())
        {
            let message =
                "this key is defined twice, which Docker Compose refuses: merge the two, \
                         or remove one"
                    .to_owned();
            return Err(ManifestError::NotYaml { place, words: message, is_template: false });
        }

        // An unread file may define a missing service or volume, and an unset variable may name it.
        let has_unset_reference = self
            .unset_variables_in(name)
            .any(|(_, usage)| ["volumes", "depends_on"].contains(&usage.field.as_str()));
        let can_check_references = self.unread.is_empty() && !has_unset_reference;

        if can_check_references && let Some(other) = self.undefined_dependency(service) {
            return Err(ManifestError::Compose {
                place: self.place(name, "depends_on", other),
                words: format!(
                    "{name} depends on {other}, and there is no such service: add it or correct \
                     the name"
                ),
            });
        }

        if let Some(field) = map(service, "").keys().find(|field| !fields::is_field(field)) {
            return Err(ManifestError::Compose {
                place: self.place(name, field, ""),
                words: format!("Docker Compose knows no field `{field}`: correct the name"),
            });
        }

        if can_check_references && let Some(volume) = self.undeclared_volume(service) {
            return Err(ManifestError::Compose {
                place: self.place(name, "volumes", &volume),
                words: format!(
                    "{name} mounts the volume {volume}, which is not declared: add it to the \
                     top-level `volumes`"
                ),
            });
        }
        Ok(())
    }

    /// Returns the first required service in `depends_on` that the project does not define.
    fn undefined_dependency<'s>(&self, service: &'s Value) -> Option<&'s str> {
        for (other, dependency) in map(service, "/depends_on") {
            let is_required = dependency["required"] != false;
            if is_required && self.model["services"].get(other).is_none() {
                return Some(other.as_str());
            }
        }
        None
    }

    fn undeclared_volume(&self, service: &Value) -> Option<String> {
        storage::named_volumes(service).find(|key| self.model["volumes"].get(key).is_none())
    }

    /// Returns an obstacle if the config file of a server is mounted from a path that has no file.
    /// A verdict would then be about settings that the user never chose.
    pub(super) fn missing_config(&self, name: &str, server: &Server) -> Option<(Place, String)> {
        let service = &self.model["services"][name];
        for (target, _) in &server.config.missing {
            let Some(source) = storage::bind_source(service, target) else { continue };
            let path = self.path(&source);
            if !self.trust.admits_path(&path) || path.under(self.trust.root()).is_file() {
                continue;
            }

            let in_project = path.strip_prefix(&self.folder).unwrap_or(&path).display();
            let reason = format!(
                "its config file {in_project} is missing, so Docker would mount a folder at \
                 {target}; create the file, or correct the path"
            );
            return Some((self.place(name, "volumes", target), reason));
        }
        None
    }

    /// Returns an obstacle if a server depends on an unset variable, an unread service or an
    /// unsupported field, so that it would not behave here as it does in Docker.
    pub(super) fn difference_from_docker(
        &self,
        name: &str,
        server: &Server,
        roles: &Roles,
    ) -> Option<(Place, String)> {
        if let Some((variable, usage)) =
            self.unset_variables_in(name).find(|(_, usage)| usage.decides_setting())
        {
            let reason = format!(
                "the unset variable {variable} decides `{}`; set it in the environment or in .env",
                usage.option()?
            );
            return Some((self.source_map.place_of_variable(variable), reason));
        }

        let has_master = ["replicaof", "sentinel"]
            .iter()
            .any(|setting| !server.config.settings(setting).is_empty());
        if has_master && let Some(unread) = self.unread.first() {
            let reason =
                format!("{name} may need a service that is left out, because {}", unread.reason);
            return Some((unread.place.clone(), reason));
        }

        let service = &self.model["services"][name];
        let has_other_nodes = roles.redis.iter().filter(|redis| redis.is_cluster()).count() > 1;
        if has_other_nodes && let Some(address) = announced_shared_loopback(service, server) {
            let reason = format!(
                "{name} announces {address} to Cluster nodes that share its network, but here each \
                 has its own; test a copy without `cluster-announce-ip`"
            );
            return Some((self.place(name, "network_mode", ""), reason));
        }

        let has_peers = has_master && roles.servers().count() > 1;
        let field = unsupported_field(service, has_peers)?;
        let remedy = if field == "volumes_from" {
            "test a copy without it"
        } else {
            "test a copy without it, in which the servers find each other by their service names"
        };
        let reason = format!("`{field}` of {name} is not supported here; {remedy}");
        Some((self.place(name, field, ""), reason))
    }
}

/// Returns the loopback address that a Cluster node announces, if others share it in Docker.
fn announced_shared_loopback<'s>(service: &Value, server: &'s Server) -> Option<&'s str> {
    let address = server.config.value("cluster-announce-ip")?;
    let is_shared = shares_network_stack(text(service, "/network_mode"));
    (is_shared && is_loopback(address)).then_some(address)
}

/// Returns the first field of a server that a run cannot reproduce. The network fields only matter
/// if the server connects to other servers of the project.
fn unsupported_field(service: &Value, has_peers: bool) -> Option<&'static str> {
    if !service["volumes_from"].is_null() {
        return Some("volumes_from");
    }
    if !has_peers {
        return None;
    }

    if !service["network_mode"].is_null() {
        return Some("network_mode");
    }
    let has_link_alias =
        list(service, "/links").iter().filter_map(Value::as_str).any(|link| link.contains(':'));
    has_link_alias.then_some("links")
}
