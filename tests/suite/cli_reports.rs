//! Every report format over every recorded run, compared with what is checked in.

use crate::executable;
use redis_conformance_report::{FORMATS, Format, HTML, RunReport, Style};
use redis_conformance_testing::{Finish as _, same_as_file};
use serde_json::Value;
use std::{collections::BTreeSet, fs, io::ErrorKind, path::Path, process::Command};

fn runs() -> Vec<(String, RunReport)> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures/runs");
    let mut runs: Vec<(String, RunReport)> = fs::read_dir(folder)
        .expect("the folder is there")
        .map(|entry| {
            let path = entry.expect("an entry").path();
            let name = path.file_stem().expect("a name").to_string_lossy().into_owned();
            let run = serde_json::from_slice(&fs::read(&path).expect("read"))
                .unwrap_or_else(|error| panic!("{name}: {error}"));
            (name, run)
        })
        .collect();
    runs.sort_by(|(left, _), (right, _)| left.cmp(right));
    runs
}

fn recorded(name: &str) -> RunReport {
    runs().into_iter().find(|(known, _)| known == name).expect("recorded").1
}

#[test]
fn every_format_writes_every_run_as_checked_in() {
    let runs = runs();
    assert!(runs.len() >= 8, "the recorded runs are there");
    for (name, run) in &runs {
        for format in FORMATS {
            same_as_file(
                &format!("tests/snapshots/{name}.{}", format.name),
                &(format.render)(run, &Style::PLAIN),
            );
        }
    }
}

#[test]
fn the_command_that_repeats_a_run_can_be_pasted_into_a_shell() {
    let mut run = recorded("violated");
    run.chosen_by = vec!["--manifests".into(), "my shop/k8s".into()];
    for format in ["text", "html"] {
        let report = (Format::named(format).expect("a format").render)(&run, &Style::PLAIN);
        assert!(report.contains("--manifests 'my shop/k8s'"), "{report}");
    }
}

/// Every page of the format for people who have a browser.
fn pages() -> Vec<(String, String)> {
    let html = Format::named("html").expect("a format");
    runs()
        .into_iter()
        .map(|(name, run)| (name, (html.render)(&run, &Style::PLAIN)))
        .chain([("document".into(), page_with_a_document()), ("markup".into(), hostile_page())])
        .collect()
}

fn page_with_a_document() -> String {
    let (evidence, mut program) = (tempfile::tempdir().expect("a folder"), executable::command());
    program.args(["verify", "till", "--format", "html", "--evidence"]).arg(evidence.path());
    let output =
        program.current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/documents")).finish();
    output.is(1, &[]);
    assert!(output.is_utf8);
    output.stdout
}

/// The recorded runs with markup in every name, message and log.
fn hostile_page() -> String {
    const MARKUP: &str = r#"</script></title>"'><img src=x onerror=alert(1)><script>document.body.remove()</script>"#;
    const TEXTS: &str = "system feature guarantee promise scenario file step message reason text last_words notes remarks what name by \
        evidence fixtures target id version";
    fn spoil(value: &mut Value, is_text: bool) {
        match value {
            Value::String(text) if is_text => text.push_str(MARKUP),
            Value::Array(items) => items.iter_mut().for_each(|item| spoil(item, is_text)),
            Value::Object(fields) => fields
                .iter_mut()
                .for_each(|(key, field)| spoil(field, TEXTS.split(' ').any(|text| text == key))),
            _ => {}
        }
    }
    let mut all = recorded("hostile");
    all.verdict.scenarios.extend(
        ["blocked", "violated", "not-proven"]
            .into_iter()
            .flat_map(|name| recorded(name).verdict.scenarios),
    );
    let mut all = serde_json::to_value(all).expect("JSON");
    spoil(&mut all, false);
    (HTML.render)(&serde_json::from_value(all).expect("a run"), &Style::PLAIN)
}

#[test]
fn names_and_logs_stay_text() {
    let page = hostile_page();
    assert!(
        page.contains("Bad directive&lt;/script&gt;") && page.contains("<h1>mcp&lt;/script&gt;"),
        "{page}"
    );
    assert_eq!(
        (
            page.matches("<script").count(),
            page.matches("</title>\"").count(),
            page.matches("<img").count()
        ),
        (1, 0, 0)
    );
}

