//! Lists the directories and files that every stand-in has, whatever its programs are.

use std::path::{Component, Path, PathBuf};

/// The standard directories and their modes. `/var/run` is not listed: it is a link to `/run`.
pub const DIRECTORIES: [(&str, u32); 17] = [
    ("dev", 0o755),
    ("proc", 0o555),
    ("sys", 0o555),
    ("etc", 0o755),
    ("home", 0o755),
    ("mnt", 0o755),
    ("opt", 0o755),
    ("root", 0o700),
    ("run", 0o755),
    ("srv", 0o755),
    ("tmp", 0o1777),
    ("usr", 0o755),
    ("var", 0o755),
    ("var/cache", 0o755),
    ("var/lib", 0o755),
    ("var/log", 0o755),
    ("var/tmp", 0o1777),
];

/// The default files in `/etc`, as name and content. An image may replace them with its own.
pub const ETC_FILES: [(&str, &str); 3] = [
    (
        "passwd",
        "root:x:0:0:root:/root:/bin/sh\nredis:x:999:1000:redis:/home/redis:/bin/sh\nnobody:x:\
         65534:65534:nobody:/:/sbin/nologin\n",
    ),
    ("group", "root:x:0:\ntty:x:5:\nredis:x:1000:\nnogroup:x:65533:\nnobody:x:65534:\n"),
    (
        "nsswitch.conf",
        "passwd: files\ngroup: files\nhosts: files dns\nnetworks: files\nprotocols: \
         files\nservices: files\n",
    ),
];

/// Makes a path in an image relative to the image's root, and resolves `.` and `..`. The result
/// cannot escape from the folder that it is joined to.
pub fn below_root(path: &Path) -> PathBuf {
    let mut clean = PathBuf::new();
    for component in path.components() {
        match component {
            Component::Normal(part) => clean.push(part),
            Component::ParentDir => {
                clean.pop();
            }
            Component::RootDir | Component::CurDir | Component::Prefix(_) => {}
        }
    }
    clean
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    #[rstest]
    #[case("/data/../../etc", "etc")]
    #[case("a/./b", "a/b")]
    #[case("/", "")]
    #[case("/usr/local/bin/../share/redis-server", "usr/local/share/redis-server")]
    fn a_path_never_leaves_the_root(#[case] path: &str, #[case] expected: &str) {
        assert_eq!(below_root(Path::new(path)), Path::new(expected));
    }
}
