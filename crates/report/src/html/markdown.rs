//! Renders Markdown as HTML that is only text: no element has an attribute, so nothing is loaded,
//! linked or run.

use maud::{Html, ToHtml as _};
use pulldown_cmark::{Event, Options, Parser, Tag};

pub(super) fn render(text: &str) -> Html {
    let mut out = String::new();
    let mut open_elements = Vec::new();
    for event in Parser::new_ext(text, Options::ENABLE_TABLES | Options::ENABLE_STRIKETHROUGH) {
        match event {
            Event::Start(tag) => {
                open_elements.push(element(&tag));
                out.extend(["<", element(&tag), ">"]);
            }
            Event::End(_) => {
                if let Some(name) = open_elements.pop() {
                    out.extend(["</", name, ">"]);
                }
            }
            Event::Text(text) | Event::Html(text) | Event::InlineHtml(text) => {
                out += &text.to_html().into_string();
            }
            Event::Code(text) => out += &maud::html! { code { (&*text) } }.into_string(),
            _ => out.push('\n'),
        }
    }
    Html::from_already_escaped(out)
}

fn element(tag: &Tag<'_>) -> &'static str {
    match tag {
        Tag::Paragraph | Tag::Heading { .. } => "p",
        Tag::BlockQuote(_) => "blockquote",
        Tag::CodeBlock(_) | Tag::HtmlBlock => "pre",
        Tag::List(Some(_)) => "ol",
        Tag::List(None) => "ul",
        Tag::Item => "li",
        Tag::Table(_) => "table",
        Tag::TableHead | Tag::TableRow => "tr",
        Tag::TableCell => "td",
        Tag::Emphasis => "em",
        Tag::Strong => "strong",
        Tag::Strikethrough => "del",
        _ => "span",
    }
}

#[cfg(test)]
mod tests {
    proptest::proptest! {
        #![proptest_config(redis_conformance_testing::seeded(256))]

        #[test]
        fn no_markup_of_the_document_becomes_an_element(text in r"(<script>|<img src=x>|!?\[a\]\(//b\)|<a://b>|&lt;|```|[`*>|\n -]){0,20}") {
            for rest in super::render(&text).into_string().split('<').skip(1) {
                let name = rest.split_once('>').expect("a whole tag").0.trim_start_matches('/');
                assert!("p blockquote pre ul li table tr td em strong span code".split(' ').any(|known| known == name), "{name}");
            }
        }
    }
}
