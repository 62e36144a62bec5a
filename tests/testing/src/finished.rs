//! Runs a command to its end, and holds what it has printed.

use serde_json::Value;
use std::process::{Child, Command, Output};

/// A process that has ended.
#[derive(Debug)]
pub struct Finished {
    /// `None` if a signal has ended it.
    pub code: Option<i32>,
    pub stdout: String,
    pub stderr: String,
    /// Standard output, then standard error.
    pub output: String,
    /// Whether the streams were UTF-8. Other bytes are replaced in the texts.
    pub is_utf8: bool,
}

pub trait Finish {
    /// Runs the command to its end.
    fn finish(&mut self) -> Finished;

    /// Returns the standard output of a command that must end with 0.
    fn succeeds(&mut self) -> String;
}

impl Finish for Command {
    #[track_caller]
    fn finish(&mut self) -> Finished {
        match self.output() {
            Ok(output) => Finished::new(&output),
            Err(error) => panic!("{} cannot be started: {error}", self.get_program().display()),
        }
    }

    #[track_caller]
    fn succeeds(&mut self) -> String {
        let finished = self.finish();
        assert_eq!(finished.code, Some(0), "{self:?}: {}", finished.output);
        finished.stdout
    }
}

impl Finished {
    fn new(Output { status, stdout, stderr }: &Output) -> Self {
        let is_utf8 = str::from_utf8(stdout).is_ok() && str::from_utf8(stderr).is_ok();
        let [stdout, stderr] =
            [stdout, stderr].map(|bytes| String::from_utf8_lossy(bytes).into_owned());
        Self { code: status.code(), output: format!("{stdout}{stderr}"), stdout, stderr, is_utf8 }
    }

    /// Waits for a process that the test has spawned.
    pub fn of(child: Child) -> Self {
        Self::new(&child.wait_with_output().expect("the process ends"))
    }

    /// Puts single spaces between the words of `output`, so that wrapped lines do not matter.
    pub fn on_one_line(self) -> Self {
        Self { output: self.output.split_whitespace().collect::<Vec<_>>().join(" "), ..self }
    }

    #[track_caller]
    pub fn passes(&self) {
        self.is(0, &[]);
    }

    /// Checks the exit code, and that `output` has each of the parts.
    #[track_caller]
    pub fn is(&self, code: i32, parts: &[&str]) {
        assert_eq!(self.code, Some(code), "{}", self.output);
        for part in parts {
            assert!(self.output.contains(part), "no {part:?} in:\n{}", self.output);
        }
    }

    /// Reads standard output, which must be JSON and nothing else.
    #[track_caller]
    pub fn json(&self) -> Value {
        assert!(self.is_utf8, "not UTF-8: {}", self.output);
        match serde_json::from_str(&self.stdout) {
            Ok(value) => value,
            Err(error) => panic!("{error}, exit {:?}: {}", self.code, self.output),
        }
    }
}
