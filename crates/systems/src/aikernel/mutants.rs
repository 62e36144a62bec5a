//! The mutants for the guarantees of `aikernel/distributed-cache`.
//!
//! `what` describes the mistake for the report. `killer` is the failure that must detect it: a part
//! of the step's text, and a part of its message.
//!
//! `Change::Objects` edits the manifests with a function, which returns `false` if it finds nothing
//! to change. `Change::Instead` applies another overlay, or the base for `.`. `Change::Runbook`
//! removes lines from a block of shell commands in the system's README.

use redis_conformance_manifest::ManifestSet;
use redis_conformance_plan::mutants::{
    Change, Killer, Mutant,
    change::{
        FIRST_CONTAINER, add_variable, object, push, remove, remove_object, replace_in_config_file,
        replace_option, replace_text, set, set_in_redis,
    },
};
use serde_json::{Value, json};

pub(super) const MUTANTS: &[Mutant] = &[
    Mutant {
        name: "redis-of-before-7-2",
        guarantee: "HA-1",
        what: "the image is redis:7.0-alpine",
        change: Change::Objects(|manifests| {
            set_in_redis(manifests, "/image", json!("redis:7.0-alpine"))
        }),
        killer: Killer { step: "every Redis has version", message: "is Redis 7.0" },
    },
    Mutant {
        name: "one-replica-less",
        guarantee: "HA-1",
        what: "replicas: 2",
        change: Change::Objects(|manifests| {
            set(stateful_set(manifests), "/spec/replicas", json!(2))
        }),
        killer: Killer {
            step: "there is one master with 2 replicas",
            message: "2 Redis are asked for",
        },
    },
    Mutant {
        name: "names-of-ready-pods-alone",
        guarantee: "HA-2",
        what: "the headless Service does not publish addresses of pods that are not ready",
        change: Change::Objects(|manifests| {
            remove(object(manifests, "Service", "redis-headless"), "/spec/publishNotReadyAddresses")
        }),
        killer: Killer { step: "Redis runs", message: "of 3 ready" },
    },
    Mutant {
        name: "quorum-of-all",
        guarantee: "HA-3",
        what: "all three Sentinels must agree",
        change: Change::Objects(|manifests| {
            edit_script(manifests, "start-sentinel", "6379 $QUORUM", "6379 3")
        }),
        killer: Killer { step: "the quorum is a majority", message: "wants 3 of 3 to agree" },
    },
    Mutant {
        name: "names-that-are-not-resolved",
        guarantee: "HA-3",
        what: "sentinel resolve-hostnames is dropped",
        change: Change::Objects(|manifests| {
            replace_in_config_file(
                manifests,
                "redis-config",
                "sentinel.conf",
                "sentinel resolve-hostnames yes\n",
                "",
            )
        }),
        killer: Killer { step: "Redis runs", message: "container sentinel" },
    },
    Mutant {
        name: "nobody-to-take-over",
        guarantee: "HA-4",
        what: "replica-priority 0 for every Redis",
        change: Change::Objects(|manifests| {
            edit_redis_conf(manifests, "dir /data\n", "dir /data\nreplica-priority 0\n")
        }),
        killer: Killer {
            step: "another Redis is master within",
            message: "most Sentinels to name another master",
        },
    },
    Mutant {
        name: "master-returns-empty",
        guarantee: "HA-4",
        what: "a master that restarts deletes its files and stays master",
        change: Change::Objects(restart_master_without_data),
        killer: Killer {
            step: "no write is lost except the last ones",
            message: "that the replicas had before the fault",
        },
    },
    Mutant {
        name: "sentinels-that-do-not-know-each-other",
        guarantee: "HA-5",
        what: "all Sentinels have the same id, and one is enough",
        change: Change::Objects(|manifests| {
            let with_fixed_id = format!("6379 1\nsentinel myid {}", "0".repeat(40));
            edit_script(manifests, "start-sentinel", "6379 $QUORUM", &with_fixed_id)
        }),
        // A fault is only injected once the Sentinels know each other, and these never do.
        killer: Killer {
            step: "one Sentinel is cut off from the healthy master",
            message: "reaches 0 of 2 other Sentinels",
        },
    },
    Mutant {
        name: "one-vote-is-enough",
        guarantee: "HA-5",
        what: "the quorum is 1",
        change: Change::Objects(|manifests| {
            edit_script(manifests, "start-sentinel", "6379 $QUORUM", "6379 1")
        }),
        killer: Killer {
            step: "the same Redis stays master",
            message: "was made master in the place of",
        },
    },
    Mutant {
        name: "down-after-half-a-second",
        guarantee: "HA-6",
        what: "down-after-milliseconds 500",
        change: Change::Objects(|manifests| {
            replace_in_config_file(
                manifests,
                "redis-config",
                "sentinel.conf",
                "mymaster 5000",
                "mymaster 500",
            )
        }),
        killer: Killer {
            step: "the same Redis stays master",
            message: "was made master in the place of",
        },
    },
    Mutant {
        name: "always-the-first-pod",
        guarantee: "HA-7",
        what: "a Redis that starts follows redis-0, which is master",
        change: Change::Objects(always_follow_first_pod),
        killer: Killer {
            step: "the old master rejoins as a replica",
            message: "came back as a master",
        },
    },
    Mutant {
        name: "nobody-may-follow",
        guarantee: "HA-7",
        what: "masterauth is left out",
        change: Change::Objects(|manifests| {
            edit_script(manifests, "start-redis", "masterauth \"$password\"\n", "")
        }),
        killer: Killer { step: "Redis runs", message: "of 3 ready" },
    },
    Mutant {
        name: "no-replica-needed",
        guarantee: "HA-8",
        what: "min-replicas-to-write 0",
        change: Change::Objects(|manifests| {
            replace_option(manifests, "--min-replicas-to-write", &["--min-replicas-to-write", "0"])
        }),
        killer: Killer {
            step: "the isolated master refuses writes",
            message: "it acknowledges them",
        },
    },
    Mutant {
        name: "always-ready",
        guarantee: "HA-8",
        what: "the readiness probe accepts any answer, even NOAUTH",
        change: Change::Objects(|manifests| {
            set_in_redis(manifests, "/readinessProbe/exec/command", json!(["redis-cli", "ping"]))
        }),
        killer: Killer {
            step: "the pod leaves the Service within",
            message: "still among the ready endpoints",
        },
    },
    Mutant {
        name: "replicas-count-for-a-minute",
        guarantee: "HA-9",
        what: "min-replicas-max-lag 60 and repl-timeout 60",
        change: Change::Objects(|manifests| {
            edit_redis_conf(manifests, "min-replicas-max-lag 3", "min-replicas-max-lag 60")
                && edit_redis_conf(manifests, "repl-timeout 15", "repl-timeout 60")
        }),
        killer: Killer {
            step: "at the same time for at most 12 seconds",
            message: "both took writes for",
        },
    },
    Mutant {
        name: "lag-of-a-minute",
        guarantee: "HA-9",
        what: "min-replicas-max-lag 60",
        change: Change::Objects(|manifests| {
            edit_redis_conf(manifests, "min-replicas-max-lag 3", "min-replicas-max-lag 60")
        }),
        killer: Killer {
            step: "two masters accepted writes at the same time",
            message: "both took writes for",
        },
    },
    Mutant {
        name: "no-anti-affinity",
        guarantee: "HA-10",
        what: "there is no anti-affinity",
        change: Change::Objects(|manifests| {
            remove(stateful_set(manifests), "/spec/template/spec/affinity")
        }),
        killer: Killer {
            step: "the manifests ask to spread the Redis pods",
            message: "no anti-affinity rule selects",
        },
    },
    Mutant {
        name: "apart-if-possible",
        guarantee: "HA-10",
        what: "anti-affinity is preferred, not required",
        change: Change::Objects(only_prefer_anti_affinity),
        killer: Killer {
            step: "Pending because of its anti-affinity",
            message: "every Redis pod got a node",
        },
    },
    Mutant {
        name: "one-is-enough",
        guarantee: "HA-11",
        what: "minAvailable: 1",
        change: Change::Objects(|manifests| {
            set(object(manifests, "PodDisruptionBudget", "redis"), "/spec/minAvailable", json!(1))
        }),
        killer: Killer {
            step: "the eviction of a second Redis is refused",
            message: "was evicted while",
        },
    },
    Mutant {
        name: "no-budget",
        guarantee: "HA-11",
        what: "there is no PodDisruptionBudget",
        change: Change::Objects(|manifests| {
            remove_object(manifests, "PodDisruptionBudget", "redis")
        }),
        killer: Killer {
            step: "the eviction of a second Redis is refused",
            message: "was evicted while",
        },
    },
    Mutant {
        name: "data-on-no-claim",
        guarantee: "HA-12",
        what: "the data is on an emptyDir",
        change: Change::Objects(replace_claims_with_empty_dir),
        killer: Killer {
            step: "each Redis has a claim of its own",
            message: "keeps its data on no claim",
        },
    },
    Mutant {
        name: "snapshots-by-default-times",
        guarantee: "HA-13",
        what: "only the two slower of the default save rules are left",
        change: Change::Objects(|manifests| {
            edit_redis_conf(manifests, "save 60 10000\n", "save 3600 1 300 100\n")
        }),
        killer: Killer { step: "Redis takes a snapshot after", message: "save is" },
    },
    Mutant {
        name: "memory-alone",
        guarantee: "HA-13",
        what: "neither snapshots nor an append-only file",
        change: Change::Objects(|manifests| {
            edit_redis_conf(manifests, "save 60 10000\n", "save \"\"\n")
                && edit_redis_conf(manifests, "appendonly yes\n", "appendonly no\n")
        }),
        killer: Killer { step: "no acknowledged writes are lost", message: "300 lost" },
    },
    Mutant {
        name: "once-a-second-after-all",
        guarantee: "HA-13",
        what: "appendfsync everysec in the overlay that promises always",
        change: Change::Instead("."),
        killer: Killer {
            step: "no write that was acknowledged before or during the event is lost",
            message: "as appendfsync everysec allows",
        },
    },
    Mutant {
        name: "password-for-everybody",
        guarantee: "HA-14",
        what: "the password's file has mode 0644",
        change: Change::Objects(|manifests| {
            set(
                stateful_set(manifests),
                "/spec/template/spec/volumes/2/secret/defaultMode",
                json!(0o644),
            )
        }),
        killer: Killer {
            step: "is mounted with a restricted mode",
            message: "every user of the container can read it",
        },
    },
    Mutant {
        name: "password-in-a-pattern",
        guarantee: "HA-14",
        what: "sed puts the password into the configuration",
        change: Change::Objects(put_password_in_sed_expression),
        killer: Killer {
            step: "Redis runs with a base64 password",
            message: "sed takes characters of the password",
        },
    },
    Mutant {
        name: "quick-start-without-placeholder",
        guarantee: "HA-14",
        what: "the Secret of the manifests has another password than the placeholder of the \
               document",
        change: Change::Objects(|manifests| {
            set(
                object(manifests, "Secret", "redis-password"),
                "/stringData/password",
                json!("kq3Zr81mWx"),
            )
        }),
        killer: Killer { step: "each answer is \"PONG\"", message: "WRONGPASS" },
    },
    Mutant {
        name: "sentinels-behind-the-policy",
        guarantee: "HA-15",
        what: "the policy does not let Sentinels reach each other",
        change: Change::Objects(|manifests| {
            set(
                object(manifests, "NetworkPolicy", "redis"),
                "/spec/ingress/0/ports",
                json!([{ "port": 6379, "protocol": "TCP" }]),
            )
        }),
        killer: Killer {
            step: "there is one master with 2 replicas",
            message: "reaches 0 of 2 other Sentinels",
        },
    },
    Mutant {
        name: "everybody-of-the-namespace",
        guarantee: "HA-15",
        what: "the policy's selector for clients lacks the label app: catalog-api",
        change: Change::Objects(|manifests| {
            remove(
                object(manifests, "NetworkPolicy", "redis"),
                "/spec/ingress/0/from/1/podSelector/matchLabels",
            )
        }),
        killer: Killer {
            step: "and Prometheus reach the Redis pods",
            message: "label app: unrelated reaches port 6379",
        },
    },
    Mutant {
        name: "labels-of-the-set-for-its-clients",
        guarantee: "HA-15",
        what: "kustomize's includeSelectors adds a common label to the policy's selector for \
               clients",
        change: Change::Objects(|manifests| {
            let client_label = "/spec/ingress/0/from/1/podSelector/matchLabels/part-of";
            set(object(manifests, "NetworkPolicy", "redis"), client_label, json!("aikernel"))
        }),
        killer: Killer {
            step: "and Prometheus reach the Redis pods",
            message: "does not reach port 6379",
        },
    },
    Mutant {
        name: "plain-port-beside-tls",
        guarantee: "HA-19",
        what: "Redis listens without TLS as well, on port 6380",
        change: Change::Objects(|manifests| {
            replace_option(manifests, "--tls-port", &["--tls-port", "6379", "--port", "6380"])
        }),
        killer: Killer {
            step: "no Redis and no Sentinel answers without TLS",
            message: "answers without TLS on port 6380",
        },
    },
    Mutant {
        name: "certificate-without-the-pods",
        guarantee: "HA-19",
        what: "the runbook's certificate does not have the names of the pods",
        change: Change::File {
            name: "README.md",
            from: "DNS:*.redis-headless.aikernel.svc.cluster.local,",
            to: "",
        },
        killer: Killer {
            step: "answers without TLS",
            message: "its certificate is not for redis-0.redis-headless",
        },
    },
    Mutant {
        name: "four-nodes",
        guarantee: "HA-20",
        what: "replicas: 4",
        change: Change::Objects(|manifests| {
            set(stateful_set(manifests), "/spec/replicas", json!(4))
        }),
        killer: Killer {
            step: "an odd number of Sentinels",
            message: "4 Sentinels bear the loss of no more",
        },
    },
    Mutant {
        name: "budget-of-three-for-five",
        guarantee: "HA-20",
        what: "overlays/five leaves minAvailable at 2",
        change: Change::Objects(|manifests| {
            set(object(manifests, "PodDisruptionBudget", "redis"), "/spec/minAvailable", json!(2))
        }),
        killer: Killer { step: "the budget keeps a majority of 5", message: "keeps 2 of 5" },
    },
    Mutant {
        name: "sentinels-that-are-gone-count",
        guarantee: "HA-20",
        what: "the runbook's SENTINEL RESET is left out on the way back to three",
        change: Change::Runbook { block: "scale-to-three", without: "sentinel reset" },
        killer: Killer {
            step: "the runbook's \"scale-to-three\" procedure is run",
            message: "the runbook's scale-to-three fails",
        },
    },
    Mutant {
        name: "copy-before-the-snapshot",
        guarantee: "HA-21",
        what: "the runbook's wait for LASTSAVE is left out",
        change: Change::Runbook { block: "backup", without: "until test" },
        killer: Killer {
            step: "the runbook's \"backup\" procedure is run",
            message: "No such file",
        },
    },
    Mutant {
        name: "writes-while-the-master-steps-down",
        guarantee: "HA-22",
        what: "the master that steps down goes on taking writes",
        change: Change::Objects(|manifests| {
            edit_script(
                manifests,
                "step-down",
                "/scripts/cli CLIENT PAUSE 15000 WRITE > /dev/null\n",
                "",
            )
        }),
        killer: Killer {
            step: "the runbook's \"failover\" procedure is run",
            message: "not every replica has everything",
        },
    },
    Mutant {
        name: "nothing-left-to-read",
        guarantee: "HA-23",
        what: "texts are compressed from the first byte on",
        change: Change::Objects(|manifests| {
            edit_appsettings(manifests, "Bytes\": 1024", "Bytes\": 0")
        }),
        killer: Killer {
            step: "values of up to 1024 bytes are stored as plain text",
            message: "cannot be read in Redis",
        },
    },
    Mutant {
        name: "lifetimes-swapped",
        guarantee: "HA-23",
        what: "search results are kept for an hour, version history for ten minutes",
        change: Change::Objects(swap_search_and_history_ttls),
        killer: Killer {
            step: "the cached items have these TTLs",
            message: "after it was cached for 600 s",
        },
    },
    Mutant {
        name: "no-service-without-redis",
        guarantee: "HA-23",
        what: "AbortOnConnectFail is true",
        change: Change::Objects(|manifests| {
            edit_appsettings(manifests, "ConnectFail\": false", "ConnectFail\": true")
        }),
        killer: Killer {
            step: "each client answers without Redis",
            message: "has ended with exit code 1",
        },
    },
    Mutant {
        name: "impatient",
        guarantee: "HA-23",
        what: "SyncTimeout is 500",
        change: Change::Objects(|manifests| {
            edit_appsettings(manifests, "SyncTimeout\": 5000", "SyncTimeout\": 500")
        }),
        killer: Killer { step: "each client waits 5000 ms", message: "ms for an answer" },
    },
    Mutant {
        name: "gone-after-a-second",
        guarantee: "HA-24",
        what: "resources are kept for one second",
        change: Change::Objects(|manifests| {
            edit_appsettings(
                manifests,
                "ResourceCacheTtlSeconds\": 300",
                "ResourceCacheTtlSeconds\": 1",
            )
        }),
        killer: Killer { step: "the hit rate is at least 90 percent", message: "requests in" },
    },
    Mutant {
        name: "full-cache-refuses",
        guarantee: "HA-24",
        what: "maxmemory-policy noeviction",
        change: Change::Objects(|manifests| {
            edit_redis_conf(manifests, "policy allkeys-lru", "policy noeviction")
        }),
        killer: Killer {
            step: "clients request more items than the cache can hold",
            message: "a full cache refuses",
        },
    },
    Mutant {
        name: "old-texts-stay",
        guarantee: "HA-24",
        what: "clients do not invalidate what they change",
        change: Change::Objects(|manifests| {
            add_variable(manifests, "catalog-api", "INVALIDATION", "never")
        }),
        killer: Killer {
            step: "every client sees each change within 5 seconds",
            message: "the last after",
        },
    },
    Mutant {
        name: "knows-one-redis",
        guarantee: "HA-24",
        what: "half of the clients know only redis-0",
        change: Change::Objects(list_only_first_redis),
        killer: Killer { step: "every client reads from the cache again", message: "has none" },
    },
    Mutant {
        name: "alone-with-a-quorum-of-two",
        guarantee: "HA-25",
        what: "overlays/single leaves the quorum at 2",
        change: Change::Objects(|manifests| {
            replace_in_config_file(manifests, "redis-cluster", "QUORUM", "1", "2")
        }),
        killer: Killer { step: "Redis runs from the variant \"single\"", message: "0 of 1 ready" },
    },
    Mutant {
        name: "no-room-but-for-data",
        guarantee: "HA-26",
        what: "maxmemory is the container's limit",
        change: Change::Objects(|manifests| {
            edit_redis_conf(manifests, "maxmemory 1gb", "maxmemory 3gb")
        }),
        killer: Killer {
            step: "maxmemory is below the memory limit",
            message: "maxmemory is 3221225472",
        },
    },
    Mutant {
        name: "never-rewritten",
        guarantee: "HA-26",
        what: "auto-aof-rewrite-percentage 0",
        change: Change::Objects(|manifests| {
            edit_redis_conf(
                manifests,
                "appendonly yes\n",
                "appendonly yes\nauto-aof-rewrite-percentage 0\n",
            )
        }),
        killer: Killer {
            step: "the append-only file is rewritten",
            message: "aof_current_size is 14",
        },
    },
    Mutant {
        name: "sentinels-that-forget-themselves",
        guarantee: "HA-27",
        what: "a Sentinel that starts again has another id, and announces its address",
        change: Change::Objects(forget_sentinel_identity),
        killer: Killer {
            step: "all Sentinels agree on the master",
            message: "counts 2 replicas and",
        },
    },
    Mutant {
        name: "password-by-its-path",
        guarantee: "HA-16",
        what: "the exporter gets the path of the password's file for the password",
        change: Change::Objects(give_exporter_path_as_password),
        killer: Killer {
            step: "each exporter says that its Redis is up",
            message: "shows redis_up 0",
        },
    },
    Mutant {
        name: "metrics-port-by-another-name",
        guarantee: "HA-16",
        what: "the ServiceMonitor asks for port http-metrics",
        change: Change::Objects(|manifests| {
            set(
                object(manifests, "ServiceMonitor", "redis"),
                "/spec/endpoints/0/port",
                json!("http-metrics"),
            )
        }),
        killer: Killer {
            step: "a ServiceMonitor selects each exporter",
            message: "asks for port http-metrics",
        },
    },
    Mutant {
        name: "metrics-on-another-port",
        guarantee: "HA-16",
        what: "the exporter listens on port 9122",
        change: Change::Objects(move_exporter_to_another_port),
        killer: Killer {
            step: "serves these metrics on port 9121",
            message: "listens on port 9122",
        },
    },
    Mutant {
        name: "lag-turned-round",
        guarantee: "HA-17",
        what: "the master's offset is subtracted from the replica's",
        change: Change::Objects(invert_replication_lag),
        killer: Killer {
            step: "MiB between master and replica",
            message: "RedisReplicationLag does not fire",
        },
    },
    Mutant {
        name: "alarm-at-95-percent",
        guarantee: "HA-17",
        what: "memory is high above 95 percent",
        change: Change::Objects(|manifests| {
            replace_text(alert_rules(manifests), "/spec/groups/0/rules/1/expr", "> 0.9", "> 0.95")
        }),
        killer: Killer {
            step: "at 91 percent of maxmemory in use",
            message: "RedisMemoryHigh does not fire",
        },
    },
    Mutant {
        name: "alarm-at-once",
        guarantee: "HA-17",
        what: "a Redis is down after one minute",
        change: Change::Objects(|manifests| {
            set(alert_rules(manifests), "/spec/groups/0/rules/0/for", json!("1m"))
        }),
        killer: Killer {
            step: "an alert fires after 5 minutes",
            message: "an alert fires: RedisDown",
        },
    },
    Mutant {
        name: "metric-renamed",
        guarantee: "HA-18",
        what: "a panel asks for redis_connected_client",
        change: Change::Objects(misspell_dashboard_metric),
        killer: Killer {
            step: "every metric in the dashboard",
            message: "redis_connected_client{",
        },
    },
];

