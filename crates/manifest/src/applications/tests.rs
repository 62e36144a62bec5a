//! Reads applications beside one Redis.

use super::*;
use rstest::rstest;

/// A Redis in namespace `shop`, whose Service is `redis`.
fn redis(arguments: &str) -> String {
    format!(
        "apiVersion: v1\nkind: Service\nmetadata: {{name: redis, namespace: shop}}\nspec: \
         {{selector: {{app: redis}}, ports: [{{port: 6379}}]}}\n---\n{}",
        workload("redis", "shop", &format!("image: 'redis:7', args: [{arguments}]"))
    )
}

fn workload(name: &str, namespace: &str, container: &str) -> String {
    format!(
        "apiVersion: apps/v1\nkind: Deployment\nmetadata: {{name: {name}, namespace: \
         {namespace}}}\nspec:\n  selector: {{matchLabels: {{app: {name}}}}}\n  template:\n    \
         metadata: {{labels: {{app: {name}}}}}\n    spec: {{containers: [{{name: main, \
         {container}}}]}}\n---\n"
    )
}

/// `variables` are pairs such as `A=b`, separated by spaces. The value `?` comes from a Secret that
/// is in no file.
fn application(name: &str, namespace: &str, variables: &str) -> String {
    let variable = |pair: &str| match pair.split_once('=').expect("a pair") {
        (name, "?") => {
            format!("{{name: {name}, valueFrom: {{secretKeyRef: {{name: absent, key: key}}}}}}")
        }
        (name, value) => format!("{{name: '{name}', value: '{value}'}}"),
    };
    workload(
        name,
        namespace,
        &format!(
            "image: example.org/web, env: [{}]",
            variables.split(' ').map(variable).collect::<Vec<_>>().join(", ")
        ),
    )
}

fn usage(yaml: &str) -> RedisUsage {
    let set = ManifestSet::parse(yaml, "all.yaml").expect("manifests");
    ApplicationAnalysis::from_set(&set).usage(&Roles::of(&set).redis[0], None, true)
}

fn summary(connection: &AppConnection) -> String {
    match connection {
        AppConnection { fault: Some(fault), sources, .. } => {
            format!("{:?}{}", fault.kind, if sources.prove(fault) { "" } else { "?" })
        }
        AppConnection { is_external: true, dial: None, .. } => "external".into(),
        AppConnection { unknown: Some(_), dial, .. } => {
            if dial.is_some() { "partly unknown" } else { "unknown" }.into()
        }
        AppConnection { dial, .. } => {
            format!("database {}", dial.as_ref().expect("it can be tried").database)
        }
    }
}

fn summaries(yaml: &str) -> String {
    usage(yaml).connections.iter().map(summary).collect::<Vec<_>>().join(", ")
}

