//! `init`: writes a config file and a first feature for a repository, and prints its CI job.

use super::{Arguments, Problem, charts::ChartFlags, list::inventory, output::print};
use crate::{
    base::redact::Redactor,
    config_file::{Config, FILE, Use},
    manifest::{
        Index, Roles,
        applications::{Applications, Usage},
        compose::Development,
        inventory::{Deployment, OnBuildError},
    },
    report::{command_line, inert},
    verdicts::Exit,
};
use anyhow::Context as _;
use clap::Args;
use std::{collections::BTreeMap, fmt::Write as _, fs, io::Write as _, path::Path};

const FEATURE: &str = "redis.feature";
/// The name of the system that the feature belongs to.
const SYSTEM: &str = "my-redis";
/// The page of the manual that has the CI jobs.
const MANUAL: &str = include_str!("../../docs/ci.md");

/// Write a config file and a first feature for the Redis below the current folder, and print a CI job.
#[derive(Debug, Args)]
#[command(after_help = "\
It overwrites nothing. Exits with 4 if there is no Redis that can run.

Examples:
  # In the root of a repository
  redis-conformance init")]
pub(super) struct Init {
    #[command(flatten)]
    charts: ChartFlags,
}

/// One Redis of the repository.
struct Found<'d> {
    deployment: &'d Deployment,
    name: String,
    usage: Usage,
}

impl Init {
    pub(super) fn run(&self, arguments: &Arguments) -> Result<Exit, Problem> {
        let config = arguments.config()?;
        let (inventory, redactor) = (inventory(&[".".into()], &[], &self.charts, &config, OnBuildError::Stop)?, Redactor::default());
        let mut found: Vec<Found<'_>> =
            inventory.deployments.iter().flat_map(|deployment| Found::all(deployment, &config, &redactor)).collect();
        if found.iter().any(|one| one.usage.development != Some(Development::Named)) {
            found.retain(|one| one.usage.development != Some(Development::Named));
        }
        if found.is_empty() {
            print("Nothing was written: there is no Redis that can run here. `redis-conformance list` says why.\n")?;
            return Ok(Exit::Undecided);
        }
        // A system is one path. The one with the most connections makes the best example.
        let whole = found.iter().filter(|one| one.deployment.candidate.with.is_empty() && one.deployment.candidate.is_one_path());
        let example = whole.min_by_key(|one| std::cmp::Reverse(one.usage.connections.len()));
        let settings = redactor.text(&config_file(&found, example));
        let config_file = arguments.config.as_deref().unwrap_or(Path::new(FILE));
        let mut out = String::new();
        let is_new = create(config_file, &settings, &mut out)?;
        if !is_new {
            let _ = writeln!(out, "It would hold:\n\n{}", inert(&settings));
        }
        if let Some(example) = example {
            create(Path::new(FEATURE), &feature(example), &mut out)?;
        }
        let system = example.filter(|_| is_new || config.systems.own.contains_key(SYSTEM));
        let _ = writeln!(out, "\nCheck the uses in {}: a stated use turns warnings into errors. Then run:\n", config_file.display());
        let _ = writeln!(out, "  {}", command_line(["verify", "."].into_iter()));
        out.extend(system.map(|_| format!("  {}\n", command_line(["verify", SYSTEM].into_iter()))));
        let (heading, file) = if Path::new(".gitlab-ci.yml").exists() {
            ("## GitLab", "Add this to .gitlab-ci.yml")
        } else {
            ("## GitHub", "Save this as .github/workflows/redis.yml")
        };
        let job = MANUAL.split_once(heading).and_then(|(_, section)| section.split_once("```yaml")?.1.split_once("```"));
        let variable = "and set the variable REDIS_CONFORMANCE_GIT to the address that you cloned this program from";
        let _ = write!(out, "\n{file}, {variable}:\n{}", job.context("the manual has no CI job")?.0);
        print(&out).map(|()| Exit::Conformant)
    }
}

