//! Reads features into documents, guarantees and scenarios, and checks their form; it runs nothing.
//!
//! Each Gherkin feature file becomes a [`Document`]. Each `Rule` in it is a [`Guarantee`]: a
//! promise about the tested system, with an id as its tag, such as `@SHOP-1`. The prefix `SHOP` is
//! the id's "family". A scenario with the tag `@step` is a "definition": it gives a name to a list
//! of steps, which other scenarios can use as one step.

mod citation;
mod conditions;
mod coverage;
pub mod definitions;
mod expansion;
mod files;
mod fingerprint;
mod intent;
mod markdown;
mod outlines;
mod own_steps;
mod passwords;
mod pieces;
mod properties;
mod safeguards;
mod syntax;
mod system;
mod tags;

pub use citation::{Citation, CitedSection};
pub use coverage::{CitationMismatch, Coverage};
use cucumber::gherkin;
pub use cucumber::gherkin::Step as GherkinStep;
use definitions::{Definition, is_definition};
pub use expansion::{StepLine, StepList, expand};
pub use files::is_feature;
pub use intent::normalize_steps;
pub use markdown::{Markdown, Section};
pub use properties::{Declaration, Property, StepWording, declare, has_step_function};
use redis_conformance_base::root::{BaseFolder, Under as _};
use redis_conformance_manifest::Place;
pub use safeguards::removed_safeguard;
use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
    sync::Arc,
};
use syntax::parse;
pub use system::{System, SystemError};
pub use tags::Tags;

/// The tag of a scenario that defines a step.
const STEP_TAG: &str = "step";
/// The tag of a Rule that may have no scenario yet.
const DRAFT_TAG: &str = "draft";

/// One `.feature` file with its guarantees.
#[derive(Clone, Debug)]
pub struct Document {
    /// The feature's name.
    pub name: String,
    /// The file.
    pub path: Arc<PathBuf>,
    /// Its guarantees, in the order of the file.
    pub guarantees: Vec<Guarantee>,
}

/// One guarantee: one Rule.
#[derive(Clone, Debug)]
pub struct Guarantee {
    /// Its tag without `@`: `MCP-P5`.
    pub id: String,
    /// The Rule's name.
    pub promise: String,
    /// The Rule's text: the document's section and the reasoning.
    pub reasoning: String,
    /// The scenarios that test it, with outlines expanded.
    pub scenarios: Vec<Arc<Scenario>>,
}

/// A scenario that tests a guarantee, or shows a documented loss.
#[derive(Clone, Debug)]
pub struct Scenario {
    /// The name. For a row of an outline, the row's values are filled in.
    pub name: String,
    /// File and line.
    pub place: Place,
    /// The steps, with the Background first and each use of a definition replaced by its steps. The
    /// list is empty only in the placeholder for a draft Rule that has no scenario.
    pub steps: StepList,
    /// Tags of scenario, Rule and feature, without `@`.
    pub tags: Vec<String>,
}

/// A feature file cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum SpecError {
    /// The file is not valid Gherkin.
    #[error("{} is not a feature", path.display())]
    Gherkin {
        /// The file.
        path: PathBuf,
        /// The parser's error, with line and column.
        #[source]
        cause: Box<gherkin::ParseFileError>,
    },
    /// An outline's placeholder has no column.
    #[error("{} has an outline that cannot be expanded", path.display())]
    Outline {
        /// The file.
        path: PathBuf,
        /// Which placeholder.
        #[source]
        cause: Box<cucumber::feature::ExpandExamplesError>,
    },
    /// The file breaks a rule for features, such as one id for each Rule.
    #[error("{place}: {problem}")]
    Form {
        /// The file and line.
        place: Place,
        /// The mistake, and how to correct it.
        problem: String,
    },
    /// A line that was meant as a step would not run.
    #[error("{place}: {problem}")]
    LostStep {
        /// The file and line.
        place: Place,
        /// The line, and what to write instead.
        problem: String,
    },
    /// A folder without any feature.
    #[error("{} holds no .feature file", .0.display())]
    Empty(PathBuf),
    /// A file or folder cannot be read.
    #[error("{} cannot be read", path.display())]
    Unreadable {
        /// The file or folder.
        path: PathBuf,
        /// The error of the operating system.
        #[source]
        cause: std::io::Error,
    },
}

