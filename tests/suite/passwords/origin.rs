//! Values from the environment and from files that git ignores reach no output, whatever their name
//! or length. Each has `planted` in it, or is the PIN.

use super::{assert_finds_nothing, shell};
use redis_conformance_report::{CHANGE_FORMATS, FORMATS, Format, PREDICTED_FORMATS};
use redis_conformance_testing::Finished;
use rstest::rstest;
use std::fs;
use tempfile::TempDir;

const PIN: &str = "58213";
const COMMIT: &str =
    "git add .; git -c user.name=Shop -c user.email=shop@example.com commit -qm Change";
const VERIFY: &str = "verify . --event container-killed";
const REDIS: &str = "services:\n  redis:\n    image: redis:7-alpine\n    restart: always\n";
const DEPLOYMENT: &str = "apiVersion: apps/v1
kind: Deployment
metadata: {name: redis}
spec:
  replicas: 1
  selector: {matchLabels: {app: redis}}
  template:
    metadata: {labels: {app: redis}}
    spec:
      containers:
      - name: redis
        image: redis:7-alpine
";

/// A repository that ignores each file with `local` in its name, and `.env`.
struct Shop(TempDir);

impl Shop {
    fn of(files: &[(&str, &str)]) -> Self {
        let shop = Self(TempDir::new().expect("a folder"));
        for (name, text) in [(".gitignore", "*local*\n.env\n")].iter().chain(files) {
            let path = shop.0.path().join("in").join(name);
            fs::create_dir_all(path.parent().expect("a folder")).expect("made");
            fs::write(path, text.replace("<PIN>", PIN)).expect("written");
        }
        shop.passes(&format!("mkdir ../out; git init -q; {COMMIT}"));
        shop
    }

    fn shell(&self, script: &str) -> Finished {
        let variables = format!(
            "XDG_CACHE_HOME=\"$PWD/cache\" REDIS_CONFORMANCE_WITHOUT_REGISTRY=1 \
             SHELL_WORD=planted-in-the-shell SHELL_PIN={PIN} SHELL_ONE=1 SHELL_TRUE=true"
        );
        shell(self.0.path(), &format!("export {variables}; cd in; {script}"))
    }

    #[track_caller]
    fn passes(&self, script: &str) -> String {
        let Finished { code, output, .. } = self.shell(script);
        assert_eq!(code, Some(0), "{output}");
        output
    }

    /// Runs the program, searches all that it wrote, and returns what it printed.
    #[track_caller]
    fn run_without_leaks(&self, command: &str, exit: i32) -> String {
        let code =
            self.shell(&format!(r#""$PROGRAM" {command} >../out/printed 2>../out/log"#)).code;
        let printed = self.passes("cat ../out/printed; tail -n 5 ../out/log");
        assert_eq!(code, Some(exit), "{printed}");

        // A measured number may happen to have the digits of the PIN, but follows no quote or name.
        let search = format!(
            r#"grep -rEoi --exclude-dir=sources '.{{0,60}}(planted|(pin|code|hz|["=])\W*\b{PIN}"|(pin|code|hz)\W+{PIN}\b).{{0,20}}' ../out $(find . -name .redis-conformance)"#
        );
        assert_finds_nothing(&self.shell(&search));
        printed
    }

    /// Returns the manifests in the evidence as one line without quotes.
    fn manifests(&self) -> String {
        let text = self.passes("cat .redis-conformance/evidence/latest/*/manifests.yaml");
        text.replace(['"', '\''], "").split_whitespace().collect::<Vec<_>>().join(" ")
    }
}

fn with_reports<T>(command: &str, formats: &[Format<T>]) -> String {
    let reports = formats.iter().map(|format| format!(" --report {0}=../out/{0}", format.name));
    reports.fold(command.to_owned(), |command, report| command + &report)
}

#[track_caller]
fn assert_has(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "no {part}: {text}");
    }
}

