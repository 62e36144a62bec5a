//! Defines [`CommandError`], which a subcommand returns if it could not do its work. It carries the
//! exit code of the program.

use redis_conformance_base::invisible;
use redis_conformance_verdicts::Exit;

/// A subcommand failed before it could say whether the manifests pass.
#[derive(Debug)]
pub struct CommandError {
    pub exit: Exit,
    pub error: anyhow::Error,
}

impl CommandError {
    /// A usage error, such as an unknown name. The message should list the valid choices.
    pub fn usage(message: impl std::fmt::Display) -> Self {
        Self { exit: Exit::Usage, error: anyhow::anyhow!("{message}") }
    }

    pub fn interrupted() -> Self {
        Self { exit: Exit::Interrupted, error: anyhow::anyhow!("interrupted") }
    }

    pub fn is_interrupt(&self) -> bool {
        self.exit == Exit::Interrupted
    }

    /// Returns the text that is printed for the user.
    pub fn describe(&self) -> String {
        format!("error: {}", self.message_with_causes())
    }

    /// Returns the message followed by its causes, each on its own line.
    pub fn message_with_causes(&self) -> String {
        let mut text = self.error.to_string();
        for cause in self.error.chain().skip(1) {
            let indented = cause.to_string().replace('\n', "\n    ");
            text.push_str(&format!("\n  because: {indented}"));
        }
        invisible::show(&text)
    }
}

impl From<anyhow::Error> for CommandError {
    fn from(error: anyhow::Error) -> Self {
        Self { exit: Exit::Unusable, error }
    }
}
