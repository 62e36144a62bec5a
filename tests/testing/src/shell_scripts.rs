//! Generates shell scripts with branches, functions and loops that write settings of Redis into the
//! file `f`. They expect `YES=yes`, and any value in `U`.

use proptest::{collection::vec, prelude::*, sample::select};

/// The settings that the scripts write. Each value is `yes` or `no`.
pub const SETTINGS: [&str; 3] = ["appendonly", "rdbcompression", "activerehashing"];

const VALUES: &[&str] =
    &["yes", "no", "$A", "\"$B\"", "${UNSET:-no}", "${YES}", "$(echo $A)", "${1:-yes}", "${U:-no}"];
const TESTS: &[&str] = &[
    "true",
    "false",
    r#"[ "$YES" = yes ]"#,
    r#"[ "$A" != no ]"#,
    r#"test "$A" = "$B""#,
    r#"[ -n "$U" ]"#,
    r#"[ "$U" = yes -o "$B" = yes ]"#,
    r#"[ ! -z "$UNSET" ]"#,
    "[ $# -gt 0 ]",
    "[ -f g ]",
    "! [ -d folder ]",
    "grep -q yes f",
];

/// Returns a whole script. Each `echo messageN >&2` in it has a number of its own.
pub fn script() -> impl Strategy<Value = String> {
    let function = commands(&["return", "return 1", "shift 0"]);
    let main = commands(&["write", "write no", "write $B || A=no", "exit 0", "set -- no"]);
    (function, main).prop_map(|(function, main)| {
        let script = format!("A=yes; B=no; : > f\nwrite() {{\n{function}\n}}\n{main}\n");
        let mut numbered = String::new();
        for (piece, number) in script.split_inclusive("echo message").zip(1..) {
            numbered.push_str(piece);
            if piece.ends_with("echo message") {
                numbered.push_str(&number.to_string());
            }
        }
        numbered
    })
}

fn simple_command(others: &'static [&'static str]) -> impl Strategy<Value = String> {
    let line = || (select(&SETTINGS[..]), select(VALUES));
    prop_oneof![
        4 => line().prop_map(|(name, value)| format!("echo {name} {value} >> f")),
        1 => line().prop_map(|(name, value)| format!("printf '%s %s\\n' {name} {value} > g")),
        1 => line().prop_map(|(name, value)| format!("echo {name} {value} | tee f > /dev/null")),
        1 => select(&SETTINGS[..]).prop_map(|name| format!("{{ cat <<END >> f\n{name} $B\nEND\n}}")),
        3 => (select(&["A", "B"][..]), select(VALUES)).prop_map(|(name, value)| format!("{name}={value}")),
        2 => Just("echo message >&2".to_owned()),
        2 => select(&["{ [ ! -f g ] || cat g >> f; }", "rm -f g", "sed -i s/yes/no/ f", "mkdir -p folder"][..])
            .prop_map(str::to_owned),
        3 => select(others).prop_map(str::to_owned),
    ]
}

fn commands(others: &'static [&'static str]) -> impl Strategy<Value = String> {
    let command = simple_command(others).prop_recursive(3, 16, 3, |command| {
        let list = || vec(command.clone(), 1..3).prop_map(|commands| commands.join("; "));
        let test = || select(TESTS);
        let jump = || select(&["break", "continue", ":"][..]);
        prop_oneof![
            (test(), list()).prop_map(|(test, a)| format!("if {test}; then {a}; fi")),
            (test(), list(), test(), list(), list()).prop_map(|(test, a, next, b, c)| {
                format!("if {test}; then {a}; elif {next}; then {b}; else {c}; fi")
            }),
            (test(), list(), list())
                .prop_map(|(test, a, b)| format!("{test} && {{ {a}; }} || {{ {b}; }}")),
            (select(VALUES), list(), list())
                .prop_map(|(value, a, b)| format!("case {value} in y*|x) {a};; *) {b};; esac")),
            (select(&["yes no", "$U yes", "$(seq 2 | sed s/./no/)"][..]), test(), jump(), list())
                .prop_map(|(items, test, jump, a)| format!(
                    "for A in {items}; do {test} && {jump}; {a}; done"
                )),
            (list(), test(), jump()).prop_map(|(a, test, jump)| {
                format!("seq 2 | while read -r line; do {a}; {test} || {jump}; done")
            }),
            list().prop_map(|a| format!("( {a} )")),
        ]
    });
    vec(command, 1..6).prop_map(|commands| commands.join("\n"))
}