fn stateful_set(manifests: &mut ManifestSet) -> Option<&mut Value> {
    object(manifests, "StatefulSet", "redis")
}

fn alert_rules(manifests: &mut ManifestSet) -> Option<&mut Value> {
    object(manifests, "PrometheusRule", "redis")
}

/// Replaces text in `redis.conf`.
fn edit_redis_conf(manifests: &mut ManifestSet, from: &str, to: &str) -> bool {
    replace_in_config_file(manifests, "redis-config", "redis.conf", from, to)
}

/// Replaces text in one of the shell scripts of the Redis pods.
fn edit_script(manifests: &mut ManifestSet, script: &str, from: &str, to: &str) -> bool {
    replace_in_config_file(manifests, "redis-scripts", script, from, to)
}

/// Replaces text in the `appsettings.json` of the cache clients.
fn edit_appsettings(manifests: &mut ManifestSet, from: &str, to: &str) -> bool {
    replace_in_config_file(manifests, "catalog-api", "appsettings.json", from, to)
}

/// Makes `may_lead`, a function of the start script, delete the data files and return at once.
fn restart_master_without_data(manifests: &mut ManifestSet) -> bool {
    let delete_data = "may_lead() {\n  rm -rf /data/appendonlydir /data/dump.rdb; return";
    edit_script(manifests, "start-redis", "may_lead() {", delete_data)
}

