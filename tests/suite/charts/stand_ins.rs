//! What a checkout lacks for rendering: required values, dependencies that are switched off, and
//! files of secrets.

use super::{REPOSITORY, Scene};
use crate::executable;
use redis_conformance_testing::{Finish as _, Finished};
use rstest::rstest;

/// Its `maxmemory` is above its limit, which shows that it was judged.
const REDIS: &str = "apiVersion: v1
kind: Pod
metadata: {name: mail}
spec:
  containers:
    - name: redis
      image: redis:7.2
      args: [--maxmemory, 900mb]
      resources: {limits: {memory: 300Mi}}
";
const JUDGED: &str = "out-of-memory";
const CHART: &str = "apiVersion: v2\nname: post\nversion: 1.0.0\n";
const SECRET: &str = "apiVersion: v1\nkind: Secret\nmetadata: {name: smtp}\nstringData:\n  a: b\n";
const REQUIRED: &str = "  c: {{ required `no login` .Values.smtp.password }}\n";

impl Scene {
    /// The chart `post` with more lines in its Secret.
    fn with_chart(lines: &str, files: &[(&str, &str)]) -> Self {
        let (secret, values) = (format!("{SECRET}{lines}"), "smtp: {password: '', relay: ''}\n");
        let own = [
            ("post/Chart.yaml", CHART),
            ("post/values.yaml", values),
            ("post/templates/redis.yaml", REDIS),
        ];
        Self::with(&[&own[..], &[("post/templates/secret.yaml", secret.as_str())], files].concat())
    }

    fn check(&self, arguments: &str) -> Finished {
        let done = self.command(executable::PATH).arg("check").args(arguments.split(' ')).finish();
        assert_eq!(self.shell("git status --porcelain --ignored"), "");
        done
    }
}

#[track_caller]
fn is_judged_with(answer: &Finished, stand_in: &str) {
    answer.is(0, &[JUDGED]);
    assert_eq!(answer.output.matches(stand_in).count(), 1, "{}", answer.output);
}

#[rstest]
#[case::required(REQUIRED, &[], "smtp.password")]
#[case::several("  c: {{ with .Values.smtp }}{{ .relay | required `which?` }}{{ required `who?` $.Values.tls.ca }}{{ end }}", &[], "smtp.relay, tls.ca")]
#[case::in_a_helper(
    "  c: {{ include `relay` . }}",
    &[("post/templates/_a.tpl", "{{ define `relay` }}{{ $smtp := .Values.smtp }}{{ required `no relay` $smtp.relay }}{{ end }}")],
    "smtp.relay"
)]
#[case::both_of_a_check("{{ if not (and .Values.smtp.relay .Values.smtp.password) }}{{ fail `no\nmail` }}{{ end }}", &[], "smtp.password, smtp.relay")]
#[case::of_a_subchart(
    "",
    &[("post/charts/db/Chart.yaml", &*CHART.replace("post", "db")), ("post/charts/db/templates/a.yaml", "# {{ required `who?` .Values.owner }}")],
    "db.owner"
)]
#[case::by_the_schema(
    "  c: a{{ .Values.port }}",
    &[("post/values.schema.json", r#"{"required": ["port"], "properties": {"port": {"type": "integer"}, "smtp": {"properties": {"password": {"minLength": 40}}}}}"#)],
    "port, smtp.password"
)]
#[case::from_an_example(
    "{{ if not (contains `.` .Values.smtp.relay) }}{{ fail `no domain` }}{{ end }}",
    &[("post/ci/a.yaml", "smtp: {relay: mail.example}")],
    "smtp.relay"
)]
fn a_value_that_a_chart_requires_gets_a_stand_in(
    #[case] lines: &str,
    #[case] files: &[(&str, &str)],
    #[case] keys: &str,
) {
    is_judged_with(
        &Scene::with_chart(lines, files).check("post"),
        &format!("stand-in for {keys},"),
    );
}

#[rstest]
#[case::a_setting("900mb", "{{ required `how much?` .Values.size }}")]
#[case::a_number("900mb", "'{{ required `how much?` .Values.size | int }}'")]
#[case::a_comparison(
    "900mb",
    "{{ if eq (required `which?` .Values.size) `small` }}9mb{{ else }}900mb{{ end }}"
)]
#[case::a_helper("900mb", "{{ include `size` . }}")]
#[case::its_namespace("name: mail", "name: mail, namespace: {{ required `where?` .Values.size }} ")]
#[case::its_service(
    "300Mi}}",
    "300Mi}}\n---\n{apiVersion: v1, kind: Service, metadata: {name: redis}, spec: {selector: {app: {{ required `which?` .Values.size }} }}}"
)]
#[case::its_image("redis:7.2", "{{ required `which?` .Values.size }}")]
fn no_stand_in_decides_what_redis_does(#[case] old: &str, #[case] new: &str) {
    let helper = "{{ define `size` }}{{ ternary `9mb` `900mb` (eq (required `which?` .Values.size) `small`) }}{{ end }}";
    let scene = Scene::with_chart(
        "",
        &[
            ("post/templates/redis.yaml", &REDIS.replace(old, new)),
            ("post/templates/_a.tpl", helper),
        ],
    );
    let answer = scene.check("post");
    answer.is(3, &["the chart post needs the value size, which may decide what Redis does; set it with --values"]);
    assert!(!answer.output.contains(JUDGED), "{}", answer.output);
}

