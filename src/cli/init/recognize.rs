//! Recognizes common guarantees in a statement of a Markdown document, and writes a Gherkin Rule
//! with a scenario for each. `init --document` uses it to draft a feature file.
//!
//! It matches English phrases, such as "survives a restart". An ambiguous statement gets no
//! scenario. In a list of phrases, `|` separates them and `*` stands for the rest of a word. The
//! lead of a statement is the sentence that introduces its list or its block of code.

use super::{
    statements::DocumentStatement,
    words::{NEGATIONS, WordContext, Words, matches_any},
};

/// The traits of a deployment that decide which scenarios fit it.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ExampleTopology {
    pub(super) has_replicas: bool,
    pub(super) has_sentinels: bool,
    pub(super) is_cluster: bool,
    /// A restart keeps the container and its files.
    pub(super) restarts_in_place: bool,
    /// `kubectl` does not reach it.
    pub(super) lacks_kubectl: bool,
}

/// A Rule with its scenario.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct RecognizedRule {
    /// The name of the Rule. It claims no more than the steps test.
    pub(super) rule: String,
    pub(super) scenario: String,
    /// The steps after the start of Redis, one per line.
    pub(super) steps: String,
}

/// A statement that asserts something about Redis, with the heading of its section.
pub(super) struct RedisClaim<'c> {
    pub(super) statement: &'c DocumentStatement,
    pub(super) heading: &'c Words,
    pub(super) topology: ExampleTopology,
}

/// Whether a claim affirms or denies something, such as that data survives.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stance {
    /// "Data survives a restart."
    Affirmed,
    /// "Data does not survive a restart."
    Denied,
    /// The phrase is absent, the clauses disagree, or there is a double negation.
    Unclear,
}

/// Phrases that introduce an upper limit, as in "within 30 seconds".
const LIMITS: &str = "within|under|at most|up to|less than|no more than|not more than|maximum|max";
const RESTARTS: &str =
    "restart*|reboot*|crash*|kill*|reschedul*|recreat*|redeploy*|pod is deleted|pod deletion*";
const LOSS: &str = "lost|lose|loses|losing|loss|wiped";
const ASKS_FOR_PASSWORD: &str = "\
     requires a password|require a password|needs a password|need a password|asks for a \
     password|password is required|password protected|protected by a password|protected with a \
     password|secured with a password|secured by a password|behind a password|authenticate with a \
     password|authenticates with a password|uses password authentication|requires \
     authentication|requires auth|auth is enabled|requirepass is set|with requirepass|via \
     requirepass|authentication password";
const NEVER_WITHOUT_PASSWORD: &str = "cannot connect without|nobody can connect without|no client \
                                      can connect without|never runs without";
const AUTHENTICATION: &str = "password*|requirepass|auth|authenticat*|unauthenticated";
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

impl RecognizedRule {
    fn new(rule: impl Into<String>, scenario: impl Into<String>, steps: impl Into<String>) -> Self {
        Self { rule: rule.into(), scenario: scenario.into(), steps: steps.into() }
    }

    /// Returns a Rule with a scenario in which clients write keys, Redis suffers `fault`, and
    /// `check` must hold. `writes` is "have written" or "keep writing".
    fn after_writes(rule: String, writes: &str, fault: &str, check: &str) -> Self {
        let steps = format!("And clients {writes} keys\nWhen Redis is {fault}\nThen {check}");
        Self::new(rule, format!("Redis is {fault}"), steps)
    }
}

/// Returns the common value; `None` if there are no values or they differ.
fn unanimous<T: PartialEq>(mut values: impl Iterator<Item = T>) -> Option<T> {
    let first = values.next()?;
    values.all(|value| value == first).then_some(first)
}

