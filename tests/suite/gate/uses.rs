//! A Redis drops its volume: its use decides whether that is worse, and the printed lines accept
//! it.

use super::{change, gate, git, shop};
use redis_conformance_testing::Finished;
use rstest::rstest;
use std::{fs, path::Path};

const ARGUMENTS: [&str; 4] = ["--base", "main", "--event", "pod-deleted,upgrade"];

fn configure(shop: &Path, config: &str) {
    fs::write(shop.join("redis-conformance.yaml"), config).expect("written");
    git(shop, &["add", "redis-conformance.yaml"]);
    git(shop, &["commit", "--quiet", "--allow-empty", "--message", "Configure"]);
}

#[test]
fn a_stated_cache_may_drop_its_volume() {
    let shop = shop();
    configure(shop.path(), "uses: {queue: cache}\n");
    change(shop.path(), "volume");
    let Finished { code, output: report, .. } = gate(shop.path(), &ARGUMENTS);
    assert!(
        code == Some(0)
            && report.contains("because it is a stated cache")
            && !report.contains("accept:"),
        "{report}"
    );
}

#[rstest]
#[case("uses: {queue: store}\n", "from store to cache")]
#[ignore = "slow: runs gate twice"]
#[case("", "from unstated to cache")]
fn restating_the_use_excuses_nothing_but_the_printed_lines_do(
    #[case] base: &str,
    #[case] words: &str,
) {
    let (shop, restated) = (shop(), "uses: {queue: cache}\n");
    configure(shop.path(), base);
    change(shop.path(), "volume");
    configure(shop.path(), restated);
    let Finished { code, output: report, .. } = gate(shop.path(), &ARGUMENTS);
    assert!(code == Some(1) && report.contains(words), "{report}");

    let lines: Vec<&str> = report
        .lines()
        .skip_while(|line| *line != "accept:")
        .take_while(|line| !line.is_empty())
        .collect();
    configure(shop.path(), &format!("{restated}{}\n", lines.join("\n")));
    gate(shop.path(), &ARGUMENTS).is(0, &["what was accepted"]);
}

#[rstest]
#[case("CACHE_URL", 0)]
#[ignore = "slow: one more run of gate"]
#[case("REDIS_URL", 1)]
fn an_unstated_cache_may_drop_its_volume_if_the_clients_of_the_base_agree(
    #[case] variable: &str,
    #[case] exit: i32,
) {
    let shop = shop();
    for (variable, volumes) in [(variable, "['pages:/data']"), ("CACHE_URL", "[]")] {
        let web = format!(
            "{{image: example.org/web, environment: {{{variable}: 'redis://page-cache'}}}}"
        );
        let file = format!(
            "services:\n  web: {web}\n  page-cache: {{image: 'redis:7', volumes: {volumes}}}\nvolumes:\n  pages:\n"
        );
        fs::write(shop.path().join("compose.yaml"), file).expect("written");
        git(shop.path(), &["add", "compose.yaml"]);
        git(shop.path(), &["commit", "--quiet", "--message", "Cache pages"]);
    }
    let Finished { code, output: report, .. } =
        gate(shop.path(), &["--base", "HEAD^", "--event", "upgrade"]);
    assert!(code == Some(exit) && !report.contains("the config file says so"), "{report}");
}
