//! A stand-in for the official HAProxy image, made from this machine's `haproxy`.

use super::{Image, base, lacking, reference::repository};
use crate::{manifest::ImageRef, targets::Unsupported};
use std::{collections::BTreeMap, path::PathBuf};

/// The uid and gid of `haproxy` in the image.
const USER: u32 = 99;
const HOME: &str = "/var/lib/haproxy";
/// The image runs HAProxy in master-worker mode and in the foreground, even if the config says
/// `daemon`.
const ENTRYPOINT: &str = r#"#!/bin/sh
case $1 in
  haproxy) shift ;;
  -*) ;;
  *) exec "$@" ;;
esac
exec haproxy -W -db "$@"
"#;

/// Whether it is the official image, from any registry or mirror.
pub(super) fn is_haproxy(image: &ImageRef) -> bool {
    repository(image) == "haproxy" || repository(image).ends_with("/library/haproxy")
}

/// Debian installs it in a folder that a user's PATH leaves out.
pub(super) fn program() -> Option<PathBuf> {
    ["haproxy", "/usr/sbin/haproxy"].into_iter().find_map(|name| which::which(name).ok())
}

/// The image around the program, or how to install the program.
pub(super) fn haproxy(image: &str, program: Option<PathBuf>) -> Result<Image, Unsupported> {
    let program = program.ok_or_else(|| {
        lacking(
            image,
            "there is no haproxy in PATH (Debian, Ubuntu: apt-get install haproxy)".into(),
        )
    })?;
    let passwd = format!(
        "root:x:0:0:root:/root:/bin/sh\nnobody:x:65534:65534::/:/sbin/nologin\nhaproxy:x:{USER}:\
         {USER}::{HOME}:/bin/sh\n"
    );
    let files = [
        ("/usr/local/bin/docker-entrypoint.sh", ENTRYPOINT.to_owned(), 0o755),
        ("/etc/passwd", passwd, 0o644),
        ("/etc/group", format!("root:x:0:\nnogroup:x:65534:\nhaproxy:x:{USER}:\n"), 0o644),
    ];
    Ok(Image {
        programs: BTreeMap::from([("/usr/local/sbin/haproxy".to_owned(), program)]),
        entrypoint: vec!["docker-entrypoint.sh".into()],
        command: ["haproxy", "-f", "/usr/local/etc/haproxy/haproxy.cfg"].map(String::from).into(),
        user: if runs_as_root(&ImageRef::parse(image)) { (0, 0) } else { (USER, USER) },
        directory: HOME.into(),
        directories: BTreeMap::from([
            (HOME.into(), (0o755, USER, USER)),
            ("/usr/local/etc/haproxy".into(), (0o755, 0, 0)),
        ]),
        files: files
            .into_iter()
            .map(|(path, content, mode)| (path.into(), (content.into_bytes(), mode, 0, 0)))
            .collect(),
        ..base()
    })
}

/// Images before 2.4 have no `USER`.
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
            haproxy(image, Some("/usr/sbin/haproxy".into())).expect("a stand-in").user,
            (user, user)
        );
    }

    #[test]
    fn without_a_program_the_package_is_named() {
        assert!(
            haproxy("haproxy", None)
                .expect_err("no program")
                .to_string()
                .contains("apt-get install haproxy")
        );
    }
}
