//! Collects the doc comments of this crate's step functions, which the list of steps shows. The
//! crate `systems` has a link to this script.

use std::{env, fs, io, path::Path};

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-changed=src");
    let mut table = String::from("&[\n");
    add_folder(Path::new("src"), &mut table)?;
    table.push_str("]\n");

    let out = env::var_os("OUT_DIR").ok_or_else(|| io::Error::other("cargo names no OUT_DIR"))?;
    fs::write(Path::new(&out).join("explanations.rs"), table)
}

fn add_folder(folder: &Path, table: &mut String) -> io::Result<()> {
    let mut entries = fs::read_dir(folder)?.collect::<io::Result<Vec<_>>>()?;
    // Editors leave hidden swap files and locks, which may be binary or lead nowhere.
    entries.retain(|entry| !entry.file_name().as_encoded_bytes().starts_with(b"."));
    entries.sort_by_key(fs::DirEntry::path);

    for path in entries.iter().map(fs::DirEntry::path) {
        if path.is_dir() {
            add_folder(&path, table)?;
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            add_file(&path, table)?;
        }
    }
    Ok(())
}

/// Adds the doc comment of each step function, with the file and line of its attribute: by these
/// the register of steps knows it.
fn add_file(file: &Path, table: &mut String) -> io::Result<()> {
    let text = fs::read_to_string(file)?;
    let mut explanation = Vec::new();
    for (line, number) in text.lines().zip(1..) {
        if let Some(words) = line.strip_prefix("///") {
            explanation.push(words.trim());
        } else if ["#[given(", "#[when(", "#[then("].iter().any(|start| line.starts_with(start)) {
            table.push_str(&format!("    ({file:?}, {number}, {:?}),\n", explanation.join(" ")));
        } else {
            explanation.clear();
        }
    }
    Ok(())
}