#[rstest]
#[case::url("REDIS_URL=redis://:pw@redis/2", "database 2")]
#[case::pair(
    "REDIS_HOST=redis.shop.svc.cluster.local REDIS_PORT=6379 REDIS_PASSWORD=pw REDIS_DB=3",
    "database 3"
)]
#[case::dotnet("ConnectionStrings__Redis=redis:6379,password=pw,defaultDatabase=4", "database 4")]
#[case::spring("SPRING_DATA_REDIS_HOST=redis SPRING_DATA_REDIS_PASSWORD=pw", "database 0")]
#[case::composed("PW=pw REDIS_URL=redis://:$(PW)@redis", "database 0")]
#[case::misspelt("REDIS_URL=redis://:pw@reddis", "Host")]
#[case::other_name("REDIS_URL=redis://:pw@sessions", "Host")]
#[case::second_redis("REDIS_URL=redis://:pw@redis CACHE_URL=redis://sessions", "database 0, Host?")]
#[case::own_container("REDIS_HOST=localhost", "Host?")]
#[case::port("REDIS_HOST=redis REDIS_PORT=6380 REDIS_PASSWORD=pw", "Port")]
#[case::tls("REDIS_URL=rediss://:pw@redis", "Tls")]
#[case::no_password("REDIS_URL=redis://redis", "Login")]
#[case::wrong_password("REDIS_HOST=redis REDIS_PASSWORD=other", "Login")]
#[case::bare_host("REDIS_HOST=redis", "Login?")]
#[case::empty_password("REDIS_HOST=redis REDIS_PASSWORD=", "Login")]
#[case::waits_for_the_port("WAIT_HOSTS=redis:6379", "database 0")]
#[case::number("REDIS_NODES=1", "")]
#[case::word("REDIS_SERVER=standalone", "Host?")]
#[case::undefined_user("REDIS_URL=redis://ann:pw@redis", "Login?")]
#[case::last_database("REDIS_URL=redis://:pw@redis/15", "database 15")]
#[case::database("REDIS_URL=redis://:pw@redis/16", "Database")]
#[case::database_beside_url("REDIS_URL=redis://:pw@redis REDIS_DB=16", "Database?")]
#[case::guess_hides_no_fact("REDIS_HOST=redis REDIS_DB=16", "Database")]
#[case::invalid("REDIS_URL=redis://redis:port", "Url?")]
#[case::external("REDIS_URL=redis://cache.example.org", "external")]
#[case::external_address("REDIS_HOST=10.1.2.3", "external")]
#[case::secret_password("REDIS_HOST=redis REDIS_PASSWORD=?", "partly unknown")]
#[case::secret_url("REDIS_URL=?", "unknown")]
#[case::placeholder("REDIS_URL=redis://${HOST}", "unknown")]
#[case::turned_off("REDIS_ENABLED=false REDIS_HOST=sessions", "")]
#[case::switched_off("REDIS_ENABLED=false REDIS_HOST=redis", "SwitchedOff")]
#[case::disabled("APP_REDIS_DISABLED=true APP_REDIS_HOST=redis", "SwitchedOff")]
#[case::not_disabled("REDIS_DISABLED=false REDIS_URL=redis://:pw@redis", "database 0")]
#[case::one_of_two_switched_off(
    "CACHE_ENABLED=false CACHE_URL=redis://redis/1 QUEUE_URL=redis://:pw@redis",
    "database 0"
)]
#[case::another_server("DATABASE_HOST=db DATABASE_URL=postgres://db", "")]
fn a_connection_is_read(#[case] variables: &str, #[case] expected: &str) {
    assert_eq!(
        summaries(&(redis("--requirepass, pw") + &application("web", "shop", variables))),
        expected
    );
}

#[test]
fn the_connection_of_a_custom_workload_is_read() {
    let rollout = application("web", "shop", "REDIS_URL=redis://redis")
        .replace("apps/v1", "argoproj.io/v1alpha1")
        .replace("Deployment", "Rollout");
    assert_eq!(summaries(&(redis("--requirepass, pw") + &rollout)), "Login");
}

#[rstest]
#[case::named("REDIS_SENTINEL_USERNAME=watcher", Some(Some("watcher")))]
#[case::default("REDIS_SENTINEL_USER=default", Some(None))]
#[case::only_that_of_redis("REDIS_USERNAME=shop", Some(None))]
#[case::in_no_file("REDIS_SENTINEL_USERNAME=?", None)]
fn the_sentinel_user_is_read_like_its_password(
    #[case] variable: &str,
    #[case] expected_user: Option<Option<&str>>,
) {
    let sentinel = "apiVersion: v1\nkind: Service\nmetadata: {name: sentinel, namespace: shop}\n\
                    spec: {selector: {app: sentinel}, ports: [{port: 26379}]}\n---\n"
        .to_owned()
        + &workload(
            "sentinel",
            "shop",
            "image: 'redis:7', command: [sh, -c, 'echo sentinel monitor m redis 6379 1 > /s.conf; \
             exec redis-sentinel /s.conf']",
        );
    let variables = format!(
        "REDIS_SENTINELS=sentinel:26379 REDIS_PASSWORD=pw REDIS_SENTINEL_PASSWORD=other {variable}"
    );
    let web = application("web", "shop", &variables);
    let usage = usage(&[redis("--requirepass, pw"), sentinel, web].concat());

    let dial = usage.connections[0].dial.as_ref().expect("it can be tried");
    let Via::Sentinels { login, .. } = &dial.via else { panic!("{dial:?}") };
    let expected = expected_user.map_or(ClientLogin::TestCredentials, |user| ClientLogin::Given {
        user: user.map(str::to_owned),
        password: "other".into(),
    });
    assert_eq!(*login, expected);
}

