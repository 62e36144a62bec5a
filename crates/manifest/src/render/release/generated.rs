//! Keeps the certificates, keys and password hashes that a chart generates, as long as Helm's input
//! is the same.
//!
//! They must fit each other, so `random` cannot replace them one by one. Instead, equal input gets
//! the whole output of its first rendering in this process. Any edit of a template or of a value
//! gives new ones, because it may break a chain of certificates.

use super::values;
use crate::Place;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use std::{
    collections::BTreeMap,
    sync::{Mutex, PoisonError},
};

/// Parts of the names of the template functions that generate a certificate, a key or a hash.
pub(super) const GENERATOR_WORDS: [&str; 6] =
    ["genCA", "genSelfSignedCert", "genSignedCert", "genPrivateKey", "htpasswd", "bcrypt"];

/// Helm's outputs, by the digest of their input.
static OUTPUTS: Mutex<BTreeMap<String, String>> = Mutex::new(BTreeMap::new());

/// Returns the first output that Helm has given for this input.
pub(super) fn first_output(input: &Value, output: &str) -> String {
    let digest = hex::encode(Sha256::digest(input.to_string()));
    let mut outputs = OUTPUTS.lock().unwrap_or_else(PoisonError::into_inner);
    outputs.entry(digest).or_insert_with(|| output.to_owned()).clone()
}

/// Returns a value that is equal for YAML texts which differ only in comment lines and blank lines.
pub(super) fn without_comments(text: &str) -> Value {
    let Ok(documents) = values::documents(text, &Place::default()) else { return text.into() };

    // The documents have the lines of a block scalar that only look like comments. The other lines
    // have the spellings that Helm may read otherwise than we do.
    let parsed = Vec::from_iter(documents.into_iter().map(|document| document.json));
    let lines = Vec::from_iter(text.lines().filter(|line| !looks_like_comment(line)));
    json!([parsed, lines])
}

fn looks_like_comment(line: &str) -> bool {
    let line = line.trim_start();
    line.is_empty() || line.starts_with('#')
}

#[cfg(test)]
mod tests {
    use crate::ManifestSet;
    use rstest::rstest;
    use serde_json::Value;
    use std::{fs, path::Path};

    const VALUES: &str = "days: 1\nscript: |\n  true\n";
    const TEMPLATE: &str = "apiVersion: v1
kind: Secret
metadata: {name: tls}
data:
  ca: {{ (genCA `ca` 1).Cert | b64enc }}
---
apiVersion: v1
kind: Pod
metadata: {name: jobs}
spec:
  containers: [{name: redis, image: 'redis:7', envFrom: [{secretRef: {name: tls}}]}]
";

    async fn certificate(chart: &Path) -> Value {
        let set = ManifestSet::load(chart).await.expect("a set");
        let secret = set.objects.iter().find(|object| object.kind() == "Secret");
        secret.expect("a Secret").json["data"]["ca"].clone()
    }

    #[rstest]
    #[case::a_comment("values.yaml", format!("# Days.\n\n{VALUES}"), true)]
    #[case::a_readme("README.md", "Jobs.\n".to_owned(), true)]
    #[case::a_value("values.yaml", VALUES.replace('1', "2"), false)]
    #[case::a_line_of_a_value("values.yaml", format!("{VALUES}  # false\n"), false)]
    #[case::a_template("templates/all.yaml", TEMPLATE.replace("` 1", "` 2"), false)]
    #[case::ignored_files(".helmignore", "README.md\n".to_owned(), false)]
    #[tokio::test]
    async fn a_certificate_stays_only_while_helm_has_the_same_input(
        #[case] file: &str,
        #[case] text: String,
        #[case] stays: bool,
    ) {
        let folder = tempfile::tempdir().expect("a folder");
        let chart = folder.path().join("jobs");
        fs::create_dir_all(chart.join("templates")).expect("made");
        let write = |name: &str, text: &str| fs::write(chart.join(name), text).expect("written");
        write("Chart.yaml", "{apiVersion: v2, name: jobs, version: 1.0.0}\n");
        write("values.yaml", VALUES);
        write("templates/all.yaml", TEMPLATE);

        let before = certificate(&chart).await;
        write(file, &text);
        assert_eq!(certificate(&chart).await == before, stays);
    }
}
