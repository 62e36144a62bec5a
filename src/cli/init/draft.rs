//! Makes the Rules of a first feature from the sections of a document.

use super::{
    statements::{Statement, statements},
    usual::{Claim, Topology, Usual},
    words::{NEGATIONS, Words},
};
use crate::{base::products::mentions_redis, plan::spec::Markdown};

/// Sections that promise nothing.
const IGNORED: &str = "troubleshoot*|common issues|prerequisite*|related|reference|references|see \
                       also|licen*|contribut*|contents|roadmap|todo|changelog|next \
                       steps|acknowledg*|project \
                       structure|before|future|planned|plans|propos*|open questions|follow \
                       up*|backlog|ideas|implementation plan|migration plan|action \
                       items|rejected|considered|out of scope";
/// Sections about what could be, or what was.
const HYPOTHETICAL: &str = "recommend*|best practice*|tuning|trade \
                            off*|tradeoff*|optimiz*|optimis*|alternativ*|example*|option*\
                            |development|local|custom*|advanced|comparison|vs|migrat*|upgrad*\
                            |limitation*|missing|known issues|unsupported|gaps";
/// Words that only texts about Redis use.
const OF_REDIS: &str = "sentinel*|maxmemory|appendonly|appendfsync|aof|rdb|bgsave|requirepass";
const OTHER_SERVERS: &str = "postgres*|mysql|mariadb|mongo*|kafka|rabbitmq|elasticsearch|opensearch|minio|sqlite|etcd|memcached|cassandra|\
    nats|clickhouse|influx*|timescale*|cockroach*|couch*|dynamodb|neo4j|qdrant|milvus|weaviate|meilisearch|mssql|sql server|zookeeper|\
    keycloak|nginx";
/// What promises are about.
const TOPICS: &str = "persist*|surviv*|lost|lose*|loss|durab*|restart*|failover|replica*|sentinel*\
                      |evict*|expir*|ttl|password*|auth|authenticat*|tls|ssl|encrypt*|expos*\
                      |reachable|backup*|snapshot*|restor*|alert*|unavailable|recover*\
                      |maxmemory|ephemeral|fallback|affinity";
/// These make a promise only with a number or a firm word. "Redis holds the sessions" describes.
const WEAK_TOPICS: &str = "master|internal|polic*|metric*|availab*|stor*|memory|limit*|database*\
                           |db|port|dns|cach*|queue*|session*|latency|load*|connect*|lock*|pub \
                           sub|stream*|key|keys|prefix*|scal*";
const FIRM: &str =
    "must|never|always|only|every|each|guarantee*|ensur*|automatic*|within|at most|at least";

/// One Rule.
#[derive(Debug)]
pub(super) struct Rule {
    /// As they are cited; none for the text before the first heading.
    pub(super) sections: Vec<String>,
    /// The statements that its scenario is made from.
    pub(super) sources: Vec<String>,
    pub(super) body: Body,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Body {
    Tried(Usual),
    /// What the section says and no scenario tries; at least one statement.
    Draft(Vec<String>),
}

/// In the order of the document. Sections that make the same usual promise share its Rule.
pub(super) fn rules(document: &Markdown, topology: Topology) -> Vec<Rule> {
    let mut rules: Vec<Rule> = Vec::new();
    for index in std::iter::once(None).chain((0..document.sections.len()).map(Some)) {
        let cited = index.map(|index| citation(document, index));
        for (body, source) in bodies(document, index, topology) {
            match rules.iter_mut().find(|rule| matches!(body, Body::Tried(_)) && rule.body == body)
            {
                Some(rule) => {
                    rule.sections
                        .extend(cited.clone().filter(|cited| !rule.sections.contains(cited)));
                    rule.sources.extend(source);
                }
                None => rules.push(Rule {
                    sections: Vec::from_iter(cited.clone()),
                    sources: Vec::from_iter(source),
                    body,
                }),
            }
        }
    }
    rules
}

/// The heading, after as many of those above it as tell it from others.
fn citation(document: &Markdown, index: usize) -> String {
    let heading = |index: usize| {
        document.sections[index]
            .heading
            .replace(['"', '“', '”'], "'")
            .split_whitespace()
            .collect::<Vec<_>>()
            .join(" ")
    };
    let mut cited = heading(index);
    for above in document.lineage(Some(index)).skip(1) {
        if document.find(&cited) == [index] {
            break;
        }
        cited = format!("{} > {cited}", heading(above));
    }
    if document.find(&cited) == [index] { cited } else { heading(index) }
}

fn is_of_redis(text: &str) -> bool {
    mentions_redis(text) || Words::of(text).has(OF_REDIS)
}

/// What a heading or a sentence speaks of.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Subject {
    Redis,
    Other,
    Both,
}

