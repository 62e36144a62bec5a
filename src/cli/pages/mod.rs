//! Tests that generate pages of `docs/reference/` from the program's own definitions, and keep them
//! current.

mod commands;
mod steps;

use redis_conformance_verdicts::Exit;
use std::fmt::Write as _;

/// Asserts that `docs/reference/{name}.md` holds `page`. `source` tells readers of that file what
/// it is generated from.
fn assert_current(name: &str, source: &str, page: &str) {
    let origin = format!(
        "<!-- Generated from {source}; run UPDATE=1 cargo test --lib cli::pages to update it. -->"
    );
    redis_conformance_testing::same_as_file(
        &format!("docs/reference/{name}.md"),
        &format!("{origin}\n{page}"),
    );
}

#[test]
fn the_page_of_exit_codes_is_current() {
    let mut page = String::from("# Exit codes\n\n| code | in JSON | meaning |\n|---:|---|---|\n");
    for exit in Exit::ALL {
        let _ = writeln!(page, "| {} | `{exit}` | {} |", exit.code(), exit.meaning());
    }
    page.push_str(
        "
If several apply, the exit code is the first of 70, 130, 1, 3 and 4.

## What exit code 0 needs

The same rule decides in `verify` and `gate`, in JUnit and in `cargo test`.

| you have | exit code 0 needs | otherwise |
|---|---|---|
| a guarantee that is selected and not exempt | all its scenarios ran, checked all that they \
         cover, and hold | 1 if one fails, else 4 |
| `limits` or `uses` in the config file | they are met, and each name fits something | 1, or 4 if \
         not measured; 2 for a name |
| a file that may hold or change a Redis | it was read | 1 if its own tool refuses it, else 4 |
| an application with an address of that Redis | the connection was tried | 4 |
| a change | each edit is tested, without effect or accepted | 4 |

With exit code 4, the report says what to supply, such as an image, a tool or a Secret. For a \
         guarantee, it also prints the lines that [exempt](configuration.md#exempt-a-guarantee) \
         it. A guarantee about something that your manifests do not contain needs an exemption \
         too.

A target may have a real limit, as kind cannot cut the power. A scenario that needs more is named \
         and left out, if another scenario of its guarantee holds and [tests as \
         much](../guarantees/features.md#side-checks). An event that the target cannot make, or \
         that fits no Redis, gives 4 only if you ask for it by name, or if no event ran. `verify \
         --strict` leaves nothing out, and gives 4 instead.

## By command

* `verify`: as above. A system [tries the connections](../manifests/applications.md#connections) \
         by itself. `--dry-run` tests nothing, and exits with 2 if a feature has a mistake.
* `check`: 1 for an error, and with `--strict` for a warning. 4 if there is no Redis, or one that \
         cannot be checked.
* `fix`: the code of `verify` on the fixed manifests.
* `gate`: as above, for all that the change can affect. 1 if something got worse, and 4 if it \
         [cannot tell](../changes/gate.md#if-the-gate-is-red). 2 if `verify` could not start after \
         the change, and 3 if the changed files cannot be read or the base does not exist.
* `mutate`: the code of `verify` if the unchanged manifests do not pass. Otherwise 5 if it finds a \
         [gap in your guarantees](../guarantees/mutate.md), and 4 if no mistake changes what a \
         guarantee checks.
* `doctor`: 3 if `verify` cannot run on this machine.
",
    );
    assert_current("exit-codes", "crates/verdicts/src/exit.rs", &page);
}
