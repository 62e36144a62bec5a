//! Makes the Rules of a first feature from the sections of a document.

use super::{
    statements::{Statement, statements},
    usual::{Claim, Topology, Usual},
    words::{NEGATIONS, Words},
};
use crate::{base::products::mentions_redis, plan::spec::Markdown};

/// Sections that promise nothing.
const IGNORED: &str = "troubleshoot*|common issues|prerequisite*|related|reference|references|see also|licen*|contribut*|contents|\
    roadmap|todo|changelog|next steps|acknowledg*|project structure|before";
/// Sections about what could be, or what was.
const HYPOTHETICAL: &str = "recommend*|best practice*|tuning|trade off*|tradeoff*|optimiz*|optimis*|alternativ*|example*|option*|\
    future|planned|development|local|custom*|advanced|comparison|vs|migrat*|upgrad*|rejected|considered|limitation*|missing|out of scope|known issues|unsupported|gaps";
/// Words that only texts about Redis use.
const OF_REDIS: &str = "sentinel*|maxmemory|appendonly|appendfsync|aof|rdb|bgsave|requirepass";
const OTHER_STORES: &str = "postgres*|mysql|mariadb|mongo*|kafka|rabbitmq|elasticsearch|minio|sqlite|etcd|memcached|cassandra|nats";
/// What promises are about.
const TOPICS: &str = "persist*|surviv*|lost|lose*|loss|durab*|restart*|failover|replica*|master|sentinel*|evict*|expir*|ttl|password*|\
    auth*|tls|ssl|encrypt*|expos*|internal|reachable|polic*|backup*|snapshot*|restor*|alert*|metric*|availab*|unavailable|recover*|stor*|\
    memory|maxmemory|limit*|must|never|always|only|guarantee*|ensur*|automatic*|within|database*|db|port|dns|cach*|queue*|session*|\
    ephemeral|latency|load*|fallback|connect*|lock*|pub sub|stream*|key|keys|prefix|affinity|scal*|at most|at least";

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
            match rules.iter_mut().find(|rule| matches!(body, Body::Tried(_)) && rule.body == body) {
                Some(rule) => {
                    rule.sections.extend(cited.clone().filter(|cited| !rule.sections.contains(cited)));
                    rule.sources.extend(source);
                }
                None => rules.push(Rule { sections: Vec::from_iter(cited.clone()), sources: Vec::from_iter(source), body }),
            }
        }
    }
    rules
}

/// The heading, after as many of those above it as tell it from others.
fn citation(document: &Markdown, index: usize) -> String {
    let heading =
        |index: usize| document.sections[index].heading.replace(['"', '“', '”'], "'").split_whitespace().collect::<Vec<_>>().join(" ");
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

/// Of one section, or of the text before the first heading. A scenario comes with the statement that it is made from.
fn bodies(document: &Markdown, index: Option<usize>, topology: Topology) -> Vec<(Body, Option<String>)> {
    let lineage: Vec<usize> = document.lineage(index).collect();
    let titles = |with_first: bool| {
        // The document's title names its subject, whatever other words it has.
        let has_title = document.sections.get(1).is_none_or(|second| second.parent.is_some());
        let own = lineage.iter().filter(|index| with_first || !has_title || **index > 0);
        own.map(|index| document.sections[*index].heading.as_str()).collect::<Vec<_>>().join(" ")
    };
    let (title, text) =
        index.map_or(("", &document.preamble), |index| (document.sections[index].heading.as_str(), &document.sections[index].body));
    let (above, heading, is_about_redis) = (Words::of(&titles(false)), Words::of(title), is_of_redis(&titles(true)));
    if above.has(IGNORED) {
        return Vec::new();
    }
    let (is_factual, mut all) = (!above.has(HYPOTHETICAL) && !above.has(NEGATIONS), statements(text));
    // A heading such as `maxmemory-policy: allkeys-lru` states a setting.
    let of_heading = statements(title).into_iter().filter(|_| !all.is_empty());
    let of_heading: Vec<Statement> = of_heading.map(|statement| Statement { is_code: true, ..statement }).collect();
    let has_code = all.iter().any(|statement| statement.is_code);
    all.extend(of_heading);
    let (mut bodies, mut untried, mut follows_redis) = (Vec::new(), Vec::new(), false);
    let name = title.split_whitespace().collect::<Vec<_>>().join(" ");
    for statement in &all {
        let names_redis = is_of_redis(&statement.text) || is_of_redis(&statement.lead.all().join(" "));
        let names_other = statement.words.has(OTHER_STORES);
        // "It keeps them for a day."
        follows_redis = names_redis || follows_redis && statement.words.starts_with("it|its|this|they|data|keys");
        if !is_about_redis && !follows_redis {
            continue;
        }
        let is_tried = is_factual && statement.is_claim && (!names_other || statement.is_code && statement.words.has(OF_REDIS));
        let promises = if is_tried { Claim { statement, heading: &heading, topology }.promises() } else { Vec::new() };
        let words = statement.words.all().len();
        let is_promise = words >= 3 && statement.words.has(TOPICS) || words >= 2 && statement.lead.has(TOPICS);
        if is_promise && promises.is_empty() && !statement.is_instruction && !statement.is_code {
            untried.push(statement.text.clone());
        }
        let source = if statement.is_code { format!("code or the heading of the section {name}") } else { statement.text.clone() };
        bodies.extend(promises.into_iter().map(|usual| (Body::Tried(usual), Some(source.clone()))));
    }
    // No list of words can show that the scenarios try what the section means, and all of it.
    if !bodies.is_empty() {
        untried.push(format!("The section {name} means what its scenarios try, and promises no more"));
    }
    // Commands under such a heading promise that they work.
    let is_procedure = heading.has("backup*|restor*|failover|scaling|recovery|tls") && has_code && (is_about_redis || is_of_redis(text));
    if is_procedure && untried.is_empty() {
        untried.push(format!("The commands of the section {name} work"));
    }
    bodies.extend((!untried.is_empty()).then_some((Body::Draft(untried), None)));
    bodies
}