/// A parsed feature file, before outlines and definitions are expanded.
struct FeatureFile {
    file: Arc<PathBuf>,
    feature: gherkin::Feature,
}

impl FeatureFile {
    fn read(path: &Path, root: &BaseFolder) -> Result<Self, SpecError> {
        let text = files::read_text(path, root)?;
        let Ok(feature) = parse(&text) else {
            let (line, problem) = syntax::first_mistake(&text);
            return Err(SpecError::Form {
                place: Place { line: line as u64, ..Place::of_file(path) },
                problem,
            });
        };
        Ok(Self { file: Arc::new(path.to_path_buf()), feature })
    }

    /// Fails if Gherkin took a line that was meant as a step for a description.
    fn require_no_lost_step(
        &self,
        definitions: &[Definition],
        root: &BaseFolder,
    ) -> Result<(), SpecError> {
        let Some(lost_line) = intent::find_lost_step(&self.feature, definitions) else {
            return Ok(());
        };
        // The parser gives no line numbers within a description, so the line is searched for below
        // its heading. If it is not found, the error points to the heading.
        let text = files::read_text(&self.file, root)?;
        let offset = text
            .lines()
            .skip(lost_line.heading_line)
            .position(|line| line.split_whitespace().eq(lost_line.text.split_whitespace()));
        let line = lost_line.heading_line + offset.map_or(0, |offset| offset + 1);
        let problem =
            format!("{} {}", syntax::quote_for_message(lost_line.text), lost_line.problem);
        Err(SpecError::LostStep {
            place: place_in(&self.file, gherkin::LineCol { line, col: 0 }),
            problem,
        })
    }
}

fn place_in(file: &Arc<PathBuf>, position: gherkin::LineCol) -> Place {
    Place { file: Arc::clone(file), line: position.line as u64, column: position.col as u64 }
}

impl Document {
    /// Reads one feature file.
    ///
    /// # Errors
    /// [`SpecError`] names file and line: not Gherkin, a scenario outside a Rule, a Rule without
    /// exactly one id, an id twice.
    pub fn read(path: &Path) -> Result<Self, SpecError> {
        Ok(Self::read_together(&[path.to_owned()], BaseFolder::CURRENT)?.remove(0))
    }

    /// Reads the files of one system. Each may use the definitions of all.
    fn read_together(paths: &[PathBuf], root: &BaseFolder) -> Result<Vec<Self>, SpecError> {
        let files: Vec<FeatureFile> =
            paths.iter().map(|path| FeatureFile::read(path, root)).collect::<Result<_, _>>()?;

        let mut definitions = Vec::new();
        for file in &files {
            definitions.extend(Definition::all_in_file(file)?);
        }
        for file in &files {
            file.require_no_lost_step(&definitions, root)?;
        }
        // Expand an example use of each definition, only to find its errors. A definition that
        // calls itself, for example, is then reported even if no scenario uses it yet.
        for definition in &definitions {
            expand([&definition.sample()], &definition.place.file, &definitions)?;
        }

        files.into_iter().map(|file| Self::from_file(file, &definitions)).collect()
    }

    fn from_file(
        FeatureFile { file, feature }: FeatureFile,
        definitions: &[Definition],
    ) -> Result<Self, SpecError> {
        require_definitions_outside_rules(&feature, &file)?;
        require_rows_in_outlines(&feature, &file)?;

        let mut feature = outlines::expand(feature).map_err(|cause| SpecError::Outline {
            path: file.to_path_buf(),
            cause: Box::new(cause),
        })?;
        for rule in &mut feature.rules {
            number_rows(rule);
        }

        Self::from_expanded(file, &feature, definitions)
            .map_err(|error| passwords::hide_in_error(error, &feature))
    }

