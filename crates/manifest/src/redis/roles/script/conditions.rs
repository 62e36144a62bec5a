//! Finds the `if` branches that never run, such as that of `if [ -n "$RESET" ]` when the manifests
//! do not set `RESET`.
//!
//! The reader applies the assignments of all branches, so a variable's value is certain only if the
//! script leaves it alone. In any doubt, the branch counts as one that may run.

use super::ScriptCommand;
use std::{collections::BTreeSet, ops::Range};

/// Variables that the kubelet, the shell or the image sets.
pub(crate) const PREDEFINED_VARIABLES: &[&str] = &[
    "BASH_VERSION",
    "EUID",
    "HOME",
    "HOSTNAME",
    "IFS",
    "LANG",
    "LINENO",
    "LOGNAME",
    "OLDPWD",
    "OPTARG",
    "OPTIND",
    "PATH",
    "PPID",
    "PWD",
    "RANDOM",
    "SECONDS",
    "SHELL",
    "TERM",
    "TMPDIR",
    "UID",
    "USER",
];

/// Marks the commands of each branch whose condition is certainly false. The condition of a branch
/// is the one command before it.
pub(super) fn mark_unreachable(
    commands: &mut [ScriptCommand],
    branches: &[Range<usize>],
    changed_variables: &BTreeSet<String>,
) {
    if commands.iter().any(may_set_any_variable) {
        return;
    }

    let may_differ = |name: &String| {
        changed_variables.contains(name) || PREDEFINED_VARIABLES.contains(&name.as_str())
    };
    for branch in branches {
        let condition = &commands[branch.start - 1];
        let is_certain =
            !condition.has_estimated_words && !condition.variables.iter().any(may_differ);
        if is_certain && is_failing_test(condition) {
            for command in &mut commands[branch.clone()] {
                command.is_unreachable = true;
            }
        }
    }
}

/// Whether a command may change variables that it does not name.
fn may_set_any_variable(command: &ScriptCommand) -> bool {
    match command.program() {
        "." | "source" | "eval" => true,
        "export" => command.arguments().iter().any(|word| word.starts_with('$')),
        _ => false,
    }
}

/// Returns the variables that a command may change, other than by giving them a default.
pub(super) fn changed_variables(commands: &[ScriptCommand]) -> BTreeSet<String> {
    let mut changed = BTreeSet::new();
    let mut read_before: BTreeSet<&String> = BTreeSet::new();
    // `export NAME=value` is recorded twice, as a command and as an assignment.
    let mut defaults: BTreeSet<&String> = BTreeSet::new();

    for command in commands {
        // Any argument counts, which covers `NAME=1`, `read NAME` and `unset NAME`.
        let arguments = if command.program() == "echo" { &[] } else { command.arguments() };
        for argument in arguments {
            let name = argument.split(['=', '+']).next().unwrap_or_default().to_owned();
            if !read_before.contains(&name) && assigns_default(command, &name) {
                defaults.insert(argument);
            } else if !defaults.contains(argument) {
                changed.insert(name);
            }
        }
        read_before.extend(&command.variables);
    }
    changed
}

/// Whether the command is like `NAME=${NAME:-default}`, outside any branch.
fn assigns_default(command: &ScriptCommand, name: &str) -> bool {
    let reads_only_itself = command.variables == [name] && !command.has_estimated_words;
    command.program() == "export" && reads_only_itself && command.branch.is_none()
}

/// Whether the command is a test of known strings that fails.
fn is_failing_test(command: &ScriptCommand) -> bool {
    let words: Vec<&str> = command.words.iter().map(String::as_str).collect();
    let (["[", operands @ .., "]"] | ["[[", operands @ .., "]]"] | ["test", operands @ ..]) =
        words.as_slice()
    else {
        return false;
    };

    // `$` begins an unknown value. `*`, `?`, `[` and `(` begin a pattern.
    if operands.iter().any(|word| word.contains(['$', '*', '?', '[', '('])) {
        return false;
    }

    match operands {
        [value] | ["-n", value] | ["!", "-z", value] => value.is_empty(),
        ["-z", value] => !value.is_empty(),
        [left, "=" | "==", right] => left != right,
        [left, "!=", right] => left == right,
        _ => false,
    }
}