impl Subject {
    fn of(text: &str) -> Option<Self> {
        match (is_of_redis(text), Words::of(text).has(OTHER_SERVERS)) {
            (true, true) => Some(Self::Both),
            (true, false) => Some(Self::Redis),
            (false, true) => Some(Self::Other),
            (false, false) => None,
        }
    }

    /// What the nearest heading names; `None` if that is Redis and another server. The user has
    /// named the document, so it is about Redis.
    fn of_section(document: &Markdown, index: Option<usize>) -> Option<Self> {
        for above in document.lineage(index) {
            match Self::of(&document.sections[above].heading) {
                Some(Self::Both) => return None,
                Some(subject) if !document.is_title(above) => return Some(subject),
                Some(_) | None => {}
            }
        }
        Some(Self::Redis)
    }

    /// What it names, or else its lead, or else the sentence that it continues: "It keeps them for
    /// a day."
    fn of_statement(statement: &Statement, previous: Option<Self>) -> Option<Self> {
        let continued = previous
            .filter(|_| statement.words.starts_with("it|its|this|they|their|data|the data|keys"));
        Self::of(&statement.text)
            .or_else(|| Self::of(&statement.lead.all().join(" ")))
            .or(continued)
    }
}

/// Whether a statement without a scenario deserves a draft.
fn is_promise(statement: &Statement, is_hypothetical: bool) -> bool {
    let Statement { words, lead, text, .. } = statement;
    if statement.is_code
        || statement.is_instruction
        || text.ends_with([':', '?'])
        || words.all().len() < 3
    {
        return false;
    }
    let is_firm = words.has(FIRM);
    let has_number = words.all().iter().any(|word| word.parse::<f64>().is_ok());
    let has_topic = words.has(TOPICS)
        || (is_firm || has_number) && (words.has(WEAK_TOPICS) || lead.has(TOPICS));
    let is_binding = if is_hypothetical {
        is_firm && statement.is_claim
    } else {
        statement.is_claim || is_firm || has_number
    };
    is_binding && (has_topic || words.has("must|never|always|at most|at least"))
}

/// Of one section, or of the text before the first heading. A scenario comes with the statement
/// that it is made from.
fn bodies(
    document: &Markdown,
    index: Option<usize>,
    topology: Topology,
) -> Vec<(Body, Option<String>)> {
    let heading_of = |index: usize| document.sections[index].heading.as_str();
    // The document's title names its subject, whatever other words it has.
    let headings: Vec<&str> = document
        .lineage(index)
        .filter(|index| !document.is_title(*index))
        .map(heading_of)
        .collect();
    let above = Words::of(&headings.join(" "));
    if above.has(IGNORED) || headings.iter().any(|heading| heading.eq_ignore_ascii_case("plan")) {
        return Vec::new();
    }
    let of_section = Subject::of_section(document, index);
    let name = index.map_or("", heading_of).split_whitespace().collect::<Vec<_>>().join(" ");
    let text = index.map_or(&document.preamble, |index| &document.sections[index].body);
    let heading = Words::of(&name);
    let is_hypothetical = above.has(HYPOTHETICAL);
    let is_factual = !is_hypothetical && !above.has(NEGATIONS);
    let mut all = statements(text);
    let has_code = all.iter().any(|statement| statement.is_code);
    // A heading such as `maxmemory-policy: allkeys-lru` states a setting.
    if !all.is_empty() {
        all.extend(
            statements(&name).into_iter().map(|statement| Statement { is_code: true, ..statement }),
        );
    }
    let mut bodies = Vec::new();
    let mut untried = Vec::new();
    let mut subject = None;
    for statement in all.iter().filter(|statement| !statement.is_plan) {
        subject = Subject::of_statement(statement, subject);
        let is_only_of_redis = match subject.or(of_section) {
            Some(Subject::Redis) => true,
            Some(Subject::Both) => statement.is_code && statement.words.has(OF_REDIS),
            Some(Subject::Other) | None => continue,
        };
        let is_tried = is_factual && statement.is_claim && is_only_of_redis;
        let promises = if is_tried {
            Claim { statement, heading: &heading, topology }.promises()
        } else {
            Vec::new()
        };
        if promises.is_empty() && is_promise(statement, is_hypothetical) {
            untried.push(statement.text.clone());
        }
        let source = if statement.is_code {
            format!("code or the heading of the section {name}")
        } else {
            statement.text.clone()
        };
        bodies.extend(promises.into_iter().map(|usual| (Body::Tried(usual), Some(source.clone()))));
    }
    // Commands under such a heading promise that they work.
    let is_procedure = heading.has("backup*|restor*|failover|scaling|recovery|tls") && has_code;
    let is_about_redis = of_section == Some(Subject::Redis) || is_of_redis(text);
    let has_rule = !bodies.is_empty() || !untried.is_empty();
    if is_procedure && is_about_redis && !has_rule {
        untried.push(format!("The commands of the section {name} work"));
    }
    bodies.extend((!untried.is_empty()).then_some((Body::Draft(untried), None)));
    bodies
}