fn always_follow_first_pod(manifests: &mut ManifestSet) -> bool {
    let line = "[ \"$master\" = \"$me\" ] || set --";
    edit_script(manifests, "start-redis", line, &format!("master=redis-0.$DOMAIN\n{line}"))
}

fn only_prefer_anti_affinity(manifests: &mut ManifestSet) -> bool {
    let term = json!({
        "topologyKey": "kubernetes.io/hostname",
        "labelSelector": { "matchLabels": { "app": "redis" } },
    });
    let rules = json!({
        "preferredDuringSchedulingIgnoredDuringExecution": [
            { "weight": 100, "podAffinityTerm": term },
        ],
    });
    set(stateful_set(manifests), "/spec/template/spec/affinity/podAntiAffinity", rules)
}

fn replace_claims_with_empty_dir(manifests: &mut ManifestSet) -> bool {
    let volume = json!({ "name": "data", "emptyDir": {} });
    push(stateful_set(manifests), "/spec/template/spec/volumes", volume)
        && remove(stateful_set(manifests), "/spec/volumeClaimTemplates")
}

/// Makes the start script put the password into a `sed` expression without escaping it.
fn put_password_in_sed_expression(manifests: &mut ManifestSet) -> bool {
    let escaped = "$(sed 's/[\\\\\"]/\\\\&/g' /run/secrets/redis/password)";
    let unescaped = "$(echo PASSWORD | sed \"s/PASSWORD/$(cat /run/secrets/redis/password)/\")";
    edit_script(manifests, "start-redis", escaped, unescaped)
}

