//! Finds a system's feature files below a folder, and leaves out those of other Cucumber suites.
//!
//! The files are recognised by their guarantees, which are `Rule`s with an id as a tag, such as
//! `@SHOP-1`. The "family" of an id is its prefix, `SHOP`.

use super::{STEP_TAG, SpecError, is_guarantee_id, parse};
use redis_conformance_base::{
    root::{BaseFolder, OWN_FOLDER, Under as _},
    text::{self, NotText},
};
use redis_conformance_manifest::{Place, guard::Guard};
use std::{
    collections::BTreeSet,
    fs, io,
    path::{Path, PathBuf},
};

/// The largest feature file, in MiB.
const MAX_FEATURE_MIB: u64 = 4;

/// The feature files of a system below a folder.
#[derive(Debug, Default)]
pub(super) struct FeatureListing {
    /// Each file once, sorted.
    pub(super) files: Vec<PathBuf>,
    /// The files whose tags do not show them to be the system's.
    pub(super) untagged: Vec<PathBuf>,
    /// A message for each skipped path, with the reason.
    pub(super) remarks: BTreeSet<String>,
    /// The paths that could not be read. [`Self::scan`] turns each into an error or a remark.
    unreadable: Vec<(PathBuf, io::Error)>,
}

impl FeatureListing {
    /// Lists the system's features below `features_folder`.
    ///
    /// The files directly in `features_folder` always count. One in a subfolder counts if it names
    /// a guarantee or defines a step, even if it is broken.
    pub(super) fn scan(features_folder: &Path, root: &BaseFolder) -> Result<Self, SpecError> {
        let mut listing = Self::walk(features_folder, root);

        // The walk has listed every feature file. Their tags decide which of them stay listed.
        let mut tagged = Vec::new();
        for path in std::mem::take(&mut listing.files) {
            match read_bytes(&path, root) {
                Ok(bytes) => tagged.push(TaggedFile { path, tags: IdTags::from_bytes(&bytes) }),
                Err(cause) => listing.unreadable.push((path, cause)),
            }
        }

        listing.files = own_files(&tagged, features_folder);
        let paths = tagged.into_iter().map(|file| file.path);
        listing.untagged = paths.filter(|path| !listing.files.contains(path)).collect();
        let foreign_suites: BTreeSet<PathBuf> = listing
            .untagged
            .iter()
            .map(|path| listing.outermost_foreign_folder(features_folder, path))
            .collect();

        // An unreadable path is an error if it may hold guarantees, which would then go untested.
        // Any other, such as a broken link `web/driver` in another suite, only gets a remark.
        for (path, cause) in std::mem::take(&mut listing.unreadable) {
            let folder = listing.outermost_foreign_folder(features_folder, &path);
            let is_beside_own_files = folder == path;
            let may_be_own_feature = is_feature(&path) && !foreign_suites.contains(&folder);
            if is_beside_own_files || may_be_own_feature {
                return Err(SpecError::Unreadable { path, cause });
            }
            listing.skip(&path, &format!("it cannot be read: {cause}"));
        }
        for suite in foreign_suites {
            listing.skip(&suite, "no Rule in it has an id such as @SHOP-1");
        }
        Ok(listing)
    }

    /// Collects all feature files below `features_folder`. Follows links, and visits each target
    /// once.
    fn walk(features_folder: &Path, root: &BaseFolder) -> Self {
        let mut listing = Self::default();
        let mut pending = BTreeSet::from([features_folder.to_owned()]);
        // The guard remembers each path that it is asked about.
        let guard = Guard::default();

        while let Some(path) = pending.pop_first() {
            let is_nested = path != features_folder;
            let metadata = path.under(root).metadata();
            if is_nested && path.ends_with("node_modules") {
                listing.skip(&path, "it holds installed packages");
                continue;
            }
            if is_nested && is_loop(features_folder, &path, &metadata, root) {
                listing.skip(&path, "the link forms a loop");
                continue;
            }

            let entries = match metadata {
                Ok(metadata) if !metadata.is_dir() => {
                    let is_feature_file = metadata.is_file() && is_feature(&path);
                    if is_feature_file && guard.mark_first_visit(root.canonicalize(&path)) {
                        listing.files.push(path);
                    }
                    continue;
                }
                Ok(_) if !guard.mark_first_visit(root.canonicalize(&path)) => continue,
                Ok(_) => root.entries(&path),
                // A broken link such as `README.md` is ignored. One such as `orders` or
                // `orders.feature` may have led to features, so it counts as unreadable.
                Err(_) if is_nested && !is_feature(&path) && path.extension().is_some() => {
                    continue;
                }
                Err(cause) => Err(cause),
            };
            match entries {
                Ok(entries) => {
                    pending.extend(entries.into_iter().filter(|entry| !belongs_to_tool(entry)));
                }
                Err(cause) => listing.unreadable.push((path, cause)),
            }
        }
        listing
    }