/// The tags of a page without its style, as they stand between `<` and `>`.
fn tags(page: &str) -> Vec<&str> {
    let (before, style) = page.split_once("<style>").expect("a style");
    let (_, after) = style.split_once("</style>").expect("its end");
    [before, after]
        .into_iter()
        .flat_map(|part| part.split('<').skip(1))
        .map(|tag| tag.split_once('>').expect("a whole tag").0)
        .collect()
}

#[test]
fn every_page_is_well_formed() {
    for (name, page) in pages() {
        let mut open: Vec<&str> = Vec::new();
        for tag in tags(&page) {
            let element = tag.split(' ').next().expect("a name");
            match element.strip_prefix('/') {
                Some(closed) => assert_eq!(open.pop(), Some(closed), "{name}: </{closed}>"),
                None if matches!(element, "!DOCTYPE" | "meta" | "input" | "br") => {}
                None => open.push(element),
            }
            assert!(tag.matches('"').count().is_multiple_of(2), "{name}: <{tag}>");
        }
        assert!(open.is_empty(), "{name}: {open:?} are not closed");
    }
}

#[test]
fn no_page_refers_to_anything_outside() {
    for (name, page) in pages() {
        let tags = tags(&page);
        let values = |attribute: &str| -> Vec<&str> {
            let start = format!(" {attribute}=\"");
            tags.iter()
                .filter_map(|tag| {
                    Some(tag.split_once(&start)?.1.split('"').next().expect("a value"))
                })
                .collect()
        };
        let ids = values("id");
        assert_eq!(
            ids.iter().collect::<BTreeSet<_>>().len(),
            ids.len(),
            "{name}: ids are there once: {ids:?}"
        );
        for link in values("href") {
            assert!(
                link.strip_prefix('#').is_some_and(|id| ids.contains(&id)),
                "{name}: {link} leads nowhere on the page"
            );
        }
        assert_eq!(values("src").len() + values("srcset").len(), 0, "{name}");
        assert_eq!(
            tags.iter().filter(|tag| tag.starts_with("script")).collect::<Vec<_>>(),
            [&"script"],
            "{name}"
        );
        assert!(page.contains("default-src 'none'") && !page.contains("'unsafe-"), "{name}");
        for element in ["link", "img", "image", "iframe", "object", "embed", "base", "form"] {
            assert!(
                !tags.iter().any(|tag| tag.split(' ').next() == Some(element)),
                "{name}: <{element}>"
            );
        }
        assert!(!page.contains("@import"), "{name}");
        for address in page.split("url(").skip(1) {
            assert!(address.starts_with('#'), "{name}: url({}", &address[..20]);
        }
    }
}

