//! Translates the Kubernetes terms in a message into those of Docker Compose.
//!
//! Compose files are checked and run as Kubernetes objects, so the messages about them are first
//! written in the terms of Kubernetes.

/// Pairs of a Kubernetes text and its Compose text. They are replaced wherever they occur, in this
/// order.
const SUBSTRINGS: [(&str, &str); 17] = [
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
    ("persistent volume", "named volume"),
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
pub(crate) fn in_compose_words(text: &str) -> String {
    let mut text = text.to_owned();
    for (kubernetes, compose) in SUBSTRINGS {
        text = text.replace(kubernetes, compose);
    }
    text.split_inclusive([' ', '\n']).map(translate_word).collect()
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
