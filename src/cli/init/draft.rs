//! Drafts the Gherkin Rules that `init --document` writes, from the sections of a Markdown
//! document.
//!
//! A statement that matches a common guarantee gets a Rule with a scenario. Other statements that
//! look like guarantees go into a draft, a Rule without a scenario.
//!
//! The constants are lists of phrases: `|` separates them, and `*` stands for the rest of a word.

use super::{
    recognize::{ExampleTopology, RecognizedRule, RedisClaim},
    statements::{DocumentStatement, statements},
    words::{NEGATIONS, Words},
};
use redis_conformance_base::products::mentions_redis;
use redis_conformance_plan::spec::Markdown;

/// Headings of sections that guarantee nothing.
const IGNORED_HEADINGS: &str = "troubleshoot*|common issues|prerequisite*|related|reference|references|see \
                       also|licen*|contribut*|contents|roadmap|todo|changelog|next \
                       steps|acknowledg*|project \
                       structure|before|future|planned|plans|propos*|open questions|follow \
                       up*|backlog|ideas|implementation plan|migration plan|action \
                       items|rejected|considered|out of scope";
/// Headings of sections about possibilities or the past.
const HYPOTHETICAL_HEADINGS: &str = "recommend*|best practice*|tuning|trade \
                            off*|tradeoff*|optimiz*|optimis*|alternativ*|example*|option*\
                            |development|local|custom*|advanced|comparison|vs|migrat*|upgrad*\
                            |limitation*|missing|known issues|unsupported|gaps";
/// Words that only texts about Redis use.
const REDIS_TERMS: &str = "sentinel*|maxmemory|appendonly|appendfsync|aof|rdb|bgsave|requirepass";
/// The names of servers other than Redis.
const OTHER_SERVERS: &str = "postgres*|mysql|mariadb|mongo*|kafka|rabbitmq|\
    elasticsearch|opensearch|minio|sqlite|etcd|\
    memcached|cassandra|\
    nats|clickhouse|influx*|timescale*|cockroach*|couch*|dynamodb|neo4j|\
    qdrant|milvus|weaviate|meilisearch|mssql|sql server|zookeeper|\
    keycloak|nginx";
/// The topics of guarantees.
const TOPICS: &str = "persist*|surviv*|lost|lose*|loss|durab*|restart*|failover|replica*|sentinel*\
                      |evict*|expir*|ttl|password*|auth|authenticat*|tls|ssl|encrypt*|expos*\
                      |reachable|backup*|snapshot*|restor*|alert*|unavailable|recover*\
                      |maxmemory|ephemeral|fallback|affinity";
/// Topics that make a guarantee only together with a number or a firm word such as "must". "Redis
/// holds the sessions" is a mere description.
const WEAK_TOPICS: &str = "master|internal|polic*|metric*|availab*|stor*|memory|limit*|database*\
                           |db|port|dns|cach*|queue*|session*|latency|load*|connect*|lock*|pub \
                           sub|stream*|key|keys|prefix*|scal*";
/// Words that make a statement binding.
const FIRM_WORDS: &str =
    "must|never|always|only|every|each|guarantee*|ensur*|automatic*|within|at most|at least";

