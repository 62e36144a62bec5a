//! Why a run would refuse a step that is defined, as far as the scenario's text shows it.

use crate::{
    plan::spec::Property,
    scenario::{case::Case, steps::requests::form},
};

pub(super) fn refusals(case: &Case, index: usize) -> Vec<String> {
    let steps = &case.scenario.steps;
    let step = &steps[index];
    let mut all = Vec::from_iter(form::validate(steps, index).err().map(|failure| failure.to_string()));
    let needs_redis = Property::SendsRedisCommand.is_of(step) || Property::InjectsFault.is_of(step);
    if needs_redis && steps[..index].iter().all(|earlier| Property::OnlyReads.is_of(earlier)) {
        all.push("nothing was applied by an earlier step; begin with: Given Redis runs".into());
    }
    all
}
