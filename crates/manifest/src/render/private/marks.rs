//! Keeps private values with an object whose locations do not show that they are private.
//!
//! In memory they are among its facts. In a file that another run reads, they are an annotation.

use crate::{
    Object,
    object::{
        json::{every_text, map},
        pointer,
    },
};
use redis_conformance_base::redact::PrivateValue;
use serde_json::json;
use std::collections::BTreeSet;

const ANNOTATIONS: &str = "/metadata/annotations";
const ANNOTATION: &str = "/metadata/annotations/redis-conformance.io~1private-values";

pub(super) fn marked_values(objects: &[Object]) -> BTreeSet<PrivateValue> {
    let marked: BTreeSet<&PrivateValue> =
        objects.iter().flat_map(|object| &object.facts.private_values).collect();
    marked.into_iter().cloned().collect()
}

impl Object {
    /// Whether a text of the object may have this value, or a part of it.
    pub(in crate::render) fn may_have_value(&self, value: &PrivateValue) -> bool {
        let mut texts = Vec::new();
        every_text(&self.json, &mut texts);
        // Quotes and escapes may have changed all but the letters and digits.
        let words = value.value().split(|letter: char| !letter.is_alphanumeric());
        let longest = words.max_by_key(|word| word.len()).unwrap_or_default();
        texts.iter().any(|text| text.contains(longest))
    }

    /// Lists in an annotation those of the values that the object may have.
    pub(super) fn annotate_private_values(&mut self, values: &BTreeSet<PrivateValue>) {
        let own: Vec<_> = values.iter().filter(|value| self.may_have_value(value)).collect();
        if !own.is_empty() {
            pointer::set(&mut self.json, ANNOTATION, json!(own).to_string().into());
        }
    }

    /// Replaces the annotation of [`Self::annotate_private_values`] by marks.
    pub(crate) fn take_private_annotation(&mut self) {
        let Some(Ok(values)) =
            self.str_at(ANNOTATION).map(serde_json::from_str::<Vec<PrivateValue>>)
        else {
            return;
        };
        self.facts.private_values.extend(values);

        pointer::remove(&mut self.json, ANNOTATION);
        if map(&self.json, ANNOTATIONS).is_empty() {
            pointer::remove(&mut self.json, ANNOTATIONS);
        }
    }
}