impl RedisClaim<'_> {
    /// Returns a Rule for each common guarantee that the claim makes.
    pub(super) fn recognized_rules(&self) -> Vec<RecognizedRule> {
        let mut rules = self.setting_rules();
        if self.statement.is_code {
            rules.extend(self.backup_rule());
            return rules;
        }

        for fault in self.faults() {
            rules.extend(self.persistence_rule(fault));
        }
        rules.extend(self.snapshot_rule());
        rules.extend(self.failover_rule());
        rules.extend(self.password_rule());
        rules.extend(self.exposure_rule());
        // A mention of eviction is vague, so it counts only if nothing more exact was recognized,
        // such as the policy `allkeys-lru`.
        if rules.is_empty() {
            rules.extend(self.eviction_rule());
        }
        rules
    }

    /// Judges the clauses that have one of these phrases by their number of negations.
    fn stance_on(&self, phrases: &str) -> Stance {
        let clauses = self.statement.clauses();
        let matching = clauses.iter().filter(|clause| clause.has(phrases));
        let negation_count = unanimous(matching.map(|clause| clause.count(NEGATIONS)));
        match negation_count {
            Some(0) => Stance::Affirmed,
            Some(1) => Stance::Denied,
            _ => Stance::Unclear,
        }
    }

    fn affirms(&self, phrases: &str) -> bool {
        self.stance_on(phrases) == Stance::Affirmed
    }

    fn denies(&self, phrases: &str) -> bool {
        self.stance_on(phrases) == Stance::Denied
    }

    fn has(&self, phrases: &str) -> bool {
        self.statement.words.has(phrases)
    }

    /// Finds out what restarts, from the statement, or else its lead, or else the heading.
    fn restart_target(&self) -> RestartTarget {
        for words in [&self.statement.words, &self.statement.lead, self.heading] {
            let mentions = words.around(RESTARTS);
            if mentions.iter().any(is_restart_of_redis) {
                return RestartTarget::Redis;
            }
            if !mentions.is_empty() {
                return RestartTarget::Other;
            }
        }
        RestartTarget::Nothing
    }

    /// Returns the faults that the claim names, each as the word that completes the step
    /// `When Redis is`. The default is a restart.
    fn faults(&self) -> Vec<&'static str> {
        let mut faults = Vec::new();
        let is_crash = self.has("crash*|kill*");
        if is_crash {
            faults.push("killed");
        }
        if !is_crash || self.has("restart*|reboot*|reschedul*|recreat*|redeploy*|delet*") {
            let keeps_container = self.topology.restarts_in_place && self.has("restart*");
            faults.push(if keeps_container { "terminated" } else { "deleted" });
        }
        faults
    }

    /// Recognizes that all data, no data or all but the latest data survives `fault`.
    fn persistence_rule(&self, fault: &str) -> Option<RecognizedRule> {
        let restart_target = self.restart_target();
        let is_about_other_things = self.has(
            "connection*|config|configuration|setting*|backup*|log|logs|acl*|script*|address*\
             |identit*",
        );
        let is_about_other_faults = self.has("failover|recover*|power|node|nodes|disk|zone");
        let is_off_topic = restart_target == RestartTarget::Other
            || is_about_other_things
            || is_about_other_faults;
        // "No persistence is needed" and "Only sessions survive" say nothing about all the data.
        let is_qualified = self.has("need*|requir*|necessary|but|changed|only");
        if is_off_topic || is_qualified {
            return None;
        }

        if self.has(LOSS)
            && let Some(time) = self.statement.words.time_after(LIMITS)
        {
            // The time must measure the loss, as in "at most 5 seconds of writes". In "back within
            // 30 seconds without data loss" it measures the outage.
            if !self.has("ms of|s of|second of|seconds of|minute of|minutes of|worth of") {
                return None;
            }
            let rule = format!("At most {time} of writes are lost when Redis is {fault}");
            let check = format!("at most {time} of acknowledged writes are lost");
            return Some(RecognizedRule::after_writes(rule, "keep writing", fault, &check));
        }

        let redis_restarts = restart_target == RestartTarget::Redis;
        match self.stance_on_survival(redis_restarts) {
            Stance::Affirmed => self.no_loss_rule(fault, redis_restarts),
            Stance::Denied => self.total_loss_rule(fault),
            Stance::Unclear => None,
        }
    }

    /// Finds out whether the claim says that data survives. It may say so directly, or by denying
    /// that data is lost.
    fn stance_on_survival(&self, redis_restarts: bool) -> Stance {
        // Without a restart of Redis, words such as "kept" and "lost" may be about anything. Only a
        // statement such as "Persistence is disabled" counts then.
        let survival_phrases = if redis_restarts {
            "persist*|surviv*|durable|kept|preserved|retained"
        } else {
            "persistence|persistent*"
        };

        let survival = self.stance_on(survival_phrases);
        let loss = if redis_restarts { self.stance_on(LOSS) } else { Stance::Unclear };

        // If the claim mentions either one in a way that we cannot judge, do not guess.
        if self.has(survival_phrases) && survival == Stance::Unclear {
            return Stance::Unclear;
        }
        if self.has(LOSS) && loss == Stance::Unclear {
            return Stance::Unclear;
        }

        let suggests_survival = survival == Stance::Affirmed || loss == Stance::Denied;
        let suggests_loss = survival == Stance::Denied || loss == Stance::Affirmed;
        if suggests_survival && !suggests_loss {
            Stance::Affirmed
        } else if suggests_loss && !suggests_survival {
            Stance::Denied
        } else {
            Stance::Unclear
        }
    }

    /// Returns the Rule that acknowledged writes survive `fault`, if the claim clearly says so.
    fn no_loss_rule(&self, fault: &str, redis_restarts: bool) -> Option<RecognizedRule> {
        // The bare word "Persistence", as in a heading, claims nothing. The statement must also
        // name a restart, or say that persistence is on or where the data is stored.
        let is_stated = redis_restarts
            || self
                .has("enabl*|persistent storage|persistent volume*|persistentvolume*|pvc|aof|rdb");
        if !is_stated || self.has("emptydir|ephemeral") {
            return None;
        }

        let rule = format!("Acknowledged writes survive when Redis is {fault}");
        Some(RecognizedRule::after_writes(
            rule,
            "have written",
            fault,
            "no acknowledged writes are lost",
        ))
    }

    /// Returns the Rule that all data is lost in `fault`, unless some data may survive.
    fn total_loss_rule(&self, fault: &str) -> Option<RecognizedRule> {
        // One kind of persistence may be off and the other on, and a replica keeps the data of its
        // master.
        let is_partial = self.has(
            "aof|rdb|append*|snapshot*|some|few|last|recent*|since|partial*\
             |minimal|can|risk|only|not all|guarantee*",
        );
        if is_partial || self.topology.has_replicas || self.topology.is_cluster {
            return None;
        }

        let rule = format!("All data is lost when Redis is {fault}");
        Some(RecognizedRule::after_writes(
            rule,
            "have written",
            fault,
            "all acknowledged writes are lost",
        ))
    }

    /// Recognizes a save rule, such as "snapshots every 60 seconds if 10000 keys changed".
    fn snapshot_rule(&self) -> Option<RecognizedRule> {
        if !self.affirms("snapshot*|rdb") {
            return None;
        }

        let words = &self.statement.words;
        let time = words.time_after("every|after")?.to_string();
        let (number, unit) = time.split_once(' ')?;
        if unit == "ms" {
            return None;
        }
        let seconds_per_unit = if unit.starts_with("minute") { 60 } else { 1 };
        let seconds = number.parse::<u64>().ok()? * seconds_per_unit;

        // The count is the word just before the noun, as in "10000 keys".
        let mentions = words.around("key|keys|changes|writes");
        let counts =
            mentions.iter().filter_map(|mention| mention.before.first()?.parse::<u32>().ok());
        let key_count = unanimous(counts)?;

        let rule = format!(
            "Redis is set to take a snapshot after {seconds} seconds if {key_count} keys changed"
        );
        let check = format!(
            "Then Redis takes a snapshot after {seconds} seconds if {key_count} keys changed"
        );
        Some(RecognizedRule::new(rule, "The save rules are read", check))
    }

    /// Recognizes an automatic failover, with or without a time limit.
    fn failover_rule(&self) -> Option<RecognizedRule> {
        let phrases = "failover|fail over|fails over|promot*|takes over|take over|new master";
        let is_promised = self.affirms(phrases);
        let can_fail_over = self.topology.has_sentinels || self.topology.is_cluster;
        let is_manual = self.has("manual*|by hand") || self.heading.has("manual*");
        if !is_promised || !can_fail_over || is_manual {
            return None;
        }

        // In "a failure is detected within 5 seconds", the time is not that of the whole failover.
        let stated_time = if self.has("detect*|timeout") {
            None
        } else {
            self.statement.words.time_after(&format!("{LIMITS}|in"))
        };
        let limit_in_name = stated_time.as_ref().map_or_default(|time| format!(" within {time}"));
        let limit_in_step = match stated_time {
            Some(time) => time.to_string(),
            None if self.topology.has_sentinels => {
                "the time that the Sentinel settings allow".to_owned()
            }
            None => "2 minutes".to_owned(),
        };
        Some(RecognizedRule::new(
            format!("A replica takes over{limit_in_name} when the master is stopped"),
            "The master is stopped",
            format!(
                "When the master is stopped\nThen another Redis is master within {limit_in_step}"
            ),
        ))
    }

    /// Returns a Rule for each setting to which the claim gives exactly one value.
    fn setting_rules(&self) -> Vec<RecognizedRule> {
        let DocumentStatement { words, is_code, .. } = self.statement;
        // The "no" in `appendonly no` is a value, not a negation.
        let is_denied =
            !*is_code && words.count(NEGATIONS) > words.count("appendonly no|appendfsync no");
        if is_denied || words.has("config set|config get") {
            return Vec::new();
        }

        let mentions = words.around("maxmemory|max memory");
        let sizes = mentions.iter().filter_map(|mention| stated_size(mention, *is_code));
        let policies = POLICIES.iter().filter(|policy| words.has(&policy.replace('-', " ")));
        let settings = [
            ("maxmemory", unanimous(sizes)),
            ("maxmemory-policy", unanimous(policies).map(|policy| format!("\"{policy}\""))),
            ("appendonly", stated_choice(words, "appendonly", "yes|no")),
            ("appendfsync", stated_choice(words, "appendfsync", "always|everysec|no")),
        ];

        let mut rules = Vec::new();
        for (name, value) in settings {
            let Some(value) = value else { continue };
            rules.push(RecognizedRule::new(
                format!("Redis runs with {name} {}", value.trim_matches('"')),
                "The setting is read",
                format!("Then the setting \"{name}\" of each Redis is {value}"),
            ));
        }
        rules
    }

    /// Recognizes that Redis evicts keys, or that it never does.
    fn eviction_rule(&self) -> Option<RecognizedRule> {
        // Kubernetes evicts pods, and metrics count evictions. Neither is about the policy of
        // Redis.
        if self.has("pod|pods|node|nodes|alert*|rate|metric*|total|ttl|expir*|invalidat*") {
            return None;
        }

        let policy_step = "the setting \"maxmemory-policy\" of each Redis is";
        if self.affirms("evict*") {
            let steps = format!(
                "Then the setting \"maxmemory\" of each Redis is not \"0\"\nAnd {policy_step} not \
                 \"noeviction\""
            );
            return Some(RecognizedRule::new(
                "Redis has a memory limit and a policy that evicts",
                "The settings are read",
                steps,
            ));
        }

        // The denial must be about all keys, as in "Redis never evicts". "Sessions are never
        // evicted" may rest on a policy that evicts only other keys.
        let is_general = self.has(
            "no eviction*|eviction is|never evicts|not evict|nothing is|no key is|no keys are",
        );
        if !self.denies("evict*") || !is_general {
            return None;
        }
        Some(RecognizedRule::new(
            "Redis runs with maxmemory-policy noeviction",
            "The setting is read",
            format!("Then {policy_step} \"noeviction\""),
        ))
    }

    /// Recognizes that Redis requires a password.
    fn password_rule(&self) -> Option<RecognizedRule> {
        let is_about_other_login = self.has(
            "jwt|oauth|token*|api|reset|hash*|dashboard|grafana|ui|sentinel*|exporter|admin*\
             |staff|customer*",
        );
        if is_about_other_login {
            return None;
        }

        let is_stated = self.affirms(ASKS_FOR_PASSWORD)
            || (self.has(NEVER_WITHOUT_PASSWORD) && self.has(AUTHENTICATION));
        if !is_stated && !self.implies_password() {
            return None;
        }
        Some(RecognizedRule::new(
            "Redis refuses clients without a password",
            "A client sends no password",
            "When \"PING\" is sent to each Redis without a password\nThen each answer is \
             the error \"NOAUTH\"",
        ))
    }

    /// Whether the claim requires a password without using one of the common phrases.
    fn implies_password(&self) -> bool {
        // "The password must be long", or "must be stored in a Secret", does not say that Redis
        // asks for one.
        let describes_password = self.has(
            "session*|variable*|secret*|tls|mtls|ssl|cert*|rotat*|chang*\
             |length|long|characters|strong|stored",
        );
        if !self.has(AUTHENTICATION) || describes_password {
            return false;
        }

        // "Clients without a password are refused." The word "without" counts as a negation, so the
        // refusal may look denied. A real denial is found by "not" or "never" instead.
        let is_refused = self.has("without|unauthenticated")
            && self.stance_on("refus*|reject*|denied|noauth") != Stance::Unclear
            && !self.has("not|never");
        // "Authentication is enforced."
        let is_required = self.has("requir*|protect*|enabled|enforc*|must|need*")
            && self.affirms(AUTHENTICATION)
            && !self.has(NEGATIONS);
        is_refused || is_required
    }

    /// Recognizes that Redis cannot be reached from outside the cluster.
    fn exposure_rule(&self) -> Option<RecognizedRule> {
        if self.has("metric*|exporter|password*|secret*|dashboard") {
            return None;
        }

        let internal_only = "internal only|only internal*|cluster internal|only within the \
                             cluster|only inside the cluster";
        let is_only_from_inside =
            self.has("only") && self.affirms("from within the cluster|from inside the cluster");
        let is_internal = self.affirms(internal_only) || is_only_from_inside;

        // "Redis is not exposed" is about the outside, but "not exposed to other namespaces" is
        // not.
        let is_about_outside = self.has("outside|extern*|public*|internet|host")
            || self.statement.words.all().last() == Some(&"exposed");
        let is_closed = is_about_outside && self.denies("expos*|publish*|reachable|accessible");
        if !is_internal && !is_closed {
            return None;
        }
        Some(RecognizedRule::new(
            "No object exposes Redis to the outside",
            "The manifests are searched",
            "Then no object exposes Redis outside the cluster",
        ))
    }

    /// Recognizes the common backup commands, and rewrites them for the tested manifests.
    fn backup_rule(&self) -> Option<RecognizedRule> {
        let is_about_backup =
            self.heading.has("backup*|back up") || self.statement.lead.has("backup*|back up");
        if !is_about_backup || self.topology.is_cluster || self.topology.lacks_kubectl {
            return None;
        }

        let cli = "kubectl exec -n $NAMESPACE $REDIS_POD -c $REDIS_CONTAINER -- $REDIS_CLI";
        let wait_until_saved = "And \"INFO persistence\" is sent to the master\nThen the field \
                     \"rdb_changes_since_last_save\" of the answer is 0 within 20 seconds";
        let (method, steps) = if self.has("bgsave") {
            let save = procedure_step(&format!("{cli} BGSAVE"));
            ("BGSAVE", format!("{save}\n{wait_until_saved}\n{}", copy_step("$DUMP")))
        } else if self.statement.text.contains("--rdb") {
            let save = procedure_step(&format!("{cli} --rdb /tmp/dump.rdb"));
            ("redis-cli --rdb", format!("{save}\n{}", copy_step("/tmp/dump.rdb")))
        } else {
            return None;
        };

        let steps = format!(
            "And clients have written keys\n{steps}\nThen a new Redis that loads \"dump.rdb\" has \
             every acknowledged write"
        );
        Some(RecognizedRule::new(
            format!("A finished snapshot by {method} holds every acknowledged write"),
            "A new Redis loads a copy of it",
            steps,
        ))
    }
}