fn swap_search_and_history_ttls(manifests: &mut ManifestSet) -> bool {
    let search = "SearchResultsTtlSeconds";
    let history = "VersionHistoryTtlSeconds";
    edit_appsettings(manifests, search, "SWAPPED")
        && edit_appsettings(manifests, history, search)
        && edit_appsettings(manifests, "SWAPPED", history)
}

/// Removes `redis-1` and `redis-2` from the connection string of `catalog-api`.
fn list_only_first_redis(manifests: &mut ManifestSet) -> bool {
    let client = object(manifests, "Deployment", "catalog-api");
    let other_hosts = [1, 2]
        .map(|ordinal| format!("redis-{ordinal}.redis-headless.aikernel.svc.cluster.local:6379,"))
        .concat();
    replace_text(client, &format!("{FIRST_CONTAINER}/env/1/value"), &other_hosts, "")
}

/// Makes a restarted Sentinel lose its id. It also stops announcing its hostname, by which the
/// other Sentinels would still recognise it.
fn forget_sentinel_identity(manifests: &mut ManifestSet) -> bool {
    let announcement = "sentinel announce-ip $HOSTNAME.$DOMAIN\n";
    edit_script(manifests, "start-sentinel", "(myid|", "(")
        && edit_script(manifests, "start-sentinel", announcement, "")
}

