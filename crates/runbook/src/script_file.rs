//! Reads the shell scripts that a block calls.

use redis_conformance_base::text;
use std::path::Path;

/// Larger scripts are not read.
const MAX_SCRIPT_BYTES: u64 = 1 << 20;

/// Returns the text of a shell script. Returns `None` if the file is missing or too large, or
/// if its `#!` line names no shell.
pub(crate) fn read_shell_script(path: &Path) -> Option<String> {
    let metadata = path.metadata().ok()?;
    if !metadata.is_file() || metadata.len() > MAX_SCRIPT_BYTES {
        return None;
    }

    let text = text::read_searchable(path);
    let first_line = text.lines().next().unwrap_or_default();
    let names_shell = first_line.split(' ').any(|word| word.ends_with("sh"));
    if first_line.starts_with("#!") && !names_shell {
        return None;
    }
    Some(text)
}