/// The thing that restarts, according to a claim.
#[derive(Clone, Copy, PartialEq, Eq)]
enum RestartTarget {
    /// The claim mentions no restart.
    Nothing,
    Redis,
    /// For example, an application.
    Other,
}

/// Whether the words around a word such as "restart" make it a restart of Redis.
fn is_restart_of_redis(mention: &WordContext<'_>) -> bool {
    const FILLERS: &str =
        "a|an|the|its|is|are|gets|s|pod|pods|container|containers|process|instance|deleted|or";
    const REDIS: &str = "redis|valkey|it|master";

    // The thing that restarts may follow, as in "a restart of the shop".
    if let ["of", rest @ ..] = mention.after.as_slice()
        && let Some(object) = rest.iter().find(|word| !matches_any(word, FILLERS))
    {
        return matches_any(object, REDIS);
    }

    // Otherwise it comes before. `before` lists the nearest word first.
    let mut before = mention.before.iter().copied().filter(|word| !matches_any(word, FILLERS));
    match before.next() {
        // "A restart loses no data" names nothing else, so it is taken to be about Redis.
        None => true,
        // "The Redis server restarts" counts, but "the web server restarts" does not.
        Some("server") => before.next().is_some_and(|word| matches_any(word, REDIS)),
        // "Redis restarts" names Redis, and "across restarts" names nothing else.
        Some(word) => {
            matches_any(word, REDIS)
                || matches_any(word, "across|on|upon|after|between|at|if|when|every|each|surviv*")
        }
    }
}

