//! Splits the text of a section into statements, and tells claims from advice and instructions.

use super::words::{NEGATIONS, Words, is};
use pulldown_cmark::{Event, Options, Parser, Tag, TagEnd};

/// After these a sentence says what could be, or what holds somewhere else.
const HEDGES: &str = "may|might|could|would|can be|you \
     can|consider|recommend*|optional*|option|later|future|planned|unless|either|alternativ*\
     |instead|example|e g|such as|previous*|formerly|used to|by default|defaults|default value|to \
     enable|to disable|to use|for better|for maximum|if you|when you|when enabled|when set|when \
     using|only if|only when|with the \
     flag|supports|was|were|had|removed|dropped|deprecated|rarely|seldom|sometimes|usually|avoid*\
     |prevent*|development|dev|staging|for production|in production|non production";
/// With these a sentence says what is not so yet.
const PLANS: &str = "yet|todo|tbd|planned|plan to|plans to|plan is|we will|we ll|we want|we \
                     should|we need to|going to|intend*|propos*|upcoming|soon|future|roadmap|next \
                     release|next quarter|next sprint|next step*|to be done|to be added|will be \
                     set|will be added|will be enabled|will be configured|will be raised|will be \
                     changed|will get|will move|will switch|should be set|should be enabled|needs \
                     to be";
/// A sentence that begins with one of these tells the reader to do something.
const INSTRUCTIONS: &str = "add|adjust|apply|change|check|choose|configure|connect|consider|copy|create|delete|deploy|disable|edit|enable|encrypt|\
    ensure|generate|import|install|make sure|modify|monitor|mount|open|or|please|provide|register|remove|replace|restrict|review|run|see|\
    set|start|stop|test|to|try|update|use|verify|view|wait|you can|you may|for better|for maximum|if your";
/// What may follow `if` in a promise about a fault.
const FAULTS: &str =
    "restart*|delet*|crash*|kill*|fail*|dies|goes|reschedul*|recreat*|pressure|full|reach*";

/// A sentence, an item of a list, a row of a table or a block of code.
#[derive(Debug)]
pub(super) struct Statement {
    pub(super) text: String,
    pub(super) words: Words,
    /// The sentence that introduces its list or its code.
    pub(super) lead: Words,
    pub(super) is_code: bool,
    /// It tells the reader what to do.
    pub(super) is_instruction: bool,
    /// It says what is not so yet.
    pub(super) is_plan: bool,
    /// It says what is so: it is no advice, question, comparison or special case.
    pub(super) is_claim: bool,
}

impl Statement {
    /// Its parts between punctuation. A negation reaches no further.
    pub(super) fn clauses(&self) -> Vec<Words> {
        let text = [", ", " - ", " but ", " and ", " so "]
            .iter()
            .fold(self.text.clone(), |text, mark| text.replace(mark, ";"));
        text.split([';', '—', '–', '(', ')']).map(Words::of).collect()
    }
}

fn is_plan(words: &Words) -> bool {
    let awaits_a_change =
        words.around("once|after|until").iter().any(|(_, after)| after.first() == Some(&"we"))
            || words.has("once|until")
                && words
                    .has("is set|is enabled|is added|is configured|is merged|is in place|lands");
    awaits_a_change || words.has(PLANS) || words.starts_with("plan|goal|idea")
}

fn is_hedged(words: &Words) -> bool {
    let is_of_fault =
        |after: &[&str]| after.iter().any(|word| is(word, FAULTS) || word.parse::<u64>().is_ok());
    is_plan(words)
        || words.has(HEDGES)
        || words.around("if").iter().any(|(_, after)| !is_of_fault(after.as_slice()))
}

/// `Backup: Consider …` begins after its label.
fn is_instruction(text: &str) -> bool {
    let parts = [Some(text), text.split_once(": ").map(|(_, rest)| rest)];
    parts.into_iter().flatten().any(|part| Words::of(part).starts_with(INSTRUCTIONS))
}

#[derive(Default)]
struct Reader {
    statements: Vec<Statement>,
    /// The block that is being read.
    text: String,
    /// The last sentence before it.
    last: String,
    /// What introduces each list that it is in.
    leads: Vec<String>,
    cells: usize,
    /// The block is a task that is not done.
    is_open_task: bool,
}

impl Reader {
    fn push(&mut self, text: String, is_code: bool, is_open: bool) {
        let leads: Vec<&str> =
            self.leads.iter().chain(is_code.then_some(&self.last)).map(String::as_str).collect();
        let (words, lead) = (Words::of(&text), Words::of(&leads.join(" ")));
        let is_instruction =
            !is_code && is_instruction(&text) || leads.iter().any(|lead| is_instruction(lead));
        let is_open = is_open
            || is_hedged(&lead)
            || lead.has(NEGATIONS)
            || !is_code && (is_hedged(&words) || text.ends_with('?'));
        let is_plan = self.is_open_task || is_plan(&lead) || !is_code && is_plan(&words);
        self.statements.push(Statement {
            text,
            words,
            lead,
            is_code,
            is_instruction,
            is_plan,
            is_claim: !is_open && !is_instruction,
        });
    }

    fn end_prose(&mut self) {
        // A row with several values compares things. In a paragraph, a condition holds for the
        // sentences after it too.
        let mut is_open = std::mem::take(&mut self.cells) > 2 || self.is_open_task;
        for sentence in sentences(&std::mem::take(&mut self.text)) {
            self.push(sentence.clone(), false, is_open);
            is_open |= is_hedged(&Words::of(&sentence));
            (self.last, self.is_open_task) = (sentence, false);
        }
    }

    fn end_code(&mut self) {
        let code = std::mem::take(&mut self.text);
        let lines = code.lines().map(|line| line.split('#').next().unwrap_or_default());
        self.push(lines.collect::<Vec<_>>().join("\n"), true, false);
    }
}

pub(super) fn statements(markdown: &str) -> Vec<Statement> {
    let (mut reader, mut is_struck) = (Reader::default(), false);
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
                reader.text.push_str(if reader.cells == 0 { "" } else { " | " });
                reader.cells += 1;
            }
            Event::Start(Tag::List(_)) => {
                reader.end_prose();
                reader.leads.push(std::mem::take(&mut reader.last));
            }
            Event::End(TagEnd::List(_)) => {
                reader.leads.pop();
                reader.last.clear();
            }
            Event::End(TagEnd::TableHead | TagEnd::MetadataBlock(_)) => {
                (reader.text, reader.cells) = (String::new(), 0);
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

/// Each on one line.
fn sentences(text: &str) -> Vec<String> {
    let (mut all, mut is_over) = (Vec::<String>::new(), true);
    for word in text
        .split(|letter: char| letter.is_whitespace() || letter.is_control())
        .filter(|word| !word.is_empty())
    {
        match all.last_mut().filter(|_| !is_over || word.starts_with(char::is_lowercase)) {
            Some(sentence) => sentence.extend([" ", word]),
            None => all.push(word.to_owned()),
        }
        is_over = word.ends_with(['.', '!', '?', '。']) && !word.ends_with("e.g.");
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        #![proptest_config(crate::seeded(256))]

        #[test]
        fn prose_is_one_line_and_never_empty(text in "(- |  |```|> |~~|[Aaé.:|#\u{1b}]|\\|-\\||\r?\n){0,40}") {
            for statement in statements(&text).iter().filter(|statement| !statement.is_code) {
                assert!(!statement.text.trim().is_empty() && !statement.text.contains(char::is_control), "{statement:?}");
            }
        }
    }
}
