use crate::redact::{REDACTED, Redactor};
use serde_json::{Value, json};

/// Scripts and configuration files; `§` is the password.
const TEXTS: &[&str] = &[
    "port 6379\nrequirepass §\nsave 60 1",
    "REQUIREPASS\t\"§\"\r\n",
    "# requirepass §",
    "masterauth '§'",
    "maxmemory 1gb\nrequirepas §",
    "require-pass §",
    "redis-server --mastrauth § --port 1",
    "sentinel authpass mymaster §",
    "tls-key-file-pass §",
    "tls-client-key-file-pass §",
    "sentinel auth-pass mymaster §",
    "sentinel sentinel-pass §",
    "user app on >§ ~* +@all",
    "user app on >other-0ne >§",
    "redis-cli ACL SETUSER app '>§'",
    "echo \"user app on >§\" >/data/users.acl",
    "echo \"requirepass §\" >> redis.conf",
    "echo \"masterauth \\\"§\\\"\" >> redis.conf",
    "printf 'port 1\\nrequirepass §\\ndir /data\\n'",
    "sed -i 's/__PASSWORD__/§/g' redis.conf",
    "exec redis-server --appendonly yes --requirepass \\\n  § --port 1",
    "redis-cli -h $(hostname) --no-auth-warning -a § ping",
    "x=$(valkey-cli -a §)",
    "OPTIONS=\"-a §\"",
    "redis-cli --pass §; true",
    "redis-cli config set masterauth §",
    "redis-cli sentinel set mymaster auth-pass §",
    "redis-cli auth default §",
    "tcp-check send AUTH\\ §\\r\\n",
    "REDISCLI_AUTH=§ redis-cli ping",
    "P=§\nQ=$P\nredis-server --requirepass \"$Q\"",
    "redis-server --requirepass ${X:-§}",
    "redis_exporter -redis.password=§",
    "redis://:§@redis:6379/0",
    "redis://§@redis",
    "app:§@redis:6379",
    "tcp://redis:6379?auth[user]=app&auth[pass]=§",
    "tcp://redis:6379?auth[]=app&auth[]=§",
    "REDIS_HOSTS=live:redis:6379:0:§,test:other:6379",
    "user app >§",
    "rules: on >§ +@all",
    "requirepass {{ .Values.x | default \"§\" | quote }}",
    "{{- $x := default \"§\" .Values.auth.password }}",
    "ENV REDIS_PASSWORD §",
    "getenv('REDIS_PASSWORD', '§')",
    "postgres://app:§@db/shop",
    "app:§@tcp(db:3306)/shop",
    "redis://redis:6379?password=§&db=1",
    "redis:6379,password=§,ssl=false",
    "Server=db;Pwd=§;Database=shop",
    "spring.redis.password = §",
    "redis:\n  password: §\n  port: 1",
    "args:\n- --requirepass\n- §\n",
    "args: [\"--masterauth\", \"§\"]",
    "- name: DB_PWD\n  value: §",
    "{\"redis\": {\"apiKey\": \"§\"}}",
    "<password>§</password>",
    "<?php define('CACHE_PASSWORD', '§');",
    "$settings['redis']['password']='§';",
    "$password = getenv('REDIS_PASSWORD') ?: '§';",
    "$redis->auth('§');",
    "REDIS_PASSWORD: Optional[str] = \"§\"",
    "login = os.getenv(\"REDIS_PASSWORD\") or b\"§\"",
    "Redis.new(password: '§').ping",
    "ENV['REDIS_PASSWORD'] ||= '§'",
    "ENV.fetch(\"REDIS_PASSWORD\") { \"§\" }",
    "createClient({password:'§'})",
    "const login = process.env.REDIS_PASSWORD ?? '§';",
    "const password = `§`;",
    "const password = process.env.LOGIN || '§';",
    "SECRET_KEY = (\n    '§'\n)",
    "char password[] = \"§\";",
    "password := \"§\"",
    "const REDIS_PASSWORD: &str =\n    \"§\";",
    "config.setPassword(\"§\").build();",
    "System.setProperty(\"redis.password\", \"§\");",
    "spring.redis.password:§",
    "spring.redis.password= §",
    "password =§",
    "<pool password=\"§\"/>",
    "<password><![CDATA[§]]></password>",
    "<add key=\"Redis:Password\" value=\"§\"/>",
    "<entry key=\"redis.password\">§</entry>",
    "<property name=\"password\">\n  <value>§</value>\n</property>",
    "<name>redis.password</name>\n<value>§</value>",
    "mysqladmin ping -uroot -p§",
    "curl -u admin:§ http://shop",
    "openssl rsa -passin pass:§",
    "-----BEGIN EC PRIVATE KEY-----\n§\n-----END EC PRIVATE KEY-----",
];

