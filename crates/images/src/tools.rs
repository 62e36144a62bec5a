//! Chooses the shell and the tools that an archive of a stand-in gets.
//!
//! A container on this machine sees all of the machine's tools. An archive needs copies of those
//! that start scripts and probes use.

use super::{Image, netcat, shell};
use redis_conformance_base::image::ImageRef;
use std::{
    env, io,
    path::{Path, PathBuf},
};

/// The tools that every image with a shell gets.
pub(super) const BASIC_TOOLS: &str = "\
    awk base64 basename cat chgrp chmod chown cmp cp cut date dd df diff dirname du echo env expr \
    false find getent grep gzip head hostname id kill ln ls md5sum mkdir mkfifo mktemp mv od \
    printenv printf ps readlink rm rmdir sed seq sh sha1sum sha256sum sleep sort stat sync tail \
    tar tee test timeout touch tr true uname uniq wc which xargs";
/// Further tools of the official images.
const MORE_TOOLS: &str = "\
    bash comm egrep fgrep flock getconf nproc openssl paste pidof realpath setpriv setsid shuf tac \
    truncate whoami yes";

/// Adds a tool of this machine to the image, if it is installed.
pub(super) fn add_tool(image: &mut Image, tool: &str) {
    if let Ok(program) = which::which(tool) {
        install(image, tool, &program);
    }
}

fn install(image: &mut Image, tool: &str, program: &Path) {
    for folder in ["/bin", "/usr/bin"] {
        image.programs.insert(format!("{folder}/{tool}"), program.to_owned());
    }
}

/// Gives the image other programs for the applets of [`shell::replaced_tools`].
pub fn replace_applets(image: &mut Image, applets: &[&str]) -> io::Result<()> {
    for &applet in applets {
        if applet == netcat::NAME {
            install(image, applet, &env::current_exe()?);
        } else {
            add_tool(image, applet);
        }
    }
    Ok(())
}

/// Gives the stand-in for `reference` the tools that it has on this machine. Returns the BusyBox for
/// its archive, which may be a copy in `folder`.
///
/// An image that is based on BusyBox gets the machine's tools only where BusyBox has none. Any other
/// image prefers those of the machine.
pub fn add_stand_in_tools(
    image: &mut Image,
    reference: &str,
    folder: &Path,
) -> io::Result<Option<PathBuf>> {
    let reference = ImageRef::parse(reference);
    let prefers_applets = reference.is_alpine() || shell::is_busybox(&reference);
    let applets = shell::applets();
    let replaced: Vec<&str> = applets
        .keys()
        .filter(|applet| image.programs.contains_key(&format!("/usr/bin/{applet}")))
        .map(String::as_str)
        .collect();

    for tool in BASIC_TOOLS.split(' ').chain(MORE_TOOLS.split(' ')) {
        if !prefers_applets || !applets.contains_key(tool) {
            add_tool(image, tool);
        }
    }

    let Some(busybox) = applets.get("sh") else { return Ok(None) };
    // The archive links the applets itself.
    image.programs.retain(|_, program| program != busybox);
    if replaced.is_empty() {
        return Ok(Some(busybox.clone()));
    }
    shell::busybox_without(busybox, &replaced, folder).map(Some)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{archive::tools::applets, base_image};
    use rstest::rstest;

    #[rstest]
    #[case::alpine("redis:7-alpine", &[], false)]
    #[case::alpine_with_a_missing_option("redis:7-alpine", &["find"], true)]
    #[case::debian("redis:7", &[], true)]
    fn an_archive_has_the_tools_that_a_container_has_here(
        #[case] reference: &str,
        #[case] replaced: &[&str],
        #[case] has_find_of_machine: bool,
    ) {
        let folder = tempfile::tempdir().unwrap();
        let mut image = base_image();
        replace_applets(&mut image, replaced).unwrap();
        let busybox = add_stand_in_tools(&mut image, reference, folder.path()).unwrap();

        assert!(image.programs.contains_key("/usr/bin/getent"), "BusyBox has no getent");
        let Some(busybox) = busybox else { return };
        assert_eq!(image.programs.contains_key("/usr/bin/find"), has_find_of_machine);
        let has_applet = applets(&busybox).unwrap().iter().any(|path| path.ends_with("find"));
        assert_eq!(has_applet, replaced.is_empty());
    }
}