#[rstest]
#[case::more_databases("--databases, '32'", "redis/16", "database 16")]
#[case::fewer_databases("--databases, '1'", "redis/1", "Database")]
#[case::unknown_databases("/absent.conf", "redis/16", "database 16")]
#[case::cluster("--cluster-enabled, 'yes'", "redis/1", "Database?")]
#[case::user("'--user ann on >pw'", "ann:pw@redis", "database 0")]
#[case::password_of_user("'--user ann on >pw'", "ann:other@redis", "Login")]
#[case::other_user("'--user ann on >pw'", "bob:pw@redis", "Login")]
#[case::default_user_off("'--user default off'", "redis", "Login")]
#[case::unknown_users("--aclfile, /data/users.acl", "ann:pw@redis", "database 0")]
#[case::needless_password("", ":pw@redis", "Login?")]
#[case::any_password_of_default("", "default:pw@redis", "database 0")]
fn the_settings_of_redis_decide(
    #[case] arguments: &str,
    #[case] url: &str,
    #[case] expected: &str,
) {
    assert_eq!(
        summaries(
            &(redis(arguments) + &application("web", "shop", &format!("REDIS_URL=redis://{url}")))
        ),
        expected
    );
}

#[rstest]
#[case("hostAliases: [{ip: 192.0.2.7, hostnames: [legacy]}]", "external")]
#[case("hostAliases: [{ip: 192.0.2.7, hostnames: [other]}]", "Host")]
#[case("dnsConfig: {searches: [example.org]}", "unknown")]
fn a_pod_may_have_names_of_its_own(#[case] field: &str, #[case] expected: &str) {
    let web = application("web", "shop", "REDIS_HOST=legacy")
        .replace("{containers", &format!("{{{field}, containers"));
    assert_eq!(summaries(&(redis("") + &web)), expected);
}

#[rstest]
#[case("redis", "Host")]
#[case("redis.shop", "database 0")]
fn a_short_name_is_looked_up_in_the_namespace_of_the_client(
    #[case] host: &str,
    #[case] expected: &str,
) {
    assert_eq!(
        summaries(&(redis("") + &application("web", "front", &format!("REDIS_HOST={host}")))),
        expected
    );
}

#[rstest]
#[case::admitted("[{from: [{podSelector: {matchLabels: {app: web}}}]}]", "database 0")]
#[case::other_label("[{from: [{podSelector: {matchLabels: {app: api}}}]}]", "Blocked")]
#[case::other_port("[{ports: [{port: 9121}]}]", "Blocked")]
#[case::nobody("[]", "Blocked")]
#[case::addresses("[{from: [{ipBlock: {cidr: 10.0.0.0/8}}]}]", "partly unknown")]
fn a_policy_decides_by_the_labels_of_the_client(#[case] ingress: &str, #[case] expected: &str) {
    let policy = format!(
        "apiVersion: networking.k8s.io/v1\nkind: NetworkPolicy\nmetadata: {{name: p, namespace: \
         shop}}\nspec: {{podSelector: {{}}, ingress: {ingress}}}"
    );
    assert_eq!(
        summaries(&(redis("") + &application("web", "shop", "REDIS_HOST=redis") + &policy)),
        expected
    );
}

#[test]
fn five_thousand_equal_connections_are_one() {
    let clients: String = (0..5000)
        .map(|number| application(&format!("web-{number}"), "shop", "REDIS_HOST=redis"))
        .collect();
    let clients: Vec<String> = usage(&(redis("") + &clients))
        .connections
        .iter()
        .map(AppConnection::describe_clients)
        .collect();
    assert_eq!(clients, ["Deployment shop/web-0 and 4999 more"]);
}

#[rstest]
#[case("CELERY_BROKER_URL=redis://redis", true)]
#[case("SIDEKIQ_REDIS_URL=redis://redis", true)]
#[case("REDIS_HOST=redis QUEUE_CONNECTION=redis", true)]
#[case("CELERY_RESULT_BACKEND=redis://redis/1 CELERY_BROKER_URL=redis://redis", true)]
#[case("CELERY_RESULT_BACKEND=redis://redis", false)]
#[case("REDIS_URL=redis://redis CELERY_CONCURRENCY=5", false)]
#[case("QUEUE_URL=redis://redis QUEUE_CONNECTION=database", false)]
#[case("JOBS_URL=redis://redis", false)]
#[case("SOCKETIO_MESSAGE_QUEUE=redis://redis", false)]
#[case("WEBSOCKET_BROKER_URL=redis://redis", false)]
fn only_a_setting_for_the_broker_names_one(#[case] variables: &str, #[case] expected: bool) {
    let usage = usage(&(redis("") + &application("web", "shop", variables)));
    assert_eq!(usage.is_production_broker, expected);
}

