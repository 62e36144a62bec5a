//! The usual promises: which claim makes one, and the scenario that tries it. Where a claim can be
//! read in two ways, it makes none.

use super::{
    statements::Statement,
    words::{NEGATIONS, Words, is},
};

/// What decides whether a scenario fits a deployment.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Topology {
    pub(super) has_replicas: bool,
    pub(super) has_sentinels: bool,
    pub(super) is_cluster: bool,
    pub(super) is_compose: bool,
}

/// A Rule with its scenario.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Usual {
    /// Says what the steps try, and no more.
    pub(super) rule: String,
    pub(super) scenario: String,
    /// Those after the start of Redis, one a line.
    pub(super) steps: String,
}

/// A claim about Redis, in its section.
pub(super) struct Claim<'c> {
    pub(super) statement: &'c Statement,
    pub(super) heading: &'c Words,
    pub(super) topology: Topology,
}

const LIMITS: &str = "within|under|at most|up to|less than|no more than|not more than|maximum|max";
const RESTARTS: &str =
    "restart*|reboot*|crash*|kill*|reschedul*|recreat*|redeploy*|pod is deleted|pod deletion*";
const LOSS: &str = "lost|lose|loses|losing|loss|wiped";
const ASKS_FOR_PASSWORD: &str = "requires a password|require a password|needs a password|need a password|asks for a \
     password|password is required|password protected|protected by a password|protected with a \
     password|secured with a password|secured by a password|behind a password|authenticate with a \
     password|authenticates with a password|uses password authentication|requires \
     authentication|requires auth|auth is enabled|requirepass is set|with requirepass|via \
     requirepass|authentication password";
const NEVER_WITHOUT_PASSWORD: &str = "cannot connect without|nobody can connect without|no client \
                                      can connect without|never runs without";
const POLICIES: [&str; 8] = [
    "noeviction",
    "allkeys-lru",
    "allkeys-lfu",
    "allkeys-random",
    "volatile-lru",
    "volatile-lfu",
    "volatile-random",
    "volatile-ttl",
];

fn usual(rule: impl Into<String>, scenario: impl Into<String>, steps: impl Into<String>) -> Usual {
    Usual { rule: rule.into(), scenario: scenario.into(), steps: steps.into() }
}

/// The value, if all are the same.
fn only<T: PartialEq>(mut values: impl Iterator<Item = T>) -> Option<T> {
    let first = values.next()?;
    values.all(|value| value == first).then_some(first)
}

