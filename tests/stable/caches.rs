//! Caches that an earlier version wrote are still read. `cache/` has them as they were written.

/// The name of a reference's file depends on the architecture.
#[cfg(target_arch = "x86_64")]
#[test]
fn a_cached_image_is_still_listed_unpacked_and_removed() {
    use crate::shop;
    use redis_conformance_registry::{Pull, Registries, Store};

    const IMAGE: &str = "registry.example/shop/greeter:1";
    let folder = shop::folder();
    let run = |line: &str| {
        let output = shop::run(folder.path(), &format!("XDG_CACHE_HOME=$PWD/cache {line}"));
        assert_eq!(output.code, Some(0), "{line}: {}", output.stderr);
        output.stdout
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
