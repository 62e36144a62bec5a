//! Makes a scenario of each row of an outline.

use cucumber::{
    feature::{ExpandExamplesError, Ext as _},
    gherkin::{Feature, Scenario, Table},
};
use std::mem::take;

/// Expands the outlines of a feature. Cucumber copies a whole outline for each of its rows, so it
/// gets outlines of one row each.
pub(super) fn expand(mut feature: Feature) -> Result<Feature, ExpandExamplesError> {
    let in_rules = feature.rules.iter_mut().map(|rule| &mut rule.scenarios);
    for scenarios in in_rules.chain([&mut feature.scenarios]) {
        *scenarios = take(scenarios).into_iter().flat_map(outline_for_each_row).collect();
    }
    feature.expand_examples()
}

fn outline_for_each_row(mut scenario: Scenario) -> Vec<Scenario> {
    if scenario.examples.is_empty() {
        return vec![scenario];
    }

    let mut outlines = Vec::new();
    for mut examples in take(&mut scenario.examples) {
        let Some(table) = examples.table.take() else { continue };
        let Some((header, rows)) = table.rows.split_first() else { continue };
        for (index, row) in rows.iter().enumerate() {
            let mut one_row = examples.clone();
            // Cucumber counts the line of a row from that of its `Examples`.
            one_row.position.line += index;
            one_row.table = Some(Table { rows: vec![header.clone(), row.clone()], ..table });
            outlines.push(Scenario { examples: vec![one_row], ..scenario.clone() });
        }
    }
    outlines
}

#[cfg(test)]
mod tests {
    use super::*;
    use cucumber::gherkin::GherkinEnv;

    #[test]
    fn the_rows_become_the_scenarios_that_cucumber_makes_of_them() {
        let text = "Feature: F\nScenario: s\nGiven a\n@A-1\nRule: R\nScenario Outline: <a>\n\
                    Given <b>\n@x\nExamples:\n| a | b |\n| 1 | 2 |\n| 3 | 4 |\n@y\nExamples:\n\
                    | b | a |\n| 5 | 6 |\n";
        let feature = Feature::parse(text, GherkinEnv::default()).expect("Gherkin");
        let outline = |feature: Feature| -> Vec<_> {
            let scenarios = feature.scenarios.into_iter().chain(feature.rules[0].scenarios.clone());
            scenarios.map(|it| (it.name, it.position, it.span, it.tags, it.steps)).collect()
        };
        let expected = outline(feature.clone().expand_examples().expect("expanded"));
        assert_eq!(expected.len(), 4);
        assert_eq!(outline(expand(feature).expect("expanded")), expected);
    }
}
