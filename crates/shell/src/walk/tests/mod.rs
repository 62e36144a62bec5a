mod line_ends;
mod real_shells;

use super::*;
use crate::{Piece, has_unresolved_part, mark_unresolved, without_marks, written_commands};
use proptest::{collection::vec, prelude::*, sample::select};
use rstest::rstest;

/// A machine with `YES=yes`, an unknown `U`, a volume at `/data` and the file `/conf/a`.
struct Plain;

impl Machine for Plain {
    fn variable(&self, name: &str) -> Option<String> {
        match name {
            "YES" => Some("yes".to_owned()),
            "U" => Some(mark_unresolved(name)),
            _ => None,
        }
    }

    fn directory(&self) -> String {
        "/".to_owned()
    }

    fn entry(&self, path: &str) -> Entry {
        match path {
            "/conf/a" => Entry::File(Text::new("k a\n", Location::default())),
            "/conf/crlf" => Entry::File(Text::new("#!/bin/sh\r\necho a\r\n", Location::default())),
            "/conf" | "/data" => Entry::Folder,
            _ if path.starts_with("/data/") => Entry::Leftover,
            _ if path.starts_with("/etc/") => Entry::Unknown,
            _ => Entry::Missing,
        }
    }

    fn known_files(&self) -> Vec<&str> {
        vec!["/conf/a"]
    }

    fn is_read_only(&self, path: &str) -> bool {
        path.starts_with("/conf")
    }

    fn shared_path(&self, path: &str) -> String {
        path.to_owned()
    }

    fn has_busybox_shell(&self) -> Option<bool> {
        Some(false)
    }

    fn has_stand_ins(&self) -> bool {
        false
    }

    fn starts_server(&self, words: &[Word]) -> bool {
        words[0].text == "redis-server"
    }
}

fn walk_script(script: &str) -> Walk {
    walk_words(&["sh", "-c", script])
}

fn walk_words(words: &[&str]) -> Walk {
    let words = words.iter().map(|text| Word::new(*text, &Location::default()));
    walk(&Plain, words.collect(), Files::default())
}

/// Returns the values that the last line `NAME value` of a text may have, given those before it.
/// `?` is an unresolved value, and `-` none.
fn last_values(text: &Text, name: &str, mut values: BTreeSet<String>) -> BTreeSet<String> {
    for piece in text.pieces() {
        match piece {
            Piece::Either(texts) => {
                values =
                    texts.iter().flat_map(|it| last_values(it, name, values.clone())).collect();
            }
            Piece::Lines(lines, _) => {
                for line in lines.lines() {
                    let (key, value) = line.split_once(' ').unwrap_or((line, ""));
                    if has_unresolved_part(key) || (key == name && has_unresolved_part(value)) {
                        values = BTreeSet::from(["?".to_owned()]);
                    } else if key == name {
                        values = BTreeSet::from([value.to_owned()]);
                    }
                }
            }
        }
    }
    values
}

fn possible_values(walk: &Walk, path: &str, name: &str) -> BTreeSet<String> {
    match walk.files.entry(&Plain, path) {
        Entry::File(text) | Entry::OptionalFile(text) => {
            last_values(&text, name, ["-".into()].into())
        }
        _ => BTreeSet::from(["?".to_owned()]),
    }
}

