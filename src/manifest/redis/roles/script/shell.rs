//! Decides whether a shell stays the parent of a command, and so gets the container's signals in
//! its place.

use crate::manifest::ImageRef;

/// What stands between a command and the container's signals. Of nested scripts, the greatest
/// counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Parent {
    None,
    Unknown,
    #[default]
    Shell,
}

/// What a shell does at the last command of its script.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Shell {
    /// Debian's `sh`, and each shell that reads a file or has a trap.
    Stays,
    /// It becomes that command unless a line break follows, as BusyBox does.
    Execs,
    /// Its kind or its version decides.
    Unknown,
}

impl Shell {
    /// The shell of `PROGRAM -c SCRIPT` in an image.
    pub(super) fn of(program: &str, script: &str, image: Option<ImageRef>) -> Self {
        // A digest alone does not show the distribution.
        let known = image
            .filter(|image| image.is_official() && (image.tag.is_some() || image.digest.is_none()));
        let is_alpine = known.map(|image| image.tag.is_some_and(|tag| tag.contains("alpine")));
        match (program, is_alpine) {
            ("ash" | "busybox", _) | ("sh", Some(true)) => Self::Execs,
            ("sh" | "dash", Some(false)) => Self::Stays,
            ("bash", _) if !script.contains([';', '&', '|', '<', '>', '\n']) => Self::Execs,
            _ => Self::Unknown,
        }
    }

    /// The parent of a command without `exec`. `rest` is the script after it.
    pub(super) fn parent(self, rest: &str, is_in_block: bool) -> Parent {
        let is_last = rest.trim_start_matches([' ', '\t', ';', '\n']).is_empty();
        match self {
            Self::Execs if rest.ends_with('\n') => Parent::Shell,
            Self::Execs if is_last => Parent::None,
            Self::Execs | Self::Unknown if is_last || is_in_block => Parent::Unknown,
            _ => Parent::Shell,
        }
    }
}