    /// Builds the document from a feature whose outlines are expanded.
    fn from_expanded(
        file: Arc<PathBuf>,
        feature: &gherkin::Feature,
        definitions: &[Definition],
    ) -> Result<Self, SpecError> {
        if let Some(stray) = feature.scenarios.iter().find(|scenario| !is_definition(scenario)) {
            let remedy =
                "put it under the guarantee that it proves, or tag it @step if it defines a step";
            let problem = format!("the scenario {:?} stands outside a Rule; {remedy}", stray.name);
            return Err(form_error(&file, stray.position, problem));
        }

        let mut guarantees: Vec<Guarantee> = Vec::new();
        let families = ids_by_family(&feature.rules);
        let mut used_ids = BTreeSet::new();
        for rule in &feature.rules {
            let id = single_id(rule, &families, &file)?;
            if !used_ids.insert(id.clone()) {
                let problem = format!("the id {id} is used twice");
                return Err(form_error(&file, rule.position, problem));
            }
            check_scenario_list(rule, &id, &file)?;

            let scenarios = build_scenarios(rule, feature, &file, definitions)?;
            let reasoning = citation::reasoning(
                rule.description.as_deref().unwrap_or_default(),
                feature.description.as_deref().unwrap_or_default(),
            );
            guarantees.push(Guarantee { id, promise: rule.name.clone(), reasoning, scenarios });
        }
        Ok(Self { name: feature.name.clone(), path: file, guarantees })
    }

    /// Reads every feature of a folder and its subfolders, in the order of their paths. Other
    /// Cucumber suites in subfolders are skipped.
    ///
    /// # Errors
    /// As [`Document::read`]; a folder without a feature is an error too.
    pub fn read_all(path: &Path) -> Result<Vec<Self>, SpecError> {
        let (documents, _skipped) = Self::read_all_with_remarks(path, BaseFolder::CURRENT)?;
        Ok(documents)
    }

    /// Like [`Self::read_all`], but also returns a message for each path that was skipped.
    pub fn read_all_with_remarks(
        path: &Path,
        root: &BaseFolder,
    ) -> Result<(Vec<Self>, Vec<String>), SpecError> {
        if path.under(root).is_file() {
            return Ok((Self::read_together(&[path.to_owned()], root)?, Vec::new()));
        }
        let listing = files::FeatureListing::scan(path, root)?;
        if listing.files.is_empty() {
            return Err(SpecError::Empty(path.into()));
        }
        let documents = Self::read_together(&listing.files, root)?;

        // A file with our steps is no other suite, and reading it says which id it lacks.
        let lacking_ids = own_steps::files_with_own_steps(&listing.untagged, &documents, root)?;
        let documents = if lacking_ids.is_empty() {
            documents
        } else {
            Self::read_together(&[listing.files, lacking_ids].concat(), root)?
        };
        Ok((documents, Vec::from_iter(listing.remarks)))
    }

    /// Reads the file again, and returns the location of the Rule with this id.
    pub fn place_of(&self, id: &str, root: &BaseFolder) -> Result<Place, SpecError> {
        let rules = FeatureFile::read(&self.path, root)?.feature.rules;
        let rule = rules.iter().find(|rule| rule.tags.iter().any(|tag| tag == id));
        Ok(place_in(&self.path, rule.map_or_default(|rule| rule.position)))
    }
}

fn form_error(file: &Arc<PathBuf>, position: gherkin::LineCol, problem: String) -> SpecError {
    SpecError::Form { place: place_in(file, position), problem }
}

fn is_draft(rule: &gherkin::Rule) -> bool {
    rule.tags.iter().any(|tag| tag == DRAFT_TAG)
}