#[test]
fn a_value_that_names_the_key_of_a_password_is_no_password() {
    let redis = format!(
        "{REDIS}      env: [{{name: WORD, valueFrom: {{secretKeyRef: {{name: smtp, key: KEY }}}}}}]\n"
    );
    let redis = redis.replace("KEY", "{{ required `which?` .Values.auth }}");
    Scene::with_chart("", &[("post/templates/redis.yaml", &redis)])
        .check("post")
        .is(3, &["needs the value auth"]);
}

#[test]
fn a_label_and_the_name_of_a_secret_decide_nothing() {
    let redis = REDIS
        .replace("name: mail", "name: mail, labels: {team: {{ required `who?` .Values.team }} }")
        + "      env: [{name: WORD, valueFrom: {secretKeyRef: {key: word, name: {{ required `which?` .Values.existingSecret }} }}}]\n";
    is_judged_with(
        &Scene::with_chart("", &[("post/templates/redis.yaml", &redis)]).check("post"),
        "stand-in for existingSecret, team,",
    );
}

#[test]
fn a_client_with_a_stand_in_is_unknown() {
    let client = "apiVersion: v1\nkind: Pod\nmetadata: {name: web}\nspec:\n  containers:\n    - {name: web, image: web, env: [{name: REDIS_URL, value: 'redis://{{ required `where?` .Values.host }}'}]}\n";
    Scene::with_chart("", &[("post/templates/web.yaml", client)])
        .check("post")
        .is(0, &["REDIS_URL of Pod default/web: its host is filled in"]);
}

#[test]
fn a_mistake_in_a_template_gets_no_stand_in() {
    Scene::with_chart("  c: {{ .Values.stmp.relay }}", &[]).check("post").is(3, &["nil pointer"]);
}

#[rstest]
#[case::all_its_values_are_known("", 4, "Helm refuses the chart post without smtp.password")]
#[case::a_source_is_in_no_file(
    ", valuesFrom: [{kind: Secret, name: more, optional: true}]",
    0,
    "stand-in for smtp.password"
)]
fn a_release_that_lacks_a_value_is_judged(
    #[case] fields: &str,
    #[case] code: i32,
    #[case] words: &str,
) {
    let spec = format!(
        "{{chart: {{spec: {{chart: ./post, sourceRef: {{kind: GitRepository, name: main}}}}}}{fields}}}"
    );
    let release = format!(
        "apiVersion: helm.toolkit.fluxcd.io/v2\nkind: HelmRelease\nmetadata: {{name: post}}\nspec: {spec}\n"
    );
    let answer = Scene::with_chart(REQUIRED, &[("apps/post.yaml", &release)]).check("apps");
    answer.is(code, &[words]);
    answer.is(code, &[JUDGED]);
}

#[rstest]
#[case::a_condition("condition: 'unset.on, search.on'", "search: {'on': false}", true)]
#[case::an_alias("alias: search, condition: search.enabled", "search: {enabled: false}", true)]
#[case::a_tag("tags: [extras]", "tags: {extras: false}", true)]
#[case::switched_on(
    "condition: search.enabled, tags: [extras]",
    "{search: {enabled: true}, tags: {extras: false}}",
    false
)]
#[case::up_to_its_own_defaults(
    "condition: 'index.enabled,search.enabled'",
    "search: {enabled: false}",
    false
)]
fn a_dependency_that_is_switched_off_is_not_pulled(
    #[case] fields: &str,
    #[case] values: &str,
    #[case] is_off: bool,
) {
    let about = format!(
        "{CHART}dependencies: [{{name: index, version: 2.0.0, repository: 'http://HOST/charts', {fields}}}]\n"
    );
    let answer =
        Scene::with_chart("", &[("post/Chart.yaml", &about), ("post/values.yaml", values)])
            .check("post");
    if is_off {
        is_judged_with(&answer, "switched off: index");
    } else {
        answer.is(3, &["Helm cannot pull the chart index"]);
    }
}

#[rstest]
#[case::turned_off("blog", "{redis: {enabled: false, replicas: 3}}", 0)]
#[case::elsewhere(
    "blog",
    "{sessions: {redis: {enabled: true, host: mail}}, mounts: {redis-credentials: {key: a}}}",
    0
)]
#[case::an_operator("redis-operator", "{}", 0)]
#[case::turned_on("blog", "{redis: {enabled: true}}", 4)]
#[case::one_of_its_ways("blog", "{redis-ha: {enabled: false}}", 4)]
#[case::one_of_two("blog", "{redis: {enabled: false}, valkey: {enabled: true}}", 4)]
fn a_chart_that_cannot_be_pulled_is_untested_if_it_runs_a_redis(
    #[case] chart: &str,
    #[case] values: &str,
    #[case] code: i32,
) {
    let spec = format!(
        "{{chart: {{spec: {{chart: {chart}, sourceRef: {{kind: HelmRepository, name: charts}}}}}}, values: {values}}}"
    );
    let release = format!(
        "apiVersion: helm.toolkit.fluxcd.io/v2\nkind: HelmRelease\nmetadata: {{name: blog}}\nspec: {spec}\n"
    );
    Scene::with(&[("apps/all.yaml", &[REDIS, REPOSITORY, &release].join("---\n"))])
        .check("apps -v")
        .is(code, &["Helm cannot pull"]);
}

