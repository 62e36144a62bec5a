//! YAML as Kubernetes reads it, with the place of each field.

use super::*;
use proptest::{
    collection::vec,
    prelude::*,
    sample::{Index, select},
};
use serde_json::json;

fn read_all(text: &str) -> Result<ParsedYaml, YamlError> {
    read(text, &Arc::new(PathBuf::from("a.yaml")))
}

fn one(text: &str) -> Object {
    read_all(text).unwrap().0.remove(0)
}

fn at(document: &Object, pointer: &str) -> String {
    document.places[pointer].to_string()
}

#[test]
fn each_key_and_each_entry_has_its_place() {
    let document = one("spec:\n  containers:\n    - name: redis\n      args: [a,\n        b]\n");
    assert_eq!(at(&document, "/spec/containers"), "a.yaml:2:3");
    assert_eq!(at(&document, "/spec/containers/0"), "a.yaml:3:7");
    assert_eq!(at(&document, "/spec/containers/0/args"), "a.yaml:4:7");
    assert_eq!(at(&document, "/spec/containers/0/args/1"), "a.yaml:5:9");
}

#[test]
fn a_block_scalar_is_placed_on_its_key_and_in_a_list_on_its_header() {
    let document = one("image: >-\n  redis\nargs:\n  - |  # why\n\n    echo |\n    redis\n  - x\n");
    assert_eq!(at(&document, "/image"), "a.yaml:1:1");
    assert_eq!(at(&document, "/args/0"), "a.yaml:4:5");
    assert_eq!(at(&document, "/args/1"), "a.yaml:8:5");
    assert_eq!(document.json["args"][0], json!("\necho |\nredis\n"));
}

#[test]
fn a_document_begins_where_its_content_begins_and_empty_ones_are_left_out() {
    let (documents, _) =
        read_all("---\n# only a comment\n---\na: 1\n---\nnull\n--- {b: 2}\n...\n").unwrap();
    let seen: Vec<_> = documents
        .iter()
        .map(|document| (document.place.to_string(), document.json.clone()))
        .collect();
    assert_eq!(
        seen,
        [("a.yaml:4:1".to_owned(), json!({"a": 1})), ("a.yaml:7:5".to_owned(), json!({"b": 2}))]
    );
}

#[test]
fn an_alias_keeps_the_place_of_what_it_stands_for() {
    let document = one("a: &x\n  b: 1\nc: *x\n");
    assert_eq!(document.json, json!({"a": {"b": 1}, "c": {"b": 1}}));
    assert_eq!(at(&document, "/c"), "a.yaml:3:1");
    assert_eq!(at(&document, "/c/b"), "a.yaml:2:3");
}

#[test]
fn a_merge_key_overwrites_what_stands_before_it_as_in_kubectl() {
    let document =
        one("a: &A {p: 1, q: 2}\nm1: {q: 5, <<: *A}\nm2: {<<: *A, q: 5}\nm3: {<<: [{p: 7}, *A]}\n");
    assert_eq!(document.json["m1"], json!({"q": 2, "p": 1}));
    assert_eq!(document.json["m2"], json!({"p": 1, "q": 5}));
    assert_eq!(document.json["m3"], json!({"p": 7, "q": 2}));
}

#[test]
fn the_last_of_two_equal_keys_counts_as_in_kubectl() {
    let (documents, remarks) = read_all("a:\n  b: 1\n  c: 2\n  b: 3\n").unwrap();
    assert_eq!(documents[0].json, json!({"a": {"b": 3, "c": 2}}));
    assert_eq!(at(&documents[0], "/a/b"), "a.yaml:4:3");
    let [(RemarkKind::RepeatedKey, place, words)] = remarks.as_slice() else {
        panic!("{remarks:?}")
    };
    assert_eq!(
        (place.to_string().as_str(), words.as_str()),
        ("a.yaml:4:3", "\"b\" is given twice: this value counts, the one at a.yaml:2:6 is ignored")
    );
}

#[test]
fn old_booleans_are_booleans_and_remarked_upon_unless_quoted() {
    let (documents, remarks) = read_all("a: yes\nb: \"yes\"\nc: !!str yes\non: true\n").unwrap();
    assert_eq!(documents[0].json, json!({"a": true, "b": "yes", "c": "yes", "true": true}));
    let places: Vec<_> = remarks.iter().map(|(_, place, _)| place.to_string()).collect();
    assert_eq!(places, ["a.yaml:1:4", "a.yaml:4:1"]);
}