/// Fields of objects, in YAML.
const FIELDS: &[&str] = &[
    "args: [--requirepass, §, --appendonly, 'yes']",
    "args: [--requriepass, §, --appendonly, 'yes']",
    "args: [--sentinel, auth-pass, mymaster, §]",
    "args: [--user, app, 'on', '>§', '~*']",
    "{command: [redis-cli], args: [-a, §, ping]}",
    "env: [{name: REDIS_AUTH, value: §}]",
    "env: [{name: PGPASSWORD, value: §}]",
    "env: [{name: KEY_PASSPHRASE_2, value: §}]",
    "{args: [--requirepass, $(X)], env: [{name: X, value: §}]}",
    "items: [{data: {x: §}}, {env: [{name: DB_PWD, valueFrom: {configMapKeyRef: {key: x}}}]}]",
    "items: [{data: {x: §}}, {args: ['redis-server --requirepass \"$(cat /etc/x)\"']}]",
    "items: [{data: {x: §}}, {env: [{name: REDIS_PASSWORD_FILE, value: /etc/x}]}]",
    "annotations: {example.com/redis-password: §}",
    "auth: {password: {value: §}}",
    "{kind: Secret, stringData: {x: §}}",
];

fn fields(yaml: &str, password: &str) -> Value {
    let escaped = json!(password).to_string();
    serde_json::from_str(
        &serde_saphyr::from_str::<Value>(yaml)
            .expect("YAML")
            .to_string()
            .replace('§', &escaped[1..escaped.len() - 1]),
    )
    .expect("JSON")
}

fn sources(password: &str) -> impl Iterator<Item = Value> {
    TEXTS
        .iter()
        .map(|text| json!({"file": text.replace('§', password)}))
        .chain(FIELDS.iter().map(|yaml| fields(yaml, password)))
}

fn knowing(object: &Value) -> Redactor {
    let redactor = Redactor::default();
    redactor.object(object);
    redactor
}

/// The same text for the same seed.
fn random(seed: usize, pieces: &[&str], length: usize) -> String {
    let numbers =
        std::iter::successors(Some(seed + 1), |number| Some(number * 48_271 % 0x7fff_ffff));
    numbers.skip(2).take(length).map(|number| pieces[number % pieces.len()]).collect()
}

#[test]
fn a_password_is_learned_from_every_source() {
    for password in ["opensesame", "Tr0ub4dor_3+x", "20240229"] {
        let missed = sources(password).filter(|source| knowing(source).text(password) != REDACTED);
        assert_eq!(missed.map(|source| source.to_string()).collect::<Vec<_>>(), [""; 0]);
    }
}

#[test]
fn a_binary_entry_with_a_password_is_hidden_whole() {
    use base64::{Engine as _, engine::general_purpose::STANDARD};
    for (file, is_hidden) in
        [(&b"# f\xfcr\nrequirepass x7Q\n"[..], true), (b"# f\xfcr\nappendonly yes\n", false)]
    {
        let map = json!({"kind": "ConfigMap", "binaryData": {"redis.conf": STANDARD.encode(file)}});
        let written = knowing(&map).json(map.clone());
        assert_eq!(written["binaryData"]["redis.conf"] == REDACTED, is_hidden, "{written}");
    }
}

#[test]
fn a_password_in_source_code_is_hidden_and_the_code_stays() {
    let lines = [
        "define(\n  \"AUTH_KEY\" ,\n  \"§\"\n);",
        "config('REDIS_PASSWORD', default='§')",
        "define('REDIS_PASSWORD', ['shop', '§']);",
        "set :redis_password, '§'",
        "jedis.auth(\"shop\", \"§\");",
        "#define REDIS_PASSWORD \"§\"",
        "set $redis_password '§';",
        "<db:password id=\"a\">\n  §\n</db:password>",
        "<property value=\"§\" name=\"password\"/>",
    ];
    for line in lines {
        assert_eq!(
            Redactor::default().redact_source(&line.replace('§', "open sesame")),
            line.replace('§', REDACTED)
        );
    }
}