#[test]
fn compose_values_are_hidden_where_they_are_used_and_nowhere_else() {
    let compose = format!(
        "{REDIS}    command: redis-server --hz ${{SHELL_ONE}} --databases 1 $FLAGS
    env_file: [local.env, public.env]
    environment:
      - OWNER=$SHELL_WORD
      - SHELL_PIN
      - CODE=${{ADMIN_PIN}}
      - DEBUG=${{SHELL_ONE}}
      - BETA=${{SHELL_TRUE}}
      - PATH_OF_SHOP=shops/${{SHELL_ONE}}
      - WORKERS=1
      - CACHING=true
    configs: [from-variable, inline]
    volumes: ['./local.json:/etc/account.json']
configs:
  from-variable: {{environment: SHELL_PIN}}
  inline: {{content: 'pin $SHELL_PIN'}}
"
    );
    let shop = Shop::of(&[
        ("compose.yaml", &compose),
        ("compose.override.yaml", "services: {redis: {environment: {MINE: planted-override}}}"),
        (".env", "ADMIN_PIN=<PIN>\nFLAGS=--dbfilename planted.rdb --maxclients 77\n"),
        ("local.env", "SHORT=zq\nGREETING=planted\n"),
        ("public.env", "COLOUR=magenta\nRELAYED=$SHELL_PIN\n"),
        ("local.json", "{\n  \"account\": \"planted\",\n  \"pin\": <PIN>\n}\n"),
    ]);
    shop.passes("git rm -q --cached compose.override.yaml; echo '*.override.*' >.git/info/exclude");

    shop.run_without_leaks(&with_reports(VERIFY, FORMATS), 0);
    let manifests = shop.manifests();
    for name in ["OWNER", "SHELL_PIN", "CODE", "DEBUG", "BETA", "SHORT", "RELAYED", "MINE"] {
        assert_has(&manifests, &[&format!("name: {name} value: [redacted]")]);
    }
    assert_has(
        &manifests,
        &[
            "--hz - [redacted] - --databases - 1",
            "--maxclients - [redacted]",
            "shops/[redacted]",
            "from-variable: [redacted]",
            "name: WORKERS value: 1",
            "name: CACHING value: true",
            "name: COLOUR value: magenta",
            "replicas: 1",
        ],
    );
}

#[test]
fn kustomize_values_are_hidden_also_where_they_are_copied() {
    let kustomization = "resources: [redis.yaml]
patches: [{path: local-patch.yaml}]
configMapGenerator:
- {name: settings, envs: [.env], files: [local.conf], literals: [COLOUR=magenta]}
replacements:
- source: {kind: ConfigMap, name: settings, fieldPath: data.ADMIN_PIN}
  targets: [{select: {kind: Deployment}, fieldPaths: ['spec.template.spec.containers.0.env.[name=CODE].value']}]
";
    let redis = format!(
        "{DEPLOYMENT}        envFrom: [{{configMapRef: {{name: settings}}}}]
        env: [{{name: CODE, value: unset}}, {{name: WORKERS, value: '1'}}]"
    );
    let patch = format!("{DEPLOYMENT}        env: [{{name: MINE, value: planted-patch}}]");
    let shop = Shop::of(&[
        ("kustomization.yaml", kustomization),
        ("redis.yaml", &redis),
        ("local-patch.yaml", &patch),
        (".env", "ADMIN_PIN=<PIN>\nDEBUG=1\n"),
        ("local.conf", "# planted\npin <PIN>\n"),
    ]);
    shop.run_without_leaks(&with_reports(VERIFY, FORMATS), 0);
    assert_has(
        &shop.manifests(),
        &["DEBUG: [redacted]", "CODE value: [redacted]", "WORKERS value: 1", "COLOUR: magenta"],
    );
}

