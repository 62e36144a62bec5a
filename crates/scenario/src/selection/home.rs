//! Locates the Gherkin features and the manifests of the built-in systems, the deployments whose
//! guarantees come with this program. In a checkout of this package they are read from the
//! checkout. Elsewhere, the copies embedded in the program are written to disk.
//!
//! This file also suggests corrections for a misspelt system or guarantee.

use crate::problem::CommandError;
use anyhow::Context as _;
use redis_conformance_base::{
    build,
    root::{BaseFolder, Under as _},
};
use std::{
    fs,
    path::{Path, PathBuf},
};

/// The files and folders that a checkout of this package has at its top.
pub const CHECKOUT_ENTRIES: [&str; 3] = ["Cargo.toml", "features", "k8s"];

const MAX_SUGGESTIONS: usize = 3;

/// Returns the folder that contains `features/` and `k8s/`. That is the current folder if it is a
/// checkout. Otherwise it is `scratch_dir`, into which the embedded files are extracted once.
///
/// # Errors
/// If the embedded files cannot be written.
pub fn locate_built_ins(scratch_dir: &Path, root: &BaseFolder) -> Result<PathBuf, CommandError> {
    if is_checkout(root) {
        return Ok(PathBuf::new());
    }

    let embedded = build::current().embedded;
    // The files are written in order, so the last one exists only after a complete extraction.
    let is_extracted = embedded.last().is_some_and(|(name, _)| scratch_dir.join(name).is_file());
    if !is_extracted {
        for (name, content) in embedded {
            let path = scratch_dir.join(name);
            let folder = path.parent().unwrap_or(scratch_dir);
            fs::create_dir_all(folder)
                .and_then(|()| fs::write(&path, content))
                .with_context(|| format!("{} cannot be written", path.display()))?;
        }
    }
    Ok(scratch_dir.to_path_buf())
}

/// Whether the current folder has the sources of this package. The package name is checked because
/// a user's repository may have `features/` and `k8s/` too.
pub fn is_checkout(root: &BaseFolder) -> bool {
    CHECKOUT_ENTRIES.iter().all(|name| Path::new(name).under(root).exists())
        && fs::read_to_string(Path::new("Cargo.toml").under(root))
            .is_ok_and(|text| is_own_package(&text))
}

fn is_own_package(cargo_toml: &str) -> bool {
    let mut package_section = cargo_toml
        .lines()
        .skip_while(|line| *line != "[package]")
        .skip(1)
        .take_while(|line| !line.starts_with('['));
    let name_line = format!("name = \"{}\"", build::NAME);
    package_section.any(|line| line == name_line)
}

/// Returns the names in `known` that the user may have meant by `name`, the most similar first.
pub fn similar_names<'a>(name: &str, known: impl IntoIterator<Item = &'a str>) -> Vec<&'a str> {
    let name = name.to_lowercase();

    let mut suggestions = Vec::new();
    for candidate in known {
        let lowercase = candidate.to_lowercase();
        let distance = strsim::levenshtein(&name, &lowercase);
        // Allow one typo for every three characters.
        let max_distance = candidate.chars().count().div_ceil(3);
        if distance <= max_distance || lowercase.starts_with(&name) {
            suggestions.push((distance, candidate));
        }
    }

    suggestions.sort();
    suggestions.into_iter().map(|(_, candidate)| candidate).take(MAX_SUGGESTIONS).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    #[rstest]
    #[case(include_str!("../../../../Cargo.toml"), true)]
    #[case("[package]\nname = \"shop\"\n\n[[test]]\nname = \"redis-conformance\"\n", false)]
    #[case("[workspace]\n", false)]
    fn only_this_package_is_a_checkout(#[case] cargo_toml: &str, #[case] expected: bool) {
        assert_eq!(is_own_package(cargo_toml), expected);
    }

    #[rstest]
    #[case("agentsmth", &["agentsmith"])]
    #[case("agent", &["agentsmith"])]
    #[case("MPC", &[])]
    #[case("mcpp", &["mcp"])]
    #[case("postgres", &[])]
    fn a_slip_is_distinguished_from_another_word(#[case] name: &str, #[case] expected: &[&str]) {
        assert_eq!(similar_names(name, ["mcp", "agentsmith"]), expected);
    }
}