#[test]
fn a_password_that_is_an_ordinary_word_is_hidden_only_where_it_is_the_password() {
    let wrong = sources("restart").filter(|source| {
        let redactor = knowing(source);
        redactor.json(source.clone()).to_string().contains("restart")
            || redactor.text("after a restart").contains(REDACTED)
    });
    assert_eq!(wrong.map(|source| source.to_string()).collect::<Vec<_>>(), [""; 0]);
}

#[test]
fn any_characters_may_be_in_a_password() {
    let pieces = [
        "a", "Z", "7", " ", "\"", "'", "\\", "$", "#", "@", ":", "/", ";", ",", "=", "%", "é", ">",
        "&", ")",
    ];
    for seed in 0..40 {
        let password = format!("Qx{}Jv", random(seed, &pieces, 8));
        let file = json!({"file": format!("requirepass {}\n", json!(password))});
        for source in FIELDS.iter().map(|yaml| fields(yaml, &password)).chain([file]) {
            let written = knowing(&source).json(json!([source, password])).to_string();
            assert!(
                !written.contains("Qx") && !written.contains("Jv"),
                "{source} became {written}"
            );
        }
    }
}

#[test]
fn no_text_before_a_password_hides_it() {
    let pieces: Vec<&str> =
        TEXTS.iter().flat_map(|text| text.split_inclusive([' ', '"', '=', ':'])).collect();
    for seed in 0..200 {
        let text = format!("{}.\nrequirepass opensesame\n", random(seed, &pieces, 12));
        assert_eq!(knowing(&json!(text)).text("opensesame"), REDACTED, "{text}");
    }
}

#[test]
fn what_only_speaks_of_passwords_stays_as_it_is() {
    let texts = [
        "# requirepass is not compatible with aclfile\n# using the \"requirepass\" configuration \
         directive",
        "echo 'setting requirepass worked'; echo \"Wrong password: retrying\"; echo \"password: \
         not given\"",
        "requirepass \"\"\nmasterauth ${REDIS_PASSWORD}\ntls-auth-clients optional\ntls-key-file \
         /tls/tls.key",
        "sentinel auth-pass mymaster $PASSWORD\nsentinel auth-user mymaster watcher",
        "redis-server --requirepass --appendonly yes",
        "redis-server --requirepass \"$(cat /run/secrets/x)\"",
        "pw=$1; redis-cli --no-auth-warning -a \"$pw\" ping",
        "# masterauth <master-password>\npassword: '%%env_PASSWORD%%'",
        "redis-cli --askpass info; psql --no-password shop; initdb --auth=scram-sha-256",
        "sed -i \"s/^requirepass .*/requirepass $X/\" redis.conf",
        "cp -a source target; echo x | tee -a redis6379.conf; [ \"$(redis-cli ping)\" = PONG -a \
         ready = \"$x\" ]",
        "echo 'user default on nopass ~* &* +@all' >/data/users.acl",
        "redis://redis:6379/0 http://auth:8080/users/a@example.com registry:5000/auth@sha256:1234",
        "ALLOW_EMPTY_PASSWORD=yes REDIS_AUTH=false PASSWORD_FILE=/etc/x AUTH_MODE=simple \
         CACHE_KEY=sessions TOKEN_TTL=3600",
        "password: {{ include \"shop.password\" . | quote }}\nrequirepass {{ required \"Set it\" \
         .Values.password }}",
        "--requirepass ${PASSWORD:?must be set} --masterauth \"$${PASSWORD}\" ${MORE}",
        "REDISCLI_AUTH=\"$PASSWORD\" timeout 3 redis-cli ping; sed \"s|x|requirepass \
         ${PASSWORD}|g\"",
        "image: redis:7.2@sha256:1234 mailto:team@example.com 10.0.0.1:6379@16379 \
         redis://redis:6379 by team@example.com",
        "[10/Oct/2024:10:11:12] 2001:db8:1234:5:6::1 127.0.0.1:6379:6379 \
         redis://:$(PASSWORD)@redis",
        "volumes: [{name: tls, secret: {secretName: tls}}]\n# user <username> rules",
        "define('REDIS_HOST', 'jobs'); define('PASSWORD_FILE', '/etc/x'); getSecret('shop'); if \
         (password == 'x') { setKey('orders') }",
        "<property name=\"host\" value=\"jobs\"/><entry key=\"timeout\">2000</entry>",
        "id --user redis >/dev/null\necho adding user app >notes",
        "existingSecret: shop-auth\nsecretName: shop-tls\ntopologyKey: topology.k8s.io/zone\nkey: \
         password2",
    ];
    let written = texts.map(|text| knowing(&json!(text)).json(json!(text)));
    assert_eq!(written, texts.map(|text| json!(text)));
}