/// Fails if a scenario inside a Rule is clearly meant to define a step.
fn require_definitions_outside_rules(
    feature: &gherkin::Feature,
    file: &Arc<PathBuf>,
) -> Result<(), SpecError> {
    for rule in &feature.rules {
        for scenario in rule.scenarios.iter().filter(|scenario| is_definition(scenario)) {
            // The tag alone is no error, because an ordinary scenario may be tagged `@step` too.
            // But it is meant as a definition if its Rule is a draft, or if its name has a
            // parameter such as `<name>` and no Examples fill that in.
            let has_parameter = scenario.examples.is_empty() && scenario.name.contains('<');
            if has_parameter || is_draft(rule) {
                let problem = format!(
                    "the step `{}` is defined inside a Rule; move it above the first Rule of the \
                     file",
                    scenario.name
                );
                return Err(form_error(file, scenario.position, problem));
            }
        }
    }
    Ok(())
}

fn require_rows_in_outlines(
    feature: &gherkin::Feature,
    file: &Arc<PathBuf>,
) -> Result<(), SpecError> {
    let in_rules = feature.rules.iter().flat_map(|rule| &rule.scenarios);
    for scenario in in_rules.chain(&feature.scenarios) {
        let is_outline = !scenario.examples.is_empty();
        if is_outline && !scenario.examples.iter().any(has_rows_below_header) {
            let problem = format!(
                "the outline {:?} has no row of examples, so that it would never be tried",
                scenario.name
            );
            return Err(form_error(file, scenario.position, problem));
        }
    }
    Ok(())
}

fn has_rows_below_header(examples: &gherkin::Examples) -> bool {
    examples.table.as_ref().is_some_and(|table| table.rows.len() > 1)
}

/// Checks that a Rule has a scenario or is a draft, and that its scenarios have different names.
fn check_scenario_list(
    rule: &gherkin::Rule,
    id: &str,
    file: &Arc<PathBuf>,
) -> Result<(), SpecError> {
    if rule.scenarios.is_empty() && !is_draft(rule) {
        let problem =
            format!("{id} has no scenario; add one that proves it, or tag the Rule @{DRAFT_TAG}");
        return Err(form_error(file, rule.position, problem));
    }

    let mut names = BTreeSet::new();
    for scenario in &rule.scenarios {
        if !names.insert(&scenario.name) {
            let problem = format!("{id} has two scenarios named {:?}; rename one", scenario.name);
            return Err(form_error(file, scenario.position, problem));
        }
    }
    Ok(())
}

/// Builds the scenarios of a Rule. A draft without any gets a placeholder that has no steps.
fn build_scenarios(
    rule: &gherkin::Rule,
    feature: &gherkin::Feature,
    file: &Arc<PathBuf>,
    definitions: &[Definition],
) -> Result<Vec<Arc<Scenario>>, SpecError> {
    let inherited_tags = [&feature.tags[..], &rule.tags].concat();
    if rule.scenarios.is_empty() {
        let placeholder = Scenario {
            name: "none yet".into(),
            place: place_in(file, rule.position),
            steps: StepList::default(),
            tags: inherited_tags,
        };
        return Ok(vec![Arc::new(placeholder)]);
    }

    let backgrounds = feature.background.iter().chain(&rule.background);
    let background_steps: Vec<gherkin::Step> =
        backgrounds.flat_map(|background| background.steps.clone()).collect();

    let mut scenarios = Vec::new();
    for scenario in &rule.scenarios {
        let mut steps = expand(&background_steps, file, definitions)?;
        let scenario_steps = expand(&scenario.steps, file, definitions)?;
        if !has_check(&scenario_steps) {
            let problem = format!(
                "the scenario {:?} has no Then that checks something: whatever happens, it would \
                 pass",
                scenario.name
            );
            return Err(form_error(file, scenario.position, problem));
        }
        steps.insert(steps.len(), scenario_steps);

        scenarios.push(Arc::new(Scenario {
            name: scenario.name.clone(),
            place: place_in(file, scenario.position),
            steps,
            tags: [&inherited_tags[..], &scenario.tags].concat(),
        }));
    }
    Ok(scenarios)
}

