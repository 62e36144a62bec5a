//! Runs that are killed by SIGKILL in the middle of a fault: what they broke is mended by `clean`,
//! and a run beside them is not disturbed.

use crate::cluster::{Cluster, until};
use redis_conformance_testing::Finish as _;
use std::fs::{self, File};

/// A fault, the scenario that does it, and by what one sees from outside that it is being done.
struct Fault {
    tags: &'static str,
    seen: Seen,
    /// What `clean` says of it.
    mended: &'static str,
}

enum Seen {
    /// The journal owes this.
    Journal(&'static str),
    /// The evidence tells of this verb.
    Verb(&'static str),
}

/// Tried with every change: what takes most to mend, and what would be seen least.
const USUAL: &[Fault] = &[
    Fault {
        tags: "@MCP-P5 and @long",
        seen: Seen::Journal("start-nodes"),
        mended: "started again",
    },
    Fault { tags: "@BUS-5", seen: Seen::Journal("open-links"), mended: "packets reach every pod" },
];

/// They take another five minutes.
const OTHERS: &[Fault] = &[
    Fault {
        tags: "@MCP-P5 and @disruptive and not @long",
        seen: Seen::Journal("uncordon"),
        mended: "takes pods again",
    },
    Fault { tags: "@MCP-P8", seen: Seen::Journal("start-nodes"), mended: "started again" },
    Fault {
        tags: "@MCP-P13",
        seen: Seen::Journal("default-class"),
        mended: "is again the default",
    },
    Fault { tags: "@BUS-7 and @long", seen: Seen::Verb("freeze"), mended: "is deleted" },
];

pub(crate) fn during_a_fault(cluster: &Cluster) {
    USUAL.iter().for_each(|fault| killed(cluster, fault));
}

pub(crate) fn during_any_other_fault(cluster: &Cluster) {
    OTHERS.iter().for_each(|fault| killed(cluster, fault));
}

fn killed(cluster: &Cluster, fault: &Fault) {
    let Fault { tags, seen, mended } = fault;
    let node_count = cluster.objects(&["nodes"]).len();
    let told = cluster.folder.path().join("killed.txt");
    let words = File::create(&told).expect("a file");
    let mut run = cluster.run(&["mcp", "agentsmith", "--tags", tags]);
    let mut run = run
        .stdout(words.try_clone().expect("a descriptor"))
        .stderr(words)
        .spawn()
        .expect("the program");
    until(&format!("the fault of {tags}"), || {
        let ended = run.try_wait().expect("a child");
        assert!(
            ended.is_none(),
            "the run of {tags} ended before its fault was seen: {}",
            fs::read_to_string(&told).unwrap_or_default()
        );
        match seen {
            Seen::Journal(word) => cluster.journals().iter().any(|journal| journal.contains(word)),
            Seen::Verb(verb) => timelines(cluster)
                .iter()
                .any(|timeline| timeline.contains(&format!("\"verb\":\"{verb}\""))),
        }
    });
    // A second program beside the first one mends nothing of it.
    let beside = cluster.program(&["clean"]).finish();
    assert_eq!(beside.stdout, "nothing was left behind\n", "{tags}");
    assert!(
        run.try_wait().expect("a child").is_none(),
        "the run of {tags} ended before it could be killed"
    );
    run.kill().expect("killed");
    run.wait().expect("ended");
    assert_eq!(cluster.journals().len(), 1, "{tags}");
    let clean = cluster.program(&["clean"]).finish();
    let words = &clean.stdout;
    assert!(clean.code == Some(0) && words.contains(mended), "{tags}: {words}{}", clean.stderr);
    assert_eq!((cluster.stopped().len(), cluster.journals().len()), (0, 0), "{tags}: {words}");
    assert_eq!(cluster.filters(), Vec::<String>::new(), "{tags}: {words}");
    let nodes = cluster.objects(&["nodes"]);
    assert!(
        nodes.len() == node_count
            && nodes.iter().all(|node| node["spec"]["unschedulable"].is_null()),
        "{tags}: {nodes:?}"
    );
    let classes = cluster.objects(&["storageclasses"]);
    let defaults = classes.iter().filter(|class| {
        class["metadata"]["annotations"]["storageclass.kubernetes.io/is-default-class"] == "true"
    });
    assert_eq!(defaults.count(), 1, "{tags}: {classes:?}");
    // The next run needs every node, and one that was lost gives its pods up only when it is there
    // again.
    until(&format!("what the killed run of {tags} made to be gone"), || cluster.left().is_empty());
    println!("killed during {tags}: {}", words.trim_end().replace('\n', "; "));
}

/// The timelines of the newest run.
fn timelines(cluster: &Cluster) -> Vec<String> {
    let Ok(scenarios) = fs::read_dir(cluster.evidence().join("latest")) else { return Vec::new() };
    scenarios
        .filter_map(|entry| fs::read_to_string(entry.ok()?.path().join("timeline.jsonl")).ok())
        .collect()
}
