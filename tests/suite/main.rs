//! The tests that can run beside others. Those that need the machine for themselves are in
//! `tests/exclusive/`.

mod action;
mod any_tree;
mod application;
mod architecture;
mod bad_input;
mod charts;
mod cli;
mod cli_reports;
mod compose;
mod cucumber_world;
#[path = "../support/examples.rs"]
mod examples;
#[path = "../support/executable.rs"]
mod executable;
mod features_bind;
mod first_run;
mod fix;
mod fixture;
mod gate;
#[path = "../support/hub.rs"]
mod hub;
mod images;
mod installed;
mod keep;
mod line_ends;
mod logins;
mod long_promises;
mod machines;
mod manifest_load;
mod manifest_mutations;
mod manifest_roles;
mod manual;
mod mutants;
#[path = "../support/official.rs"]
mod official;
mod passwords;
mod repository;
mod runbook;
mod servers;
mod shards;
mod survival;
mod trace;
mod traffic;
mod twins;
mod under_traffic;
mod unproven;
mod variant_advice;
mod verdict_facts;
mod vocabulary;
mod waits;
mod workers;