#[rstest]
fn values_among_the_examples_are_named(#[values("post", ".")] path: &str) {
    let examples = [
        ("post/examples/a.yaml", "smtp: {}"),
        ("post/examples/values-prod.yaml", "smtp: {}"),
        ("post/examples/b.yaml", SECRET),
    ];
    Scene::with_chart("", &examples)
        .check(path)
        .is(0, &["in the place of post/examples/values-prod.yaml and 1 more"]);
}

fn with_overlay(lines: &str) -> Scene {
    let redis = format!(
        "{}      env: [{{name: WORD, valueFrom: {{secretKeyRef: {{name: smtp, key: word}}}}}}]\n",
        REDIS.replace("900mb", "900mb, --requirepass, $(WORD)")
    );
    let overlay = format!("resources:\n  - ../base\n{lines}\n");
    Scene::with(&[
        (".gitignore", "*.env\nsecrets.yaml\nlocal.yaml\n"),
        ("base/kustomization.yaml", "resources: [redis.yaml]"),
        ("base/redis.yaml", &redis),
        ("live/kustomization.yaml", &overlay),
    ])
}

#[rstest]
#[case::a_resource("  - secrets.yaml", "secrets.yaml")]
#[case::a_patch("patches: [{path: secrets.yaml}]", "secrets.yaml")]
#[case::variables("secretGenerator: [{name: smtp, literals: [a=b], envs: [smtp.env]}]", "smtp.env")]
#[case::a_file("secretGenerator: [{name: smtp, files: [word=local.yaml]}]", "local.yaml")]
fn an_ignored_file_of_secrets_is_left_out(#[case] lines: &str, #[case] file: &str) {
    let answer = with_overlay(lines).check("live");
    is_judged_with(&answer, file);
    assert!(!answer.output.contains("smtp "), "{}", answer.output);
}

#[rstest]
#[case::has_the_password("true", 0, "stand-in for redis.password")]
#[case::may_turn_redis_on("false", 4, "it may turn Redis on")]
fn an_ignored_values_file_is_left_out(#[case] is_on: &str, #[case] code: i32, #[case] words: &str) {
    let (values, redis) = (
        format!("redis: {{enabled: {is_on}, password: ''}}"),
        format!("{{{{ if .Values.redis.enabled }}}}\n{REDIS}{{{{ end }}}}"),
    );
    let files = [
        (".gitignore", "secrets.yaml"),
        ("helmfile.yaml", "releases: [{name: post, chart: ./post, values: [secrets.yaml]}]"),
        ("post/values.yaml", &values),
        ("post/templates/redis.yaml", &redis),
    ];
    Scene::with_chart("", &files).check("helmfile.yaml -v").is(code, &[words]);
}

#[rstest]
#[case::ignored(
    "local.yaml",
    3,
    "it needs local.yaml: no such file or directory; git ignores that file"
)]
#[case::not_ignored(
    "passwords.yaml",
    1,
    "it needs passwords.yaml: no such file or directory; create it"
)]
fn any_other_missing_file_is_named(#[case] file: &str, #[case] code: i32, #[case] words: &str) {
    with_overlay(&format!("  - {file}")).check("live").is(code, &[words]);
}

#[test]
fn gate_gives_no_stand_in_for_a_value_that_the_change_drops() {
    let scene = Scene::with_chart(REQUIRED, &[("post/values.yaml", "smtp: {password: example}")]);
    scene.commit(&[("post/values.yaml", "smtp: {}")]);
    scene.run("gate --base HEAD~ post").is(4, &["lacks the value smtp.password"]);
    scene.commit(&[("post/values.yaml", "smtp: {relay: a}")]);
    scene.run("gate --base HEAD~ post").is(0, &["nothing that Redis needs has changed"]);
}

#[test]
fn gate_gives_no_stand_in_for_a_file_that_the_change_deletes() {
    let scene = with_overlay("  - secrets.yaml");
    scene.shell("echo '{apiVersion: v1, kind: Secret, metadata: {name: other}}' > live/secrets.yaml && git add --force live");
    scene.commit(&[]);
    scene.shell("rm live/secrets.yaml");
    scene.commit(&[]);
    scene.run("gate --base HEAD~ live").is(4, &["lacks the file secrets.yaml"]);
    scene.commit(&[("live/kustomization.yaml", "resources: [secrets.yaml, ../base]")]);
    scene.run("gate --base HEAD~ live").is(0, &["nothing that Redis needs has changed"]);
}
