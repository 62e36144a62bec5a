//! Parses the entries of a Compose service's `ports` and `expose`, in their short and long forms.

use crate::object::{json::list, workload::as_port_number};
use serde_json::Value;

/// A port that a service publishes on its host.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ComposePort {
    /// The port in the container.
    pub(super) target: u16,
    /// The port on the host, as it is written. If the host chooses one, this equals `target`.
    pub(super) published: String,
    /// `TCP` or `UDP`.
    pub(super) protocol: String,
    /// Whether other machines can reach the port.
    pub(super) is_open: bool,
}

impl ComposePort {
    /// Returns all ports of an entry, which may be a range such as `7000-7002:6379-6381`. An
    /// invalid entry has none.
    pub(super) fn parse_all(entry: &Value) -> Vec<Self> {
        if let Some(port) = Self::parse_single(entry) {
            return vec![port];
        }
        entry.as_str().and_then(Self::parse_range).unwrap_or_default()
    }

    /// Returns a name for the port in Kubernetes, such as `tcp-6379`.
    pub(super) fn name(&self) -> String {
        format!("{}-{}", self.protocol.to_lowercase(), self.target)
    }

    fn parse_range(text: &str) -> Option<Vec<Self>> {
        // `7000-7002:6379-6381` is split into `7000-7002:6379`, which parses as one port, and
        // `6381`.
        let (ports, protocol) = text.split_once('/').unwrap_or((text, ""));
        let (start, last_target) = ports.rsplit_once('-')?;
        let first = Self::parse_single(&format!("{start}/{protocol}").into())?;
        let first_published: u32 = first.published.split('-').next()?.parse().ok()?;
        let last_target: u16 = last_target.parse().ok()?;

        let mut range = Vec::new();
        for target in first.target..=last_target {
            let offset = u32::from(target - first.target);
            range.push(Self {
                target,
                published: first_published.saturating_add(offset).to_string(),
                protocol: first.protocol.clone(),
                is_open: first.is_open,
            });
        }
        Some(range)
    }

    /// Parses an entry with a single port: `6379:6379`, `127.0.0.1:6379:6379/tcp`, or the long form
    /// with named fields. Returns `None` for a range.
    pub(super) fn parse_single(entry: &Value) -> Option<Self> {
        let fields = if entry.is_object() {
            PortFields::from_long_form(entry)?
        } else {
            PortFields::from_short_form(&as_text(entry))?
        };
        let PortFields { host_ip, published, target, protocol } = fields;

        let is_loopback =
            host_ip.starts_with("127.") || matches!(host_ip.as_str(), "::1" | "localhost");
        let published = if published.is_empty() { target.to_string() } else { published };
        let protocol = if protocol.is_empty() { "TCP".to_owned() } else { protocol.to_uppercase() };
        Some(Self { target, published, protocol, is_open: !is_loopback })
    }
}

/// The parts of an entry as they are written. A part that is left out is empty.
struct PortFields {
    host_ip: String,
    published: String,
    target: u16,
    protocol: String,
}

impl PortFields {
    fn from_long_form(entry: &Value) -> Option<Self> {
        Some(Self {
            host_ip: as_text(&entry["host_ip"]),
            published: as_text(&entry["published"]),
            target: as_port_number(&entry["target"])?,
            protocol: as_text(&entry["protocol"]),
        })
    }

    /// Parses `[[HOST_IP:]PUBLISHED:]TARGET[/PROTOCOL]`.
    fn from_short_form(text: &str) -> Option<Self> {
        let (ports, protocol) = text.split_once('/').unwrap_or((text, ""));
        let mut parts = ports.rsplitn(3, ':');
        let target = parts.next()?.parse().ok()?;
        let published = parts.next().unwrap_or_default().to_owned();
        let host_ip = parts.next().unwrap_or_default().trim_matches(['[', ']']).to_owned();
        Some(Self { host_ip, published, target, protocol: protocol.to_owned() })
    }
}

/// Returns a string without its quotes, an empty text for null, and any other value as JSON.
fn as_text(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}

/// Returns the entries of a service's `ports`, followed by those of its `expose`.
pub(super) fn port_entries(service: &Value) -> impl Iterator<Item = &Value> {
    list(service, "/ports").iter().chain(list(service, "/expose"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[rstest::rstest]
    #[case(json!("6379:6379"), "6379", true)]
    #[case(json!(6379), "6379", true)]
    #[case(json!("0.0.0.0:7000:6379/tcp"), "7000", true)]
    #[case(json!("127.0.0.1:7000:6379"), "7000", false)]
    #[case(json!("[::1]:7000:6379"), "7000", false)]
    #[case(json!({"target": 6379, "published": "7000", "host_ip": "127.0.0.1"}), "7000", false)]
    #[case(json!({"target": 6379, "published": 7000, "protocol": "tcp", "mode": "ingress"}), "7000", true)]
    fn a_port_is_open_unless_it_is_bound_to_the_host_itself(
        #[case] entry: Value,
        #[case] published: &str,
        #[case] is_open: bool,
    ) {
        let expected = ComposePort {
            target: 6379,
            published: published.into(),
            protocol: "TCP".into(),
            is_open,
        };
        assert_eq!(ComposePort::parse_single(&entry), Some(expected));
    }

    #[rstest::rstest]
    #[case("7000-7002:6378-6380", "7001", true)]
    #[case("6378-6380", "6379", true)]
    #[case("127.0.0.1:7000-7002:6378-6380/tcp", "7001", false)]
    fn a_range_has_each_of_its_ports(
        #[case] entry: &str,
        #[case] published: &str,
        #[case] is_open: bool,
    ) {
        let ports = ComposePort::parse_all(&json!(entry));
        assert_eq!(ports.len(), 3);
        assert_eq!(
            ports[1],
            ComposePort {
                target: 6379,
                published: published.into(),
                protocol: "TCP".into(),
                is_open
            }
        );
    }
}
