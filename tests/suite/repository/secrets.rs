//! No repair changes a Secret, no name holds a password, and no name is redacted or obeyed.

use super::{Repository, definitions::shop};
use rstest::rstest;

const CHECK: &str = "Given the manifests\nThen the pod is called redis";

#[rstest]
#[case::another_value("literals: [word=changeme]", false)]
#[case::another_key("literals: [other=planted]", false)]
#[case::another_value_in_a_file("files: [word=login.env]", false)]
#[case::the_same_value("envs: [login.env]", true)]
fn a_generator_replaces_only_a_secret_whose_values_it_has(
    #[case] values: &str,
    #[case] may_replace: bool,
) {
    let repository = shop(CHECK);
    repository.write(&[
        ("k8s/kustomization.yaml", &format!("resources: [redis.yaml, login.yaml]\nsecretGenerator:\n- name: login\n  {values}\n")),
        ("k8s/login.yaml", "{apiVersion: v1, kind: Secret, metadata: {name: login}, stringData: {word: planted}}\n"),
        ("k8s/login.env", "# The login\nword=planted\n"),
    ]);
    repository.commit();
    let advice =
        repository.run("check k8s --format json").json()["findings"][0]["fix"]["text"].to_string();
    assert_eq!(advice.contains("behavior: replace"), may_replace, "{advice}");
    if !may_replace {
        repository
            .run("fix k8s --event container-killed --write --unsafe")
            .is(1, &["keep the one that is deployed", "No file was changed"]);
        repository.shell("git diff --exit-code").passes();
    }
}

#[test]
fn a_placeholder_never_replaces_its_twin_and_the_remedy_is_given_once() {
    let repository = shop(CHECK);
    repository.write(&[
        ("k8s/kustomization.yaml", "resources: [redis.yaml, login.yaml]\nsecretGenerator:\n- {name: login, literals: [word=changeme]}\n"),
        ("k8s/login.yaml", "{apiVersion: v1, kind: Secret, metadata: {name: login}, stringData: {word: changeme}}\n"),
    ]);
    let answer = repository.run("check k8s");
    answer.is(1, &["Define the Secret only once."]);
    assert!(
        !answer.output.contains("behavior: replace")
            && !answer.output.contains("remove one of them"),
        "{}",
        answer.output
    );
}

fn with_outline(steps: &str) -> Repository {
    shop(&format!(
        "{CHECK}\nScenario Outline: <old> is refused\nGiven Redis runs\n{steps}\nExamples:\n|old|\n|planted|\n|Planted4x|"
    ))
}

#[rstest]
#[case::a_login("\"PING\" is sent to Redis with the password \"<old>\"")]
#[case::a_command("\"ACL SETUSER old on ><old>\" is sent to Redis")]
fn no_scenario_or_folder_is_named_after_a_password(#[case] step: &str) {
    let repository = with_outline(&format!("When {step}\nThen the answer is \"other\""));
    let answer =
        repository.run("verify --report html=page --report messages=messages --format json");
    assert!(
        answer.output.contains("[redacted] is refused (3)") && !answer.output.contains("lanted"),
        "{}",
        answer.output
    );
    assert_eq!(
        repository
            .shell("grep -ril planted .redis-conformance page messages; find . -iname '*planted*'")
            .output,
        ""
    );
}

#[rstest]
#[case::a_misspelt_step(
    "When \"PING\" is send to Redis with the pasword \"<old>\"\nThen the answer is a success"
)]
#[case::no_check("When \"AUTH <old>\" is sent to Redis")]
fn a_dry_run_shows_no_password(#[case] steps: &str) {
    let answer = with_outline(steps).run("verify --dry-run");
    answer.is(2, &["[redacted]"]);
    assert!(!answer.output.contains("lanted"), "{}", answer.output);
}

#[rstest]
#[case::equal("bookshop", "bookshop", "app")]
#[case::with_an_underscore("book_shop", "book_shop", "app")]
#[case::a_part("bookshop", "bookshop-web", "app")]
#[case::a_folder("bookshop", "web", "bookshop")]
fn a_name_that_is_also_a_password_stays(
    #[case] password: &str,
    #[case] service: &str,
    #[case] folder: &str,
) {
    let compose = format!(
        "services:\n  redis:\n    image: redis:7\n    command: redis-server --requirepass {password}\n  {service}:\n    image: example.org/a\n    \
         environment:\n      REDIS_URL: redis://redis\n      DB_PASSWORD: {password}\n"
    );
    let repository = Repository::of(&[(&format!("{folder}/compose.yaml"), &compose)]);
    for command in ["check . -v", "verify . -v --event container-killed"] {
        let output = repository.run(command).output;
        assert!(
            output.contains(service) && !output.contains(&format!("requirepass {password}")),
            "{output}"
        );
        assert!(
            output.lines().all(|line| line.contains(" | ") || !line.contains("[redacted]")),
            "{output}"
        );
    }
}

#[test]
fn verify_defuses_workflow_commands() {
    let script = "printf 'a\\n::error::b\\n##[error]c' >&2; false";
    let steps = format!(
        "{CHECK}\nScenario: ##[group]d\nGiven Redis runs\nWhen the document's commands are run\n\"\"\"\n{script}\n\"\"\"\n{CHECK}"
    );
    let answer = shop(&steps).run("verify -v");
    answer.is(1, &["\u{2060}"]);
    assert!(
        !answer.output.contains("##[")
            && !answer.output.lines().any(|line| line.trim_start().starts_with("::")),
        "{}",
        answer.output
    );
}