#[rstest]
#[case::cache("", "CACHE_URL=redis://redis", Some(Use::Cache))]
#[case::celery("", "CELERY_BROKER_URL=redis://redis", Some(Use::Queue))]
#[case::sidekiq("", "REDIS_URL=redis://redis SIDEKIQ_CONCURRENCY=5", Some(Use::Queue))]
#[case::sessions("", "REDIS_HOST=redis SESSION_DRIVER=redis", Some(Use::Store))]
#[case::both("", "CACHE_URL=redis://redis/1 CELERY_BROKER_URL=redis://redis", Some(Use::Queue))]
#[case::cache_and_more("", "CACHE_URL=redis://redis/1 REDIS_URL=redis://redis", None)]
#[case::other_broker("", "REDIS_URL=redis://redis CELERY_BROKER_URL=amqp://rabbit", None)]
#[case::evicts("--maxmemory-policy, allkeys-lru", "REDIS_HOST=redis", Some(Use::Cache))]
#[case::client_outweighs_settings(
    "--maxmemory-policy, allkeys-lru",
    "QUEUE_URL=redis://redis",
    Some(Use::Queue)
)]
#[case::nothing("", "REDIS_HOST=redis", None)]
fn the_use_is_inferred(
    #[case] arguments: &str,
    #[case] variables: &str,
    #[case] expected: Option<Use>,
) {
    assert_eq!(
        usage(&(redis(arguments) + &application("web", "shop", variables))).kind(),
        expected
    );
}

#[rstest]
#[case("shop-sidekiq", "", Use::Queue)]
#[case("celery-worker", "", Use::Queue)]
#[case("queue-worker", "", Use::Queue)]
#[case("celery-worker", " BROKER_URL=amqp://rabbit", Use::Cache)]
#[case("sqs-queue-worker", "", Use::Cache)]
#[case("worker", "", Use::Cache)]
#[case("jobs-portal", "", Use::Cache)]
fn the_name_of_a_worker_outweighs_an_eviction_policy(
    #[case] name: &str,
    #[case] variables: &str,
    #[case] expected: Use,
) {
    let worker = application(name, "shop", &format!("REDIS_HOST=redis{variables}"));
    assert_eq!(usage(&(redis("--maxmemory-policy, allkeys-lru") + &worker)).kind(), Some(expected));
}

#[rstest]
#[case("sidekiq", Some(Use::Queue))]
#[case("queue-worker", None)]
fn without_an_address_only_the_name_of_a_job_library_shows_a_queue(
    #[case] name: &str,
    #[case] expected: Option<Use>,
) {
    assert_eq!(usage(&(redis("") + &application(name, "shop", "A=b"))).kind(), expected);
}

#[rstest]
#[case::another_program("tool", "example.org/tool", Some(true))]
#[case::the_same_program("tool", "example.org/web:2", Some(false))]
#[case::a_worker("worker", "example.org/tool", Some(false))]
#[case::a_database("db", "postgres:16", None)]
fn a_shared_config_map_alone_makes_no_client(
    #[case] name: &str,
    #[case] image: &str,
    #[case] is_assumed: Option<bool>,
) {
    let sharing = |name: &str, image: &str| {
        workload(
            name,
            "shop",
            &format!("image: '{image}', envFrom: [{{configMapRef: {{name: all}}}}]"),
        )
    };
    let rest = "{apiVersion: v1, kind: ConfigMap, metadata: {name: all, namespace: shop}, data: \
                {REDIS_HOST: redis}}\n---\n{apiVersion: networking.k8s.io/v1, kind: \
                NetworkPolicy, metadata: {name: p, namespace: shop}, spec: {podSelector: {}, \
                ingress: [{from: [{podSelector: {matchLabels: {app: web}}}]}]}}";
    let connections =
        usage(&(redis("") + &sharing(name, image) + &sharing("web", "example.org/web:1") + rest))
            .connections;
    let blocked = connections.iter().find(|connection| connection.fault.is_some());
    assert_eq!(blocked.map(|connection| connection.is_assumed), is_assumed);
    let is_web_doubtful =
        connections.iter().any(|connection| connection.doubtful.contains("Deployment shop/web"));
    assert_eq!(is_web_doubtful, image == "example.org/tool");
}