/// Whether any step checks something. The `Then` step that turns the failures of later steps into
/// warnings does not count, because it checks nothing itself.
fn has_check(steps: &StepList) -> bool {
    steps.with_roles().any(|(step, role)| {
        role == gherkin::StepType::Then && !Property::BeginsRecommendations.applies_to(step)
    })
}

/// Returns the id of a Rule, which must have exactly one.
fn single_id(
    rule: &gherkin::Rule,
    families: &IdFamilies<'_>,
    file: &Arc<PathBuf>,
) -> Result<String, SpecError> {
    let ids = ids_of(rule, families);
    let [id] = ids[..] else {
        let problem = format!(
            "the Rule {:?} needs exactly one id as its tag, such as @SHOP-1; it has {}",
            rule.name,
            ids.len()
        );
        return Err(form_error(file, rule.position, problem));
    };
    Ok(id.clone())
}

/// Returns the ids among the tags of a Rule.
///
/// Ticket numbers look like ids. If the tags are of several families, such as `SHOP` and `JIRA`,
/// the family that most Rules have is taken for the ids.
fn ids_of<'r>(rule: &'r gherkin::Rule, families: &IdFamilies<'_>) -> Vec<&'r String> {
    let ids = rule.tags.iter().filter(|tag| is_guarantee_id(tag));
    // `max_by_key` returns the last of equal elements, so reversing lets the first tag win a tie.
    let most_common =
        ids.clone().rev().max_by_key(|id| families.get(family_of(id)).map(BTreeSet::len));
    let Some(most_common) = most_common else { return Vec::new() };
    ids.filter(|id| family_of(id) == family_of(most_common)).collect()
}

/// The different ids of each family, such as `SHOP`.
type IdFamilies<'r> = BTreeMap<&'r str, BTreeSet<&'r String>>;

/// Takes at most one id of each family from each Rule.
fn ids_by_family(rules: &[gherkin::Rule]) -> IdFamilies<'_> {
    let mut families = IdFamilies::new();
    for rule in rules {
        let mut seen_families = BTreeSet::new();
        for id in rule.tags.iter().filter(|tag| is_guarantee_id(tag)) {
            if seen_families.insert(family_of(id)) {
                families.entry(family_of(id)).or_default().insert(id);
            }
        }
    }
    families
}

fn family_of(id: &str) -> &str {
    id.split('-').next().unwrap_or(id)
}

/// Numbers the rows of an outline if some of them have the same name.
fn number_rows(rule: &mut gherkin::Rule) {
    // The scenarios that come from one outline share its span in the file.
    for rows in rule.scenarios.chunk_by_mut(|row, next| row.span == next.span) {
        let distinct_names = rows.iter().map(|row| &row.name).collect::<BTreeSet<_>>().len();
        if distinct_names < rows.len() {
            for (row, number) in rows.iter_mut().zip(1..) {
                row.name = format!("{} (row {number})", row.name);
            }
        }
    }
}