#[rstest]
#[case::values("verify chart --values local.yaml --event container-killed")]
#[case::helmfile("verify helmfile.yaml --event container-killed")]
fn helm_values_are_hidden_where_the_templates_put_them(#[case] command: &str) {
    let template = format!(
        "{DEPLOYMENT}        env:
        - {{name: CODE, value: {{{{ quote .Values.pin }}}} }}
        - {{name: TENANT, value: shop-{{{{ .Values.pin }}}} }}
        - {{name: OWNER, value: {{{{ .Values.account }}}} }}
        - {{name: LICENCE, value: {{{{ .Files.Get \"local.txt\" | quote }}}} }}
        - {{name: APP_DEBUG, value: {{{{ quote .Values.debug }}}} }}
        - {{name: CACHING, value: 'true'}}"
    );
    let shop = Shop::of(&[
        ("chart/Chart.yaml", "{apiVersion: v2, name: shop, version: 1.0.0}"),
        ("chart/templates/redis.yaml", &template),
        ("chart/local.txt", "planted-licence"),
        ("local.yaml", "pin: <PIN>\naccount: planted\ndebug: true\nname: redis\n"),
        ("helmfile.yaml", "releases: [{name: shop, chart: ./chart, values: [local.yaml]}]"),
    ]);
    shop.run_without_leaks(&with_reports(command, FORMATS), 0);
    assert_has(
        &shop.manifests(),
        &[
            "CODE value: [redacted]",
            "TENANT value: shop-[redacted]",
            "DEBUG value: [redacted]",
            "CACHING value: true",
            "name: redis",
        ],
    );
}

#[test]
fn the_values_of_a_supplied_file_in_an_ignored_folder_are_hidden() {
    let redis = format!("{DEPLOYMENT}        envFrom: [{{configMapRef: {{name: settings}}}}]");
    let settings = "{apiVersion: v1, kind: ConfigMap, metadata: {name: settings},
        data: {ADMIN_PIN: '<PIN>', OWNER: planted}}";
    let shop = Shop::of(&[("k8s/redis.yaml", &redis), ("local/settings.yaml", settings)]);
    shop.run_without_leaks("verify k8s --with local/settings.yaml --event container-killed", 0);
    assert_has(&shop.manifests(), &["ADMIN_PIN: [redacted]", "image: redis:7-alpine"]);
}

#[test]
fn a_project_in_an_ignored_folder_keeps_its_own_values_readable() {
    let compose = format!("{REDIS}    environment: {{COLOUR: magenta, OWNER: $OWNER}}");
    let shop = Shop::of(&[
        ("local/compose.yaml", &compose),
        ("local/.gitignore", ".env"),
        ("local/.env", "OWNER=planted"),
    ]);
    shop.run_without_leaks("verify local --event container-killed", 0);
    assert_has(&shop.manifests(), &["COLOUR value: magenta"]);
}

#[rstest]
#[case::check("check . -v --report json=../out/json --report sarif=../out/sarif".into())]
#[case::verify(with_reports(VERIFY, FORMATS))]
fn a_finding_quotes_no_private_value(#[case] command: String) {
    let compose = format!(
        "{REDIS}    command: redis-server /etc/redis.conf
    volumes: ['./local.conf:/etc/redis.conf']
  jobs:
    image: redis:7-alpine
    command: redis-server --dir /srv/$SHELL_WORD --hz ${{SHELL_PIN}} 2
  web:
    image: shop:1
    environment: {{REDIS_URL: 'redis://redis:${{SHELL_PIN}}'}}
"
    );
    let conf = "appendonly no\nmaxmemroy planted\n";
    let shop = Shop::of(&[("compose.yaml", &compose), ("local.conf", conf)]);
    let printed = shop.run_without_leaks(&command, 1);
    assert_has(&printed, &["local.conf:2", "maxmemroy"]);
    assert!(!printed.contains(PIN), "{printed}");
}

#[test]
fn the_fix_of_a_prediction_names_no_private_value() {
    let compose = format!(
        "{REDIS}    command: redis-server --appendonly yes --dir /${{SHELL_WORD}}
    volumes: ['data:/data']
volumes: {{data: {{}}}}
"
    );
    let shop = Shop::of(&[("compose.yaml", &compose)]);
    let printed = shop.run_without_leaks(&with_reports("check . -v", PREDICTED_FORMATS), 1);
    assert_has(&printed, &["Mount this volume at /[redacted]."]);
}

#[test]
fn gate_shows_no_value_of_the_environment() {
    let compose = |flags: &str| {
        format!(
            "{REDIS}    command: redis-server {flags}\n    environment: [SHELL_WORD, SHELL_PIN]"
        )
    };
    let shop = Shop::of(&[("compose.yaml", &compose("--hz 10"))]);
    fs::write(shop.0.path().join("in/compose.yaml"), compose("--hz $SHELL_PIN $SHELL_WORD"))
        .expect("written");
    shop.passes(COMMIT);

    let gate = with_reports("gate --base HEAD~ --event container-killed", CHANGE_FORMATS);
    assert_has(&shop.run_without_leaks(&gate, 1), &["--hz 10 → [redacted] [redacted]"]);
}

#[test]
fn gate_shows_no_value_that_only_the_base_uses() {
    let base = format!("{REDIS}    environment: [SHELL_WORD, SHELL_PIN]");
    let shop = Shop::of(&[("compose.yaml", &base)]);
    fs::write(shop.0.path().join("in/compose.yaml"), REDIS).expect("written");
    shop.passes(COMMIT);

    shop.run_without_leaks("gate --base HEAD~ --event upgrade", 0);
    let objects = shop.passes("cat .redis-conformance/evidence/*/*upgrade*/objects*.json");
    assert!(objects.contains("SHELL_PIN") && !objects.contains("private-values"), "{objects}");
}

#[test]
fn an_image_without_a_program_is_named_without_its_private_part() {
    let feature = "Feature: Shop\n@SHOP-1\nRule: It answers\nScenario: The page loads\n\
        Given Redis runs\nWhen GET \"/\" is sent to the Service \"web\"\nThen the answer is a success";
    let compose = format!("{REDIS}  web: {{image: $SHELL_WORD.example/web, ports: [80]}}");
    let shop = Shop::of(&[
        (
            "redis-conformance.yaml",
            "systems: {shop: {features: shop.feature, manifests: compose.yaml}}",
        ),
        ("shop.feature", feature),
        ("compose.yaml", &compose),
    ]);
    let printed = shop.run_without_leaks(&with_reports("verify shop", FORMATS), 4);
    assert_has(&printed, &["[redacted].example/web"]);
}

#[test]
fn fix_shows_no_value_of_an_ignored_file() {
    let compose = format!(
        "{REDIS}    command: redis-server /etc/redis.conf
    volumes: ['./local.conf:/etc/redis.conf']
    environment: {{CODE: $ADMIN_PIN, OWNER: $OWNER}}
"
    );
    let shop = Shop::of(&[
        ("compose.yaml", &compose),
        (".env", "ADMIN_PIN=<PIN>\nOWNER=planted-owner\n"),
        ("local.conf", "# planted by Ann\nloglevl notice\n"),
    ]);
    let printed = shop.run_without_leaks("fix . --event container-killed", 0);
    assert_has(&printed, &["+loglevel notice"]);
}

#[test]
fn a_kustomization_that_a_runbook_applies_keeps_its_ignored_values() {
    let feature = "Feature: Shop\n@SHOP-1\nRule: It answers\nScenario: With settings\nGiven Redis runs\n\
        When the document's commands are run\n\"\"\"\nkubectl apply -k settings\n\"\"\"\n\
        And \"PING\" is sent to the master\nThen the answer is \"PONG\"";
    let shop = Shop::of(&[
        ("redis-conformance.yaml", "systems: {shop: {features: shop.feature, manifests: k8s}}"),
        ("shop.feature", feature),
        ("k8s/redis.yaml", DEPLOYMENT),
        ("settings/kustomization.yaml", "configMapGenerator: [{name: settings, envs: [.env]}]"),
        ("settings/.env", "OWNER=planted\nCODE=<PIN>\n"),
    ]);
    shop.run_without_leaks("verify shop", 0);
    shop.passes(r#"grep -r '"OWNER": "\[redacted' .redis-conformance"#);
}

/// Returns a repository with these files and a scenario that runs a script in `step`.
fn shop_with_script(step: &str, script: &str, files: &[(&str, &str)]) -> Shop {
    let step = step.replace('§', script);
    let feature = format!(
        r#"Feature: Shop
  @SHOP-1
  Rule: The script works
    Scenario: It prints
      Given Redis runs
      When {step}
      And "PING" is sent to the master
      Then the answer is "PONG"
"#
    );
    let system = [
        ("redis-conformance.yaml", "systems: {shop: {features: shop.feature, manifests: k8s}}"),
        ("shop.feature", &feature),
        ("k8s/redis.yaml", DEPLOYMENT),
    ];
    Shop::of(&[&system, files].concat())
}

const IN_A_RUNBOOK: &str = "the document's commands are run\n\"\"\"\n§\n\"\"\"";
const ON_THIS_MACHINE: &str = "the command \"§\" is run on this machine";

#[rstest]
#[case::a_runbook(IN_A_RUNBOOK)]
#[case::this_machine(ON_THIS_MACHINE)]
fn a_script_prints_no_private_value(#[case] step: &str) {
    let script = "(echo $SHELL_WORD; env | grep ^SHELL_P; cat $REPOSITORY_ROOT/local.env) | xargs >&2; false";
    let shop =
        shop_with_script(step, script, &[("local.env", "OWNER=planted-owner\nCODE=<PIN>\n")]);
    let printed = shop.run_without_leaks(&with_reports("verify shop -v", FORMATS), 1);
    assert_has(&printed, &["SHELL_PIN=[redacted]", "OWNER=[redacted]"]);
}

#[rstest]
#[case::a_runbook(IN_A_RUNBOOK)]
#[case::this_machine(ON_THIS_MACHINE)]
fn a_script_that_a_command_starts_prints_no_private_value(#[case] step: &str) {
    let upload = "# Run by backup.sh\necho \"to $BUCKET as ${SHELL_WORD} in a full $SYSTEM sync\" >&2; false";
    let files = [
        ("scripts/backup.sh", "set -a; . ./.env; bash \"$(dirname \"$0\")/upload.sh\""),
        ("scripts/upload.sh", upload),
        (".env", "BUCKET=planted\nQUEUE=sync\nSYSTEM=shop\n"),
    ];
    let shop = shop_with_script(step, "bash scripts/backup.sh", &files);
    let printed = shop.run_without_leaks(&with_reports("verify shop -v", FORMATS), 1);
    assert_has(&printed, &["to [redacted] as [redacted] in a full shop sync"]);
    assert_has(&shop.passes("cat ../out/json"), &[r#""system": "shop""#]);
}

#[test]
fn a_plain_word_is_hidden_only_where_it_is_used() {
    let words = ["sync", "log", "disk", "published", "snapshot", "compose"];
    let settings = words.map(|word| format!("{}_MODE={word}\n", word.to_uppercase())).concat();
    let compose = format!("{REDIS}    env_file: .env\n    ports: ['6379:6379']");
    let shop = Shop::of(&[("compose.yaml", &compose), (".env", &settings)]);

    shop.shell(&format!(r#""$PROGRAM" {} >../out/printed"#, with_reports(VERIFY, FORMATS)));
    assert_has(&shop.manifests(), &["SYNC_MODE value: [redacted]", "LOG_MODE value: [redacted]"]);
    let garbled = r"grep -rEoh '.{0,30}([a-z][- ]|/)\[redacted\].{0,30}' ../out .redis-conformance";
    assert_finds_nothing(&shop.shell(garbled));
}
