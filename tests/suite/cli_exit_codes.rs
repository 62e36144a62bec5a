//! The page of exit codes is made from the type itself.

use crate::support;
use redis_conformance::verdict::Exit;

#[test]
fn the_page_of_exit_codes_is_current() {
    let mut page = String::from(
        "<!-- Made from src/verdict/exit.rs; run UPDATE=1 cargo test --test suite cli_exit_codes to update it. -->\n\
         # Exit codes\n\n\
         | code | name | meaning |\n\
         |---:|---|---|\n",
    );
    for exit in Exit::ALL {
        page.push_str(&format!("| {} | {exit} | {} |\n", exit.code(), exit.meaning()));
    }
    page.push_str(
        "\nIf several apply, the exit code is the first of 70, 130, 1, 3 and 4.\n\n\
         A guarantee is *not proven* when the target cannot run its scenarios, for example because it has too few nodes. The exit code\n\
         stays 0 unless `--strict` is given or nothing at all could be proven.\n\n\
         `mutate` first runs the scenarios on the unchanged manifests. If they do not pass, it ends with their exit code.\n",
    );
    support::same_as_file("docs/exit-codes.md", &page);
}
