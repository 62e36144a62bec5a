//! Splits a section of a Markdown document into statements, and classifies each as a claim, an
//! instruction or a plan. `init --document` turns claims into scenarios.
//!
//! The constants are lists of phrases: `|` separates them, and `*` stands for the rest of a word.

use super::words::{NEGATIONS, Words, matches_any};
use pulldown_cmark::{Event, Options, Parser, Tag, TagEnd};

/// Phrases that mark a sentence as hypothetical, or as true only in another environment.
const HEDGES: &str = "may|might|could|would|can be|you \
     can|consider|recommend*|optional*|option|later|future|planned|unless|either|alternativ*\
     |instead|example|e g|such as|previous*|formerly|used to|by default|defaults|default value|to \
     enable|to disable|to use|for better|for maximum|if you|when you|when enabled|when set|when \
     using|only if|only when|with the \
     flag|supports|was|were|had|removed|dropped|deprecated|rarely|seldom|sometimes|usually|avoid*\
     |prevent*|development|dev|staging|for production|in production|non production";
/// Phrases that mark a sentence as a plan for the future.
const PLANS: &str = "yet|todo|tbd|planned|plan to|plans to|plan is|we will|we ll|we want|we \
                     should|we need to|going to|intend*|propos*|upcoming|soon|future|roadmap|next \
                     release|next quarter|next sprint|next step*|to be done|to be added|will be \
                     set|will be added|will be enabled|will be configured|will be raised|will be \
                     changed|will get|will move|will switch|should be set|should be enabled|needs \
                     to be";
/// A sentence that begins with one of these tells the reader to do something.
const INSTRUCTIONS: &str = "add|adjust|apply|change|check|choose|configure|\
    connect|consider|copy|create|delete|deploy|disable|edit|enable|encrypt|\
    ensure|generate|import|install|make sure|modify|monitor|mount|open|or|\
    please|provide|register|remove|replace|restrict|review|run|see|\
    set|start|stop|test|to|try|update|use|verify|view|wait|\
    you can|you may|for better|for maximum|if your";
/// Words after `if` that describe a fault. Such a condition does not weaken a guarantee.
const FAULTS: &str =
    "restart*|delet*|crash*|kill*|fail*|dies|goes|reschedul*|recreat*|pressure|full|reach*";

/// A sentence, an item of a list, a row of a table or a block of code.
#[derive(Debug)]
pub(super) struct DocumentStatement {
    pub(super) text: String,
    pub(super) words: Words,
    /// The sentence that introduces its list or its code.
    pub(super) lead: Words,
    pub(super) is_code: bool,
    /// Whether it tells the reader to do something.
    pub(super) is_instruction: bool,
    /// Whether it describes the future.
    pub(super) is_plan: bool,
    /// Whether it states a fact, as opposed to advice, a question, a comparison or a special case.
    pub(super) is_claim: bool,
}

impl DocumentStatement {
    /// Splits the statement at punctuation and conjunctions. A negation applies to one clause.
    pub(super) fn clauses(&self) -> Vec<Words> {
        let mut text = self.text.clone();
        for separator in [", ", " - ", " but ", " and ", " so "] {
            text = text.replace(separator, ";");
        }
        text.split([';', '—', '–', '(', ')']).map(Words::new).collect()
    }
}

fn is_plan(words: &Words) -> bool {
    let conditions = words.around("once|after|until");
    // For example: "once we have a replica".
    let waits_for_authors =
        conditions.iter().any(|condition| condition.after.first() == Some(&"we"));
    // For example: "once `maxmemory` is set".
    let waits_for_change = words.has("once|until")
        && words.has("is set|is enabled|is added|is configured|is merged|is in place|lands");
    let is_called_plan = words.has(PLANS) || words.starts_with("plan|goal|idea");
    waits_for_authors || waits_for_change || is_called_plan
}

/// Whether the words are a plan, are hypothetical, or have a condition other than a fault.
fn is_hedged(words: &Words) -> bool {
    let conditions = words.around("if");
    let has_other_condition =
        conditions.iter().any(|condition| !names_fault_or_number(&condition.after));
    is_plan(words) || words.has(HEDGES) || has_other_condition
}

/// Whether the words after an `if` name a fault, as in "if Redis restarts", or contain a number, as
/// in the save rule "if 10000 keys changed". A scenario can test such a condition.
fn names_fault_or_number(words: &[&str]) -> bool {
    words.iter().any(|word| matches_any(word, FAULTS) || word.parse::<u64>().is_ok())
}

/// Whether the text starts with an imperative, possibly after a label: `Backup: Consider …`.
fn is_instruction(text: &str) -> bool {
    let is_imperative = |part: &str| Words::new(part).starts_with(INSTRUCTIONS);
    is_imperative(text) || text.split_once(": ").is_some_and(|(_, rest)| is_imperative(rest))
}

/// The kind of block that a statement comes from.
#[derive(Clone, Copy, PartialEq, Eq)]
enum TextKind {
    Prose,
    Code,
}

/// Collects statements from the events of the Markdown parser.
#[derive(Default)]
struct StatementReader {
    statements: Vec<DocumentStatement>,
    /// The text of the current block.
    text: String,
    /// The last sentence before the current block.
    last_sentence: String,
    /// The sentence that introduces each enclosing list, such as "We do not offer:". The outermost
    /// list comes first.
    leads: Vec<String>,
    /// The number of cells read in the current table row.
    cells: usize,
    /// Whether the current block is an unchecked item of a task list.
    is_open_task: bool,
}

