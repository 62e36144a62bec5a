//! The libraries that keep jobs in Redis, and how commands, settings and dependency files name
//! them.

use crate::{
    base::trust::Trust,
    manifest::{Place, object::files},
};
use serde_json::Value;
use std::path::Path;

pub(in crate::manifest) struct JobLibrary {
    pub(in crate::manifest) name: &'static str,
    /// In commands and in the names of settings. One may be two words that follow each other.
    words: &'static [&'static str],
    packages: &'static [&'static str],
    /// It works with no other broker.
    pub(in crate::manifest) needs_redis: bool,
}

pub(in crate::manifest) const ALL: &[JobLibrary] = &[
    JobLibrary { name: "sidekiq", words: &["sidekiq"], packages: &["sidekiq"], needs_redis: true },
    JobLibrary { name: "resque", words: &["resque"], packages: &["resque"], needs_redis: true },
    JobLibrary {
        name: "bullmq",
        words: &["bullmq"],
        packages: &["bullmq", "@nestjs/bullmq"],
        needs_redis: true,
    },
    JobLibrary {
        name: "bull",
        words: &["bull"],
        packages: &["bull", "@nestjs/bull"],
        needs_redis: true,
    },
    JobLibrary { name: "bee-queue", words: &[], packages: &["bee-queue"], needs_redis: true },
    JobLibrary {
        name: "rq",
        words: &["rq", "rqworker"],
        packages: &["rq", "django-rq", "flask-rq2"],
        needs_redis: true,
    },
    JobLibrary { name: "arq", words: &["arq"], packages: &["arq"], needs_redis: true },
    JobLibrary {
        name: "asynq",
        words: &["asynq"],
        packages: &["github.com/hibiken/asynq"],
        needs_redis: true,
    },
    JobLibrary {
        name: "horizon",
        words: &["artisan horizon"],
        packages: &["laravel/horizon"],
        needs_redis: true,
    },
    JobLibrary {
        name: "celery",
        words: &["celery", "celeryworker"],
        packages: &["celery"],
        needs_redis: false,
    },
    JobLibrary {
        name: "dramatiq",
        words: &["dramatiq", "rundramatiq"],
        packages: &["dramatiq", "django-dramatiq"],
        needs_redis: false,
    },
    JobLibrary { name: "huey", words: &["huey"], packages: &["huey"], needs_redis: false },
    JobLibrary { name: "hangfire", words: &["hangfire"], packages: &[], needs_redis: false },
];

pub(in crate::manifest) const DEPENDENCY_FILES: [&str; 9] = [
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

pub(in crate::manifest) fn named_by(words: &[String]) -> Option<&'static JobLibrary> {
    let has = |known: &&str| match known.split_once(' ') {
        Some((first, second)) => words.windows(2).any(|pair| pair == [first, second]),
        None => words.iter().any(|word| word == known),
    };
    ALL.iter().find(|library| library.words.iter().any(has))
}

/// The first one that a dependency file in this folder names. A file that cannot be read shows
/// nothing.
pub(in crate::manifest) fn in_folder(
    folder: &Path,
    trust: &Trust,
) -> Option<(&'static JobLibrary, Place)> {
    let paths = DEPENDENCY_FILES.iter().map(|name| files::normal(&folder.join(name)));
    paths.filter(|path| trust.is_inside(path)).find_map(|path| {
        let (library, line) = in_text(&files::read_text(&path, trust.root()).ok()?)?;
        Some((library, Place { line, ..Place::of_file(path) }))
    })
}

fn in_text(text: &str) -> Option<(&'static JobLibrary, u64)> {
    let json = serde_json::from_str::<Value>(text).ok();
    let is_needed = |name: &String| {
        json.as_ref().is_none_or(|json| {
            ["dependencies", "require"].iter().any(|key| !json[key][name].is_null())
        })
    };
    text.lines().zip(1..).filter(|(line, _)| !line.ends_with("// indirect")).find_map(
        |(line, number)| {
            let code =
                line.split('#').next().unwrap_or_default().trim().trim_start_matches("require ");
            let mut names = code.split(['"', '\'']).filter_map(package).filter(is_needed);
            names.find_map(|name| {
                Some((
                    ALL.iter().find(|library| library.packages.contains(&name.as_str()))?,
                    number,
                ))
            })
        },
    )
}

/// The name in `celery[redis]>=5` or `example.org/module v1.0`; `None` for prose.
fn package(text: &str) -> Option<String> {
    let rest = text.trim_start_matches(|letter: char| {
        letter.is_ascii_alphanumeric() || "@/._-".contains(letter)
    });
    let is_prose = rest.trim_start().trim_start_matches('v').starts_with(char::is_alphabetic);
    (!is_prose).then(|| text[..text.len() - rest.len()].to_lowercase().replace('_', "-"))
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
        assert_eq!(in_text(text).map(|(library, line)| (library.name, line)), expected);
    }

    proptest! {
        #![proptest_config(crate::seeded(128))]

        #[test]
        fn other_lines_do_not_hide_it(other in "[aé \"'#={}\\[]{0,20}") {
            prop_assert_eq!(in_text(&format!("{other}\nrq==1\n{other}")).map(|(_, line)| line), Some(2));
        }
    }
}
