//! An edit that is not committed is not tested, so the gate passes only if it needs no test.

use super::{CLAIM, forgetful, gate, git, history};
use rstest::rstest;
use std::fs;

const UNTESTED: &str = "--staged";
const NOTHING: &str = "nothing that Redis needs has changed";

#[rstest]
#[case::of_redis("a/r.yaml", forgetful(), 4, UNTESTED)]
#[case::that_breaks_its_file("a/r.yaml", "redis: [\n".to_owned(), 4, UNTESTED)]
#[case::in_a_new_file("a/s.yaml", CLAIM.replace("jobs", "mail"), 4, UNTESTED)]
#[case::in_a_new_folder("deploy/mail/r.yaml", CLAIM.replace("jobs", "mail"), 4, UNTESTED)]
#[case::at_the_top("mail.yaml", CLAIM.replace("jobs", "mail"), 4, UNTESTED)]
#[case::in_a_new_folder_at_the_top("mail/r.yaml", CLAIM.replace("jobs", "mail"), 4, UNTESTED)]
#[case::in_a_new_project("b/c/compose.yaml", "services:\n  redis: {image: redis}\n".to_owned(), 4, UNTESTED)]
#[case::of_a_comment("a/r.yaml", format!("# note\n{CLAIM}"), 0, NOTHING)]
#[case::of_another_file("notes.txt", "more\n".to_owned(), 0, NOTHING)]
#[case::in_a_new_folder_without_redis("b/settings.yaml", "color: red\n".to_owned(), 0, NOTHING)]
#[case::in_the_folder_of_a_tool(".cache/r.yaml", CLAIM.to_owned(), 0, NOTHING)]
#[case::rendered_by_helm("a/all.yaml", format!("---\n# Source: jobs/r.yaml\n{CLAIM}"), 0, NOTHING)]
fn an_edit(#[case] file: &str, #[case] text: String, #[case] exit: i32, #[case] words: &str) {
    let shop = history(&[("a/r.yaml", CLAIM), ("notes.txt", "some\n")], &[]);
    let path = shop.path().join(file);
    fs::create_dir_all(path.with_file_name("")).expect("made");
    fs::write(path, text).expect("written");
    let status = git(shop.path(), &["status", "--porcelain", "--", file]);

    gate(shop.path(), &["--base", "main"]).on_one_line().is(exit, &[words]);
    assert_eq!(git(shop.path(), &["status", "--porcelain", "--", file]), status);
}

#[test]
fn a_deleted_redis_is_named_unless_only_the_staged_files_are_meant() {
    let shop = history(&[("a/r.yaml", CLAIM)], &[]);
    fs::remove_file(shop.path().join("a/r.yaml")).expect("removed");

    gate(shop.path(), &["--base", "main"]).is(4, &["a/r.yaml"]);
    gate(shop.path(), &["--base", "main", "--staged"]).passes();
}

#[test]
fn junit_has_it_as_an_error() {
    let shop = history(&[("a/r.yaml", CLAIM)], &[]);
    fs::write(shop.path().join("a/r.yaml"), forgetful()).expect("written");

    gate(shop.path(), &["--base", "main", "--format", "junit"])
        .is(4, &["<error ", "are not committed (a/r.yaml)"]);
}