impl<'d> Found<'d> {
    fn all(deployment: &'d Deployment, config: &Config, redactor: &Redactor) -> Vec<Self> {
        let Ok((set, _)) = &deployment.loaded else { return Vec::new() };
        let index = Index::of(set);
        let roles = Roles::of_index(&index);
        let applications = Applications::of(&index, &roles);
        applications.teach_secrets(redactor);
        roles
            .redis
            .iter()
            .map(|redis| Self { deployment, name: redis.server.id.workload.name.clone(), usage: config.usage(&applications, redis) })
            .collect()
    }
}

/// Writes a file unless it exists, and says which. Returns whether it wrote it.
fn create(path: &Path, text: &str, out: &mut String) -> Result<bool, Problem> {
    let is_new = match fs::File::create_new(path) {
        Err(error) if error.kind() == std::io::ErrorKind::AlreadyExists => false,
        file => file
            .and_then(|mut file| file.write_all(text.as_bytes()))
            .map(|()| true)
            .with_context(|| format!("{} cannot be written", path.display()))?,
    };
    let _ = writeln!(
        out,
        "{}",
        if is_new { format!("Wrote {}.", path.display()) } else { format!("{} exists and was left as it is.", path.display()) }
    );
    Ok(is_new)
}

fn config_file(found: &[Found<'_>], example: Option<&Found<'_>>) -> String {
    let mut by_name: BTreeMap<&str, Vec<&Usage>> = BTreeMap::new();
    found.iter().for_each(|one| by_name.entry(&one.name).or_default().push(&one.usage));
    let line = |(name, all): (&str, Vec<&Usage>)| match all[0]
        .purpose
        .as_ref()
        .filter(|_| all.iter().all(|usage| usage.kind() == all[0].kind()))
    {
        Some(purpose) => format!("  {name}: {} # {}\n", purpose.kind, purpose.evidence.replace(char::is_control, " ")),
        None if all.iter().any(|usage| usage.purpose.is_some()) => {
            format!("  # {name}: store # several Redis have this name, and their uses differ\n")
        }
        None => format!("  # {name}: store # nothing shows its use\n"),
    };
    let mut text =
        "# What each Redis is used for: cache, queue or store.\nuses:\n".to_owned() + &by_name.into_iter().map(line).collect::<String>();
    if let Some(example) = example {
        let path = serde_json::Value::from(example.deployment.candidate.name());
        let _ = write!(text, "systems:\n  {SYSTEM}:\n    features: {FEATURE}\n    manifests: {path}\n");
    }
    text
}

fn feature(Found { name, usage, .. }: &Found<'_>) -> String {
    let start = format!("      Given Redis \"{name}\" runs\n");
    let survives = |data: &str, fault: &str| {
        format!(
            "    Scenario: Redis is {fault}\n{start}      And clients have written {data}\n      When Redis is {fault}\n      Then no acknowledged writes are lost\n"
        )
    };
    let recovers =
        format!("    Scenario: Redis is killed\n{start}      When Redis is killed\n      Then Redis recovers within 2 minutes\n");
    let mut rules = vec![("Redis comes back by itself", recovers.clone())];
    match usage.kind() {
        Some(Use::Queue) => {
            rules.push(("Jobs survive a kill and a restart", survives("streams", "killed") + "\n" + &survives("streams", "deleted")));
        }
        Some(Use::Store) => {
            rules.push(("Data survives a kill and a restart", survives("keys", "killed") + "\n" + &survives("keys", "deleted")));
        }
        _ => {}
    }
    if usage.connections.iter().any(|one| one.dial.is_some()) && usage.connections.iter().all(|one| one.unknown.is_none()) {
        rules.push(("The applications reach Redis after a restart", recovers + "      And every application reaches Redis\n"));
    }
    let rules = rules.into_iter().zip(1..).map(|((rule, scenarios), number)| format!("\n  @REDIS-{number}\n  Rule: {rule}\n\n{scenarios}"));
    format!("Feature: What our Redis guarantees\n  `redis-conformance steps` lists what a scenario can say.\n{}", rules.collect::<String>())
}