/// Looks at each frame with everything unfolded, and tells how many texts of pictures it has seen,
/// then what nobody could read.
const LOOK: &str = r#"<pre></pre><script>
onload = () => {
  let seen = 0, flaws = [];
  for (const frame of document.querySelectorAll("iframe")) {
    const page = frame.contentDocument, told = (flaw) => flaws.push(`${frame.title}: ${flaw}`);
    page.querySelectorAll("details").forEach((details) => details.open = true);
    const { scrollWidth, clientWidth } = page.scrollingElement;
    if (scrollWidth > clientWidth) told(`${scrollWidth} points on a window of ${clientWidth}`);
    if (page.querySelector("header").offsetHeight > 500 && clientWidth > 1000) told("the header leaves no room for what to fix");
    if (frame.contentWindow.getComputedStyle(page.body).margin !== "0px") told("the policy refuses the style");
    if (page.body.innerText.includes("`")) told("a backtick is shown");
    if (page.scripts.length !== 1 || page.images.length) told("markup is no text");
    if (frame.title.startsWith("document")) {
      const parts = page.querySelectorAll(".part");
      [/^$/, /^✓ TILL-1 .* holds$/, /^✗ TILL-2 .* violated$/, /^$/, /^No guarantee$/].forEach((verdict, at) => {
        const [text, aside] = parts[at].children, line = aside.querySelector(".line");
        if (!verdict.test(aside.textContent.trim())) told(`section ${at} has "${aside.textContent}"`);
        if (line?.offsetHeight > 30) told(`the verdict of section ${at} is more than a line`);
        if (clientWidth > 1000 && aside.offsetTop !== text.offsetTop) told(`the verdict is not beside section ${at}`);
      });
      if (!parts[4].innerText.includes("script>document.body.remove()")) told("the markup of the document is not shown");
      const fix = page.querySelector(".problem");
      if (!fix.innerText.includes("resources.requests.memory of Deployment till/redis to 128Mi") || clientWidth > 1000 && fix.offsetTop + fix.offsetHeight > 800) told("no fix on the first screen");
    }
    for (const picture of page.querySelectorAll("svg:not(svg svg)")) {
      const room = picture.getBoundingClientRect();
      const texts = [...picture.querySelectorAll("text")].map((text) => ({ text: text.textContent, box: text.getBoundingClientRect() }));
      texts.forEach(({ text, box }, at) => {
        seen += 1;
        if (box.left < room.left - 1 || box.right > room.right + 1) told(`"${text}" leaves its picture`);
        for (const other of texts.slice(at + 1)) {
          const width = Math.min(box.right, other.box.right) - Math.max(box.left, other.box.left);
          const height = Math.min(box.bottom, other.box.bottom) - Math.max(box.top, other.box.top);
          if (width > 1 && height > box.height / 3) told(`"${text}" lies over "${other.text}"`);
        }
      });
    }
  }
  document.querySelector("pre").textContent = [`${seen} texts`, ...flaws].join("\n");
};
</script>"#;

/// What the script of a page writes into its last `<pre>`. The files `beside` it are for its
/// frames.
fn browse(page: &str, beside: &[(&str, &str)]) -> String {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let file = folder.path().join("all.html");
    for (name, text) in [("all.html", page)].iter().chain(beside) {
        fs::write(folder.path().join(name), text).expect("written");
    }
    // Root gets no sandbox; the pages are ours.
    let arguments = [
        "--headless",
        "--no-sandbox",
        "--disable-gpu",
        "--disable-background-networking",
        "--disable-component-update",
        "--virtual-time-budget=10000",
        "--allow-file-access-from-files",
        "--dump-dom",
    ];
    let browser = ["google-chrome", "chromium", "chromium-browser"].into_iter().find_map(|name| {
        let output = Command::new(name)
            .args(arguments)
            .arg(format!("--user-data-dir={}", folder.path().display()))
            .arg(&file)
            .output();
        if output.as_ref().is_err_and(|error| error.kind() == ErrorKind::NotFound) {
            None
        } else {
            Some(output.expect("it runs"))
        }
    });
    let output = browser.expect("Chromium is not in PATH: run ci/bootstrap --all");
    let page = String::from_utf8_lossy(&output.stdout);
    page.rsplit_once("<pre>")
        .and_then(|(_, told)| told.split_once("</pre>"))
        .expect("it has looked")
        .0
        .to_owned()
}

#[test]
fn a_browser_shows_every_page_whole_on_a_phone_and_on_a_wide_screen() {
    let frame = |name: &str, page: &str, width: u16| {
        let page = page.replace('&', "&amp;").replace('"', "&quot;");
        format!(
            r#"<iframe title="{name}, {width} wide" style="width: {width}px; height: 9000px" srcdoc="{page}"></iframe>"#
        )
    };
    let frames: String = pages()
        .iter()
        .flat_map(|(name, page)| [360, 1280].map(|width| frame(name, page, width)))
        .collect();
    let told = browse(&format!("<!DOCTYPE html><meta charset=\"utf-8\">{frames}{LOOK}"), &[]);
    let (seen, flaws) = told.split_once('\n').unwrap_or((&told, ""));
    assert!(
        seen.split(' ').next().is_some_and(|seen| seen.parse::<u32>().expect("a number") > 50),
        "pictures have texts: {seen}"
    );
    assert_eq!(flaws, "");
}

