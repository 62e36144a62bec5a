//! Our own tests on kind, which `--ignored` runs: what killed runs leave and how it is mended, and
//! clusters that existed before.
//!
//! Needs Docker and kind; where kind cannot pull its nodes' image, `REDIS_CONFORMANCE_NODE_IMAGE`
//! names it. Nearly all tests share one cluster, one after the other, and have a `main` of their
//! own so that it is deleted whatever becomes of them.

mod alone;
#[path = "../support/built.rs"]
mod built;
mod cluster;
mod documents;
#[path = "../support/examples.rs"]
mod examples;
#[path = "../support/executable.rs"]
mod executable;
mod existing;
mod guest;
mod helm;
mod killed;
mod manual;
#[path = "../../ci/bench/measures/watch.rs"]
mod measures;
mod network;
#[path = "../support/official.rs"]
mod official;
mod operator;
mod probes;
mod refusals;
mod repeated;
#[path = "../support/report.rs"]
mod report;
mod sized;
mod user_range;
#[path = "../support/workers.rs"]
mod workers;

use cluster::Cluster;
use libtest_mimic::{Arguments, Failed, Trial};
use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    process::ExitCode,
    sync::{Arc, Mutex, PoisonError},
    time::Instant,
};

/// A test: its name and what it does.
type Test = (&'static str, Place);

/// Where a test runs.
#[derive(Clone, Copy)]
enum Place {
    /// On the cluster that all share, one after the other.
    Common(fn(&Cluster)),
    /// On a cluster of one node, which neighbours in the list share.
    Small(fn(&Cluster)),
    /// On a cluster of its own.
    Own(fn()),
}
use Place::{Common, Own, Small};

const ALL: &[Test] = &[
    // These come first, so that their clusters do not run beside the shared one.
    ("on_kind::a_failover_runs_as_in_the_manual", Own(manual::on_kind)),
    ("on_kind::an_operator_runs_as_in_the_manual", Own(manual::with_an_operator)),
    (
        "on_kind::a_cluster_of_one_node_is_restarted_and_its_node_is_not_taken",
        Own(alone::keeps_its_node),
    ),
    ("on_kind::a_run_has_only_the_workers_that_it_needs", Own(sized::has_few_workers)),
    ("on_kind::a_stuck_worker_is_found", Own(alone::finds_a_stuck_worker)),
    ("on_kind::an_application_that_was_built_here_runs", Own(alone::runs_a_built_application)),
    ("on_kind::helm_deletes_a_moved_claim_where_gate_says_so", Own(helm::moves_a_claim)),
    (
        "on_kind::a_guest_changes_nothing_outside_its_namespaces",
        Small(guest::changes_nothing_outside),
    ),
    (
        "on_kind::a_guest_names_or_deletes_a_retained_volume",
        Small(guest::names_or_deletes_a_retained_volume),
    ),
    ("on_kind::a_guest_takes_no_volume_of_others", Small(guest::takes_no_volume_of_others)),
    ("on_kind::a_guest_pulls_from_a_private_registry", Small(guest::pulls_with_a_login)),
    ("on_kind::a_guest_needs_no_right_to_autoscalers", Small(guest::leaves_out_an_autoscaler)),
    ("on_kind::a_guest_connects_as_kubectl", Small(guest::connects_as_kubectl)),
    (
        "on_kind::a_guest_leaves_out_what_its_role_forbids",
        Small(guest::leaves_out_what_the_role_forbids),
    ),
    ("on_kind::a_guest_kills_and_terminates", Small(guest::kills_and_terminates)),
    ("on_kind::a_guest_stops_and_cuts_off", Small(guest::stops_and_cuts_off)),
    (
        "on_kind::a_guest_cuts_off_with_a_private_client_image",
        Small(guest::cuts_off_with_a_private_client_image),
    ),
    ("on_kind::a_guest_fits_a_range_of_users", Small(user_range::fits_each_namespace)),
    (
        "on_kind::a_guest_gives_no_verdict_on_a_stop_that_it_has_changed",
        Small(guest::gives_no_verdict_on_a_changed_stop),
    ),
    ("on_kind::a_guest_fits_a_quota", Small(guest::fits_a_quota)),
    ("on_kind::a_guest_names_a_missing_default_class", Small(guest::names_a_missing_default_class)),
    ("on_kind::a_guest_waits_for_an_autoscaler", Small(guest::waits_for_an_autoscaler)),
    ("on_kind::a_scenario_has_its_own_host_folders", Small(guest::has_its_own_host_folders)),
    ("on_kind::a_stand_in_is_as_on_this_machine", Small(guest::has_the_stand_ins_of_this_machine)),
    (
        "on_kind::probes_give_the_outage_of_this_machine",
        Small(probes::give_the_outage_of_this_machine),
    ),
    ("on_kind::network::nothing_gets_out", Small(network::nothing_gets_out)),
    (
        "on_kind::network::sentinels_leave_staging_alone",
        Small(network::sentinels_leave_staging_alone),
    ),
    (
        "on_kind::network::a_fixed_address_is_not_reached",
        Small(network::a_fixed_address_is_not_reached),
    ),
    ("on_kind::network::jobs_leave_staging_alone", Small(network::jobs_leave_staging_alone)),
    (
        "on_kind::network::clients_write_only_to_the_run",
        Small(network::clients_write_only_to_the_run),
    ),
    (
        "on_kind::network::nothing_starts_where_it_stays_open",
        Small(network::nothing_starts_in_an_open_network),
    ),
    ("on_kind::guarantees_hold_and_nothing_is_left", Common(documents::hold)),
    ("on_kind::a_scenario_finds_nothing_of_the_one_before", Common(repeated::inherits_nothing)),
    ("on_kind::a_kept_cluster_gets_no_image_twice", Common(repeated::loads_no_image_twice)),
    ("on_kind::a_run_that_is_killed_during_a_fault_is_mended", Common(killed::during_a_fault)),
    (
        "on_kind::an_existing_cluster_is_used_with_the_rights_that_we_ask_for",
        Common(existing::is_used),
    ),
    (
        "on_kind::an_existing_cluster_is_used_as_in_the_manual",
        Common(manual::on_an_existing_cluster),
    ),
    ("on_kind::an_existing_namespace_is_left_as_it_was", Common(existing::is_lent_a_namespace)),
    ("on_kind::a_refusal_is_reported_in_the_words_of_the_cluster", Common(refusals::are_told)),
    ("on_kind::an_interrupted_run_leaves_nothing", Common(refusals::an_interrupt_leaves_nothing)),
    ("on_kind::an_operator_in_the_tree_is_found_and_fails_over", Common(operator::fails_over)),
    (
        "on_kind::an_operator_that_leaves_a_stale_label_is_named",
        Common(operator::leaves_a_stale_label),
    ),
    ("on_kind::an_operator_that_labels_no_master_fails", Common(operator::labels_no_master)),
    (
        "on_kind::an_operator_that_restores_an_empty_master_is_named",
        Common(operator::restores_an_empty_master),
    ),
    ("on_kind::an_operator_that_does_not_work_gives_no_verdict", Common(operator::does_not_work)),
    ("on_kind::an_operator_of_a_killed_run_is_cleaned_up", Common(operator::is_cleaned_up)),
    ("on_kind::an_operator_rolls_out_the_change_that_gate_tests", Common(operator::is_gated)),
    (
        "on_kind::a_run_that_is_killed_during_any_other_fault_is_mended",
        Common(killed::during_any_other_fault),
    ),
    ("on_kind::from_event_to_step", Common(measures::from_event_to_step)),
];

fn main() -> ExitCode {
    if let Ok(mode) = std::env::var("PAIR_OPERATOR") {
        eprintln!("{:?}", operator::controller::run(&mode));
        return ExitCode::FAILURE;
    }
    let options = Arguments { test_threads: Some(1), ..Arguments::from_args() };
    let shared = Arc::new(Mutex::new(None));
    let trials = ALL.iter().map(|&(name, place)| {
        let shared = Arc::clone(&shared);
        Trial::test(name, move || run(name, place, &shared)).with_ignored_flag(true)
    });
    libtest_mimic::run(&options, trials.collect()).exit_code()
}

/// The cluster that tests share, and whether it is the small one.
type Shared = Option<(bool, Cluster)>;

fn run(name: &str, place: Place, shared: &Mutex<Shared>) -> Result<(), Failed> {
    let began = Instant::now();
    match place {
        Own(test) => test(),
        Common(test) | Small(test) => {
            let mut shared = shared.lock().unwrap_or_else(PoisonError::into_inner);
            let needs_small = matches!(place, Small(_));
            shared.take_if(|(is_small, _)| *is_small != needs_small);
            let make = if needs_small { Cluster::plain } else { Cluster::make };
            let (_, cluster) = shared.get_or_insert_with(|| (needs_small, make()));
            if catch_unwind(AssertUnwindSafe(|| test(cluster))).is_err() {
                cluster.keep_evidence(name);
                return Err("see its panic above".into());
            }
        }
    }
    print!("<{:.0?}> ", began.elapsed());
    Ok(())
}
