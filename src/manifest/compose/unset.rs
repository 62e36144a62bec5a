//! Stand-ins for the variables that a checkout does not set. None of them decides what a Redis keeps.

/// The value of every unset password. They are all equal, so that replicas and clients can log in.
pub(crate) const STAND_IN_PASSWORD: &str = "stand-in-password";

/// Redis' own defaults for options on which no event depends.
const HARMLESS_OPTIONS: [(&str, &str); 9] = [
    ("port", "6379"),
    ("bind", "0.0.0.0"),
    ("loglevel", "notice"),
    ("databases", "16"),
    ("timeout", "0"),
    ("tcp-keepalive", "300"),
    ("maxclients", "10000"),
    ("maxmemory", "0"),
    ("maxmemory-policy", "noeviction"),
];

/// One place where a service uses an unset variable.
pub(super) struct Usage {
    pub(super) service: String,
    /// The field of the service, such as `command`.
    pub(super) field: String,
    /// The words of the field before the variable.
    pub(super) before: String,
}

impl Usage {
    /// The option of Redis whose value the variable is.
    pub(super) fn option(&self) -> Option<&str> {
        let last = self.before.trim_end_matches(['"', '\'']).split_whitespace().next_back();
        last?.strip_prefix("--").filter(|_| ["command", "entrypoint"].contains(&self.field.as_str()))
    }

    /// Whether the variable is a setting that no stand-in may choose, such as `appendonly`.
    pub(super) fn decides(&self) -> bool {
        self.option().is_some_and(|option| !is_password(option) && HARMLESS_OPTIONS.iter().all(|(name, _)| *name != option))
    }

    fn stand_in(&self, name: &str) -> Option<&'static str> {
        let (before, name) = (self.before.rsplit(' ').next().unwrap_or_default(), name.to_lowercase());
        match self.field.as_str() {
            _ if self.option().is_some() => {
                HARMLESS_OPTIONS.iter().find(|(option, _)| Some(*option) == self.option()).map(|(_, value)| *value)
            }
            "image" if before.ends_with(':') => Some("7"),
            "image" if name.contains("registry") => Some("docker.io"),
            "ports" | "expose" if name.contains("port") => Some("6379"),
            "ports" => Some("127.0.0.1"),
            "volumes" if before.is_empty() => Some("./stand-in"),
            "container_name" | "hostname" => Some("stand-in"),
            _ => name.ends_with("port").then_some("6379"),
        }
    }
}

pub(super) fn is_password(name: &str) -> bool {
    let name = name.to_lowercase();
    let is_one =
        ["pass", "secret", "token"].iter().any(|word| name.contains(word)) || ["auth", "pw", "pwd"].iter().any(|end| name.ends_with(end));
    is_one && !["allow", "file", "dir", "path"].iter().any(|word| name.contains(word))
}

/// The value for an unset variable. `example` is the one from a sample of the env file.
pub(super) fn stand_in(name: &str, usages: &[Usage], example: Option<&String>) -> String {
    if is_password(name) || usages.iter().filter_map(Usage::option).any(is_password) {
        return STAND_IN_PASSWORD.into();
    }
    let by_usage = || usages.iter().find_map(|usage| usage.stand_in(name)).unwrap_or_default().to_owned();
    example.filter(|value| !value.is_empty()).cloned().unwrap_or_else(by_usage)
}