#[rstest]
#[case::a_false_test(r#"if [ "$YES" = no ]; then echo k b >> f; fi"#, "a")]
#[case::a_true_test(r#"if [ "$YES" = yes ]; then echo k b >> f; fi"#, "b")]
#[case::an_undecided_test(r#"if [ "$U" = yes ]; then echo k b >> f; fi"#, "a b")]
#[case::the_same_in_both_branches("if x; then echo k b >> f; else echo k b > f; fi", "b")]
#[case::and(r#"[ -n "$UNSET" ] && echo k b >> f"#, "a")]
#[case::case("case $YES in n*) echo k b >> f;; y*) echo k c >> f;; *) echo k d >> f; esac", "c")]
#[case::an_uncalled_function("g() { echo k b >> f; }", "a")]
#[case::an_argument("g() { echo k $1 >> f; }; g b", "b")]
#[case::a_variable_of_a_branch("V=b; if x; then V=c; fi; echo k $V >> f", "b c")]
#[case::a_failed_container("if x; then echo k b >> f; exit 1; fi", "a")]
#[case::an_early_end("if x; then exit 0; fi; echo k b >> f", "a b")]
#[case::a_missing_folder("if [ -d /more ]; then cat /more/* >> f; fi", "a")]
#[case::a_created_folder("fetch; if [ -d /more ]; then cat /more/* >> f; fi", "? a")]
#[case::a_file_of_the_image("if [ -f /etc/b ]; then cat /etc/b >> f; fi", "? a")]
#[case::a_file_of_an_earlier_start("[ -f /data/b ] || echo k b > /data/b; cat /data/b > f", "b")]
#[case::an_optional_file("x && echo k b > /data/b; echo >> /data/b; cat /data/b > f", "- b")]
#[case::a_copy_of_an_unknown_file("cp /etc/b f; echo j b >> f", "?")]
#[case::a_removed_file("rm f; echo j b >> f", "-")]
#[case::an_unknown_editor("perl -pi -e s/a/b/ f", "?")]
#[case::an_unknown_remover("touch g; find g -delete; [ -e g ] || echo k b >> f", "a b")]
#[case::an_unknown_filter("echo k $(echo B | tr A-Z a-z) >> f", "?")]
#[case::an_unfinished_line("printf 'k ' >> f; if [ $U ]; then echo b; else echo c; fi >> f", "b c")]
#[case::a_variable_that_is_not_exported("V=b; W=c sh -c 'echo k $V$W >> f'", "c")]
#[case::a_template("V=b; export W=c; echo 'k $V${W}' | envsubst >> f", "c")]
#[case::a_test_that_dash_refuses(r#"[ "$YES" == yes ] && echo k b >> f"#, "a b")]
#[case::an_unread_file(r#". /etc/b; [ "$YES" = yes ] && echo k b >> f"#, "a b")]
#[case::an_unread_override("V=b; . /data/env; echo k $V >> f", "?")]
#[case::unread_exports("export $(cat /data/env); echo k $YES >> f", "?")]
#[case::a_library_of_the_image("V=b; . /etc/lib.sh; echo k $V >> f", "b")]
#[case::a_source_that_dash_refuses("V=b; echo V=c > e; source /e; echo k $V >> f", "b c")]
#[case::an_addition_that_dash_refuses("V=b; V+=c; echo k $V >> f", "b bc")]
#[case::a_copied_folder("cp -r /conf /c; echo j b >> /c/a; cp /c/a f", "?")]
#[case::copies_from_the_image("cp /etc/* /data; echo j b >> /data/a; cp /data/a f", "?")]
#[case::a_read_only_file("render /conf/a /conf; cp /conf/a f", "a")]
#[case::an_unpacked_folder("tar xf c.tar -C /data; echo j b >> /data/a; cp /data/a f", "?")]
#[case::an_edited_folder("cp f /data; find /data -exec sed -i s/a/b/ {} +; cp /data/f f", "?")]
#[case::an_edited_pattern("cp f /data; perl -pi -e s/a/b/ /data/*; cp /data/f f", "?")]
#[case::new_owners("cp f /data; find /data -exec chown redis {} +; cp /data/f f", "a")]
#[case::a_script_that_calls_itself(
    "echo 'if x; then echo k b >> /f; exec gosu redis $0; fi; cp /f /g' > /s; echo k z > g; /s; cp g f",
    "a b z"
)]
#[case::a_later_round("V=b; while x; do echo k $V >> f; V=c; done", "? a b")]
#[case::options_of_a_loop("V=b; while x; do V=--c; done; echo k $V >> f", "--c b")]
#[case::options_that_grow("V=b; while x; do V=$V--c; done; echo k $V >> f", "?")]
#[case::a_file_in_a_substitution(r#"echo j b > f; echo "$(< /conf/a)" >> f"#, "a")]
#[case::a_loop_that_waits("while true; do [ -f /b ] && break; done; echo k b >> f", "b")]
fn a_setting_has_the_values_of_all_paths(#[case] script: &str, #[case] expected: &str) {
    let walk = walk_script(&format!("cp /conf/a f; {script}"));
    assert_eq!(Vec::from_iter(possible_values(&walk, "/f", "k")).join(" "), expected);
}

