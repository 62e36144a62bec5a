//! The libraries that keep jobs in Redis, and how commands, settings and dependency files name
//! them. Such a library is evidence that an application uses its Redis as a queue.

use crate::{Place, object::files};
use redis_conformance_base::trust::Trust;
use serde_json::Value;
use std::path::Path;

/// A library for background jobs, such as Sidekiq or Celery.
pub(crate) struct JobLibrary {
    pub(crate) name: &'static str,
    /// The words that name it in commands and in the names of settings. A keyword may be two words
    /// that follow each other.
    keywords: &'static [&'static str],
    /// Its names in dependency files.
    packages: &'static [&'static str],
    /// Whether Redis is the only broker that it supports.
    pub(crate) needs_redis: bool,
}

pub(crate) const JOB_LIBRARIES: &[JobLibrary] = &[
    JobLibrary {
        name: "sidekiq",
        keywords: &["sidekiq"],
        packages: &["sidekiq"],
        needs_redis: true,
    },
    JobLibrary { name: "resque", keywords: &["resque"], packages: &["resque"], needs_redis: true },
    JobLibrary {
        name: "bullmq",
        keywords: &["bullmq"],
        packages: &["bullmq", "@nestjs/bullmq"],
        needs_redis: true,
    },
    JobLibrary {
        name: "bull",
        keywords: &["bull"],
        packages: &["bull", "@nestjs/bull"],
        needs_redis: true,
    },
    JobLibrary { name: "bee-queue", keywords: &[], packages: &["bee-queue"], needs_redis: true },
    JobLibrary {
        name: "rq",
        keywords: &["rq", "rqworker"],
        packages: &["rq", "django-rq", "flask-rq2"],
        needs_redis: true,
    },
    JobLibrary { name: "arq", keywords: &["arq"], packages: &["arq"], needs_redis: true },
    JobLibrary {
        name: "asynq",
        keywords: &["asynq"],
        packages: &["github.com/hibiken/asynq"],
        needs_redis: true,
    },
    JobLibrary {
        name: "horizon",
        keywords: &["artisan horizon"],
        packages: &["laravel/horizon"],
        needs_redis: true,
    },
    JobLibrary {
        name: "celery",
        keywords: &["celery", "celeryworker"],
        packages: &["celery"],
        needs_redis: false,
    },
    JobLibrary {
        name: "dramatiq",
        keywords: &["dramatiq", "rundramatiq"],
        packages: &["dramatiq", "django-dramatiq"],
        needs_redis: false,
    },
    JobLibrary { name: "huey", keywords: &["huey"], packages: &["huey"], needs_redis: false },
    JobLibrary { name: "hangfire", keywords: &["hangfire"], packages: &[], needs_redis: false },
];

/// The files in which an application lists its dependencies, in the order of the search.
pub(crate) const DEPENDENCY_FILES: [&str; 9] = [
    "Gemfile",
    "package.json",
    "composer.json",
    "go.mod",
    "requirements.txt",
    "requirements/base.txt",
    "requirements/production.txt",
    "pyproject.toml",
    "Pipfile",
];

/// Returns the first library that is named in the words of a command or of a setting's name.
pub(crate) fn named_by(words: &[String]) -> Option<&'static JobLibrary> {
    JOB_LIBRARIES
        .iter()
        .find(|library| library.keywords.iter().any(|keyword| has_keyword(words, keyword)))
}

fn has_keyword(words: &[String], keyword: &str) -> bool {
    match keyword.split_once(' ') {
        Some((first, second)) => words.windows(2).any(|pair| pair == [first, second]),
        None => words.iter().any(|word| word == keyword),
    }
}

/// Returns the first library that a dependency file in this folder lists, with the place of that
/// line. Files that cannot be read are skipped.
pub(crate) fn find_in_folder(folder: &Path, trust: &Trust) -> Option<(&'static JobLibrary, Place)> {
    for name in DEPENDENCY_FILES {
        let path = files::normalize_path(&folder.join(name));
        if !trust.is_inside_repository(&path) {
            continue;
        }

        let Ok(text) = files::read_searchable(&path, trust.root()) else { continue };
        if let Some((library, line)) = find_in_text(&text) {
            return Some((library, Place { line, ..Place::of_file(path) }));
        }
    }
    None
}

