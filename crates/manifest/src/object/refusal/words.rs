//! Collects the refusals of one object, which are the reasons why the API server would reject it,
//! and words them as that server does. Also has the syntax rules for names, keys and labels.
//!
//! A test compares these rules with recorded answers of a real API server, and checks that each
//! rule is exercised. It finds the rules by searching the source for calls such as
//! `report.invalid(`, and `#[track_caller]` tells it which of them ran. So a caller must name its
//! [`RefusalCollector`] `report`, and keep the method's name on the same line.

use super::Refusal;
use crate::Object;
use serde_json::Value;

const MAX_LABEL_LENGTH: usize = 63;
const MAX_SUBDOMAIN_LENGTH: usize = 253;
const MAX_PORT_NAME_LENGTH: usize = 15;

/// The server's message for a name that fails [`is_subdomain`].
pub(super) const SUBDOMAIN_MESSAGE: &str = "\
    a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, '-' or \
    '.', and must start and end with an alphanumeric character (e.g. 'example.com', regex used \
    for validation is '[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*')";

/// The server's message for a name that fails [`is_dns_label`].
pub(super) const DNS_LABEL_MESSAGE: &str = "\
    a lowercase RFC 1123 label must consist of lower case alphanumeric characters or '-', and \
    must start and end with an alphanumeric character (e.g. 'my-name',  or '123-abc', regex used \
    for validation is '[a-z0-9]([-a-z0-9]*[a-z0-9])?')";

/// The server's message for a name that fails [`is_dns_1035_label`].
pub(super) const DNS_1035_LABEL_MESSAGE: &str = "\
    a DNS-1035 label must consist of lower case alphanumeric characters or '-', start with an \
    alphabetic character, and end with an alphanumeric character (e.g. 'my-name',  or 'abc-123', \
    regex used for validation is '[a-z]([-a-z0-9]*[a-z0-9])?')";

/// An object that is being validated, with the refusals so far. In all methods, the parameter `at`
/// is the JSON pointer to a field of that object, such as `/spec/replicas`.
pub(super) struct RefusalCollector<'o> {
    pub(super) object: &'o Object,
    pub(super) refusals: Vec<Refusal>,
}

impl<'o> RefusalCollector<'o> {
    pub(super) fn new(object: &'o Object) -> Self {
        Self { object, refusals: Vec::new() }
    }

