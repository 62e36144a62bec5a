//! Builds a stand-in for the official HAProxy image. It is made from this machine's `haproxy`.

use super::{Image, base_image, image_unavailable};
use redis_conformance_base::image::ImageRef;
use redis_conformance_target::Unsupported;
use std::{collections::BTreeMap, path::PathBuf};

/// The uid and gid of `haproxy` in the image.
const USER: u32 = 99;
const HOME: &str = "/var/lib/haproxy";
/// The entry point script. Like the image, it runs HAProxy in master-worker mode and in the
/// foreground, even if the config says `daemon`.
const ENTRYPOINT: &str = r#"#!/bin/sh
case $1 in
  haproxy) shift ;;
  -*) ;;
  *) exec "$@" ;;
esac
exec haproxy -W -db "$@"
"#;

/// Whether this is the official image, from any registry or mirror.
pub(super) fn is_haproxy(image: &ImageRef) -> bool {
    image.short_repository() == "haproxy" || image.short_repository().ends_with("/library/haproxy")
}

/// Finds this machine's `haproxy`. Debian installs it in a folder that is not in a user's `PATH`.
pub(super) fn find_program() -> Option<PathBuf> {
    ["haproxy", "/usr/sbin/haproxy"].into_iter().find_map(|name| which::which(name).ok())
}

/// Builds the stand-in around `program`. If that is `None`, the error says how to install it.
pub(super) fn build_stand_in(image: &str, program: Option<PathBuf>) -> Result<Image, Unsupported> {
    let Some(program) = program else {
        let reason = "there is no haproxy in PATH (Debian, Ubuntu: apt-get install haproxy)";
        return Err(image_unavailable(image, reason.into()));
    };

    let mut stand_in = Image {
        programs: BTreeMap::from([("/usr/local/sbin/haproxy".to_owned(), program)]),
        entrypoint: vec!["docker-entrypoint.sh".into()],
        command: ["haproxy", "-f", "/usr/local/etc/haproxy/haproxy.cfg"].map(String::from).into(),
        // The uid and gid.
        user: if runs_as_root(&ImageRef::parse(image)) { (0, 0) } else { (USER, USER) },
        directory: HOME.into(),
        // Each directory with its mode, uid and gid.
        directories: BTreeMap::from([
            (HOME.into(), (0o755, USER, USER)),
            ("/usr/local/etc/haproxy".into(), (0o755, 0, 0)),
        ]),
        ..base_image()
    };

    let passwd = format!(
        "root:x:0:0:root:/root:/bin/sh\nnobody:x:65534:65534::/:/sbin/nologin\nhaproxy:x:{USER}:\
         {USER}::{HOME}:/bin/sh\n"
    );
    let groups = format!("root:x:0:\nnogroup:x:65534:\nhaproxy:x:{USER}:\n");
    stand_in.add_root_owned_file("/usr/local/bin/docker-entrypoint.sh", ENTRYPOINT, 0o755);
    stand_in.add_root_owned_file("/etc/passwd", passwd, 0o644);
    stand_in.add_root_owned_file("/etc/group", groups, 0o644);
    Ok(stand_in)
}

/// Whether the tag is older than 2.4. Those images have no `USER`, so they run as root.
fn runs_as_root(image: &ImageRef) -> bool {
    let version: Vec<&str> = image.tag.as_deref().unwrap_or_default().split(['.', '-']).collect();
    matches!(version.as_slice(), ["1", ..] | ["2", "0" | "1" | "2" | "3", ..])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[rstest::rstest]
    #[case("haproxy", USER)]
    #[case("public.ecr.aws/docker/library/haproxy:3.0.8-alpine", USER)]
    #[case("haproxy:2.3-alpine", 0)]
    fn the_user_depends_on_the_tag(#[case] image: &str, #[case] user: u32) {
        assert!(is_haproxy(&ImageRef::parse(image)));
        assert_eq!(
            build_stand_in(image, Some("/usr/sbin/haproxy".into())).expect("a stand-in").user,
            (user, user)
        );
    }

    #[test]
    fn without_a_program_the_package_is_named() {
        assert!(
            build_stand_in("haproxy", None)
                .expect_err("no program")
                .to_string()
                .contains("apt-get install haproxy")
        );
    }
}
