//! Translates the Kubernetes terms in a message into those of Docker Compose.
//!
//! Compose files are checked and run as Kubernetes objects, so the messages about them are first
//! written in the terms of Kubernetes.

/// Pairs of a Kubernetes text and its Compose text. They are replaced in this order, but not where
/// they begin or end inside a longer word or name.
const PHRASES: [(&str, &str); 19] = [
    ("Deployment default/", "service "),
    ("Service default/", "service "),
    ("PersistentVolumeClaim default/", "volume "),
    ("claim default/", "volume "),
    ("pod-deleted", "container-removed"),
    ("pod deleted", "container removed"),
    ("node-rebooted", "host-rebooted"),
    ("node rebooted", "host rebooted"),
    ("its node", "its host"),
    ("readiness probe", "healthcheck"),
    ("readiness probes", "healthchecks"),
    ("persistent volume", "named volume"),
    ("persistent volumes", "named volumes"),
    ("on a temporary volume", "on no named volume"),
    ("through Service ", "through service "),
    ("behind Service ", "behind service "),
    ("the manifests", "the Compose files"),
    ("these manifests", "these Compose files"),
    ("an emptyDir", "an anonymous volume"),
];

/// Pairs of a Kubernetes word and its Compose word. They are replaced only as whole words.
const WORDS: [(&str, &str); 8] = [
    ("pod", "container"),
    ("pods", "containers"),
    ("Pod", "Container"),
    ("claim", "volume"),
    ("claims", "volumes"),
    ("PersistentVolumeClaim", "named volume"),
    ("Deployment", "service"),
    ("StatefulSet", "service"),
];

/// Rewrites a message for a reader of Compose files. Names and paths that only contain a Kubernetes
/// term stay as they are.
pub(super) fn in_compose_words(text: &str) -> String {
    let mut text = text.to_owned();
    for (kubernetes, compose) in PHRASES {
        text = replace_phrase(&text, kubernetes, compose);
    }
    text.split_inclusive([' ', '\n']).map(translate_word).collect()
}

/// Replaces each occurrence of `phrase` that is not part of a longer word or name.
fn replace_phrase(text: &str, phrase: &str, replacement: &str) -> String {
    // A phrase such as `Service default/` is always followed by a name.
    let is_prefix = phrase.ends_with([' ', '/']);

    let mut output = String::with_capacity(text.len());
    let mut copied_until = 0;
    for (start, _) in text.match_indices(phrase) {
        let end = start + phrase.len();
        let begins_in_name = continues_name(text[..start].chars().rev());
        let ends_in_name = !is_prefix && continues_name(text[end..].chars());
        if !begins_in_name && !ends_in_name {
            output.extend([&text[copied_until..start], replacement]);
            copied_until = end;
        }
    }
    output.push_str(&text[copied_until..]);
    output
}

/// Whether the characters beside a phrase, nearest first, make it part of a longer word or name.
fn continues_name(mut neighbours: impl Iterator<Item = char>) -> bool {
    match neighbours.next() {
        Some('.' | '-' | '_' | '/') => neighbours.next().is_some_and(char::is_alphanumeric),
        Some(letter) => letter.is_alphanumeric(),
        None => false,
    }
}

/// Translates one word, and keeps the `'s`, punctuation and whitespace that follow it in `token`.
fn translate_word(token: &str) -> String {
    let word = token.trim_end_matches([' ', '\n', '.', ',', ';', ':', ')']);
    let word = word.strip_suffix("'s").unwrap_or(word);
    match WORDS.iter().find(|(kubernetes, _)| *kubernetes == word) {
        Some((_, compose)) => token.replacen(word, compose, 1),
        None => token.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use rstest::rstest;

    #[rstest]
    #[case("c lost its nodes.conf.")]
    #[case("Raise its cluster-node-timeout, and read its `CLUSTER NODES`.")]
    #[case("The cluster has lost its nodes.")]
    #[case("It limits node memory in its node.conf and its node_modules.")]
    #[case("See events/pod-deleted.feature and GEN-3-node-rebooted-a.")]
    fn a_phrase_inside_a_name_stays(#[case] text: &str) {
        assert_eq!(super::in_compose_words(text), text);
    }

    #[rstest]
    #[case("its node, its node's disk, its node.", "its host, its host's disk, its host.")]
    #[case("`--event pod-deleted,node-rebooted`", "`--event container-removed,host-rebooted`")]
    #[case("readiness probes and persistent volumes", "healthchecks and named volumes")]
    #[case("(through Service a)", "(through service a)")]
    fn a_whole_phrase_is_translated(#[case] text: &str, #[case] expected: &str) {
        assert_eq!(super::in_compose_words(text), expected);
    }

    #[test]
    fn names_and_paths_stay() {
        let text = super::in_compose_words(
            "Deployment default/pod-a: the pod's claim is in pod/claim.yaml, with its pod.",
        );
        assert_eq!(
            text,
            "service pod-a: the container's volume is in pod/claim.yaml, with its container."
        );
    }
}
