//! Why a command could not do its work, with the exit code that this makes.

use crate::verdicts::Exit;

/// A command failed before it had a verdict.
#[derive(Debug)]
pub(crate) struct Problem {
    pub(crate) exit: Exit,
    pub(crate) error: anyhow::Error,
}

impl Problem {
    /// The user asked for something that there is not; the message says what there is.
    pub(crate) fn usage(message: impl std::fmt::Display) -> Self {
        Self { exit: Exit::Usage, error: anyhow::anyhow!("{message}") }
    }

    pub(crate) fn interrupted() -> Self {
        Self { exit: Exit::Interrupted, error: anyhow::anyhow!("interrupted") }
    }

    pub(crate) fn is_interrupt(&self) -> bool {
        self.exit == Exit::Interrupted
    }

    pub(crate) fn describe(&self) -> String {
        format!("error: {}", self.causes())
    }

    /// The message and every cause, one a line.
    pub(crate) fn causes(&self) -> String {
        let mut text = self.error.to_string();
        for cause in self.error.chain().skip(1) {
            text.push_str(&format!("\n  because: {}", cause.to_string().replace('\n', "\n    ")));
        }
        text
    }
}

impl From<anyhow::Error> for Problem {
    fn from(error: anyhow::Error) -> Self {
        Self { exit: Exit::Unusable, error }
    }
}
