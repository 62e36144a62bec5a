//! Where the systems that come with the product lie: the checkout's files where there are any, else
//! those in the program.

use crate::{
    base::root::{Root, Under as _},
    scenario::problem::Problem,
};
use anyhow::Context as _;
use std::{
    fs,
    path::{Path, PathBuf},
};

/// `features/` and `k8s/` as they were when the program was built.
static EMBEDDED: &[(&str, &[u8])] = include!(concat!(env!("OUT_DIR"), "/embedded.rs"));

/// The folder that holds `features/` and `k8s/`; `spare` is filled and taken where the current
/// folder is no checkout.
///
/// # Errors
/// When the embedded files cannot be written.
pub(crate) fn home(spare: &Path, root: &Root) -> Result<PathBuf, Problem> {
    if is_checkout(root) {
        return Ok(PathBuf::new());
    }
    let is_filled = EMBEDDED.last().is_some_and(|(name, _)| spare.join(name).is_file());
    for (name, content) in EMBEDDED.iter().filter(|_| !is_filled) {
        let path = spare.join(name);
        let folder = path.parent().unwrap_or(spare);
        fs::create_dir_all(folder)
            .and_then(|()| fs::write(&path, content))
            .with_context(|| format!("{} cannot be written", path.display()))?;
    }
    Ok(spare.to_path_buf())
}

/// What makes a folder a checkout.
pub(crate) const CHECKOUT: [&str; 3] = ["Cargo.toml", "features", "k8s"];

/// Whether the current folder has the sources of this package. A team's repository may have
/// `features/` and `k8s/` too.
pub(crate) fn is_checkout(root: &Root) -> bool {
    CHECKOUT.iter().all(|name| Path::new(name).under(root).exists())
        && fs::read_to_string(Path::new("Cargo.toml").under(root))
            .is_ok_and(|text| is_own_package(&text))
}

fn is_own_package(cargo_toml: &str) -> bool {
    let package = cargo_toml.lines().skip_while(|line| *line != "[package]").skip(1);
    package
        .take_while(|line| !line.starts_with('['))
        .any(|line| line == concat!("name = \"", env!("CARGO_PKG_NAME"), "\""))
}

/// Names in `known` that the user may have meant, the nearest first.
pub(crate) fn near<'a>(name: &str, known: impl IntoIterator<Item = &'a str>) -> Vec<&'a str> {
    let name = name.to_lowercase();
    let mut near: Vec<(usize, &str)> = known
        .into_iter()
        .map(|known| (strsim::levenshtein(&name, &known.to_lowercase()), known))
        .filter(|(distance, known)| {
            *distance <= known.chars().count().div_ceil(3)
                || known.to_lowercase().starts_with(&name)
        })
        .collect();
    near.sort();
    near.into_iter().map(|(_, known)| known).take(3).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    #[rstest]
    #[case(include_str!("../../../Cargo.toml"), true)]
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
        assert_eq!(near(name, ["mcp", "agentsmith"]), expected);
    }
}
