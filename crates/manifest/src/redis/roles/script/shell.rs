//! Decides whether a shell stays the parent process of a command. If it does, the container's
//! signals go to the shell and not to the command.

use crate::ImageRef;

/// The process that stands between a command and the container's signals. With nested scripts, the
/// greatest value counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum ParentProcess {
    /// The command gets the signals itself.
    None,
    Unknown,
    #[default]
    Shell,
}

/// How a shell runs the last command of its script.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ShellBehavior {
    /// It stays the parent. Debian's `sh` does, and so does every shell that reads a file or has a
    /// trap.
    Stays,
    /// It replaces itself with the command unless a line break follows, as BusyBox does.
    Execs,
    /// It depends on the kind or the version of the shell, which the manifests do not show.
    Unknown,
}

impl ShellBehavior {
    /// Returns how `PROGRAM -c SCRIPT` behaves in an image.
    pub(super) fn for_inline_script(program: &str, script: &str, image: Option<ImageRef>) -> Self {
        let is_single_command = !script.contains([';', '&', '|', '<', '>', '\n']);
        let is_alpine_image = image.and_then(is_alpine);
        match (program, is_alpine_image) {
            ("ash" | "busybox", _) | ("sh", Some(true)) => Self::Execs,
            ("sh" | "dash", Some(false)) => Self::Stays,
            ("bash", _) if is_single_command => Self::Execs,
            _ => Self::Unknown,
        }
    }

    /// Returns the parent of a command without `exec`. `rest` is the script after the command.
    pub(super) fn parent(self, rest: &str, is_in_block: bool) -> ParentProcess {
        let is_last = rest.trim_start_matches([' ', '\t', ';', '\n']).is_empty();
        match self {
            Self::Execs if rest.ends_with('\n') => ParentProcess::Shell,
            Self::Execs if is_last => ParentProcess::None,
            Self::Execs | Self::Unknown if is_last || is_in_block => ParentProcess::Unknown,
            _ => ParentProcess::Shell,
        }
    }
}

/// Whether an official image is based on Alpine. Returns `None` if its distribution is unknown.
fn is_alpine(image: ImageRef) -> Option<bool> {
    // A digest alone does not show the distribution.
    let has_only_digest = image.tag.is_none() && image.digest.is_some();
    if !image.is_official() || has_only_digest {
        return None;
    }
    Some(image.tag.is_some_and(|tag| tag.contains("alpine")))
}
