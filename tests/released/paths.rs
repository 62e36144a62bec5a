//! Every path that the library has offered still resolves. If one does not, this file does not compile.

#![expect(unused_imports, reason = "the imports are the test")]

mod case {
    use redis_conformance::case::{
        Case, DISRUPTIVE, Places, Provider, Rendered, SHARED, Subject, Variant, order,
    };
}

mod cli {
    use redis_conformance::cli::main;
}

mod config {
    use redis_conformance::config::{Config, ConfigError, FILE, RegistryConfig, SystemPaths};
}

mod evidence {
    use redis_conformance::evidence::{
        Clock, Evidence, EvidenceError, REDACTED, Recorded, Redactor, Store, diagnose,
        free_mebibytes, run_id, slug,
    };
}

mod fault {
    use redis_conformance::fault::{
        Canary, Deletion, FaultError, cordon_node, cut_off, delete_pod, drain_node, freeze, key_of,
        kill_container, lose_node, reconnect, return_node, uncordon_node,
    };
}

mod image {
    use redis_conformance::image::{
        Account, AccountError, Cached, Config, Docker, Image, ImageError, Progress, Pull,
        Registries, Removal, STANDS_FOR, Stage, Store, account,
    };
}

mod manifest {
    use redis_conformance::manifest::{
        Completed, Container, DISK, Difference, Found, ImageRef, LOCAL_PATH, ManifestError,
        ManifestSet, Object, ObjectKey, Place, Quantity, Refusal, Relevant, Roles, STANDARD_INPUT,
        Surroundings, Version, Workload, complete, embedded, expand, find, home, is_built_in,
        kubectl, renderer, standard_input, take_values,
    };
}

mod manifest_json {
    use redis_conformance::manifest::json::{
        bytes, condition, controller, every_text, has, holds, labels, list, map, number, text,
        texts,
    };
}

mod manifest_kinds {
    use redis_conformance::manifest::kinds::is_cluster_scoped;
}

mod manifest_pointer {
    use redis_conformance::manifest::pointer::{
        dotted, escape, join, parent, remove, set, unescape,
    };
}

mod manifest_quantity {
    use redis_conformance::manifest::quantity::{NotAQuantity, Quantity};
}

mod manifest_roles {
    use redis_conformance::manifest::roles::{
        Address, Client, Config, ContainerId, Data, Exporter, Monitor, Password, Redis, Roles,
        Sentinel, Server, ServicePort, Setting, Tls, Undecided, Unknown, Variable, Volume, bytes,
    };
}

mod manifest_schema {
    use redis_conformance::manifest::schema::check;
}

mod manifest_selector {
    use redis_conformance::manifest::selector::{holds, matches, meets, selects};
}

mod monitoring {
    use redis_conformance::monitoring::{
        Course, Dashboard, Expected, Labels, Measure, OF_THE_CLIENT, Otherwise, Panel, Promtool,
        PromtoolError, Rule, Sample, Selector, Trouble, monitored, target,
    };
}

mod mutants {
    use redis_conformance::mutants::{Change, Killer, Mutant, NOTHING_TO_CHANGE, Trial, all};
}

mod redact {
    use redis_conformance::redact::{REDACTED, Redactor};
}

mod report {
    use redis_conformance::report::{
        CHANGE_FORMATS, ColorWhen, Compared, Event, FORMATS, Format, HTML, Narrator, Progress,
        Purpose, Recording, Run, Screen, Selected, Stay, Staying, Style, Way, mutation_json,
        mutation_text, nearby, show, staying_text,
    };
}

mod run {
    use redis_conformance::run::{
        Case, DISRUPTIVE, Keeping, Kept, NOTHING_TO_CHANGE, Places, Provider, Rendered, Runner,
        SHARED, Subject, Trial, Variant,
    };
}

mod runbook {
    use redis_conformance::runbook::{
        Block, Document, Ended, Front, KubectlCall, MarkdownError, Row, Runbook, RunbookError,
        RunbookOutput, Table, Trouble,
    };
}

mod runbook_kubectl {
    use redis_conformance::runbook::kubectl::{is_called, main};
}

mod servers {
    use redis_conformance::servers::{CACHE_CLIENT, DISPATCHER, MCP_SERVER, OBJECT_STORE, played};
}

