//! The stages of the gate on random repositories, without pods: each run is played by reading its
//! input as `verify` does, and by passing each event of each Redis in it.

use super::*;
use crate::{
    gate::{
        ComparedCommits, GitChange, configs, list_edits, prepare_configs,
        runs::{names_to_verify, write_input},
        state::DeploymentState,
        version::{Side, VersionCheckout},
        write_versions,
    },
    versions::Repository,
};
use proptest::{collection::btree_map, prelude::*, sample::Index};
use redis_conformance_base::capability::Capability;
use redis_conformance_manifest::Roles;
use redis_conformance_observation::events::EventNeeds;
use redis_conformance_plan::config_file::Config;
use redis_conformance_scenario::{
    protocol::RunResults,
    selection::{EventChoice, Selection},
};
use redis_conformance_verdicts::{
    Exit, ScenarioResult,
    survival::{Event, Fate, Survival},
};
use std::{collections::BTreeMap, fs, path::Path, process::Command};

mod ignored_fields;

const FOLDERS: [&str; 5] = ["ops/dev", "ops/prod", "ops/prod/jobs", "ops", "shop"];
const NAMESPACE: &str = "{apiVersion: v1, kind: Namespace, metadata: {name: shop}}\n";

#[derive(Clone, Copy, Debug)]
enum Layout {
    Plain,
    Overlays,
    Chart,
    Compose,
}

impl Layout {
    /// The files of a Redis. Only the edited one turns its append-only file off.
    fn files(self, name: &str, is_edited: bool) -> Vec<(&'static str, String)> {
        let switch = if is_edited { "no" } else { "yes" };
        let arguments = format!("[--appendonly, '{switch}']");
        let pod = format!(
            "apiVersion: v1\nkind: Pod\nmetadata: {{name: {name}}}\n\
             spec: {{containers: [{{name: redis, image: 'redis:7', args: {arguments}}}]}}\n"
        );
        match self {
            Self::Plain => vec![("redis.yaml", pod)],
            Self::Overlays => vec![
                ("base/redis.yaml", pod),
                ("base/kustomization.yaml", "resources: [redis.yaml]".into()),
                ("live/kustomization.yaml", "{resources: [../base], namespace: live}".into()),
            ],
            Self::Chart => vec![
                ("chart/templates/redis.yaml", pod),
                ("chart/Chart.yaml", "{apiVersion: v2, name: kv, version: 1.0.0}".into()),
            ],
            Self::Compose => vec![(
                "compose.yaml",
                format!("services:\n  {name}: {{image: 'redis:7', command: {arguments}}}\n"),
            )],
        }
    }
}

fn git(top: &Path, arguments: &[&str]) -> String {
    let mut git = Command::new("git");
    git.env("GIT_CONFIG_GLOBAL", "/dev/null").arg("-C").arg(top).args(arguments);
    let output = git.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap().trim().to_owned()
}

/// Writes one Redis into each folder, and returns the id of the tree.
fn write_tree(top: &Path, layouts: &BTreeMap<usize, Layout>, edited: Option<usize>) -> String {
    let mut files = vec![(top.join("ops/shared/namespace.yaml"), NAMESPACE.to_owned())];
    for (folder, layout) in layouts {
        for (name, text) in layout.files(&format!("kv{folder}"), edited == Some(*folder)) {
            files.push((top.join(FOLDERS[*folder]).join(name), text));
        }
    }
    for (file, text) in files {
        fs::create_dir_all(file.with_file_name("")).unwrap();
        fs::write(file, text).unwrap();
    }
    git(top, &["add", "--all"]);
    git(top, &["write-tree"])
}

/// Only the program has the features built in.
fn install_generic_features(version: &VersionCheckout) {
    let features = version.built_in_folder.join("features");
    fs::create_dir_all(&features).unwrap();
    let generic = redis_conformance_testing::checkout().join("features/generic");
    std::os::unix::fs::symlink(generic, features.join("generic")).unwrap();
}