/// Returns the first library that the text of a dependency file lists, with its line number.
fn find_in_text(text: &str) -> Option<(&'static JobLibrary, u64)> {
    let json = serde_json::from_str::<Value>(text).ok();
    for (line, number) in text.lines().zip(1..) {
        for package in packages_in_line(line) {
            // In a JSON file, a package that is only among the `devDependencies` does not count.
            let is_used_in_production =
                json.as_ref().is_none_or(|json| is_runtime_dependency(json, &package));
            if is_used_in_production && let Some(library) = library_for_package(&package) {
                return Some((library, number));
            }
        }
    }
    None
}

fn library_for_package(package: &str) -> Option<&'static JobLibrary> {
    JOB_LIBRARIES.iter().find(|library| library.packages.contains(&package))
}

/// Whether a `package.json` or `composer.json` needs the package other than for development.
fn is_runtime_dependency(json: &Value, package: &str) -> bool {
    ["dependencies", "require"].iter().any(|section| !json[section][package].is_null())
}

/// Returns the words of a line that may be package names. Comments and Go's indirect dependencies
/// are left out.
fn packages_in_line(line: &str) -> Vec<String> {
    if line.ends_with("// indirect") {
        return Vec::new();
    }

    let without_comment = line.split('#').next().unwrap_or_default();
    let code = without_comment.trim().trim_start_matches("require ");
    // A name may be in quotes, as in `gem 'sidekiq'`, or begin the line, as in `celery==5.3`.
    code.split(['"', '\'']).filter_map(package_name).collect()
}

/// Returns the normalised name in `celery[redis]>=5` or `example.org/module v1.0`. Returns `None`
/// for prose, where another word follows instead of a version.
fn package_name(text: &str) -> Option<String> {
    let after_name = text.trim_start_matches(|letter: char| {
        letter.is_ascii_alphanumeric() || "@/._-".contains(letter)
    });
    // "celery is optional" is prose. The `v` of a Go version such as `v1.0` is not a word.
    let is_prose = after_name.trim_start().trim_start_matches('v').starts_with(char::is_alphabetic);
    if is_prose {
        return None;
    }

    let name = &text[..text.len() - after_name.len()];
    Some(name.to_lowercase().replace('_', "-"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[rstest::rstest]
    #[case("gem 'rails'\ngem \"sidekiq\", '~> 7'", Some(("sidekiq", 2)))]
    #[case("Celery[redis]>=5", Some(("celery", 1)))]
    #[case("dependencies = [\"flask\", \"django_rq==2\"]", Some(("rq", 1)))]
    #[case("[packages]\nhuey = \"*\"", Some(("huey", 2)))]
    #[case("{\"dependencies\": {\n\"bullmq\": \"^5\"}}", Some(("bullmq", 2)))]
    #[case("require github.com/hibiken/asynq v0.24.1", Some(("asynq", 1)))]
    #[case("\tgithub.com/hibiken/asynq v0.24.1 // indirect", None)]
    #[case("# gem 'sidekiq'\ngem 'bullet'", None)]
    #[case("description = \"celery recipes\"", None)]
    #[case("{\"name\": \"bull\", \"devDependencies\": {\"bullmq\": \"5\"}}", None)]
    fn a_dependency_is_found(#[case] text: &str, #[case] expected: Option<(&str, u64)>) {
        assert_eq!(find_in_text(text).map(|(library, line)| (library.name, line)), expected);
    }

    proptest! {
        #![proptest_config(redis_conformance_testing::seeded(128))]

        #[test]
        fn other_lines_do_not_hide_it(other in "[aé \"'#={}\\[]{0,20}") {
            prop_assert_eq!(find_in_text(&format!("{other}\nrq==1\n{other}")).map(|(_, line)| line), Some(2));
        }
    }
}
