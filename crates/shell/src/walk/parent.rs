//! Decides whether a shell stays the parent process of a command. If it does, the container's
//! signals go to the shell and not to the command.

/// The process that stands between a command and the container's signals. With nested scripts, the
/// greatest value counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum ParentProcess {
    /// The command gets the signals itself.
    #[default]
    None,
    Unknown,
    Shell,
}

/// How a script starts one of its programs.
#[derive(Clone, Copy)]
pub(super) struct Launch {
    /// The parent of the program, unless it is started with `exec`.
    pub(super) parent: ParentProcess,
    /// Whether the script fails if the program does.
    pub(super) decides_status: bool,
}

impl Launch {
    pub(super) const REPLACES_SHELL: Self =
        Self { parent: ParentProcess::None, decides_status: true };
}

/// How a shell runs the last command of its script.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum ShellBehavior {
    /// It stays the parent. Debian's `sh` does, and so does every shell that reads a file or has a
    /// trap.
    #[default]
    Stays,
    /// It replaces itself with the command unless a line break follows, as BusyBox does.
    Execs,
    /// It depends on the kind or the version of the shell, which the manifests do not show.
    Unknown,
}

impl ShellBehavior {
    /// Returns how `PROGRAM -c SCRIPT` behaves.
    pub(super) fn for_inline_script(program: &str, script: &str, is_busybox: Option<bool>) -> Self {
        let is_single_command = !script.contains([';', '&', '|', '<', '>', '\n']);
        match (program, is_busybox) {
            ("ash" | "busybox", _) | ("sh", Some(true)) => Self::Execs,
            ("sh" | "dash", Some(false)) => Self::Stays,
            ("bash", _) if is_single_command => Self::Execs,
            _ => Self::Unknown,
        }
    }

    /// Returns how a command is started. `rest` is the script after the command.
    pub(super) fn launch(self, rest: &str, is_in_block: bool) -> Launch {
        let next = rest.trim_start_matches([' ', '\t', ';', '\r', '\n']);
        let is_last = next.is_empty();
        let parent = match self {
            _ if next.starts_with(['&', '|']) => ParentProcess::Shell,
            Self::Execs if rest.ends_with('\n') => ParentProcess::Shell,
            Self::Execs if is_last => ParentProcess::None,
            Self::Execs | Self::Unknown if is_last || is_in_block => ParentProcess::Unknown,
            _ => ParentProcess::Shell,
        };
        Launch { parent, decides_status: (is_last && !is_in_block) || next.starts_with("&&") }
    }
}