/// Returns the Redis workloads that a run of this version finds in its input.
async fn redis_of_run(
    state: &DeploymentState,
    version: &VersionCheckout,
    request: &GateRequest<'_>,
) -> Vec<String> {
    let input = write_input(state, version).unwrap();
    let selection = Selection {
        names: names_to_verify(state, version),
        is_one_deployment: true,
        rendered_input: input.as_deref().map(Path::to_owned),
        ..version.selection(request)
    };
    let config = &state.rendered.subject.config;
    let subjects = selection.subjects(config, &version.built_in_folder).await.unwrap().all;

    assert_eq!(subjects.len(), 1, "a run of {} has other deployments", state.name);
    let objects = subjects[0].manifests().await.unwrap();
    assert_eq!(objects.hashes(), state.rendered.manifests.hashes());
    Roles::of(&objects).redis.iter().map(|redis| redis.server.id.workload.to_string()).collect()
}

fn passing(workloads: &[String], needs: EventNeeds) -> RunResults {
    let mut results = RunResults::default();
    for redis in workloads {
        for event in Event::ALL.iter().filter(|event| event.spec().needs == needs) {
            let survival =
                Survival { redis: redis.clone(), ..Survival::sample(*event, Fate::Keeps, None) };
            results.scenarios.push(ScenarioResult {
                survival: Some(Box::new(survival)),
                ..ScenarioResult::sample("GEN-1", Outcome::Passed)
            });
        }
    }
    results
}

async fn play(
    planned: &PlannedSet<'_>,
    change: &GitChange,
    request: &GateRequest<'_>,
) -> SetResults {
    let mut workloads = [Vec::new(), Vec::new()];
    for side in Side::BOTH {
        let state = planned.set.states[side].as_ref().unwrap();
        workloads[side] = redis_of_run(state, &change.versions[side], request).await;
        workloads[side].retain(|redis| !planned.set.unchanged_redis().contains(redis));
    }

    let mut results = SetResults {
        upgrade: passing(&workloads[Side::Change], EventNeeds::OldManifests),
        ..SetResults::default()
    };
    for needs in [EventNeeds::Any, EventNeeds::Request] {
        let [base, change] = workloads.each_ref().map(|workloads| passing(workloads, needs));
        results.extend(&SetResults { base, change, ..SetResults::default() });
    }
    results
}

fn account(
    judge: &ChangeJudge<'_>,
    plan: &GatePlan<'_>,
    results: Vec<SetResults>,
    mut changes: Changes,
) -> Changes {
    let mut finished = Vec::new();
    for (planned, results) in plan.to_run.iter().zip(results) {
        judge.add_results(planned.set, &results, &mut changes);
        finished.push(Some(FinishedSet { results, tested_as: planned.set.name.clone() }));
    }
    record(judge, plan, &finished, &mut changes);
    changes
}

/// Lists the edits between two trees of the repository that the request is made in.
async fn list(
    request: &mut GateRequest<'_>,
    commits: &ComparedCommits,
    scratch: &Path,
) -> (GitChange, Vec<ComparedSet>, Changes) {
    let mut listed = Changes::default();
    let repository = Repository::of(request.current_folder).unwrap();
    let changed_files = repository.changed(&commits.base, &commits.head).unwrap();
    let mut versions =
        write_versions(request, &repository, commits, scratch, Path::new("")).unwrap();
    install_generic_features(&versions[Side::Base]);
    let unused_configs = configs::choose(request, &versions, &[], &changed_files, &mut listed);
    let configs = prepare_configs(request, &mut versions, &unused_configs, &mut listed).unwrap();
    let mut change = GitChange { versions, changed_files, configs, unused_configs };
    let sets = Box::pin(list_edits(request, &mut change, &mut listed)).await.unwrap();
    (change, sets, listed)
}