impl StatementReader {
    /// Classifies a statement and adds it. `has_uncertain_context` says that its surroundings, such
    /// as a table that compares options, rule out that it is a claim.
    fn push(&mut self, text: String, kind: TextKind, has_uncertain_context: bool) {
        let is_code = kind == TextKind::Code;
        let mut leads: Vec<&str> = self.leads.iter().map(String::as_str).collect();
        if is_code {
            leads.push(&self.last_sentence);
        }
        let words = Words::new(&text);
        let lead = Words::new(&leads.join(" "));

        // Code is classified only by the sentences that introduce it.
        let is_prose = !is_code;
        let is_instruction =
            (is_prose && is_instruction(&text)) || leads.iter().any(|lead| is_instruction(lead));
        let is_plan = self.is_open_task || is_plan(&lead) || (is_prose && is_plan(&words));
        // A negation in the lead, as in "We do not offer:", reverses the items of its list.
        let has_uncertain_lead = is_hedged(&lead) || lead.has(NEGATIONS);
        let has_uncertain_text = is_prose && (is_hedged(&words) || text.ends_with('?'));
        let is_uncertain = has_uncertain_context || has_uncertain_lead || has_uncertain_text;

        self.statements.push(DocumentStatement {
            text,
            words,
            lead,
            is_code,
            is_instruction,
            is_plan,
            is_claim: !is_uncertain && !is_instruction,
        });
    }

    /// Adds each sentence of the current paragraph, list item or table row as a statement.
    fn end_prose(&mut self) {
        // A table row with a label and several values, such as `Persistence | no | yes`, compares
        // options and does not say which one is used.
        let cells_in_row = std::mem::take(&mut self.cells);
        let is_comparison = cells_in_row > 2;
        let mut has_uncertain_context = is_comparison || self.is_open_task;
        for sentence in sentences(&std::mem::take(&mut self.text)) {
            self.push(sentence.clone(), TextKind::Prose, has_uncertain_context);
            // A condition holds for the rest of its paragraph too: "You can turn on the volume.
            // Data then survives a restart."
            has_uncertain_context |= is_hedged(&Words::new(&sentence));
            self.last_sentence = sentence;
            // Only the first sentence of an unchecked task is a plan.
            self.is_open_task = false;
        }
    }

    /// Adds the current block of code without its comments.
    fn end_code(&mut self) {
        let code = std::mem::take(&mut self.text);
        let lines = code.lines().map(|line| line.split('#').next().unwrap_or_default());
        let has_uncertain_context = false;
        self.push(lines.collect::<Vec<_>>().join("\n"), TextKind::Code, has_uncertain_context);
    }
}

/// Splits Markdown into statements. Skips struck-out text, table headers and front matter.
pub(super) fn statements(markdown: &str) -> Vec<DocumentStatement> {
    let mut reader = StatementReader::default();
    let mut is_struck = false;
    let options = Options::ENABLE_TABLES
        | Options::ENABLE_TASKLISTS
        | Options::ENABLE_STRIKETHROUGH
        | Options::ENABLE_YAML_STYLE_METADATA_BLOCKS;

    for event in Parser::new_ext(markdown, options) {
        match event {
            Event::Text(text) | Event::Code(text) if !is_struck => reader.text.push_str(&text),
            Event::SoftBreak | Event::HardBreak => reader.text.push(' '),
            Event::TaskListMarker(is_done) => reader.is_open_task = !is_done,
            Event::Start(Tag::Strikethrough) => is_struck = true,
            Event::End(TagEnd::Strikethrough) => is_struck = false,
            Event::Start(Tag::TableCell) => {
                if reader.cells > 0 {
                    reader.text.push_str(" | ");
                }
                reader.cells += 1;
            }
            // The sentence before a list introduces all its items.
            Event::Start(Tag::List(_)) => {
                reader.end_prose();
                reader.leads.push(std::mem::take(&mut reader.last_sentence));
            }
            Event::End(TagEnd::List(_)) => {
                reader.leads.pop();
                reader.last_sentence.clear();
            }
            Event::End(TagEnd::TableHead | TagEnd::MetadataBlock(_)) => {
                reader.text.clear();
                reader.cells = 0;
            }
            Event::End(TagEnd::CodeBlock) => reader.end_code(),
            Event::Start(Tag::CodeBlock(_) | Tag::Paragraph | Tag::Table(_))
            | Event::End(
                TagEnd::Paragraph | TagEnd::Item | TagEnd::TableRow | TagEnd::Heading(_),
            ) => reader.end_prose(),
            _ => {}
        }
    }
    reader.statements
}

/// Splits prose into sentences without line breaks.
fn sentences(text: &str) -> Vec<String> {
    let words = text
        .split(|letter: char| letter.is_whitespace() || letter.is_control())
        .filter(|word| !word.is_empty());

    let mut sentences: Vec<String> = Vec::new();
    let mut follows_end_mark = true;
    for word in words {
        // A lower-case word continues the sentence even after a period, as in "approx. one second".
        let continues_sentence = !follows_end_mark || word.starts_with(char::is_lowercase);
        match sentences.last_mut() {
            Some(sentence) if continues_sentence => sentence.extend([" ", word]),
            _ => sentences.push(word.to_owned()),
        }
        follows_end_mark = word.ends_with(['.', '!', '?', '。']) && !word.ends_with("e.g.");
    }
    sentences
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        #![proptest_config(redis_conformance_testing::seeded(256))]

        #[test]
        fn prose_is_one_line_and_never_empty(text in "(- |  |```|> |~~|[Aaé.:|#\u{1b}]|\\|-\\||\r?\n){0,40}") {
            for statement in statements(&text).iter().filter(|statement| !statement.is_code) {
                assert!(!statement.text.trim().is_empty() && !statement.text.contains(char::is_control), "{statement:?}");
            }
        }
    }
}
