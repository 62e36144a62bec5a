//! The event `upgrade` alone reports a password that the change turns off.

use super::Repository;
use rstest::rstest;

const OPEN: &str = "--user default on nopass allkeys +@all";

fn compose(options: &str) -> String {
    let command =
        format!("--appendonly yes --protected-mode no --requirepass made-up-71 {options}");
    format!(
        "volumes: {{data: {{}}}}\nservices:\n  redis: {{image: 'redis:7.0', restart: always, volumes: ['data:/data'], command: {command}}}\n"
    )
}

#[rstest]
#[case::by_the_change("", 1)]
#[case::before_it(OPEN, 0)]
fn the_gate_blocks_only_the_upgrade_that_opens_redis(#[case] before: &str, #[case] exit: i32) {
    let repository = Repository::of(&[("compose.yaml", &compose(before))]);
    repository.commit();
    repository.write(&[("compose.yaml", &compose(&format!("{OPEN} --hz 20")))]);
    repository.commit();

    let answer = repository.run("gate --base HEAD~1 --event upgrade");
    answer.is(exit, &[]);
    assert_eq!(answer.output.contains("password-not-required"), exit == 1, "{}", answer.output);
}

#[test]
fn an_open_user_of_the_base_hides_no_new_one() {
    let old = "--user a on nopass allkeys +@all";
    let repository = Repository::of(&[("old/shop/compose.yaml", &compose(old))]);
    repository.write(&[(
        "new/shop/compose.yaml",
        &compose(&format!("{old} --user b on nopass allkeys +@all")),
    )]);
    repository
        .run("verify new/shop --from old/shop --event upgrade")
        .is(0, &["ACL user b with any password"]);
}