async fn check_edit(layouts: &BTreeMap<usize, Layout>, edited: usize) {
    let (top, scratch) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    git(top.path(), &["init", "--quiet"]);
    let commits = ComparedCommits {
        base: write_tree(top.path(), layouts, None),
        head: write_tree(top.path(), layouts, Some(edited)),
    };

    let mut request = GateRequest::sample(top.path());
    let (change, sets, listed) = Box::pin(list(&mut request, &commits, scratch.path())).await;

    let plan = GatePlan::new(&sets, &change.configs, &request);
    let mut results = Vec::new();
    for planned in &plan.to_run {
        results.push(Box::pin(play(planned, &change, &request)).await);
    }

    let judge = ChangeJudge { configs: &change.configs, request: &request, sets: &sets };
    let complete = account(&judge, &plan, results.clone(), listed.clone());
    let is_edited = |name: &String| name.ends_with(&format!("kv{edited}"));
    let is_tested = |edit: &AccountedEdit| {
        edit.subject.as_ref().is_some_and(is_edited)
            && matches!(edit.state, EditState::Tested { .. })
    };
    assert!(complete.account().iter().any(is_tested), "{:?}", complete.account());
    assert!(complete.changes.iter().any(|result| is_edited(&result.subject)));
    assert_eq!(complete.exit(false).exit, Exit::Conformant);

    let withholdings: [fn(&mut SetResults); 5] = [
        |results| *results = SetResults::default(),
        |results| results.base.scenarios.clear(),
        |results| results.upgrade.scenarios.clear(),
        |results| drop(results.base.scenarios.remove(0)),
        |results| drop(results.change.scenarios.remove(0)),
    ];
    for index in 0..results.len() {
        for withhold in withholdings {
            let mut results = results.clone();
            withhold(&mut results[index]);
            let incomplete = account(&judge, &plan, results, listed.clone());
            assert_eq!(incomplete.exit(false).exit, Exit::Undecided, "{:?}", incomplete.account());
        }
    }
}

proptest! {
    #![proptest_config(redis_conformance_testing::seeded(32))]

    #[test]
    fn an_edited_redis_gets_a_run_and_passes_only_with_all_results(
        layouts in btree_map(
            0..FOLDERS.len(),
            proptest::sample::select(&[Layout::Plain, Layout::Overlays, Layout::Chart, Layout::Compose][..]),
            1..4,
        ),
        edited: Index,
    ) {
        let edited = *edited.get(&Vec::from_iter(layouts.keys().copied()));
        tokio::runtime::Runtime::new()?.block_on(Box::pin(check_edit(&layouts, edited)));
    }
}

#[tokio::test]
async fn a_compose_file_in_a_folder_nearby_does_not_run_in_place_of_the_manifests() {
    let layouts = BTreeMap::from([(0, Layout::Compose), (1, Layout::Plain)]);
    Box::pin(check_edit(&layouts, 1)).await;
}

#[rstest::rstest]
#[case::by_name(&[EventChoice::One(Event::PodDeleted), EventChoice::One(Event::PowerCut)], true)]
#[case::in_a_group(&[EventChoice::Default], false)]
fn an_event_beyond_the_target_is_untested_if_the_user_names_it(
    #[case] events: &[EventChoice],
    #[case] is_untested: bool,
) {
    let request = GateRequest { events, ..GateRequest::sample(Path::new("")) };
    let (set, configs) = (ComparedSet::default(), [Config::default(), Config::default()]);
    let judge = ChangeJudge { configs: &configs, request: &request, sets: &[] };
    let planned = PlannedSet { set: &set, jobs: Vec::new(), leader: None };

    let outcome =
        Outcome::Unsupported { capability: Capability::PowerLoss, reason: "no power cut".into() };
    let mut run = passing(&["StatefulSet shop/redis".to_owned()], EventNeeds::Any);
    run.scenarios.push(ScenarioResult {
        survival: Some(Box::new(Survival::sample(Event::PowerCut, Fate::NotTried, None))),
        ..ScenarioResult::sample("GEN-2", outcome)
    });
    let results = SetResults { base: run.clone(), change: run, ..SetResults::default() };

    let plan = GatePlan { to_run: vec![planned], ..GatePlan::default() };
    let ending = account(&judge, &plan, vec![results], Changes::default()).exit(false);
    assert_eq!(ending.exit == Exit::Undecided, is_untested, "{ending:?}");
    assert_eq!(ending.reason.contains("--event power-cut: no power cut"), is_untested);
}