#[test]
fn tags_decide_before_the_text_does() {
    let document =
        one("a: !!int \"12\"\nb: !!str 12\nc: !foo 12\nd: !!bool \"yes\"\ne: !!binary aGVsbG8=\n");
    assert_eq!(document.json, json!({"a": 12, "b": "12", "c": "12", "d": true, "e": "hello"}));
}

#[test]
fn json_with_tabs_is_read_with_places() {
    let document = one("{\n\t\"a\": {\n\t\t\"b\": [1, \"x\\/y\"]\n\t}\n}\n");
    assert_eq!(document.json, json!({"a": {"b": [1, "x/y"]}}));
    assert_eq!(at(&document, "/a/b"), "a.yaml:3:3");
}

#[test]
fn a_template_is_distinguished_from_a_mistake() {
    let error = read_all("metadata:\n  name: {{ .Release.Name }}\n").unwrap_err();
    assert_eq!(error.place.line, 2);
    assert!(error.message.contains("helm template"), "{}", error.message);
}

#[test]
fn an_alias_bomb_ends_with_a_message() {
    let mut bomb = String::from("a0: &a0 [x, x, x, x, x, x, x, x, x, x]\n");
    for level in 1..20 {
        bomb.push_str(&format!(
            "a{level}: &a{level} [{}]\n",
            vec![format!("*a{}", level - 1); 10].join(", ")
        ));
    }
    assert!(read_all(&bomb).unwrap_err().message.contains("aliases followed"));
}

#[test]
fn long_text_repeated_by_aliases_ends_with_a_message() {
    let text = format!("a: &a \"{}\"\nb: [{}]\n", "x".repeat(1 << 20), vec!["*a"; 500].join(", "));
    assert!(read_all(&text).unwrap_err().message.contains("MiB of text"));
}

#[test]
fn a_chain_of_aliases_is_no_deeper_than_the_limit() {
    let mut chain = String::from("a0: &a0 [x]\n");
    for level in 1..5000 {
        chain.push_str(&format!("a{level}: &a{level} [*a{}]\n", level - 1));
    }
    assert!(read_all(&chain).unwrap_err().message.contains("128 levels"));
}

#[test]
fn a_value_that_holds_itself_is_refused() {
    assert!(read_all("a: &a [*a]\n").is_err());
    assert!(read_all("a: &a {b: *a}\n").is_err());
}

#[test]
fn deep_nesting_is_refused_before_the_stack_ends() {
    assert!(read_all(&"[".repeat(100_000)).is_err());
    assert!(read_all(&"- ".repeat(100_000)).is_err());
    assert!(read_all(&"{a: ".repeat(100_000)).is_err());
}

#[test]
fn a_tab_in_the_indentation_is_named_with_its_line() {
    for text in ["a:\n- b: 1\n\tc: 2\n", "a:\n\tb: 1\n", "a:\n  b:\n  \t- c\n"] {
        let error = read_all(text).unwrap_err();
        let line = text.lines().zip(1..).find(|(line, _)| line.contains('\t')).unwrap().1;
        assert_eq!(error.place.line, line, "{text:?}: {}", error.message);
        assert!(error.message.contains("indented by a tab"), "{text:?}: {}", error.message);
    }
}

#[test]
fn quotes_and_brackets_need_no_indentation_as_in_kubectl() {
    let document = one("m:\n  a: 'x''\ny\n\n z' # it's\n  b: \"p\\\"\nq\"\n  c: \
                        [\n1,\n\"u\nv\"\n]\n  d: |\n    'e\n  f: 1\n");
    assert_eq!(
        document.json["m"],
        json!({"a": "x' y\nz", "b": "p\" q", "c": [1, "u v"], "d": "'e\n", "f": 1})
    );
    assert_eq!(at(&document, "/m/f"), "a.yaml:15:3");
}

#[test]
fn a_comma_or_a_bracket_may_follow_an_unindented_quote() {
    let document = one("m:\n  a: 'p\nq'\n  b: ['u\nv', \"w\nx\"]\n  c: 'y\nz'\n");
    assert_eq!(document.json["m"], json!({"a": "p q", "b": ["u v", "w x"], "c": "y z"}));
}