fn give_exporter_path_as_password(manifests: &mut ManifestSet) -> bool {
    let environment = json!([{ "name": "REDIS_PASSWORD", "value": "/run/secrets/redis/password" }]);
    set(stateful_set(manifests), "/spec/template/spec/containers/2/env", environment)
}

fn move_exporter_to_another_port(manifests: &mut ManifestSet) -> bool {
    let exporter = "/spec/template/spec/containers/2";
    let arguments = json!(["--web.listen-address=:9122"]);
    set(stateful_set(manifests), &format!("{exporter}/args"), arguments)
        && set(stateful_set(manifests), &format!("{exporter}/ports/0/containerPort"), json!(9122))
}

fn invert_replication_lag(manifests: &mut ManifestSet) -> bool {
    let lag = "redis_connected_slave_offset_bytes - on (instance) group_left \
               redis_master_repl_offset > 33554432";
    set(alert_rules(manifests), "/spec/groups/0/rules/7/expr", json!(lag))
}

fn misspell_dashboard_metric(manifests: &mut ManifestSet) -> bool {
    let dashboard = object(manifests, "ConfigMap", "redis-dashboard");
    let pointer = "/data/redis-cache-dashboard.json";
    replace_text(dashboard, pointer, "redis_connected_clients", "redis_connected_client")
}
