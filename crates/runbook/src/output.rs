//! A buffer of limited size for the output of a runbook's commands. It keeps the beginning and the
//! end, and counts the bytes that it drops in between.

use std::collections::VecDeque;

/// The number of bytes kept at each end.
const BYTES_PER_END: usize = 256 * 1024;
/// The end of the line that replaces the dropped bytes.
pub const TRUNCATION_MARKER: &str = " bytes left out here]\n";

/// Keeps the first and the last bytes that are written to it.
#[derive(Clone, Debug, Default)]
pub(super) struct BoundedOutput {
    beginning: Vec<u8>,
    end: VecDeque<u8>,
    dropped_bytes: usize,
}

impl BoundedOutput {
    pub(super) fn write(&mut self, bytes: &[u8]) {
        let free_at_beginning = BYTES_PER_END - self.beginning.len();
        let (first, rest) = bytes.split_at(bytes.len().min(free_at_beginning));
        self.beginning.extend_from_slice(first);
        self.end.extend(rest);

        let excess = self.end.len().saturating_sub(BYTES_PER_END);
        self.end.drain(..excess);
        self.dropped_bytes += excess;
    }

    /// Returns the kept output. If bytes were dropped, a line in their place says how many.
    pub(super) fn text(&self) -> String {
        let mut bytes = self.beginning.clone();
        if self.dropped_bytes > 0 {
            bytes.extend_from_slice(
                format!("\n[{}{TRUNCATION_MARKER}", self.dropped_bytes).as_bytes(),
            );
        }
        bytes.extend(&self.end);
        String::from_utf8_lossy(&bytes).into_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_output_is_kept_whole() {
        let mut output = BoundedOutput::default();
        output.write(b"one ");
        output.write(b"two");
        assert_eq!(output.text(), "one two");
    }

    #[test]
    fn long_output_keeps_both_ends_and_says_what_is_missing() {
        let mut output = BoundedOutput::default();
        output.write(b"begin");
        for _ in 0..10 {
            output.write(&vec![b'.'; BYTES_PER_END / 2]);
        }
        output.write(b"end");
        let text = output.text();
        assert!(text.starts_with("begin") && text.ends_with("end"));
        assert!(text.contains(&format!(
            "[{} bytes left out here]",
            5 * BYTES_PER_END + 8 - 2 * BYTES_PER_END
        )));
    }
}
