//! Promises keep their verdicts. One that loses its verdict no longer guards anything.

use crate::shop;
use std::fs;

fn rule(number: usize, requests: &str, check: &str) -> String {
    let mut lines = vec![format!("@P-{number}\nRule: promise {number}\nScenario: it is tried")];
    lines.push(
        if requests.is_empty() { "Given the manifests" } else { "Given Redis runs" }.to_owned(),
    );
    for request in requests.split_terminator("; ") {
        let is_command = request.starts_with(char::is_uppercase);
        lines.push(if is_command {
            format!("When \"{request}\" is sent to Redis")
        } else {
            format!("When {request}")
        });
    }
    lines.push(format!("Then {check}\n"));
    lines.join("\n")
}

#[test]
fn every_promise_has_its_verdict() {
    let lines = include_str!("promises.tsv").lines().filter(|line| !line.starts_with('#'));
    let rows: Vec<[&str; 4]> = lines
        .map(|line| line.split('\t').collect::<Vec<_>>().try_into().expect("four columns"))
        .collect();
    let rules: String = rows
        .iter()
        .zip(1..)
        .map(|([.., requests, check], number)| rule(number, requests, check))
        .collect();

    let folder = tempfile::tempdir().expect("a folder");
    let write =
        |name: &str, text: &str| fs::write(folder.path().join(name), text).expect("written");
    write("shop.feature", &format!("Feature: Shop\n{rules}"));
    write("shop.yaml", include_str!("promises.yaml"));
    write(
        "redis-conformance.yaml",
        "systems: {shop: {features: shop.feature, manifests: shop.yaml}}",
    );
    let report = shop::run(folder.path(), "redis-conformance verify shop --format json").json();

    let guarantees = report["guarantees"].as_array().expect("a list");
    for ([verdict, words, requests, check], number) in rows.into_iter().zip(1..) {
        let id = format!("P-{number}");
        let guarantee =
            guarantees.iter().find(|guarantee| guarantee["id"] == id).expect("a guarantee");
        let standing = guarantee["standing"]
            .as_str()
            .filter(|standing| ["holds", "violated"].contains(standing));
        assert_eq!(standing.unwrap_or("none"), verdict, "{requests}; {check}: {guarantee}");
        assert!(guarantee.to_string().contains(words), "{requests}; {check}: {guarantee}");
    }
}
