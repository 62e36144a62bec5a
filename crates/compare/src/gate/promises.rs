//! Lets a built-in guarantee follow the document that makes its promise.
//!
//! The team cannot edit such a guarantee. So if a change breaks it and edits that document too, the
//! promise has changed, and needs a review.

use super::{side::ComparedSide, version::Side};
use redis_conformance_plan::spec::{Coverage, Markdown, System};
use std::{collections::BTreeMap, path::PathBuf};

/// Returns each guarantee of a built-in system whose promise the change edits, with that document.
pub(super) fn edited(
    sides: &[ComparedSide<'_>; 2],
    names: &[Option<String>; 2],
) -> BTreeMap<String, PathBuf> {
    let base = &sides[Side::Base];
    let mut promises = BTreeMap::new();
    let [Some(name), Some(_)] = names else { return promises };
    let Some(Ok(rendered)) = base.rendered.get(name) else { return promises };
    if base.config.systems.own.contains_key(name) {
        return promises;
    }

    let system = &rendered.subject.system;
    let paths = base.config.systems.documents.get(name).map_or(&[][..], Vec::as_slice);
    let [old, new] = sides.each_ref().map(|side| read_linked(side, system, paths));
    if old.len() != paths.len() || new.len() != paths.len() {
        return promises;
    }

    for guarantee in system.documents.iter().flat_map(|feature| &feature.guarantees) {
        // If the documents lack the sections that it cites, any part of them may make the promise.
        let is_linked =
            old.iter().any(|document| !text_of(document, Some(&guarantee.id)).is_empty());
        let id = is_linked.then_some(&guarantee.id);
        let mut versions = paths.iter().zip(old.iter().zip(&new));
        if let Some((path, _)) =
            versions.find(|(_, (old, new))| text_of(old, id) != text_of(new, id))
        {
            promises.insert(guarantee.id.clone(), path.clone());
        }
    }
    promises
}

/// Returns those documents that this version has, with the guarantees that cite each section.
fn read_linked(side: &ComparedSide<'_>, system: &System, paths: &[PathBuf]) -> Vec<Markdown> {
    let inside = paths.iter().filter(|path| side.version.trust.is_inside_repository(path));
    let documents =
        inside.filter_map(|path| Markdown::read(&side.version.working_folder.join(path)).ok());
    Coverage::new(system, documents.collect()).documents
}

/// Returns the words of the sections that a guarantee cites and of their subsections, or of the
/// whole document.
fn text_of<'d>(document: &'d Markdown, guarantee: Option<&String>) -> Vec<&'d str> {
    let mut texts = Vec::new();
    if guarantee.is_none() {
        texts.push(&document.preamble);
    }

    let mut cited_level = None;
    for section in &document.sections {
        cited_level = cited_level.filter(|level| *level < section.level);
        if guarantee.is_none_or(|id| section.guarantees.contains(id)) {
            cited_level = cited_level.or(Some(section.level));
        }
        if cited_level.is_some() {
            texts.extend([&section.heading, &section.body]);
        }
    }
    texts.into_iter().flat_map(|text| text.split_whitespace()).collect()
}
