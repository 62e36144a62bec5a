//! Finds the URLs of webhooks, so that the redactor hides them. Such a URL is a credential: anyone
//! who has it can post to the webhook.

use super::value::looks_random;

/// Words that identify a webhook, in its address or in the name before the address.
const WEBHOOK_MARKERS: [&str; 7] =
    ["hook", "slack", "discord", "api.telegram.", "chat.googleapis.", "hc-ping.", "logic.azure."];
/// How far before an address its name may begin.
const LONGEST_NAME: usize = 64;
/// Longer addresses are cut, so that the time to scan a text stays linear.
const LONGEST_ADDRESS: usize = 2048;

/// Returns the addresses of webhooks in `text`, without their scheme, and the tokens in them.
/// `field_name` is the name of the field that has the text.
pub(super) fn secrets<'t>(field_name: &str, text: &'t str) -> Vec<&'t str> {
    let mut secret_parts = Vec::new();
    for (start, separator) in text.match_indices("://") {
        let before = &text[text.ceil_char_boundary(start.saturating_sub(LONGEST_NAME))..start];
        let rest = &text[start + separator.len()..];
        let address = rest[..rest.floor_char_boundary(LONGEST_ADDRESS)]
            .split(ends_address)
            .next()
            .unwrap_or_default();
        let is_webhook = [field_name, before, address].into_iter().any(has_webhook_marker);
        if !is_webhook || !before.trim_end_matches('s').ends_with("http") {
            continue;
        }

        let tokens = tokens(address);
        // Such a host has nothing but webhooks, some with short tokens.
        let is_webhook_host =
            address.starts_with("hooks.") && address.trim_end_matches('/').contains('/');
        if is_webhook_host || !tokens.is_empty() {
            secret_parts.push(address);
            secret_parts.extend(tokens);
        }
    }
    secret_parts
}

/// The generated parts of the path and query of an address without its scheme.
pub(super) fn tokens(address: &str) -> Vec<&str> {
    let Some((_, path)) = address.split_once(['/', '?']) else { return Vec::new() };
    path.split(['/', '?', '&', '=', '#', '@', ':', '.']).filter(|part| is_token(part)).collect()
}

fn is_token(part: &str) -> bool {
    let is_variable = part.contains(['$', '{', '}']);
    let is_lower_case_text =
        !part.contains(|letter: char| letter.is_ascii_digit() || letter.is_ascii_uppercase());
    let is_long = if is_lower_case_text {
        part.split(['-', '_']).any(|word| word.len() >= 20)
    } else {
        part.len() >= 16
    };
    !is_variable && (is_long || looks_random(part))
}

fn has_webhook_marker(text: &str) -> bool {
    let text = text.to_ascii_lowercase();
    WEBHOOK_MARKERS.iter().any(|mark| text.contains(mark))
}

fn ends_address(letter: char) -> bool {
    letter.is_whitespace() || "\"'`<>\\,;)]".contains(letter)
}

#[cfg(test)]
mod tests {
    use crate::redact::Redactor;
    use proptest::prelude::*;
    use serde_json::json;

    fn shown(kind: &str, name: &str, text: &str) -> String {
        Redactor::from_objects([&json!({ "kind": kind, "stringData": { name: text } })]).text(text)
    }

    #[rstest::rstest]
    #[case("ConfigMap", "ALERTS", "https://hooks.example/catch/12/abc", "https://[redacted]")]
    #[case(
        "ConfigMap",
        "WEBHOOK_URL",
        "https://chat.example/in?id=madeUp77x",
        "https://[redacted]"
    )]
    #[case(
        "ConfigMap",
        "run.sh",
        "curl 'https://a.example/api/webhooks/1/madeUp77x' -d up",
        "curl 'https://[redacted]' -d up"
    )]
    #[case("Secret", "url", "https://a.example/madeUp77x", "https://a.example/[redacted]")]
    #[case(
        "ConfigMap",
        "WEBHOOK_URL",
        "http://shop:8080/v1/webhooks/orders",
        "http://shop:8080/v1/webhooks/orders"
    )]
    #[case("ConfigMap", "WEBHOOK_QUEUE", "redis://hooks.shop:6379/0", "redis://hooks.shop:6379/0")]
    fn only_an_address_that_is_a_credential_is_hidden(
        #[case] kind: &str,
        #[case] name: &str,
        #[case] text: &str,
        #[case] expected: &str,
    ) {
        assert_eq!(shown(kind, name, text), expected);
    }

    proptest! {
        #![proptest_config(redis_conformance_testing::seeded(128))]

        #[test]
        fn a_token_is_found_in_any_text(before in ".{0,80}", token in "[0-9][-_a-zA-Z0-9]{15,40}", after in "([ \"'/?].{0,9})?") {
            let text = format!("{before}https://chat.example/hooks/{token}{after}");
            prop_assert!(super::secrets("", &text).contains(&token.as_str()));
        }
    }
}