#[test]
fn an_unclosed_quote_is_named_where_it_opens() {
    for rest in ["", "d: 1\n", "d: \"e\"\n", "\\\nd: \"e\"\n", "d: 1\n---\ne\"\n"] {
        let error = read_all(&format!("a: 'x\ny'\nb: \"c\n{rest}")).unwrap_err();
        assert_eq!(error.place.to_string(), "a.yaml:3:4", "{rest:?}: {}", error.message);
        assert!(error.message.contains("not closed"), "{rest:?}: {}", error.message);
    }
}

#[test]
fn many_unindented_quotes_are_read_in_linear_time() {
    let document = one(&format!("a:\n{}", "- 'x\ny'\n".repeat(20_000)));
    assert_eq!(document.json["a"][19_999], "x y");
}

fn any_value() -> impl Strategy<Value = Value> {
    const TEXTS: &[&str] = &[
        "",
        "yes",
        "0400",
        "a: b",
        "- c",
        "*d",
        "{{ e }}",
        "#f",
        "g\nh\n",
        "\u{e9}\u{1f600}",
        "~",
        "\"i\\",
        "j/~k",
        "<<",
        "\tl",
    ];
    let scalar = prop_oneof![
        Just(Value::Null),
        any::<bool>().prop_map(Value::from),
        (0..1 << 30).prop_map(Value::from),
        select(TEXTS).prop_map(Value::from)
    ];
    scalar.prop_recursive(4, 40, 4, |inner| {
        prop_oneof![
            vec(inner.clone(), 0..4).prop_map(Value::Array),
            vec((select(TEXTS), inner), 0..4).prop_map(Value::from_iter)
        ]
    })
}

const QUOTED_LINES: &[&str] = &["", "y", "k: v", "- z", "# c", "]", "''", "\\\\", "\u{e9} ", "|"];
const INTACT: &str = "a: &x\n- {b: 'c', \"d\": [1, ~]}\n- e: |2-\n    f\n  g: !!str 7\n---\n<<: \
                      *x\n? h\n: >\n i\n# j\n...\n";
const PIECES: &[&str] = &[
    "\t", "\n", " ", "- ", ": ", "{", "}", "[", "]", "*x", "&x ", "\"", "'", "|", "<<: ", "!!int ",
    "---\n", "%", "\r", "\u{feff}",
];

proptest! {
    #![proptest_config(redis_conformance_testing::seeded(5000))]

    #[test]
    fn any_json_is_read_as_it_is_and_each_field_has_a_place(value in any_value()) {
        let value = json!({ "a": value });
        let document = one(&serde_json::to_string_pretty(&value).unwrap());
        prop_assert_eq!(&document.json, &value);
        for (pointer, place) in &document.places {
            prop_assert!(value.pointer(pointer).is_some() && place.line > 1, "{pointer} at {place}");
        }
    }

    #[test]
    fn the_indentation_of_a_quoted_line_changes_nothing(
        entries in vec((select(&["'", "\""][..]), vec((0..6usize, select(QUOTED_LINES)), 1..4)), 1..4),
        line_end in select(&["\n", "\r\n"][..]),
    ) {
        let written = |least: usize| {
            let mut text = String::from("a:\n");
            for &(quote, ref lines) in &entries {
                text.extend(["  - b: ", quote, "x"]);
                for &(indent, line) in lines {
                    text.extend(["\n", " ".repeat(least + indent).as_str(), line]);
                }
                text.extend([quote, " # it's\n    c: |\n      'd\n"]);
            }
            one(&text.replace('\n', line_end))
        };
        let (loose, strict) = (written(0), written(5));
        prop_assert_eq!(&loose.json, &strict.json);
        for (pointer, place) in &strict.places {
            prop_assert_eq!(at(&loose, pointer), place.to_string());
        }
    }

    #[test]
    fn damaged_text_is_read_or_refused_at_a_line_that_it_has(changes in vec((any::<Index>(), 0..6usize, select(PIECES)), 1..5)) {
        let mut letters: Vec<String> = INTACT.chars().map(String::from).collect();
        for (at, length, piece) in changes {
            let at = at.index(letters.len());
            letters.splice(at..(at + length).min(letters.len()), [piece.to_owned()]);
        }
        let text = letters.concat();
        if let Err(error) = read_all(&text) {
            // The end of a text is on the line after its last line break.
            let lines = text.split(['\n', '\r']).count() as u64;
            prop_assert!((1..=lines).contains(&error.place.line) && !error.message.is_empty(), "{text:?}: {error:?}");
        }
    }
}