    /// Returns the largest subfolder of `features_folder` that contains `path` and none of the
    /// system's files, such as `web` for `web/login/a.feature`. Returns `path` itself if there is
    /// no such folder.
    fn outermost_foreign_folder(&self, features_folder: &Path, path: &Path) -> PathBuf {
        let is_foreign = |folder: &&Path| {
            *folder != features_folder && !self.files.iter().any(|file| file.starts_with(folder))
        };
        path.ancestors().take_while(is_foreign).last().unwrap_or(path).to_owned()
    }

    fn skip(&mut self, path: &Path, reason: &str) {
        self.remarks.insert(format!("{} was skipped: {reason}", path.display()));
    }
}

struct TaggedFile {
    path: PathBuf,
    tags: IdTags,
}

/// Returns the files that belong to the system, and not to another Cucumber suite.
fn own_files(files: &[TaggedFile], features_folder: &Path) -> Vec<PathBuf> {
    let guarantee_families: BTreeSet<&String> =
        files.iter().flat_map(|file| &file.tags.on_rules).collect();
    let folders_with_guarantees: BTreeSet<Option<&Path>> = files
        .iter()
        .filter(|file| !file.tags.on_rules.is_empty())
        .map(|file| file.path.parent())
        .collect();

    let mut own = Vec::new();
    for TaggedFile { path, tags } in files {
        // A tag such as `@SHOP-7` on a scenario may be another suite's ticket number. But in a
        // folder with guarantees, it is taken for a misplaced id.
        let is_beside_guarantees = folders_with_guarantees.contains(&path.parent());
        let families = if is_beside_guarantees { &tags.all } else { &tags.on_rules_in_any_case };
        let names_guarantee = families.iter().any(|family| guarantee_families.contains(family));
        if path.parent() == Some(features_folder) || tags.defines_steps || names_guarantee {
            own.push(path.clone());
        }
    }

    // If no file looks like the system's, all are read. The user then learns what is wrong with
    // the first one, such as a scenario outside a Rule, and not just that no feature was found.
    if own.is_empty() {
        return files.iter().map(|file| file.path.clone()).collect();
    }
    own
}

/// Whether a file's name is that of a feature. A hidden file is none, such as the `._a.feature` that
/// macOS puts beside `a.feature`.
pub fn is_feature(path: &Path) -> bool {
    let is_hidden = path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"."));
    !is_hidden && path.extension().is_some_and(|it| it.eq_ignore_ascii_case("feature"))
}

fn read_bytes(path: &Path, root: &BaseFolder) -> io::Result<Vec<u8>> {
    let size = fs::metadata(path.under(root))?.len();
    if size > MAX_FEATURE_MIB << 20 {
        return Err(io::Error::other(format!(
            "it has {size} bytes, and a feature may have {MAX_FEATURE_MIB} MiB; split it into \
             several files"
        )));
    }
    fs::read(path.under(root))
}

/// Whether an entry of a folder belongs to git, to this tool or to an editor.
fn belongs_to_tool(entry: &Path) -> bool {
    let name = entry.file_name().unwrap_or_default();
    // An editor locks `a.feature` by creating a link named `.#a.feature`.
    name == ".git" || name == OWN_FOLDER || name.to_string_lossy().starts_with(".#")
}

/// Whether a link leads to itself, or to a folder that holds `features_folder`.
fn is_loop(
    features_folder: &Path,
    path: &Path,
    metadata: &io::Result<fs::Metadata>,
    root: &BaseFolder,
) -> bool {
    match metadata {
        Ok(_) => {
            path.under(root).is_symlink()
                && root.canonicalize(features_folder).starts_with(root.canonicalize(path))
        }
        Err(error) => !is_feature(path) && error.raw_os_error() == Some(nix::libc::ELOOP),
    }
}

