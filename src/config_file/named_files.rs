//! Finds the files of the repository that the steps of a system name.

use super::Config;
use crate::plan::spec::Document;
use std::path::PathBuf;

impl Config {
    /// They may not exist. Only a system of the config file has any, and a run reports its broken features.
    pub(crate) fn named_files(&self, system: &str) -> Vec<PathBuf> {
        let Some(system) = self.systems.own.get(system) else { return Vec::new() };
        let (documents, root) = (Document::read_all(&system.features).unwrap_or_default(), self.root());
        let scenarios = documents.iter().flat_map(|document| &document.guarantees).flat_map(|guarantee| &guarantee.scenarios);
        let texts = scenarios.flat_map(|scenario| &scenario.steps).flat_map(|step| step.docstring.iter().chain([&step.value]));
        let commands = texts.clone().filter(|text| text.contains(" is run on this machine"));
        let words = commands.flat_map(|text| text.split([' ', '"', '\'', '\\', ':'])).filter(|word| !word.starts_with('/'));
        let of_commands = words.map(|word| root.join(word)).filter(|path| path.is_file());
        texts.flat_map(|text| paths_from_root(text)).map(|path| root.join(path)).chain(of_commands).collect()
    }
}

fn paths_from_root(text: &str) -> impl Iterator<Item = &str> {
    let quoted = text.split("the file \"").skip(1).filter_map(|rest| rest.split('"').next());
    let of_shell = text.split("REPOSITORY_ROOT").skip(1).filter_map(|rest| rest.trim_start_matches(['}', '"']).strip_prefix('/'));
    let of_shell = of_shell.filter_map(|rest| rest.split(|letter: char| letter.is_whitespace() || "\"';|&)<>".contains(letter)).next());
    quoted.chain(of_shell)
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        #![proptest_config(crate::seeded(64))]

        #[test]
        fn a_path_from_the_root_is_found_however_it_is_quoted(
            path in "[a-zé]{1,5}(/[a-z.]{1,5})?",
            form in proptest::sample::select(&["sh $REPOSITORY_ROOT/§; ls", "cat \"${REPOSITORY_ROOT}/§\"", "\"$REPOSITORY_ROOT\"/§ -v", "the file \"§\" is \"a\""][..]),
        ) {
            let text = form.replace('§', &path);
            assert_eq!(paths_from_root(&text).collect::<Vec<_>>(), [path.as_str()]);
        }
    }
}
