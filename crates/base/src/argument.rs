//! Writes paths as arguments of a command line.

use std::path::Path;

/// Returns the path in a form that no program takes for a flag: `-prod` becomes `./-prod`. A lone
/// `-` stays, because it stands for standard input.
pub fn from_path(path: impl AsRef<Path>) -> String {
    let text = path.as_ref().display().to_string();
    if text.starts_with('-') && text != "-" { format!("./{text}") } else { text }
}