#[test]
fn a_password_is_hidden_as_programs_decode_and_print_it() {
    let redactor = knowing(&json!(["redis://:p%40ss-w0rd@redis", "--requirepass", "ca$$h-café"]));
    assert_eq!(redactor.text(r"p@ss-w0rd ca$h-café ca$h-caf\xc3\xa9"), [REDACTED; 3].join(" "));
}

#[test]
fn a_log_gives_away_generated_passwords_and_keeps_its_words() {
    let redactor = Redactor::default();
    redactor.learn_from_output(
        b">>> 'requirepass \"c0mputed-at-start\" \"x\"'\npassword: missing\nAUTH refused",
    );
    assert_eq!(redactor.text("c0mputed-at-start missing refused"), "[redacted] missing refused");
}

#[test]
fn a_dollar_sign_in_a_password_makes_no_other_value_secret() {
    let others = json!({"x": "left", "y": 12});
    assert_eq!(knowing(&json!([{"password": "pa$x-$(y)"}, others])).json(others.clone()), others);
}

#[test]
fn the_whole_value_is_hidden_and_what_follows_it_stays() {
    let lines = [
        ("args: [--requirepass, §, --port, 1]", "/open/sesame"),
        ("args: [--requirepass, §, --dir, /data]", "/data"),
        ("args: [--requirepass, §, --port, 1]", "open,sesame"),
        ("args: [--user, app, \">§\", --port, 1]", "/sesame"),
        ("args: [\"--requirepass\",\"§\",\"--port\",\"1\"]", "open sesame"),
        ("args: [\"--requirepass §\", \"--port 1\"]", "open sesame"),
        ("command: sh -c \"redis-server --requirepass § --port 1\"", "'a b!'sesame"),
        ("command: --requirepass § --port 1", "open$sesame now"),
        ("command: --requirepas § --port 1", "open sesame"),
        ("command: --requirepass § --port 1", "${PREFIX}sesame"),
        ("requirepass §", "{{ if .Values.a }}{{ .Values.a }}{{ else }}sesame{{ end }}"),
        ("- DB_PASSWORD=§ # rotated", "open, se=same)"),
        ("env: [{name: DB_PASSWORD, value: §}, {name: A, value: b}]", "open sesame"),
        ("{password: §, port: 1}", "open sesame"),
        ("test: [CMD, redis-cli, -a, §, ping]", "sesame"),
        ("REDISCLI_AUTH=§ redis-cli ping", "sesame"),
        ("echo \"requirepass §\" >> redis.conf", "open sesame"),
        ("redis:6379,password=§,ssl=false", "open, se@same"),
        ("redis://:§@a:6379,redis://app:§@b:6379/0", "12/open se@same"),
    ];
    for (line, password) in lines {
        assert_eq!(
            Redactor::default().redact_source(&line.replace('§', password)),
            line.replace('§', REDACTED)
        );
    }
}

#[test]
fn a_password_is_hidden_as_programs_cut_it() {
    let redactor = knowing(&json!(["--requirepass", "open", "sesame", "--masterauth", "p$ssword"]));
    let message = redactor.text(r#"'requirepass "open" "sesame"'; ssword is not set; a password"#);
    assert_eq!(message, r#"'requirepass "[redacted]"'; [redacted] is not set; a password"#);
}

#[test]
fn source_lines_keep_the_words_that_the_objects_use() {
    let redactor = knowing(&json!({"image": "getorchard/web"}));
    assert_eq!(
        redactor.redact_source("image: getorchard/web\npassword: orchard"),
        "image: getorchard/web\npassword: [redacted]"
    );
}
