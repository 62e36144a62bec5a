//! Caches that an earlier version wrote are still read. `cache/` has them as they were written.

use redis_conformance::verdict::{Verdict, survival::Fate};

/// The name of a reference's file depends on the architecture.
#[cfg(target_arch = "x86_64")]
#[test]
fn a_cached_image_is_still_listed_unpacked_and_removed() {
    use crate::shop;
    use redis_conformance::image::{Pull, Registries, Store};

    const IMAGE: &str = "registry.example/shop/greeter:1";
    let folder = shop::folder();
    let run = |line: &str| {
        let output = shop::run(folder.path(), &format!("XDG_CACHE_HOME=$PWD/cache {line}"));
        assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8_lossy(&output.stdout).into_owned()
    };
    run(&format!("cp -R '{}' .", shop::files().with_file_name("cache").display()));
    assert!(run("redis-conformance images ls").contains(IMAGE));
    let store =
        Store::open(&folder.path().join("cache/redis-conformance/images")).expect("the cache");
    let image =
        store.image(IMAGE, Pull::Never, &Registries::default(), &|_| {}).expect("the image");
    assert_eq!(std::fs::read_to_string(image.tree.join("greeting")).expect("its file"), "hello\n");
    drop(image);
    run(&format!("redis-conformance images rm {IMAGE}"));
    assert!(!run("redis-conformance images ls").contains(IMAGE));
}

#[test]
fn a_cached_verdict_is_still_read() {
    let verdict: Verdict =
        serde_json::from_str(include_str!("cache/verdict.json")).expect("a verdict");
    let survival = verdict.scenarios[0].survival.as_ref().expect("its survival");
    assert_eq!((survival.fate, survival.lost, survival.causes.len()), (Fate::Loses, 300, 1));
    assert_eq!(verdict.findings()[0].finding.text, survival.causes[0].text);
}