/// A Rule of the feature that `init` writes.
#[derive(Debug)]
pub(super) struct DraftedRule {
    /// The headings by which the Rule cites its sections. Text before the first heading has none.
    pub(super) sections: Vec<String>,
    /// The statements that its scenario is made from.
    pub(super) sources: Vec<String>,
    pub(super) body: RuleBody,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum RuleBody {
    /// A recognized guarantee with its scenario.
    Tested(RecognizedRule),
    /// The statements of a section that no scenario tests. Never empty.
    Draft(Vec<String>),
}

/// Returns the Rules in the order of the document. Sections with the same scenario share a Rule.
/// `topology` says how the user's Redis is set up, for example whether it has Sentinels.
pub(super) fn rules(document: &Markdown, topology: ExampleTopology) -> Vec<DraftedRule> {
    let mut rules: Vec<DraftedRule> = Vec::new();
    // `None` is the text before the first heading.
    let indices = std::iter::once(None).chain((0..document.sections.len()).map(Some));
    for section_index in indices {
        for mut rule in section_rules(document, section_index, topology) {
            rule.sections.extend(section_index.map(|index| citation(document, index)));
            add_or_merge(&mut rules, rule);
        }
    }
    rules
}

/// Adds `rule`, or merges its sections and sources into an earlier Rule with the same scenario.
fn add_or_merge(rules: &mut Vec<DraftedRule>, rule: DraftedRule) {
    let has_scenario = matches!(rule.body, RuleBody::Tested(_));
    let Some(existing) = rules.iter_mut().find(|other| has_scenario && other.body == rule.body)
    else {
        rules.push(rule);
        return;
    };

    for section in rule.sections {
        if !existing.sections.contains(&section) {
            existing.sections.push(section);
        }
    }
    existing.sources.extend(rule.sources);
}

/// Returns the heading of a section, after as many parent headings as make it unique:
/// `Operations > Backup`. If none do, it returns the heading alone.
fn citation(document: &Markdown, section_index: usize) -> String {
    let mut cited = quotable_heading(document, section_index);
    for parent in document.self_and_ancestors(Some(section_index)).skip(1) {
        if document.find(&cited) == [section_index] {
            break;
        }
        cited = format!("{} > {cited}", quotable_heading(document, parent));
    }
    if document.find(&cited) == [section_index] {
        cited
    } else {
        quotable_heading(document, section_index)
    }
}

/// Returns a section's heading in a form that can stand between double quotes.
fn quotable_heading(document: &Markdown, section_index: usize) -> String {
    single_spaced(&document.sections[section_index].heading.replace(['"', '“', '”'], "'"))
}

fn single_spaced(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

fn is_about_redis(text: &str) -> bool {
    mentions_redis(text) || Words::new(text).has(REDIS_TERMS)
}

/// The server that a heading or a sentence is about.
#[derive(Clone, Copy, PartialEq, Eq)]
enum MentionedServer {
    Redis,
    Other,
    Both,
}

impl MentionedServer {
    fn in_text(text: &str) -> Option<Self> {
        match (is_about_redis(text), Words::new(text).has(OTHER_SERVERS)) {
            (true, true) => Some(Self::Both),
            (true, false) => Some(Self::Redis),
            (false, true) => Some(Self::Other),
            (false, false) => None,
        }
    }

    /// Returns the server of the nearest heading that names one. The default is Redis, because the
    /// user chose the document. The document's title does not override that default.
    ///
    /// Returns `None` under a heading such as "Redis and PostgreSQL". A statement there counts only
    /// if it names its server itself.
    fn in_section(document: &Markdown, section_index: Option<usize>) -> Option<Self> {
        for ancestor in document.self_and_ancestors(section_index) {
            match Self::in_text(&document.sections[ancestor].heading) {
                Some(Self::Both) => return None,
                Some(server) if !document.is_title(ancestor) => return Some(server),
                Some(_) | None => {}
            }
        }
        Some(Self::Redis)
    }

    /// Returns the server that is named in the statement, or in its lead (the sentence that
    /// introduces its list or code). A sentence such as "It keeps them for a day" is about the
    /// `previous` server.
    fn in_statement(statement: &DocumentStatement, previous: Option<Self>) -> Option<Self> {
        let named = Self::in_text(&statement.text)
            .or_else(|| Self::in_text(&statement.lead.all().join(" ")));
        let refers_back = statement.words.starts_with("it|its|this|they|their|data|the data|keys");
        if refers_back { named.or(previous) } else { named }
    }
}

/// Whether a statement without a scenario deserves a draft.
fn deserves_draft(statement: &DocumentStatement, is_hypothetical: bool) -> bool {
    let DocumentStatement { words, lead, text, .. } = statement;
    let is_sentence = !text.ends_with([':', '?']) && words.all().len() >= 3;
    if statement.is_code || statement.is_instruction || !is_sentence {
        return false;
    }

    let is_firm = words.has(FIRM_WORDS);
    let has_number = words.all().iter().any(|word| word.parse::<f64>().is_ok());
    let is_specific = is_firm || has_number;
    let has_weak_topic = words.has(WEAK_TOPICS) || lead.has(TOPICS);
    let has_topic = words.has(TOPICS) || (is_specific && has_weak_topic);

    // A claim states a fact, and gives no advice. Under a heading such as "Recommendations", it
    // must also have a firm word.
    let is_binding = if is_hypothetical {
        is_firm && statement.is_claim
    } else {
        statement.is_claim || is_specific
    };
    is_binding && (has_topic || words.has("must|never|always|at most|at least"))
}

/// Returns the words of a section's heading and its parent headings; `None` if the section is
/// ignored.
fn words_of_headings(document: &Markdown, section_index: Option<usize>) -> Option<Words> {
    // The document's title is left out. Otherwise a title such as "Redis reference" would cause
    // every section to be ignored.
    let headings: Vec<&str> = document
        .self_and_ancestors(section_index)
        .filter(|index| !document.is_title(*index))
        .map(|index| document.sections[index].heading.as_str())
        .collect();
    let words = Words::new(&headings.join(" "));
    // "Plan" counts only as a whole heading, so that "Recovery plan" is still read.
    let is_plan = headings.iter().any(|heading| heading.eq_ignore_ascii_case("plan"));
    if words.has(IGNORED_HEADINGS) || is_plan { None } else { Some(words) }
}

/// Returns the Rules of one section, or of the text before the first heading, without citations.
fn section_rules(
    document: &Markdown,
    section_index: Option<usize>,
    topology: ExampleTopology,
) -> Vec<DraftedRule> {
    let Some(words_of_all_headings) = words_of_headings(document, section_index) else {
        return Vec::new();
    };
    let is_hypothetical = words_of_all_headings.has(HYPOTHETICAL_HEADINGS);
    // Under a heading such as "What we do not guarantee", a statement must not become a scenario.
    let is_factual = !is_hypothetical && !words_of_all_headings.has(NEGATIONS);
    let section_server = MentionedServer::in_section(document, section_index);

    let section = section_index.map(|index| &document.sections[index]);
    let heading_text = section.map_or_default(|section| single_spaced(&section.heading));
    let text = section.map_or(&document.preamble, |section| &section.body);
    let heading_words = Words::new(&heading_text);

    let mut section_statements = statements(text);
    let has_code = section_statements.iter().any(|statement| statement.is_code);
    // A heading such as `maxmemory-policy: allkeys-lru` states a setting. So the heading of a
    // section that has any content is read too, as if it were a block of code.
    if !section_statements.is_empty() {
        for statement in statements(&heading_text) {
            section_statements.push(DocumentStatement { is_code: true, ..statement });
        }
    }

    let mut rules = Vec::new();
    let mut draft_statements = Vec::new();
    let mut statement_server = None;
    for statement in section_statements.iter().filter(|statement| !statement.is_plan) {
        statement_server = MentionedServer::in_statement(statement, statement_server);
        let is_only_about_redis = match statement_server.or(section_server) {
            Some(MentionedServer::Redis) => true,
            // A block of code may configure several servers. A word such as `maxmemory` in it
            // still belongs to Redis.
            Some(MentionedServer::Both) => statement.is_code && statement.words.has(REDIS_TERMS),
            Some(MentionedServer::Other) | None => continue,
        };
        let scenarios = if is_factual && statement.is_claim && is_only_about_redis {
            RedisClaim { statement, heading: &heading_words, topology }.recognized_rules()
        } else {
            Vec::new()
        };

        if scenarios.is_empty() && deserves_draft(statement, is_hypothetical) {
            draft_statements.push(statement.text.clone());
        }
        for scenario in scenarios {
            let sources = vec![describe_source(statement, &heading_text)];
            rules.push(DraftedRule {
                sections: Vec::new(),
                sources,
                body: RuleBody::Tested(scenario),
            });
        }
    }

    // A section "Backup" may consist of commands alone. It still promises that they work, and so
    // gets a draft.
    let is_procedure =
        heading_words.has("backup*|restor*|failover|scaling|recovery|tls") && has_code;
    let concerns_redis = section_server == Some(MentionedServer::Redis) || is_about_redis(text);
    let has_rule = !rules.is_empty() || !draft_statements.is_empty();
    if is_procedure && concerns_redis && !has_rule {
        draft_statements.push(format!("The commands of the section {heading_text} work"));
    }

    if !draft_statements.is_empty() {
        rules.push(DraftedRule {
            sections: Vec::new(),
            sources: Vec::new(),
            body: RuleBody::Draft(draft_statements),
        });
    }
    rules
}

/// Describes where a scenario comes from. `heading` is that of the statement's section.
fn describe_source(statement: &DocumentStatement, heading: &str) -> String {
    if statement.is_code {
        format!("code or the heading of the section {heading}")
    } else {
        statement.text.clone()
    }
}
