//! A port of a service, in each of its forms.

use crate::manifest::object::workload::number;
use serde_json::Value;

/// A port that a service publishes on its host.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Port {
    /// In the container.
    pub(super) target: u16,
    /// On the host, as it is written; the target where the host chooses.
    pub(super) published: String,
    /// `TCP` or `UDP`.
    pub(super) protocol: String,
    /// Other machines reach it.
    pub(super) is_open: bool,
}

impl Port {
    /// The ports of an entry, which may be a range such as `7000-7002:6379-6381`.
    pub(super) fn all(entry: &Value) -> Vec<Self> {
        Self::of(entry)
            .map(|port| vec![port])
            .or_else(|| Self::range(entry.as_str()?))
            .unwrap_or_default()
    }

    /// `tcp-6379`.
    pub(super) fn name(&self) -> String {
        format!("{}-{}", self.protocol.to_lowercase(), self.target)
    }

    fn range(text: &str) -> Option<Vec<Self>> {
        let (ports, protocol) = text.split_once('/').unwrap_or((text, ""));
        let (start, last) = ports.rsplit_once('-')?;
        let first = Self::of(&format!("{start}/{protocol}").into())?;
        let published: u32 = first.published.split('-').next()?.parse().ok()?;
        let port = |target: u16| {
            let published = published.saturating_add((target - first.target).into()).to_string();
            Self { target, published, protocol: first.protocol.clone(), is_open: first.is_open }
        };
        Some((first.target..=last.parse().ok()?).map(port).collect())
    }

    /// `6379:6379`, `127.0.0.1:6379:6379/tcp`, or the fields by their names; `None` for a range.
    pub(super) fn of(entry: &Value) -> Option<Self> {
        let (address, published, target, protocol) = if entry.is_object() {
            let field = |name: &str| {
                entry[name].as_str().map_or_else(|| entry[name].to_string(), ToOwned::to_owned)
            };
            let given =
                |name: &str| if entry[name].is_null() { String::new() } else { field(name) };
            (given("host_ip"), given("published"), number(&entry["target"])?, given("protocol"))
        } else {
            let text = entry.as_str().map_or_else(|| entry.to_string(), ToOwned::to_owned);
            let (ports, protocol) = text.split_once('/').unwrap_or((&text, ""));
            let mut parts = ports.rsplitn(3, ':');
            let target = parts.next()?.parse().ok()?;
            let published = parts.next().unwrap_or_default().to_owned();
            (
                parts.next().unwrap_or_default().trim_matches(['[', ']']).to_owned(),
                published,
                target,
                protocol.to_owned(),
            )
        };
        let is_open =
            !address.starts_with("127.") && !matches!(address.as_str(), "::1" | "localhost");
        let published = if published.is_empty() { target.to_string() } else { published };
        let protocol = if protocol.is_empty() { "TCP".to_owned() } else { protocol.to_uppercase() };
        Some(Self { target, published, protocol, is_open })
    }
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
        let expected =
            Port { target: 6379, published: published.into(), protocol: "TCP".into(), is_open };
        assert_eq!(Port::of(&entry), Some(expected));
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
        let ports = Port::all(&json!(entry));
        assert_eq!(ports.len(), 3);
        assert_eq!(
            ports[1],
            Port { target: 6379, published: published.into(), protocol: "TCP".into(), is_open }
        );
    }
}