#[test]
fn a_client_and_its_config_file_have_to_do_with_redis() {
    let web = workload("web", "shop", "image: web, volumeMounts: [{name: c, mountPath: /c}]")
        .replace("{containers", "{volumes: [{name: c, configMap: {name: web}}], containers");
    let file = r#"{apiVersion: v1, kind: ConfigMap, metadata: {name: web, namespace: shop}, data: {a.yaml: "redis:\n  host: redis"}}"#;
    let set = ManifestSet::parse(
        &(redis("") + &web + &application("blog", "shop", "A=b") + file),
        "all.yaml",
    )
    .expect("manifests");
    let sentence = ApplicationAnalysis::from_set(&set).describe_unrelated(&set, &Roles::of(&set));
    assert_eq!(
        sentence.as_deref(),
        Some("1 object has nothing to do with Redis and was left alone: 1 Deployment")
    );
}

#[rstest]
#[case::all_agree("--maxmemory-policy, allkeys-lru", "CACHE_URL=redis://redis", true)]
#[case::only_the_client("", "CACHE_URL=redis://redis", false)]
#[case::no_client("--maxmemory-policy, allkeys-lru", "A=b", false)]
#[case::an_unknown_use(
    "--maxmemory-policy, allkeys-lru",
    "CACHE_URL=redis://redis/1 REDIS_URL=redis://redis",
    false
)]
#[case::a_queue(
    "--maxmemory-policy, allkeys-lru",
    "CACHE_URL=redis://redis/1 QUEUE_URL=redis://redis",
    false
)]
#[case::appends(
    "--maxmemory-policy, allkeys-lru, --appendonly, 'yes'",
    "CACHE_URL=redis://redis",
    false
)]
fn a_cache_is_evident_if_redis_and_all_clients_agree(
    #[case] arguments: &str,
    #[case] variables: &str,
    #[case] expected: bool,
) {
    let set = ManifestSet::parse(
        &(redis(arguments) + &application("web", "shop", variables)),
        "all.yaml",
    )
    .expect("manifests");
    assert_eq!(
        ApplicationAnalysis::from_set(&set).evident_cache(&Roles::of(&set).redis[0]).is_some(),
        expected
    );
}

#[rstest]
#[case("CACHE_URL=redis://page-cache", "wait-for-it", true)]
#[case("CACHE_URL=redis://page-cache", "sidekiq", false)]
#[case("CACHE_URL=redis://page-cache", "web, --redis", false)]
#[case("A=b", "wait-for-it", false)]
fn a_bare_address_in_a_command_says_nothing_of_a_cache(
    #[case] variables: &str,
    #[case] command: &str,
    #[case] expected: bool,
) {
    let other = workload(
        "other",
        "shop",
        &format!("image: example.org/web, command: [{command}, 'page-cache:6379']"),
    );
    let yaml = redis("").replace("name: redis", "name: page-cache")
        + &application("web", "shop", variables)
        + &other;
    let set = ManifestSet::parse(&yaml, "all.yaml").expect("manifests");
    assert_eq!(
        ApplicationAnalysis::from_set(&set).evident_cache(&Roles::of(&set).redis[0]).is_some(),
        expected
    );
}

#[test]
fn debug_output_has_no_password() {
    let usage = usage(
        &(redis("")
            + &application(
                "web",
                "shop",
                "REDIS_URL=redis://:hunter2@redis CACHE_URL=redis://:hunter2/@redis",
            )),
    );
    assert!(usage.connections.len() == 2 && !format!("{usage:?}").contains("hunter2"), "{usage:?}");
}

#[rstest]
#[case::forms("redis-cli -h redis ping; redis-cli --cluster create redis:6379 --cluster-yes", true)]
#[case::also_writes(
    "redis-cli --cluster create redis:6379 --cluster-yes; redis-cli -c -h redis SET a 1",
    false
)]
#[case::only_asks("redis-cli -h redis ping", false)]
fn a_container_that_only_forms_the_cluster_is_no_application(
    #[case] script: &str,
    #[case] is_of_setup: bool,
) {
    let container = format!(
        "image: 'redis:7', env: [{{name: REDIS_HOST, value: redis}}], command: [sh, -c, \
         '{script}']"
    );
    let yaml = [redis("--cluster-enabled, 'yes'"), workload("join", "shop", &container)].concat();
    let connections = usage(&yaml).connections;
    assert!(
        !connections.is_empty()
            && connections.iter().all(|connection| connection.is_cluster_setup == is_of_setup),
        "{connections:?}"
    );
}
