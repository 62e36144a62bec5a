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
If several apply, the exit code is the first of 70, 130, 1, 3 and 4. To let a CI job pass although \
         something was not tested, write `redis-conformance verify || [ $? -eq 4 ]`.

## By command

* `verify`: if a guarantee or an event is not tested because of the target, such as too few nodes, \
         the exit code stays 0. It is 4 with `--strict`, if nothing was tested, if a stand-in \
         cannot start, or if pods need a uid range that you lack. An event of `--require` that \
         was not tested always gives 4. `--dry-run` exits with 2 if a feature has a mistake.
* `check`: 1 for an error, and with `--strict` for a warning. 4 if there is no Redis, or one that \
         cannot be checked.
* `fix`: the code of `verify` on the fixed manifests.
* `gate`: 1 if something got worse, and 4 if it [cannot \
         tell](../changes/gate.md#if-the-gate-is-red). 2 if `verify` could not start after the \
         change, and 3 if the changed files cannot be read or the base does not exist.
* `mutate`: the code of `verify` if the unchanged manifests do not pass. Otherwise 5 if it finds a \
         [gap in your guarantees](../guarantees/mutate.md), and 4 if no mistake changes what a \
         guarantee checks.
* `doctor`: 3 if `verify` cannot run on this machine.
",
    );
    assert_current("exit-codes", "crates/verdicts/src/exit.rs", &page);
}