/// Returns the value that follows the setting `name`, in quotes, if it is one of `values`.
fn stated_choice(words: &Words, name: &str, values: &str) -> Option<String> {
    let mut stated_values = Vec::new();
    for mention in words.around(name) {
        stated_values
            .extend(mention.after.into_iter().find(|word| !matches_any(word, "is|to|set")));
    }
    let value = unanimous(stated_values.into_iter())?;
    matches_any(value, values).then(|| format!("\"{value}\""))
}

/// Returns the size after a mention of maxmemory. In prose, the size may also come before it.
fn stated_size(mention: &WordContext<'_>, is_code: bool) -> Option<String> {
    let after: Vec<&str> = mention
        .after
        .iter()
        .copied()
        .skip_while(|word| matches_any(word, "is|of|to|set|at|limit"))
        .collect();
    if let [number, unit, ..] = after.as_slice()
        && let Some(following_size) = size(number, unit)
    {
        return Some(following_size);
    }

    // In code, a size before the name belongs to another setting. `maxmemory-policy` has no size.
    if is_code || after.first() == Some(&"policy") {
        return None;
    }

    // "the 256m maxmemory". `before` lists the nearest word first, so the unit comes first.
    let [unit, number, ..] = mention.before.as_slice() else { return None };
    size(number, unit)
}

/// Returns a step that runs shell commands.
fn procedure_step(commands: &str) -> String {
    format!("When the document's procedure is run\n  \"\"\"\n  {commands}\n  \"\"\"")
}

/// Returns a step that copies `file` out of the Redis pod.
fn copy_step(file: &str) -> String {
    procedure_step(&format!(
        "kubectl cp $NAMESPACE/$REDIS_POD:{file} ./dump.rdb -c $REDIS_CONTAINER"
    ))
}

/// Writes a size in the notation of Redis, where `mb` is 1024 × 1024 and `m` is a million.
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

    fn rules(text: &str, topology: ExampleTopology) -> String {
        let (statements, heading) = (statements(text), Words::new("Notes"));
        let claims = statements.iter().filter(|statement| statement.is_claim);
        let all = claims.flat_map(|statement| {
            RedisClaim { statement, heading: &heading, topology }.recognized_rules()
        });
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
        assert_eq!(rules(text, ExampleTopology::default()), expected);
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
                ExampleTopology {
                    has_replicas: true,
                    has_sentinels: true,
                    ..ExampleTopology::default()
                }
            ),
            expected
        );
    }
}
