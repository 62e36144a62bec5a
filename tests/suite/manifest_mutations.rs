//! Random changes to good manifests: whatever the bytes, there is a set or an error, and never a
//! panic.

use proptest::{
    collection::vec,
    prelude::*,
    sample::{Index, select},
    test_runner::RngSeed,
};
use redis_conformance_manifest::{ManifestSet, Roles};
use std::{cell::Cell, path::Path};

const SEEDS: &[&str] = &[
    "apiVersion: apps/v1\nkind: StatefulSet\nmetadata:\n  name: redis\n  labels: &l {app: redis}\nspec:\n  replicas: 3\n  selector: {matchLabels: *l}\n  template:\n    metadata: {labels: {<<: *l, extra: \"yes\"}}\n    spec:\n      initContainers:\n      - name: conf\n        image: redis:7\n        command: [sh, -c]\n        args:\n        - |\n          cat > /etc/redis.conf <<EOF\n          requirepass ${PASSWORD:-x}\n          EOF\n          echo \"sentinel monitor m $(hostname) 6379 2\" >> /etc/s.conf\n          sed -i \"s/a/b/\" /etc/redis.conf; A=(\"--x\" 1); exec redis-server \"${A[@]}\"\n        volumeMounts: [{name: etc, mountPath: /etc}]\n      containers:\n      - name: redis\n        image: redis:7-alpine\n        args: [\"/etc/redis.conf\", --save, '', --maxmemory, 256mb, --requirepass, $(PASSWORD)]\n        env: [{name: PASSWORD, valueFrom: {secretKeyRef: {name: s, key: p}}}]\n        ports: [{containerPort: 6379, name: redis}]\n        resources: {limits: {memory: 1.5Gi, cpu: 250m}}\n        livenessProbe: {exec: {command: [redis-cli, ping]}}\n        volumeMounts: [{name: etc, mountPath: /etc, subPath: x}, {name: conf, mountPath: /c}]\n      volumes: [{name: etc, emptyDir: {}}, {name: conf, configMap: {name: conf, defaultMode: 0400}}]\n",
    "---\napiVersion: v1\nkind: List\nitems:\n- apiVersion: v1\n  kind: Secret\n  metadata: {name: s}\n  data: {p: c2VjcmV0}\n- apiVersion: v1\n  kind: ConfigMap\n  metadata: {name: conf}\n  data:\n    redis.conf: >-\n      dir /data\n\n      include /c/redis.conf\n    k: !!str 12\n---\n# nothing\n--- !!map\napiVersion: v1\nkind: Service\nmetadata: {name: redis}\nspec: {selector: {app: redis}, ports: [{port: 6379, targetPort: redis}]}\n...\n",
    "{\"apiVersion\": \"networking.k8s.io/v1\", \"kind\": \"NetworkPolicy\", \"metadata\": {\"name\": \"p\\u00e9\"},\n\t\"spec\": {\"podSelector\": {}, \"ingress\": [{\"from\": [{\"podSelector\": {\"matchLabels\": {\"a\": \"b\"}}}], \"ports\": [{\"port\": 6379}]}]}}",
];

fn mutated() -> impl Strategy<Value = String> {
    const PIECES: &[&str] = &[
        "{",
        "}",
        "[",
        "]",
        ": ",
        "- ",
        "\n",
        "\t",
        "&a ",
        "*a",
        "<<: ",
        "|",
        ">-",
        "\"",
        "'",
        "!!int ",
        "---\n",
        "#",
        "$(",
        "${",
        "\u{0}",
        "\u{feff}",
        "é",
        "\\",
        "?",
        "%",
        "null",
        "yes",
        "99999999999999999999",
        "-1",
        "\r\n",
        "  ",
        "((",
        "<<EOF",
    ];
    let change = (0..5u8, any::<Index>(), 0..40usize, any::<Index>(), select(PIECES));
    (select(SEEDS), vec(change, 1..7)).prop_map(|(seed, changes)| {
        let mut bytes = seed.as_bytes().to_vec();
        for (kind, at, length, target, piece) in changes {
            let (at, target) = (at.index(bytes.len() + 1), target.index(bytes.len() + 1));
            let to = (at + length).min(bytes.len());
            match kind {
                0 => drop(bytes.drain(at..to)),
                1 => {
                    let copy = bytes[at..to].to_vec();
                    bytes.splice(target..target, copy);
                }
                2 => bytes.truncate(to),
                _ => drop(bytes.splice(at..at, piece.bytes())),
            }
        }
        String::from_utf8_lossy(&bytes).into_owned()
    })
}

#[test]
fn no_change_to_a_manifest_brings_a_panic() {
    let (read, refused) = (Cell::new(0), Cell::new(0));
    let config = ProptestConfig {
        cases: 3000,
        rng_seed: RngSeed::Fixed(36),
        failure_persistence: None,
        ..ProptestConfig::default()
    };
    proptest!(config, |(text in mutated())| {
        match ManifestSet::parse(&text, Path::new("a.yaml")) {
            Err(error) => {
                refused.update(|count| count + 1);
                prop_assert!(!error.to_string().is_empty());
            }
            Ok(set) => {
                read.update(|count| count + 1);
                let _ = Roles::of(&set);
                for object in &set.objects {
                    let _ = object.refusals();
                }
                let again = ManifestSet::parse(&set.to_yaml().unwrap(), "again.yaml")?;
                prop_assert_eq!(again.hashes(), set.hashes());
            }
        }
    });
    assert!(
        read.get() > 0 && refused.get() > 0,
        "{read:?} read, {refused:?} refused: the changes are too weak or too strong"
    );
}
