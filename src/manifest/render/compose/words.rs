//! Says in the words of Docker Compose what rules and targets say in those of Kubernetes.

const PHRASES: [(&str, &str); 17] = [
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

/// The text for a reader of Compose files. Names and paths that only contain such a word stay.
pub(crate) fn in_compose_words(text: &str) -> String {
    let text = PHRASES.iter().fold(text.to_owned(), |text, (from, to)| text.replace(from, to));
    let translated = |part: &str| {
        let word = part.trim_end_matches([' ', '\n', '.', ',', ';', ':', ')']);
        let word = word.strip_suffix("'s").unwrap_or(word);
        WORDS
            .iter()
            .find(|(from, _)| *from == word)
            .map_or_else(|| part.to_owned(), |(_, to)| part.replacen(word, to, 1))
    };
    text.split_inclusive([' ', '\n']).map(translated).collect()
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