/// The families of a file's tags that look like ids: `SHOP` for `@SHOP-1`. They are read line by
/// line, because the text may not be valid Gherkin.
#[derive(Debug, Default)]
struct IdTags {
    /// The families of all such tags.
    all: BTreeSet<String>,
    /// The families of the tags on Rules. Tags on a feature, a scenario or examples are left out,
    /// because other suites put ticket numbers there.
    on_rules: BTreeSet<String>,
    /// Like `on_rules`, but a mistyped id such as `@shop-2` counts too. Its file then gets an error
    /// instead of being skipped.
    on_rules_in_any_case: BTreeSet<String>,
    /// Whether the file has the tag `@step`, which defines a step.
    defines_steps: bool,
}

impl IdTags {
    fn from_bytes(bytes: &[u8]) -> Self {
        let text = with_unix_line_ends(&text::searchable(bytes));
        let non_rule_tags = tags_outside_rule_headings(&text);
        let mut tags = Self { defines_steps: has_definitions(&text), ..Self::default() };

        // Tags stand above their heading, so the file is read from its end. Tags count as a Rule's
        // unless they are clearly on something else, so that those above a misspelt `Rul:` count.
        let mut is_on_rule = true;
        for line in text.lines().rev().map(str::trim) {
            if line.is_empty() || line.starts_with('#') {
                continue;
            }
            if !line.starts_with('@') {
                is_on_rule = !["Feature", "Scenario", "Example"]
                    .iter()
                    .any(|keyword| line.starts_with(keyword));
                continue;
            }

            for tag in
                line.split(['@', ' ', '\t', ',']).filter(|tag| is_guarantee_id(&tag.to_uppercase()))
            {
                let family = tag.split('-').next().unwrap_or_default().to_uppercase();
                if is_on_rule && !non_rule_tags.contains(tag) {
                    let is_in_capitals = is_guarantee_id(tag);
                    if is_in_capitals {
                        tags.on_rules.insert(family.clone());
                    }
                    tags.on_rules_in_any_case.insert(family.clone());
                }
                tags.all.insert(family);
            }
        }
        tags
    }
}

/// Returns the tags of the feature, its scenarios and their examples; none if the text is not
/// Gherkin. This uses the parser, because only the parser knows the keywords of other languages.
fn tags_outside_rule_headings(text: &str) -> BTreeSet<String> {
    let mut tags = BTreeSet::new();
    let Ok(feature) = parse(text) else { return tags };

    let in_rules = feature.rules.iter().flat_map(|rule| &rule.scenarios);
    for scenario in in_rules.chain(&feature.scenarios) {
        for examples in &scenario.examples {
            tags.extend(examples.tags.iter().cloned());
        }
        tags.extend(scenario.tags.iter().cloned());
    }
    tags.extend(feature.tags);
    tags
}

/// Whether the text has the tag `@step`.
pub(super) fn has_definitions(text: &str) -> bool {
    text.lines()
        .filter(|line| line.trim_start().starts_with('@'))
        .flat_map(str::split_whitespace)
        .any(|tag| tag.strip_prefix('@') == Some(STEP_TAG))
}

/// Reads the text of a feature file. A byte order mark and Windows line ends are accepted.
pub(super) fn read_text(path: &Path, root: &BaseFolder) -> Result<String, SpecError> {
    let bytes = read_bytes(path, root)
        .map_err(|cause| SpecError::Unreadable { path: path.into(), cause })?;
    let problem = "this line is not UTF-8 text; save the file as UTF-8".to_owned();
    let text = text::decode(&bytes).map_err(|NotText { line }| SpecError::Form {
        place: Place { line, ..Place::of_file(path) },
        problem,
    })?;
    Ok(with_unix_line_ends(&text))
}