#[test]
fn each_command_runs_always_never_or_maybe() {
    let script = "f() { a; }; g() { b $1 && return; c; }; g 1; false && d; e || exit 0; h";
    let commands = walk_script(script).commands;
    let shown =
        commands.iter().map(|it| format!("{} {:?}", without_marks(&it.words[0].text), it.runs));
    assert_eq!(
        shown.collect::<Vec<_>>().join(", "),
        "sh Always, g Always, b Always, return Maybe, c Maybe, false Always, d Never, e Always, \
         exit Maybe, h Maybe, a Never"
    );
}

#[test]
fn any_text_is_read_to_its_end() {
    const PIECES: &[&str] = &[
        "'",
        "\"",
        "$(",
        "${",
        "$((",
        "`",
        ")",
        "}",
        "{",
        "(",
        "\\",
        "$",
        "<<E\n",
        "E\n",
        "<<-",
        "<<<",
        "<",
        ">",
        ">>",
        "&>",
        "2>&1",
        "|",
        "||",
        "&",
        "&&",
        ";;",
        "\n",
        " ",
        "\t",
        "#",
        "é",
        "=",
        "A=",
        "$A",
        "$A$A",
        "A=(",
        "${A[@]}",
        "${A:-",
        "$@",
        "$1",
        "exec ",
        "set -- ",
        "shift",
        "cd",
        ". /env",
        "; then ",
        "; do ",
        "; done",
        "; fi",
        "while ",
        "for i in ",
        "break",
        "return",
        "exit",
        "[[ ",
        "[ ",
        " ]",
        "f",
        "trap ",
        "\u{1}",
        "sh -c ",
        "eval",
        "echo ",
        "printf ",
        "%s",
        "cat /redis.conf ",
        "sed s/a/",
        "tee ",
        "cp ",
        "redis-server ",
        "if ",
        "case x in ",
        "f() ",
        "/run.sh ",
        "$U",
    ];
    let config = redis_conformance_testing::seeded(5000);
    proptest!(config, |(pieces in vec(select(PIECES), 0..40))| {
        walk_script(&pieces.concat());
        written_commands(&pieces.concat());
    });
}

#[rstest]
#[case::an_open_here_document("<<E$[\t\t".to_owned(), None)]
#[case::a_huge_descriptor("echo 99999999999> x".to_owned(), None)]
#[case::many_variables("${A}".repeat(300_000), None)]
#[case::many_here_documents("cat <<E\n".repeat(3000), None)]
#[case::recursion("f() { f; sh -c \"$0\"; }; f; ".repeat(50), None)]
#[case::nested_branches("if x; then ".repeat(1600), Some(Limit::Depth))]
#[case::nested_subshells("( ".repeat(3000), Some(Limit::Depth))]
#[case::nested_patterns("case x in a) ".repeat(3000), Some(Limit::Depth))]
#[case::nested_substitutions("$(echo ".repeat(3000), Some(Limit::Depth))]
#[case::nested_defaults("${A:-".repeat(100_000), Some(Limit::Depth))]
#[case::nested_calls((0..99).map(|n| format!("f{n}() {{ a=$(f{}); }}; ", n + 1)).collect::<String>() + "f0", Some(Limit::Depth))]
#[case::doubled_calls((0..25).map(|n| format!("f{n}() {{ f{0}; f{0}; }}; ", n + 1)).collect::<String>() + "f0", Some(Limit::Size))]
#[case::a_doubled_variable("A=x$A$A\n".repeat(100), Some(Limit::Size))]
#[case::a_doubled_file("echo a >> c; cat c c > d; cat d d > c\n".repeat(100), Some(Limit::Size))]
#[case::doubled_arguments("set -- a \"$@\" \"$@\"\n".repeat(100), Some(Limit::Size))]
#[case::a_doubled_array("A=(a \"${A[@]}\" \"${A[@]}\")\n".repeat(100), Some(Limit::Size))]
#[case::doubled_alternatives("echo a > f; x && sed -i s/a/ab/ f; printf b >> f; ".repeat(100), None)]
#[case::nested_loops("for i in 1 2 3 4 5 6 7 8; do ".repeat(12) + "x", Some(Limit::Size))]
fn no_script_grows_without_limit(#[case] script: String, #[case] expected: Option<Limit>) {
    assert_eq!(walk_script(&script).exceeded, expected);
}
