//! Commits to a copy of each built-in system: the gate blocks the mutants, and lets harmless edits
//! pass.

use crate::{alone, executable};
use redis_conformance_manifest::ManifestSet;
use redis_conformance_plan::mutants::{Change, Mutant};
use redis_conformance_systems::BUILT_INS;
use redis_conformance_testing::Finish as _;
use rstest::rstest;
use serde_json::Value;
use std::{
    collections::BTreeSet,
    env, fs,
    path::{Path, PathBuf},
    process::Command,
    time::Instant,
};
use tempfile::TempDir;

/// So many mutants of each system also meet the plain gate.
const PLAIN: usize = 5;

/// A repository with a copy of one system, and a cache of verdicts beside it.
struct Repository {
    folder: TempDir,
    system: &'static str,
}

impl Repository {
    fn of(system: &'static str) -> Self {
        let repository = Self { folder: tempfile::tempdir().expect("a folder"), system };
        fs::create_dir_all(repository.tree()).expect("made");
        repository.shell(&format!("cp -R '{}/k8s/{system}/.' .", env!("CARGO_MANIFEST_DIR")));
        let config = format!("systems: {{{system}: {{manifests: k8s/{system}}}}}\n");
        fs::write(repository.root().join("redis-conformance.yaml"), config).expect("written");
        repository.shell("git init -q ../..");
        repository.commit();
        repository
    }

    fn root(&self) -> PathBuf {
        self.folder.path().join("repository")
    }

    fn tree(&self) -> PathBuf {
        self.root().join("k8s").join(self.system)
    }

    fn shell(&self, script: &str) {
        let mut shell = Command::new("sh");
        shell.args(["-ec", script]).current_dir(self.tree()).env("GIT_CONFIG_GLOBAL", "/dev/null");
        assert!(shell.status().expect("a shell").success(), "{script}");
    }

    /// Fails if nothing has changed.
    fn commit(&self) {
        self.shell(
            "git add -A && git -c user.name=test -c user.email=test@example.org commit -qm change",
        );
    }

    /// The JSON report on the last commit.
    fn gate(&self, label: &str, arguments: &[&str]) -> Value {
        let began = Instant::now();
        let mut gate = executable::command();
        gate.args(["gate", "--base", "HEAD~", "--format", "json", "--evidence", "../evidence"])
            .args(arguments);
        let report = gate
            .current_dir(self.root())
            .env("XDG_CACHE_HOME", self.folder.path().join("cache"))
            .finish()
            .json();
        println!("{label} {arguments:?}, {} s: {}", began.elapsed().as_secs(), report["exit"]);
        report
    }

    /// The folder and the objects of the system and of each overlay.
    async fn kustomizations(&self) -> Vec<(PathBuf, ManifestSet)> {
        let mut all = Vec::new();
        let mut open = vec![self.tree()];
        while let Some(folder) = open.pop() {
            let entries = fs::read_dir(&folder)
                .expect("a folder")
                .map(|entry| entry.expect("an entry").path());
            open.extend(entries.filter(|path| path.is_dir() && !path.ends_with("base")));
            if folder.join("kustomization.yaml").is_file() {
                all.push((folder.clone(), ManifestSet::load(&folder).await.expect("manifests")));
            }
        }
        all
    }

    /// A mutant changes rendered objects. So one commit writes those out, and the next has nothing
    /// but the mutant.
    fn commit_mutant(&self, mutant: &Mutant, kustomizations: &[(PathBuf, ManifestSet)]) {
        self.shell("git reset -q --hard $(git rev-list --max-parents=0 HEAD)");
        match mutant.change {
            Change::Objects(change) => {
                kustomizations.iter().for_each(|(folder, set)| write_rendered(folder, set));
                self.commit();
                for (folder, set) in kustomizations {
                    let mut changed = set.clone();
                    if change(&mut changed) {
                        write_rendered(folder, &changed);
                    }
                }
            }
            Change::File { name, from, to } => {
                let file = self.tree().join(name);
                fs::write(&file, fs::read_to_string(&file).expect("a file").replace(from, to))
                    .expect("written");
            }
            _ => panic!("{} is no mutant of the manifests", mutant.name),
        }
        self.commit();
    }
}

fn write_rendered(folder: &Path, set: &ManifestSet) {
    let documents: Vec<String> =
        set.objects.iter().map(|object| format!("---\n{:#}\n", object.json)).collect();
    fs::write(folder.join("rendered.yaml"), documents.concat()).expect("written");
    fs::write(folder.join("kustomization.yaml"), "resources: [rendered.yaml]\n").expect("written");
}

