//! Asks Docker Compose what it makes of its files: only it resolves variables, `extends` and `env_file`. It needs no Docker daemon.

use super::{Remarks, model, written::Written};
use crate::{
    manifest::{
        ManifestError,
        program::{self, Output},
        quoted::Quoted,
    },
    trust,
};
use serde_json::Value;
use std::{
    ffi::OsString,
    path::{Path, PathBuf},
};

/// The files as one, with what the user must know; `None` where there is no Docker Compose.
pub(super) async fn resolve(files: &[PathBuf], written: &Written) -> Result<Option<(Value, Remarks)>, ManifestError> {
    let Some(result) = config(files).await? else { return Ok(None) };
    let remedy =
        if trust::is_confined() { "pass it with --env, or set it in a file .env" } else { "set it in the environment or in a file .env" };
    // A wrapper around Docker Compose may lose its exit code.
    let result = result.and_then(|output| match model(&output.text) {
        model if model["services"].is_object() => Ok((model, output.warnings)),
        _ => Err(output.warnings.join("; ")),
    });
    let (model, warnings) = result.map_err(|words| {
        if let Some(name) = required(&words) {
            let words = format!("the variable {name} is required and not set: {remedy}");
            return ManifestError::Compose { place: written.place_of_variable(name), words };
        }
        let place = written.place_of_words(&words);
        let words = Quoted::by_values(files.iter().map(PathBuf::as_path)).told(words.trim());
        ManifestError::Compose { place, words: format!("Docker Compose refuses this: {words}") }
    })?;
    let mut remarks = Remarks::new();
    for name in warnings.iter().filter_map(|warning| unset(warning)) {
        let words = format!("the variable {name} is not set and taken as empty: {remedy}");
        remarks.push((written.place_of_variable(name), words));
    }
    Ok(Some((model, remarks)))
}

async fn config(files: &[PathBuf]) -> Result<Option<Result<Output, String>>, ManifestError> {
    let files = files.iter().flat_map(|file| [OsString::from("--file"), file.into()]);
    let arguments = files.chain(["config".into()]);
    if let Ok(docker) = which::which("docker")
        && program::run(&docker, ["compose", "version"]).await?.is_ok()
    {
        return program::run_with(&docker, std::iter::once("compose".into()).chain(arguments), trust::compose_environment())
            .await
            .map(Some);
    }
    match which::which("docker-compose") {
        Ok(compose) => program::run_with(Path::new(&compose), arguments, trust::compose_environment()).await.map(Some),
        Err(_) => Ok(None),
    }
}

/// The variable that a warning is about.
fn unset(warning: &str) -> Option<&str> {
    let (before, _) = warning.split_once(" variable is not set")?;
    before.rsplit(' ').next().map(|name| name.trim_matches(['\\', '"']))
}

/// The variable that a refusal misses. Version 1 only quotes the text, which says no more if it has several variables.
fn required(refusal: &str) -> Option<&str> {
    if let Some((_, rest)) = refusal.split_once("required variable ") {
        return rest.split(' ').next();
    }
    let (_, text) = refusal.split_once("Missing mandatory value")?;
    let (_, rest) = text.split_once("${").filter(|(_, rest)| !rest.contains("${"))?;
    rest.split([':', '?']).next()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[rstest::rstest]
    #[case::of_version_2(
        r#"time="2026-01-01T00:00:00Z" level=warning msg="The \"PW\" variable is not set. Defaulting to a blank string.""#,
        Some("PW")
    )]
    #[case::of_version_1("WARNING: The PW variable is not set. Defaulting to a blank string.", Some("PW"))]
    #[case::of_something_else("the attribute `version` is obsolete", None)]
    fn a_warning_names_its_variable(#[case] warning: &str, #[case] expected: Option<&str>) {
        assert_eq!(unset(warning), expected);
    }

    #[rstest::rstest]
    #[case::of_version_2("error while interpolating services.redis.image: required variable TAG is missing a value: which", Some("TAG"))]
    #[case::of_version_1(r#"Missing mandatory value for "image" option interpolating redis:${TAG:?which} in service "redis""#, Some("TAG"))]
    #[case::one_of_two(r#"Missing mandatory value for "image" option interpolating ${NAME}:${TAG?} in service "redis""#, None)]
    fn a_refusal_names_its_variable(#[case] refusal: &str, #[case] expected: Option<&str>) {
        assert_eq!(required(refusal), expected);
    }
}