impl Claim<'_> {
    pub(super) fn promises(&self) -> Vec<Usual> {
        let mut all = self.settings();
        if self.statement.is_code {
            all.extend(self.backup());
        } else {
            all.extend(self.faults().filter_map(|fault| self.persistence(fault)));
            all.extend(
                [self.snapshots(), self.failover(), self.login(), self.exposure()]
                    .into_iter()
                    .flatten(),
            );
            all.extend(self.eviction().filter(|_| all.is_empty()));
        }
        all
    }

    /// Whether the clauses with one of these phrases affirm or deny it. `None` if none has one,
    /// they disagree, or one denies twice.
    fn affirms(&self, phrases: &str) -> Option<bool> {
        let clauses = self.statement.clauses();
        let negations = only(
            clauses
                .iter()
                .filter(|clause| clause.has(phrases))
                .map(|clause| clause.count(NEGATIONS)),
        )?;
        (negations < 2).then_some(negations == 0)
    }

    fn has(&self, phrases: &str) -> bool {
        self.statement.words.has(phrases)
    }

    /// `None` if nothing restarts, and `false` if something else does, such as an application.
    fn redis_restarts(&self) -> Option<bool> {
        let is_of_redis = |(before, after): &(Vec<&str>, Vec<&str>)| {
            let is_filler = |word: &str| {
                is(
                    word,
                    "a|an|the|its|is|are|gets|s|pod|pods|container|containers|process|instance|deleted|or",
                )
            };
            let mut before = before.iter().copied().filter(|word| !is_filler(word));
            let of = after
                .iter()
                .copied()
                .skip(1)
                .find(|word| !is_filler(word))
                .filter(|_| after.first() == Some(&"of"));
            let is_redis = |word: &str| is(word, "redis|valkey|it|master");
            match before.next() {
                _ if of.is_some() => of.is_some_and(is_redis),
                Some("server") => before.next().is_some_and(is_redis),
                word => word.is_none_or(|word| {
                    is_redis(word)
                        || is(word, "across|on|upon|after|between|at|if|when|every|each|surviv*")
                }),
            }
        };
        let texts = [&self.statement.words, &self.statement.lead, self.heading];
        texts
            .iter()
            .map(|words| words.around(RESTARTS))
            .find(|all| !all.is_empty())
            .map(|all| all.iter().any(is_of_redis))
    }

    /// The faults that it speaks of. If it names none, a restart is meant.
    fn faults(&self) -> impl Iterator<Item = &'static str> {
        let is_crash = self.has("crash*|kill*");
        let is_restart =
            !is_crash || self.has("restart*|reboot*|reschedul*|recreat*|redeploy*|delet*");
        let restart =
            if self.topology.is_compose && self.has("restart*") { "terminated" } else { "deleted" };
        is_crash.then_some("killed").into_iter().chain(is_restart.then_some(restart))
    }

    fn persistence(&self, fault: &str) -> Option<Usual> {
        let (restarts, topology) = (self.redis_restarts(), self.topology);
        let is_of_other_things = self.has(
            "connection*|config|configuration|setting*|backup*|log|logs|acl*|script*|address*\
             |identit*",
        );
        let is_of_other_faults = self.has("failover|recover*|power|node|nodes|disk|zone");
        if restarts == Some(false)
            || is_of_other_things
            || is_of_other_faults
            || self.has("need*|requir*|necessary|but|changed|only")
        {
            return None;
        }
        let after_writes = |writes: &str, check: &str| {
            format!("And clients {writes} keys\nWhen Redis is {fault}\nThen {check}")
        };
        let scenario = format!("Redis is {fault}");
        if let Some(time) = self.statement.words.time_after(LIMITS).filter(|_| self.has(LOSS)) {
            // Otherwise the time may be that of something else.
            self.has("ms of|s of|second of|seconds of|minute of|minutes of|worth of")
                .then_some(())?;
            let check = format!("at most {time} of acknowledged writes are lost");
            return Some(usual(
                format!("At most {time} of writes are lost when Redis is {fault}"),
                scenario,
                after_writes("keep writing", &check),
            ));
        }
        let kept = if restarts.is_some() {
            "persist*|surviv*|durable|kept|preserved|retained"
        } else {
            "persistence|persistent*"
        };
        let says = [
            self.affirms(kept),
            self.affirms(LOSS).filter(|_| restarts.is_some()).map(|is_lost| !is_lost),
        ];
        let is_unclear = self.has(kept) && says[0].is_none() || self.has(LOSS) && says[1].is_none();
        if only(says.into_iter().flatten()).filter(|_| !is_unclear)? {
            // A heading such as "Persistence" claims nothing.
            let is_stated = restarts.is_some()
                || self.has(
                    "enabl*|persistent storage|persistent volume*|persistentvolume*|pvc|aof|rdb",
                );
            let rule = format!("Acknowledged writes survive when Redis is {fault}");
            let steps = after_writes("have written", "no acknowledged writes are lost");
            return (is_stated && !self.has("emptydir|ephemeral"))
                .then(|| usual(rule, scenario, steps));
        }
        // One kind of persistence may be off and the other on, and a replica keeps the data of its
        // master.
        let is_partial = self.has(
            "aof|rdb|append*|snapshot*|some|few|last|recent*|since|partial*\
             |minimal|can|risk|only|not all|guarantee*",
        );
        let (rule, steps) = (
            format!("All data is lost when Redis is {fault}"),
            after_writes("have written", "all acknowledged writes are lost"),
        );
        (!is_partial && !topology.has_replicas && !topology.is_cluster)
            .then(|| usual(rule, scenario, steps))
    }

    /// `snapshots every 60 seconds if 10000 keys changed`.
    fn snapshots(&self) -> Option<Usual> {
        self.affirms("snapshot*|rdb").filter(|is_on| *is_on)?;
        let words = &self.statement.words;
        let time = words.time_after("every|after")?.to_string();
        let (number, unit) = time.split_once(' ').filter(|(_, unit)| *unit != "ms")?;
        let seconds = number.parse::<u64>().ok()? * if unit.starts_with("minute") { 60 } else { 1 };
        let keys = only(
            words
                .around("key|keys|changes|writes")
                .iter()
                .filter_map(|(before, _)| before.first()?.parse::<u32>().ok()),
        )?;
        let check =
            format!("Then Redis takes a snapshot after {seconds} seconds if {keys} keys changed");
        Some(usual(
            format!(
                "Redis is set to take a snapshot after {seconds} seconds if {keys} keys changed"
            ),
            "The save rules are read",
            check,
        ))
    }

    fn failover(&self) -> Option<Usual> {
        let Topology { has_sentinels, is_cluster, .. } = self.topology;
        self.affirms("failover|fail over|fails over|promot*|takes over|take over|new master")
            .filter(|is_promised| *is_promised)?;
        if !has_sentinels && !is_cluster
            || self.has("manual*|by hand")
            || self.heading.has("manual*")
        {
            return None;
        }
        let stated = self
            .statement
            .words
            .time_after(&format!("{LIMITS}|in"))
            .filter(|_| !self.has("detect*|timeout"));
        let rule = format!(
            "A replica takes over{} when the master is stopped",
            stated.as_ref().map(|time| format!(" within {time}")).unwrap_or_default()
        );
        let otherwise =
            if has_sentinels { "the time that the Sentinel settings allow" } else { "2 minutes" };
        let time = stated.map_or_else(|| otherwise.to_owned(), |time| time.to_string());
        Some(usual(
            rule,
            "The master is stopped",
            format!("When the master is stopped\nThen another Redis is master within {time}"),
        ))
    }

    /// Each setting to which it gives exactly one value.
    fn settings(&self) -> Vec<Usual> {
        let Statement { words, is_code, .. } = self.statement;
        if words.has("config set|config get") {
            return Vec::new();
        }
        let choice = |name: &str, values: &str| {
            let following = words
                .around(name)
                .into_iter()
                .filter_map(|(_, after)| after.into_iter().find(|word| !is(word, "is|to|set")));
            only(following).filter(|value| is(value, values)).map(|value| format!("\"{value}\""))
        };
        let policy = only(POLICIES.iter().filter(|policy| words.has(&policy.replace('-', " "))))
            .map(|policy| format!("\"{policy}\""));
        let sizes =
            words.around("maxmemory|max memory").into_iter().filter_map(|(before, after)| {
                let after: Vec<&str> = after
                    .into_iter()
                    .skip_while(|word| is(word, "is|of|to|set|at|limit"))
                    .collect();
                let leading = || {
                    size(before.get(1)?, before.first()?)
                        .filter(|_| !*is_code && after.first() != Some(&"policy"))
                };
                after
                    .first()
                    .zip(after.get(1))
                    .and_then(|(number, unit)| size(number, unit))
                    .or_else(leading)
            });
        let all = [
            ("maxmemory", only(sizes)),
            ("maxmemory-policy", policy),
            ("appendonly", choice("appendonly", "yes|no")),
            ("appendfsync", choice("appendfsync", "always|everysec|no")),
        ];
        // `appendonly no` denies nothing.
        let is_denied =
            !*is_code && words.count(NEGATIONS) > words.count("appendonly no|appendfsync no");
        let rule = |(name, value): (&str, Option<String>)| {
            let value = value?;
            let check = format!("Then the setting \"{name}\" of each Redis is {value}");
            Some(usual(
                format!("Redis runs with {name} {}", value.trim_matches('"')),
                "The setting is read",
                check,
            ))
        };
        all.into_iter().filter(|_| !is_denied).filter_map(rule).collect()
    }

    fn eviction(&self) -> Option<Usual> {
        if self.has("pod|pods|node|nodes|alert*|rate|metric*|total|ttl|expir*|invalidat*") {
            return None;
        }
        let policy = "the setting \"maxmemory-policy\" of each Redis is";
        if self.affirms("evict*")? {
            let steps = format!(
                "Then the setting \"maxmemory\" of each Redis is not \"0\"\nAnd {policy} not \
                 \"noeviction\""
            );
            return Some(usual(
                "Redis has a memory limit and a policy that evicts",
                "The settings are read",
                steps,
            ));
        }
        // "Sessions are never evicted" may rest on a policy that evicts only other keys.
        let is_general = self.has(
            "no eviction*|eviction is|never evicts|not evict|nothing is|no key is|no keys are",
        );
        is_general.then(|| {
            usual(
                "Redis runs with maxmemory-policy noeviction",
                "The setting is read",
                format!("Then {policy} \"noeviction\""),
            )
        })
    }

    fn login(&self) -> Option<Usual> {
        let is_of_others = self.has(
            "jwt|oauth|token*|api|reset|hash*|dashboard|grafana|ui|sentinel*|exporter|admin*\
             |staff|customer*",
        );
        // "The password must be long", or "must be stored in a Secret", does not say that Redis
        // asks for one.
        let is_of_its_form = self.has(
            "session*|variable*|secret*|tls|mtls|ssl|cert*|rotat*|chang*\
             |length|long|characters|strong|stored",
        );
        let subject = "password*|requirepass|auth|authenticat*|unauthenticated";
        let is_refused = self.has("without|unauthenticated")
            && self.affirms("refus*|reject*|denied|noauth").is_some()
            && !self.has("not|never");
        let is_required = self.has("requir*|protect*|enabled|enforc*|must|need*")
            && self.affirms(subject) == Some(true);
        let is_implied = self.has(subject)
            && !is_of_its_form
            && (is_refused || is_required && !self.has(NEGATIONS));
        let is_stated = self.affirms(ASKS_FOR_PASSWORD) == Some(true)
            || self.has(NEVER_WITHOUT_PASSWORD) && self.has(subject);
        let steps = "When \"PING\" is sent to each Redis without a password\nThen each answer is \
                     the error \"NOAUTH\"";
        (!is_of_others && (is_stated || is_implied)).then(|| {
            usual("Redis refuses clients without a password", "A client sends no password", steps)
        })
    }

    fn exposure(&self) -> Option<Usual> {
        let is_inside = self.affirms(
            "internal only|only internal*|cluster internal|only within the cluster|only inside \
             the cluster",
        ) == Some(true)
            || self.has("only")
                && self.affirms("from within the cluster|from inside the cluster") == Some(true);
        let is_closed = self.affirms("expos*|publish*|reachable|accessible") == Some(false)
            && (self.has("outside|extern*|public*|internet|host")
                || self.statement.words.all().last() == Some(&"exposed"));
        ((is_inside || is_closed) && !self.has("metric*|exporter|password*|secret*|dashboard"))
            .then(|| {
                usual(
                    "No object exposes Redis to the outside",
                    "The manifests are searched",
                    "Then no object exposes Redis outside the cluster",
                )
            })
    }

    /// The usual commands for a backup, with the names of these manifests.
    fn backup(&self) -> Option<Usual> {
        let is_of_backup =
            self.heading.has("backup*|back up") || self.statement.lead.has("backup*|back up");
        if !is_of_backup || self.topology.is_cluster || self.topology.is_compose {
            return None;
        }
        let block = |keyword: &str, commands: &str| {
            format!("{keyword} the document's procedure is run\n  \"\"\"\n  {commands}\n  \"\"\"")
        };
        let cli = "kubectl exec -n $NAMESPACE $REDIS_POD -c $REDIS_CONTAINER -- $REDIS_CLI";
        let copy = |file: &str| {
            block(
                "When",
                &format!("kubectl cp $NAMESPACE/$REDIS_POD:{file} ./dump.rdb -c $REDIS_CONTAINER"),
            )
        };
        let saved = "And \"INFO persistence\" is sent to the master\nThen the field \
                     \"rdb_changes_since_last_save\" of the answer is 0 within 20 seconds";
        let (how, steps) = if self.has("bgsave") {
            (
                "BGSAVE",
                format!("{}\n{saved}\n{}", block("When", &format!("{cli} BGSAVE")), copy("$DUMP")),
            )
        } else if self.statement.text.contains("--rdb") {
            (
                "redis-cli --rdb",
                format!(
                    "{}\n{}",
                    block("When", &format!("{cli} --rdb /tmp/dump.rdb")),
                    copy("/tmp/dump.rdb")
                ),
            )
        } else {
            return None;
        };
        let steps = format!(
            "And clients have written keys\n{steps}\nThen a new Redis that loads \"dump.rdb\" has \
             every acknowledged write"
        );
        Some(usual(
            format!("A finished snapshot by {how} holds every acknowledged write"),
            "A new Redis loads a copy of it",
            steps,
        ))
    }
}