mod spec {
    use redis_conformance::spec::{
        BUILT_IN, Document, Guarantee, Phrase, Scenario, SpecError, System, SystemError, Tags,
        phrases,
    };
}

mod steps {
    use redis_conformance::steps::{Failure, Phrase, Step, World, phrases, within_scenario};
}

mod target {
    use redis_conformance::target::{
        Applied, Attached, CLIENT_LABEL, Capability, ContainerRef, DEFAULT_CLASS, ExecOutput,
        Fixture, Kill, Link, Loss, Manner, Obstacle, Process, RESTARTS, Target, TargetError,
        Unsupported, WithoutProgram, hopeless,
    };
}

#[cfg(feature = "docker")]
mod target_docker {
    use redis_conformance::target::docker::{DockerError, Errand, container, run, sweep};
}

mod target_image {
    use redis_conformance::target::image::{
        CLIENT_IMAGE, GLUTTON, GREETER, GREETER_PORT, Image, Listener, NODE_IMAGE, PAUSE, Programs,
        Unpacked, cache, multicall, remove_leftovers,
    };
}

mod target_image_archive {
    use redis_conformance::target::image::archive::{ArchiveError, Archived, write};
}

#[cfg(all(feature = "kind", feature = "k3d"))]
mod target_kube {
    use redis_conformance::target::kube::{
        Access, Cluster, Given, Healing, Journal, Mended, mend_all,
    };
}

#[cfg(all(feature = "kind", feature = "k3d"))]
mod target_kube_source {
    use redis_conformance::target::kube::source::{Existing, Made, Maker, Source, reach};
}

#[cfg(target_os = "linux")]
mod target_local_control {
    use redis_conformance::target::local::control::{DISK, LOCAL_PATH, LocalOptions, LocalTarget};
}

#[cfg(target_os = "linux")]
mod target_local_node {
    use redis_conformance::target::local::node::{
        EnterError, Scratch, dispatch, enter, inside, list_stale, run_directory, started_by_user,
        sweep_stale,
    };
}

#[cfg(target_os = "linux")]
mod target_local_runtime {
    use redis_conformance::target::local::runtime::{
        Allowed, Block, CgroupVersion, ContainerSpec, Direction, ExecError, Exit, Facts,
        FreezeError, Isolation, Mount, Names, Network, Peers, Ports, ProcessInfo, Root, Running,
        Sandbox, ServiceRule, StartError, facts,
    };
}

#[cfg(target_os = "linux")]
mod target_local_runtime_storage {
    use redis_conformance::target::local::runtime::storage::{
        directory, give_to_group, memory, remove,
    };
}

mod time {
    use redis_conformance::time::{in_seconds, read, rfc3339, written};
}

mod traffic {
    use redis_conformance::traffic::{
        Answer, Bytes, Called, Client, Comparison, Content, Difference, Endpoint, EntryId, Fate,
        Holding, HttpAnswer, HttpRequest, Kind, Ledger, Limits, Load, Loss, NOBODYS, NotAnEndpoint,
        NotEntryId, Observable, Observation, Observing, Outage, Place, Planned, Progress,
        Published, Reply, Secret, Sentinels, Span, Standing, Tally, Tls, TrafficError, TwoWritable,
        Value, Workload, Write, WriteKind, Writing, json_lines,
    };
}

mod traffic_agent {
    use redis_conformance::traffic::agent::{NOBODYS, is_called, main};
}

mod verdict {
    use redis_conformance::verdict::{
        Cause, Counts, Ending, Exit, Fate, Guarantee, History, MutantResult, Mutation, Outcome,
        ScenarioResult, Standing, StepResult, Verdict,
    };
}

mod verdict_change {
    use redis_conformance::verdict::change::{Change, Changes, Found, Turn};
}

mod verdict_history {
    use redis_conformance::verdict::history::{
        Event, EventKind, History, Limit, Loss, Outage, Server, Span, State, Stood, TwoMasters,
        Writes,
    };
}

mod verdict_survival {
    use redis_conformance::verdict::survival::{Cause, Fate, Outcome, Survival, Survivals};
}

mod versions {
    use redis_conformance::versions::{LeftOut, Repository, VersionError};
}

mod wait {
    use redis_conformance::wait::{Look, TimedOut, Until, Waiting, at_most, pause, watched};
}