    pub(super) fn at(&self, at: &str) -> Option<&'o Value> {
        self.object.at(at)
    }

    pub(super) fn text(&self, at: &str) -> Option<&'o str> {
        self.object.str_at(at)
    }

    pub(super) fn integer(&self, at: &str) -> Option<i64> {
        self.at(at).and_then(Value::as_i64)
    }

    /// Whether the field exists and is not null.
    pub(super) fn is_set(&self, at: &str) -> bool {
        self.at(at).is_some_and(|value| !value.is_null())
    }

    /// Returns the keys of a map whose values are not null.
    pub(super) fn non_null_keys(&self, at: &str) -> Vec<&'o str> {
        let Some(fields) = self.at(at).and_then(Value::as_object) else { return Vec::new() };
        fields.iter().filter(|(_, value)| !value.is_null()).map(|(key, _)| key.as_str()).collect()
    }

    /// Whether a list is missing or empty.
    pub(super) fn has_no_items(&self, at: &str) -> bool {
        self.at(at).and_then(Value::as_array).is_none_or(Vec::is_empty)
    }

    /// Refuses a field. The server's message ends with `PATH: MESSAGE`.
    #[track_caller]
    pub(super) fn refuse(&mut self, at: &str, message: impl AsRef<str>) {
        self.refusals.push(Refusal::of(self.object, at, message.as_ref()));
    }

    /// Refuses a field that the server's message calls `field` instead of its path.
    #[track_caller]
    pub(super) fn refuse_as(&mut self, at: &str, field: &str, message: impl AsRef<str>) {
        self.refusals.push(Refusal::with_field_name(self.object, at, field, message.as_ref()));
    }

    /// Refuses a field as `Required value`. `detail` may be empty.
    #[track_caller]
    pub(super) fn required(&mut self, at: &str, detail: &str) {
        let colon = if detail.is_empty() { "" } else { ": " };
        self.refuse(at, format!("Required value{colon}{detail}"));
    }

    /// Returns a string that is required. If it is missing or empty, refuses the field and returns
    /// `None`.
    #[track_caller]
    pub(super) fn needed(&mut self, at: &str, detail: &str) -> Option<&'o str> {
        let text = self.text(at).filter(|text| !text.is_empty());
        if text.is_none() {
            self.required(at, detail);
        }
        text
    }

    /// Refuses a field as `Forbidden`.
    #[track_caller]
    pub(super) fn forbidden(&mut self, at: &str, detail: &str) {
        self.refuse(at, format!("Forbidden: {detail}"));
    }

    /// Refuses a field as `Invalid value`, and quotes its value.
    #[track_caller]
    pub(super) fn invalid(&mut self, at: &str, detail: impl AsRef<str>) {
        let value = self.at(at).cloned().unwrap_or_default();
        self.refuse(at, format!("Invalid value: {value}: {}", detail.as_ref()));
    }

    /// Refuses a field as `Duplicate value`, and quotes its value.
    #[track_caller]
    pub(super) fn duplicate(&mut self, at: &str) {
        let value = self.at(at).cloned().unwrap_or_default();
        self.refuse(at, format!("Duplicate value: {value}"));
    }

    /// Checks that a string, if the field has one, is among the supported values.
    #[track_caller]
    pub(super) fn one_of(&mut self, at: &str, supported: &[&str]) {
        let Some(value) = self.text(at) else { return };
        // The API server replaces an empty string, such as `dnsPolicy: ""`, with the default. In a
        // NetworkPolicy it does not: there, an empty `protocol` is refused.
        let gets_default = value.is_empty() && self.object.kind() != "NetworkPolicy";
        if gets_default || supported.contains(&value) {
            return;
        }

        let quoted: Vec<String> = supported.iter().map(|name| format!("\"{name}\"")).collect();
        let supported = quoted.join(", ");
        self.refuse(at, format!("Unsupported value: \"{value}\": supported values: {supported}"));
    }

    /// Checks that an integer, if the field has one, is not negative.
    #[track_caller]
    pub(super) fn not_negative(&mut self, at: &str) {
        if self.integer(at).is_some_and(|number| number < 0) {
            self.invalid(at, "must be greater than or equal to 0");
        }
    }

    /// Checks a field that holds a port's number or its name. As in the API server, `"6379"` in
    /// quotes counts as a name, and is refused because it has no letter.
    #[track_caller]
    pub(super) fn port(&mut self, at: &str) {
        if self.integer(at).is_some_and(|number| !(1..=65535).contains(&number)) {
            self.invalid(at, "must be between 1 and 65535, inclusive");
        }
        if let Some(name) = self.text(at) {
            self.port_name(at, name);
        }
    }

    /// Checks a port's name, and adds one refusal for each rule that it breaks.
    #[track_caller]
    pub(super) fn port_name(&mut self, at: &str, name: &str) {
        if name.len() > MAX_PORT_NAME_LENGTH {
            self.invalid(at, "must be no more than 15 characters");
        }
        if name.is_empty() || !name.bytes().all(is_dns_character) {
            let detail = "must contain only alpha-numeric characters (a-z, 0-9), and hyphens (-)";
            self.invalid(at, detail);
        }
        if !name.contains(|letter: char| letter.is_ascii_lowercase()) {
            self.invalid(at, "must contain at least one letter (a-z)");
        }
        if name.contains("--") {
            self.invalid(at, "must not contain consecutive hyphens");
        }
        if name.starts_with('-') || name.ends_with('-') {
            self.invalid(at, "must not begin or end with a hyphen");
        }
    }

    /// Checks a name that is required. If it fails `is_valid`, refuses it with `message`.
    #[track_caller]
    pub(super) fn name(&mut self, at: &str, is_valid: fn(&str) -> bool, message: &str) {
        if self.needed(at, "").is_some_and(|name| !is_valid(name)) {
            self.invalid(at, message);
        }
    }
}

/// Whether the name is an RFC 1123 label: at most 63 of `a-z0-9-`, with no hyphen at either end.
pub(super) fn is_dns_label(name: &str) -> bool {
    name.len() <= MAX_LABEL_LENGTH && has_label_syntax(name)
}

/// Whether the name is an RFC 1035 label, which must also begin with a letter.
pub(super) fn is_dns_1035_label(name: &str) -> bool {
    is_dns_label(name) && name.starts_with(|letter: char| letter.is_ascii_lowercase())
}

/// Whether the name is an RFC 1123 subdomain: labels joined by dots, at most 253 characters long.
pub(super) fn is_subdomain(name: &str) -> bool {
    name.len() <= MAX_SUBDOMAIN_LENGTH && name.split('.').all(has_label_syntax)
}

/// Checks an RFC 1123 label for everything but its maximum length.
fn has_label_syntax(label: &str) -> bool {
    let has_outer_hyphen = label.starts_with('-') || label.ends_with('-');
    !label.is_empty() && label.bytes().all(is_dns_character) && !has_outer_hyphen
}

fn is_dns_character(byte: u8) -> bool {
    byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-'
}

/// Whether the key is allowed in a ConfigMap or Secret.
pub(super) fn is_data_key(key: &str) -> bool {
    let has_valid_length = (1..=MAX_SUBDOMAIN_LENGTH).contains(&key.len());
    let is_reserved = key == "." || key.starts_with("..");
    has_valid_length && !is_reserved && key.bytes().all(is_key_character)
}

/// Whether the text is allowed as the value of a Kubernetes label. The name part of a label's key
/// has the same syntax.
pub(super) fn is_label_value(value: &str) -> bool {
    let punctuation = ['-', '_', '.'];
    let has_outer_punctuation = value.starts_with(punctuation) || value.ends_with(punctuation);
    value.len() <= MAX_LABEL_LENGTH && value.bytes().all(is_key_character) && !has_outer_punctuation
}

fn is_key_character(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"-_.".contains(&byte)
}