/// A size as Redis takes it. Its `mb` is 1024 × 1024, and its `m` a million.
fn size(number: &str, unit: &str) -> Option<String> {
    let number = u64::from(number.parse::<u32>().ok()?);
    Some(match unit {
        "kb" | "ki" | "kib" => format!("{number}kb"),
        "mb" | "mi" | "mib" => format!("{number}mb"),
        "gb" | "gi" | "gib" => format!("{number}gb"),
        "m" => (number * 1_000_000).to_string(),
        "g" => (number * 1_000_000_000).to_string(),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::init::statements::statements;
    use rstest::rstest;

    const KEPT: &str = "Acknowledged writes survive when Redis is deleted";
    const LOST: &str = "All data is lost when Redis is deleted";
    const LOGIN: &str = "Redis refuses clients without a password";
    const INSIDE: &str = "No object exposes Redis to the outside";

    fn rules(text: &str, topology: Topology) -> String {
        let (statements, heading) = (statements(text), Words::of("Notes"));
        let claims = statements.iter().filter(|statement| statement.is_claim);
        let all = claims
            .flat_map(|statement| Claim { statement, heading: &heading, topology }.promises());
        all.map(|usual| usual.rule).collect::<Vec<_>>().join("; ")
    }

    #[rstest]
    #[case("Carts persist across Redis pod restarts.", KEPT)]
    #[case("No data is lost when Redis restarts.", KEPT)]
    #[case("Jobs aren't lost on restart.", KEPT)]
    #[case("The queue survives a crash.", "Acknowledged writes survive when Redis is killed")]
    #[case("Data is lost on restart.", LOST)]
    #[case("Data does not survive a restart.", LOST)]
    #[case("Persistence is disabled.", LOST)]
    #[case("| what | on |\n|-|-|\n| Persistence | No |", LOST)]
    #[case("No persistence is needed.", "")]
    #[case("AOF persistence is disabled.", "")]
    #[case("Recent writes are lost on restart.", "")]
    #[case("Data may be lost on restart.", "")]
    #[case("Without persistence, data is not lost on restart.", "")]
    #[case("Sessions survive application restarts.", "")]
    #[case("Sessions survive a restart of the shop.", "")]
    #[case("When the web server restarts:\n- sessions persist", "")]
    #[case("You can turn on the volume. Data then survives a restart.", "")]
    #[case("We do not offer:\n- persistent storage", "")]
    #[case("~~Data survives a restart.~~", "")]
    #[case("Does data survive a restart?", "")]
    #[case(
        "A crash loses no more than one second of writes.",
        "At most 1 second of writes are lost when Redis is killed"
    )]
    #[case(
        "A snapshot is taken every 5 minutes if 1,000 keys changed.",
        "Redis is set to take a snapshot after 300 seconds if 1000 keys changed"
    )]
    #[case(
        "maxmemory is 512 MB, with volatile-ttl.",
        "Redis runs with maxmemory 512mb; Redis runs with maxmemory-policy volatile-ttl"
    )]
    #[case("The limit is 384Mi, above the 256m maxmemory.", "Redis runs with maxmemory 256000000")]
    #[case("```\nappendonly no # or appendonly yes\n```", "Redis runs with appendonly no")]
    #[case("For better speed:\n```\nappendonly no\n```", "")]
    #[case("We do not use allkeys-lru.", "")]
    #[case("Old keys are evicted.", "Redis has a memory limit and a policy that evicts")]
    #[case("Redis never evicts.", "Redis runs with maxmemory-policy noeviction")]
    #[case("Sessions are never evicted.", "")]
    #[case("Redis requires a password.", LOGIN)]
    #[case("Clients without a password are refused.", LOGIN)]
    #[case("Redis requires a password, which is stored in a Secret.", LOGIN)]
    #[case("The session store is password-protected and has no replica.", LOGIN)]
    #[case("Clients authenticate with a password from the variable REDIS_PASSWORD.", LOGIN)]
    #[case("Clients cannot connect without a password.", LOGIN)]
    #[case("The password must be stored in a Secret.", "")]
    #[case("Redis is not password-protected.", "")]
    #[case("Once `--maxmemory 300mb` is set, the host is safe.", "")]
    #[case("We will switch to allkeys-lru.", "")]
    #[case("Plan:\n```\nappendonly yes\n```", "")]
    #[case(
        "Once memory is full, old keys are evicted.",
        "Redis has a memory limit and a policy that evicts"
    )]
    #[case("No password is required.", "")]
    #[case("Redis accepts clients without a password.", "")]
    #[case("Redis is never exposed outside the cluster.", INSIDE)]
    #[case("Redis is exposed outside the cluster.", "")]
    #[case(
        "Our backup:\n```\nredis-cli BGSAVE\n```",
        "A finished snapshot by BGSAVE holds every acknowledged write"
    )]
    #[case(
        "Data survives a crash or a redeploy.",
        "Acknowledged writes survive when Redis is killed; Acknowledged writes survive when Redis \
         is deleted"
    )]
    #[case("Redis recovers within 30 seconds without data loss.", "")]
    #[case("Redis is back within 30 seconds without data loss.", "")]
    #[case("Avoid allkeys-lru.", "")]
    #[case("The old policy was allkeys-lru.", "")]
    #[case("Eviction is prevented.", "")]
    #[case("Persistent volumes were removed.", "")]
    #[case("Data rarely survives a restart.", "")]
    #[case("Only sessions survive a restart.", "")]
    #[case("- [ ] Data survives a restart", "")]
    #[case("- [x] Data survives a restart", KEPT)]
    #[case("Passwords must be rotated monthly.", "")]
    #[case("TLS client authentication is required.", "")]
    #[case("Redis is not exposed to other namespaces.", "")]
    #[case("Configuration persists across restarts.", "")]
    #[case("Backups are kept across restarts.", "")]
    #[case::no_replica_to_take_over("Failover is automatic.", "")]
    fn a_claim_makes_only_the_promise_that_it_states(#[case] text: &str, #[case] expected: &str) {
        assert_eq!(rules(text, Topology::default()), expected);
    }

    #[rstest]
    #[case(
        "If the master fails, a replica takes over within 10-30s.",
        "A replica takes over within 30 seconds when the master is stopped"
    )]
    #[case("Failover is automatic.", "A replica takes over when the master is stopped")]
    #[case("There is no automatic failover.", "")]
    #[case("Failover is manual.", "")]
    #[case::a_replica_keeps_it("Data is lost on restart.", "")]
    fn with_sentinels_other_promises_fit(#[case] text: &str, #[case] expected: &str) {
        assert_eq!(
            rules(
                text,
                Topology { has_replicas: true, has_sentinels: true, ..Topology::default() }
            ),
            expected
        );
    }
}