/// Whether a tag is a guarantee's id: capitals, a hyphen, and an end such as `P5` or `12`.
fn is_guarantee_id(tag: &str) -> bool {
    let Some((family, number)) = tag.split_once('-') else { return false };
    let digits = number.trim_start_matches(|letter: char| letter.is_ascii_uppercase());
    let is_family = !family.is_empty() && family.chars().all(|letter| letter.is_ascii_uppercase());
    let is_number = !digits.is_empty() && digits.chars().all(|digit| digit.is_ascii_digit());
    is_family && is_number
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write as _;

    fn read(text: &str) -> Result<Document, SpecError> {
        let mut file =
            tempfile::Builder::new().suffix(".feature").tempfile().expect("a temporary file");
        file.write_all(text.as_bytes()).expect("writable");
        Document::read(file.path())
    }

    #[rstest::rstest]
    #[case("MCP-P5", true)]
    #[case("BUS-12", true)]
    #[case("needs:memory-limit", false)]
    #[case("long", false)]
    #[case("MCP-", false)]
    fn ids_are_distinguished_from_other_tags(#[case] tag: &str, #[case] expected: bool) {
        assert_eq!(is_guarantee_id(tag), expected);
    }

    #[test]
    fn an_outline_gives_a_scenario_for_each_row() {
        let document = read(
            "Feature: F\n  @A-1\n  Rule: R\n    why\n\n    Scenario Outline: s <how>\n      Then \
             it is <how>\n\n      Examples:\n        | how |\n        | a |\n        | b |\n",
        )
        .expect("a feature");
        let names: Vec<&str> = document.guarantees[0]
            .scenarios
            .iter()
            .map(|scenario| scenario.name.as_str())
            .collect();
        assert_eq!(names, ["s a", "s b"]);
        assert_eq!(document.guarantees[0].scenarios[1].steps[0].value, "it is b");
        assert_eq!(document.guarantees[0].reasoning, "why");
    }

    fn with_definitions(definitions: &str, steps: &str) -> Result<Document, SpecError> {
        read(&format!(
            "Feature: F\n{}\n@A-1\nRule: R\nScenario: s\n{steps}",
            definitions.replace("Scenario", "@step\nScenario")
        ))
    }

    #[test]
    fn a_use_becomes_plain_steps_that_know_their_lines_and_their_role() {
        use gherkin::StepType::{Given, Then, When};
        let definitions = "Scenario: a <x>\nWhen Redis is killed\nThen b \
                           \"<x>\"\nScenario: b \"<y>\"\nThen it is <y>";
        let document = with_definitions(definitions, "Given a 1\nWhen a 2\nThen a 3\nAnd plain")
            .expect("a feature");
        let scenario = &document.guarantees[0].scenarios[0];
        let seen: Vec<_> = scenario
            .steps
            .with_roles()
            .map(|(step, role)| (step.value.as_str(), step.ty, role))
            .collect();
        let kill = |role| ("Redis is killed", When, role);
        let uses = [
            kill(Given),
            ("it is 1", Then, Given),
            kill(When),
            ("it is 2", Then, When),
            kill(When),
            ("it is 3", Then, Then),
        ];
        assert_eq!(seen, [&uses[..], &[("plain", Then, Then)]].concat());
        let lines = |index: usize| {
            scenario.source_lines(index).iter().map(|line| line.place.line).collect::<Vec<_>>()
        };
        assert_eq!([0, 3, 6].map(lines), [vec![12, 4], vec![13, 5, 8], vec![15]]);
        assert_eq!(
            (0..7).filter(|index| scenario.continues_previous_step(*index)).collect::<Vec<_>>(),
            [1, 3, 5]
        );
    }

    #[rstest::rstest]
    #[case::itself("Scenario: a\nThen a", "Then x", ":4:1: the step `a` calls itself;")]
    #[case::through_another(
        "Scenario: a\nThen b\nScenario: b\nThen a",
        "Then x",
        ":7:1: the step `a` calls itself through `b`"
    )]
    #[case::for_one_value(
        "Scenario: a <x>\nThen <x> b",
        "Then a a",
        ":4:1: the step `a <x>` calls itself"
    )]
    #[case::twice(
        "Scenario: a\nThen x\nScenario: a\nThen y",
        "Then x",
        ":6:1: the step `a` hides `a`"
    )]
    #[case::for_one_use(
        "Scenario: a <x>\nThen x<x>\nScenario: <y> b\nThen y<y>",
        "Then a b",
        ":6:1: the step `<y> b` hides `a <x>`"
    )]
    #[case::empty("Scenario: a", "Then a", ":3:1: the step `a` is empty")]
    #[case::no_words("Scenario: <a>\nThen x <a>", "Then a", ":3:1: the step `<a>` has no words")]
    #[case::unknown_parameter(
        "Scenario: a\nThen x\n| <b> |",
        "Then a",
        ":4:1: the step `a` has no parameter <b>"
    )]
    #[case::ignored_parameter(
        "Scenario: a <b>\nThen x",
        "Then a 1",
        ":3:1: the step `a <b>` ignores"
    )]
    #[case::repeated_parameter(
        "Scenario: a <b> <b>\nThen x<b>",
        "Then x",
        ":3:1: the step `a <b> <b>` has two"
    )]
    #[case::a_tag("@long Scenario: a\nThen x", "Then a", ":3:1: the step `a` has the tag @long")]
    #[case::examples(
        "Scenario Outline: a <b>\nThen x<b>\nExamples:\n| b |\n| 1 |",
        "Then x",
        ":3:1: the step `a <b>` has Examples"
    )]
    #[case::a_table(
        "Scenario: a\nThen x",
        "Then a\n| b |",
        ":8:1: the step `a` takes no doc string"
    )]
    #[case::in_a_rule(
        "",
        "Then a\n@step\nScenario: a <b>\nThen x<b>",
        ":8:1: the step `a <b>` is defined inside a Rule"
    )]
    #[case::checks_nothing("Scenario: a\nWhen x", "Then a", ":7:1: the scenario \"s\" has no Then")]
    #[case::checks_only_its_setup(
        "Scenario: a\nThen x",
        "Given a\nWhen a",
        ":7:1: the scenario \"s\" has no Then"
    )]
    fn a_wrong_definition_is_named_with_its_line(
        #[case] definitions: &str,
        #[case] steps: &str,
        #[case] expected: &str,
    ) {
        let error =
            with_definitions(definitions, steps).expect_err("the form is wrong").to_string();
        assert!(error.contains(expected), "{error}");
    }

    #[rstest::rstest]
    #[case::steps(12, "Then NEXT <x>\nAnd NEXT <x>")]
    #[case::bytes(12, "Then NEXT <x><x><x><x><x><x><x><x>")]
    #[case::levels(40, "Then NEXT <x>")]
    fn an_expansion_is_bounded(#[case] levels: usize, #[case] steps: &str) {
        let level = |number: usize| {
            format!(
                "Scenario: level{number} <x>\n{}\n",
                steps.replace("NEXT", &format!("level{}", number + 1))
            )
        };
        let error = with_definitions(&(0..levels).map(level).collect::<String>(), "Then x")
            .expect_err("too much")
            .to_string();
        assert!(error.contains(":3:1: `level0 1` expands to more than"), "{error}");
    }

    #[rstest::rstest]
    #[case("Feature: F\n  Scenario: s\n    Given x\n", "outside a Rule")]
    #[case("Feature: F\n  Rule: R\n    Scenario: s\n      Given x\n", "exactly one id")]
    #[case("Feature: F\n  @A-1 @A-2\n  Rule: R\n    Scenario: s\n      Given x\n", "it has 2")]
    #[case("Feature: F\n  @A-1\n  Rule: R\n", "no scenario")]
    #[case(
        "Feature: F\n  @A-1\n  Rule: R\n    Scenario: s\n      Given x\n    Scenario: s\n      \
         Given y\n",
        "two scenarios"
    )]
    #[case(
        "Feature: F\n  @A-1\n  Rule: R\n    Scenario: s\n      Given x\n      And y\n",
        "no Then"
    )]
    #[case("Feature: F\n  @A-1\n  Rule: R\n    Scenario: s\n", "no Then")]
    #[case(
        "Feature: F\n  @A-1\n  Rule: R\n    Scenario: s\n      Then x\n    Scenario Outline: o \
         <how>\n      Then <how>\n\n      Examples:\n        | how |\n",
        "no row of examples"
    )]
    fn a_wrong_form_is_named_with_its_line(#[case] text: &str, #[case] expected: &str) {
        let error = read(text).expect_err("the form is wrong").to_string();
        assert!(error.contains(expected), "{error}");
        assert!(error.contains(".feature:"), "{error}");
    }
}