fn with_unix_line_ends(text: &str) -> String {
    text.replace("\r\n", "\n").replace('\r', "\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::spec::Document;
    use rstest::rstest;
    use std::os::unix::fs::symlink;
    use tempfile::TempDir;

    const OWN: &str = "Feature: Café\n  @SHOP-1\n  Rule: R\n    Why,\n    and why.\n\n    Scenario: s\n      \
         Then it is\n        \"\"\"\n        a\n        b\n        \"\"\"\n";
    const FOREIGN: &str = "Feature: Login\n  Scenario: s\n    Then it works\n";
    const ID_ON_A_SCENARIO: &[u8] = b"Feature: F\n  @SHOP-2\n  Scenario: s\n    Then x\n";

    /// A folder with `features/a.feature` and these files in `features`.
    fn folder(files: &[(&str, &[u8])]) -> (TempDir, PathBuf) {
        let folder = tempfile::tempdir().expect("a folder");
        let top = folder.path().join("features");
        for (name, content) in [("a.feature", OWN.as_bytes())].iter().chain(files) {
            fs::create_dir_all(top.join(name).with_file_name(""))
                .and_then(|()| fs::write(top.join(name), content))
                .expect("written");
        }
        (folder, top)
    }

    fn skipped(top: &Path) -> Vec<String> {
        let listing = FeatureListing::scan(top, BaseFolder::CURRENT).expect("a listing");
        let name = |remark: &String| {
            Some(remark.strip_prefix(top.to_str()?)?.split_once(" was skipped")?.0[1..].to_owned())
        };
        listing.remarks.iter().filter_map(name).collect()
    }

    #[test]
    fn hidden_files_are_no_features() {
        let metadata: &[u8] = b"\0\x05\x16\x07Mac OS X";
        let hidden = ["._a.feature", ".#a.feature", "__MACOSX/._a.feature"];
        let (_folder, top) = folder(&hidden.map(|name| (name, metadata)));
        let listing = FeatureListing::scan(&top, BaseFolder::CURRENT).expect("listed");
        assert_eq!((listing.files, listing.remarks), (vec![top.join("a.feature")], [].into()));
    }

    #[test]
    fn a_feature_beyond_the_limit_is_refused_with_its_name() {
        let large = OWN.to_owned() + &"# a comment\n".repeat(400_000);
        let (_folder, top) = folder(&[("large.feature", large.as_bytes())]);
        for path in [top.clone(), top.join("large.feature")] {
            let error = anyhow::Error::from(Document::read_all(&path).expect_err("too large"));
            let message = format!("{error:#}");
            assert!(
                message.contains("large.feature") && message.contains("4 MiB; split"),
                "{message}"
            );
        }
    }

    #[test]
    fn subfolders_and_links_are_read_once_and_a_broken_link_is_named() -> anyhow::Result<()> {
        let (_folder, top) = folder(
            &[".b/b.feature", "c/c/c.FEATURE", "c/notes.md", "../shared/d.feature"]
                .map(|name| (name, OWN.as_bytes())),
        );
        for (link, target) in [
            ("c/up", ".."),
            ("d", "../shared"),
            ("e.feature", "a.feature"),
            ("README.md", "missing"),
        ] {
            symlink(target, top.join(link))?;
        }
        assert_eq!(
            FeatureListing::scan(&top, BaseFolder::CURRENT)?.files,
            [".b/b.feature", "a.feature", "c/c/c.FEATURE", "d/d.feature"]
                .map(|name| top.join(name))
        );
        symlink("missing", top.join("orders"))?;
        assert!(
            FeatureListing::scan(&top, BaseFolder::CURRENT)
                .is_err_and(|error| error.to_string().ends_with("orders cannot be read"))
        );
        Ok(())
    }

    #[rstest]
    #[case::plain(FOREIGN.as_bytes())]
    #[case::empty(b"")]
    #[case::rules(b"Feature: F\n  @smoke\n  Rule: R\n    Scenario: s\n      Then x\n")]
    #[case::tickets(b"@WEB-7\nFeature: F\n  Rule: R\n    @WEB-8 @slow\n    # Why.\n    Scenario: s\n      Then x\n")]
    #[case::tickets_with_the_prefix_of_the_guarantees(ID_ON_A_SCENARIO)]
    #[case::tickets_in_what_is_no_gherkin(
        b"Feature: F\n  @WEB-8\n  Scenario: s\n    Then x\n      | a |\n      | a | b |\n  ???\n"
    )]
    #[case::another_language("# language: de\nFunktionalität: F\n  @WEB-8\n  Szenario: s\n    Dann x\n".as_bytes())]
    #[case::a_code_page(b"Fonctionnalit\xe9: F\n  Sc\xe9nario: s\n    Alors x\n")]
    fn another_suite_is_skipped_with_one_remark(#[case] content: &[u8]) {
        let (_folder, top) =
            folder(&[("web/a/login.feature", content), ("web/b/login.feature", content)]);
        assert_eq!(Document::read_all(&top).expect("features").len(), 1);
        assert_eq!(skipped(&top), ["web"]);
    }

    #[rstest]
    #[case::no_then(b"Feature: F\n  @DISK-1\n  Rule: R\n    Scenario: s\n      Given x\n")]
    #[case::no_feature(b"@DISK-1\nRule: R\n  Scenario: s\n    Then x\n")]
    #[case::a_misspelt_keyword(b"Feature: F\n  @DISK-1\n  Rul: R\n    Scenario: s\n      Then x\n")]
    #[case::lower_case(b"Feature: F\n  @shop-2\n  Rule: R\n    Scenario: s\n      Then x\n")]
    #[case::a_code_page(b"Feature: Caf\xe9\n  @DISK-1\n  Rule: R\n    Scenario: s\n      Then x\n")]
    fn a_broken_file_that_names_a_guarantee_is_an_error(#[case] content: &[u8]) {
        let (_folder, top) =
            folder(&[("web/login.feature", FOREIGN.as_bytes()), ("web/disk.feature", content)]);
        let error = Document::read_all(&top).expect_err("it is broken").to_string();
        assert!(error.contains("web/disk.feature"), "{error}");
    }

    #[test]
    fn a_subfolder_with_only_definitions_belongs_to_the_system() {
        let user = "Feature: F\n  @SHOP-2\n  Rule: R\n    Scenario: s\n      Then a\n";
        let (_folder, top) = folder(&[
            ("b.feature", user.as_bytes()),
            ("steps/a.feature", b"Feature: S\n@step\nScenario: a\nThen b\n"),
        ]);
        assert_eq!(
            Document::read_all(&top).expect("features")[1].guarantees[0].scenarios[0].steps[0]
                .value,
            "b"
        );
    }

    #[test]
    fn an_id_on_a_scenario_beside_guarantees_is_an_error() {
        let (_folder, top) = folder(&[
            ("orders/a.feature", OWN.as_bytes()),
            ("orders/disk.feature", ID_ON_A_SCENARIO),
        ]);
        let error = Document::read_all(&top).expect_err("it is broken").to_string();
        assert!(
            error.contains("orders/disk.feature") && error.contains("outside a Rule"),
            "{error}"
        );
    }

    #[test]
    fn a_file_without_an_id_beside_guarantees_is_named_itself() {
        let (_folder, top) = folder(&[
            ("orders/a.feature", OWN.as_bytes()),
            ("orders/new.feature", FOREIGN.as_bytes()),
        ]);
        assert_eq!(skipped(&top), ["orders/new.feature"]);
    }

    #[test]
    fn a_folder_with_only_another_suite_is_an_error() -> anyhow::Result<()> {
        let (_folder, top) = folder(&[("web/login.feature", FOREIGN.as_bytes())]);
        fs::remove_file(top.join("a.feature"))?;
        assert!(
            Document::read_all(&top)
                .is_err_and(|error| error.to_string().contains("outside a Rule"))
        );
        Ok(())
    }

    #[test]
    fn packages_loops_and_broken_links_of_another_suite_are_skipped() -> anyhow::Result<()> {
        let own =
            ["node_modules/a/a.feature", "../other/a.feature"].map(|name| (name, OWN.as_bytes()));
        let (_folder, top) = folder(
            &[&own[..], &[("web/login.feature", FOREIGN.as_bytes()), ("orders/notes.md", b"")]]
                .concat(),
        );
        for (link, target) in [
            ("loop", "loop"),
            ("web/root", "../.."),
            ("web/driver", "missing"),
            ("web/old.feature", "missing"),
        ] {
            symlink(target, top.join(link))?;
        }
        assert_eq!(FeatureListing::scan(&top, BaseFolder::CURRENT)?.files, [top.join("a.feature")]);
        assert_eq!(
            skipped(&top),
            ["loop", "node_modules", "web", "web/driver", "web/old.feature", "web/root"]
        );
        symlink("missing", top.join("orders/disk.feature"))?;
        assert!(
            FeatureListing::scan(&top, BaseFolder::CURRENT)
                .is_err_and(|error| error.to_string().ends_with("disk.feature cannot be read"))
        );
        Ok(())
    }

    #[rstest]
    #[case::byte_order_mark(format!("\u{feff}{OWN}").into_bytes())]
    #[case::crlf(OWN.replace('\n', "\r\n").into_bytes())]
    #[case::no_final_newline(OWN.trim_end().into())]
    #[case::utf_16(format!("\u{feff}{OWN}").replace('\n', "\r\n").encode_utf16().flat_map(u16::to_le_bytes).collect())]
    fn a_file_means_the_same_however_it_was_saved(#[case] content: Vec<u8>) {
        let (_folder, top) = folder(&[("b/a.feature", &content)]);
        let documents = Document::read_all(&top).expect("features");
        let [plain, saved] = [0, 1]
            .map(|index| format!("{:?}", documents[index]).replace("b/a.feature", "a.feature"));
        assert_eq!(saved, plain);
    }
}