/// Uses the filter and the links, and tells after each action which rows are shown. An unfolded row
/// has a star.
const USE: &str = r##"<!DOCTYPE html><meta charset="utf-8">
<iframe src="report.html" width="1280" height="800"></iframe>
<iframe src="report.html#mcp-A-3"></iframe>
<iframe src="report.html" sandbox="allow-same-origin"></iframe>
<pre></pre><script>
onload = async () => {
  const [page, linked, scriptless] = [...document.querySelectorAll("iframe")].map((frame) => frame.contentDocument);
  const tell = (action, within = page) => {
    const rows = [...within.querySelectorAll(".row")].filter((row) => row.checkVisibility());
    const names = rows.map((row) => row.querySelector(".name").textContent + (row.open ? "*" : ""));
    const filter = within.querySelector(".filter").checkVisibility() ? within.querySelector("output").textContent : "no filter";
    document.querySelector("pre").textContent += `${action}: ${[...names, filter].join(" ").trim()}\n`;
  };
  const type = (text) => {
    page.querySelector("input").value = text;
    page.querySelector("input").dispatchEvent(new Event("input"));
  };
  const follow = (link) => new Promise((followed) => {
    page.defaultView.addEventListener("hashchange", followed, { once: true });
    page.querySelector(link).click();
  });
  tell("at first");
  tell("opened by a link", linked);
  tell("without scripts", scriptless);
  page.querySelector("[data-outcome=not-tested]").click();
  tell("by outcome");
  type("RELOADS it");
  tell("by outcome and text");
  type("no such words");
  tell("no match");
  await follow(".problem a[href='#mcp-A-2']");
  tell("a link under the filter");
  page.querySelector(".row[open]").open = false;
  type("evicts");
  page.querySelector(".problem a[href='#mcp-A-2']").click();
  tell("the same link again");
  type("a-4");
  page.querySelector(".unfold").click();
  type("");
  tell("unfolded under the filter");
};
</script>"##;

#[test]
fn a_browser_filters_guarantees_and_a_link_unfolds_one_under_any_filter() {
    let expected = "at first: A-1 A-2 A-3 A-4 A-5 A-6
opened by a link: A-1 A-2 A-3* A-4 A-5 A-6
without scripts: A-1 A-2 A-3 A-4 A-5 A-6 no filter
by outcome: A-4 A-5 A-6 3 of 6 shown
by outcome and text: A-5 1 of 6 shown
no match: 0 of 6 shown
a link under the filter: A-1 A-2* A-3 A-4 A-5 A-6
the same link again: A-1 A-2* A-3 A-4 A-5 A-6
unfolded under the filter: A-1 A-2* A-3 A-4* A-5 A-6
";
    assert_eq!(
        browse(USE, &[("report.html", &(HTML.render)(&recorded("blocked"), &Style::PLAIN))]),
        expected
    );
}

#[test]
fn a_narrow_terminal_gets_lines_that_fit() {
    let style = Style { color: false, live: true, width: Some(72) };
    for (name, run) in runs() {
        let text = (FORMATS[0].render)(&run, &style);
        // A path is never broken.
        let has_path =
            |line: &str| line.split_whitespace().last().is_some_and(|word| word.contains('/'));
        let lines =
            text.lines().filter(|line| !has_path(line) || line.split_whitespace().count() > 2);
        for line in lines {
            assert!(line.chars().count() <= 72, "{name}: {line}");
        }
    }
}

#[test]
fn colour_changes_nothing_but_colour() {
    let colored = Style { color: true, live: false, width: None };
    for (name, run) in runs() {
        let mut text = (FORMATS[0].render)(&run, &colored);
        for code in ["\x1b[32m", "\x1b[1;31m", "\x1b[33m", "\x1b[2m", "\x1b[1m", "\x1b[0m"] {
            text = text.replace(code, "");
        }
        assert_eq!(text, (FORMATS[0].render)(&run, &Style::PLAIN), "{name}");
    }
}

#[test]
fn no_snapshot_is_left_over() {
    let expected: BTreeSet<String> = runs()
        .iter()
        .flat_map(|(name, _)| FORMATS.iter().map(move |format| format!("{name}.{}", format.name)))
        .collect();
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/snapshots");
    for entry in fs::read_dir(folder).expect("the folder is there") {
        let name = entry.expect("an entry").file_name().to_string_lossy().into_owned();
        assert!(
            expected.contains(&name) || name.ends_with(".help"),
            "{name} belongs to no run and no format"
        );
    }
}