/// The first mutant of each guarantee that changes a file other than the runbook.
/// `GUARANTEES=A-1,A-2` chooses some.
///
/// A mutant that gives only a warning must not be the first, because `verify` passes it too.
fn first_mutants(prefix: &str, kustomizations: &[(PathBuf, ManifestSet)]) -> Vec<&'static Mutant> {
    let changes_a_file = |mutant: &&Mutant| match mutant.change {
        Change::Objects(change) => kustomizations.iter().any(|(_, set)| change(&mut set.clone())),
        Change::File { name, .. } => name != "README.md",
        _ => false,
    };
    let chosen = env::var("GUARANTEES").ok();
    let is_chosen = |id: &str| {
        id.starts_with(prefix)
            && chosen.as_ref().is_none_or(|ids| ids.split(',').any(|one| one == id))
    };

    let mut guarantees = BTreeSet::new();
    let all =
        BUILT_INS.mutants().filter(|mutant| is_chosen(mutant.guarantee)).filter(changes_a_file);
    all.filter(|mutant| guarantees.insert(mutant.guarantee)).collect()
}

fn is_worse(report: &Value, guarantee: &str) -> bool {
    report["changes"]
        .as_array()
        .expect("changes")
        .iter()
        .any(|change| change["subject"] == guarantee && change["turn"] == "worse")
}

fn is_not_run(report: &Value, guarantee: &str) -> bool {
    let guarantees = report["not_run"]
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(|system| system["guarantees"].as_array());
    guarantees.flatten().any(|id| id == guarantee)
}

#[rstest]
#[case::mcp("mcp", "MCP-")]
#[case::agentsmith("agentsmith", "BUS-")]
#[case::aikernel("aikernel", "HA-")]
#[tokio::test]
#[ignore = "slow: runs gate for a mutant of each guarantee"]
async fn the_gate_blocks_each_mutant(#[case] system: &'static str, #[case] prefix: &str) {
    let repository = Repository::of(system);
    let kustomizations = repository.kustomizations().await;
    let mutants = first_mutants(prefix, &kustomizations);
    assert!(!mutants.is_empty(), "{system} has no such mutant");
    let sample: BTreeSet<usize> = (0..PLAIN).map(|number| number * mutants.len() / PLAIN).collect();
    let _alone = alone();

    let mut missed = Vec::new();
    for (index, mutant) in mutants.iter().enumerate() {
        repository.commit_mutant(mutant, &kustomizations);
        let report = repository.gate(mutant.name, &["--guarantee", mutant.guarantee]);
        if report["exit"]["code"] != 1 || !is_worse(&report, mutant.guarantee) {
            missed.push(format!("{}: {}", mutant.name, report["changes"]));
        }
        if !sample.contains(&index) {
            continue;
        }

        // Another guarantee may end the run first.
        let report = repository.gate(mutant.name, &["--fail-fast"]);
        let is_named = is_worse(&report, mutant.guarantee) || is_not_run(&report, mutant.guarantee);
        if report["exit"]["code"] != 1 || !is_named {
            missed.push(format!("{}, with --fail-fast", mutant.name));
        }
    }
    assert!(
        missed.is_empty(),
        "of {} mutants, the gate did not block:\n{}",
        mutants.len(),
        missed.join("\n")
    );
}

#[rstest]
#[case::mcp("mcp", [
    "sed -i 's/memory: 512Mi/memory: 600Mi/' base/redis-service.yaml",
    "sed -i 's/memory: 128Mi/memory: 160Mi/' base/calculator/deployment.yaml",
    "echo 'Ask the platform team before a restore.' >>README.md",
])]
#[case::agentsmith("agentsmith", [
    "sed -i 's/^  labels:/&\\n    team: platform/' base/redis/service.yaml",
    "sed -i 's/\"64Mi\"/\"80Mi\"/' base/dispatcher/deployment.yaml",
    "sed -i 's/- \"allkeys-lru\"/&\\n            - --slowlog-max-len\\n            - \"256\"/' base/redis/deployment.yaml",
])]
#[case::aikernel("aikernel", [
    "sed -i 's/turns clients away/rejects connections/' base/monitoring/rules.yaml",
    "echo 'slowlog-max-len 256' >>base/redis.conf",
    "sed -i '0,/\"title\": \"/s//&Our /' base/monitoring/redis-cache-dashboard.json",
])]
#[ignore = "slow: runs every guarantee for each commit"]
fn harmless_commits_pass(#[case] system: &'static str, #[case] edits: [&str; 3]) {
    let repository = Repository::of(system);
    let _alone = alone();
    for edit in edits {
        repository.shell(edit);
        repository.commit();
        let report = repository.gate(edit, &[]);
        let holding = report["changes"]
            .as_array()
            .expect("changes")
            .iter()
            .filter(|change| change["after"] == "holds");
        assert!(report["exit"]["code"] == 0 && holding.count() > 10, "{edit}: {report:#}");
    }
}
