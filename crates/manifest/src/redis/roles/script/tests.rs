use super::*;
use crate::{Container, ManifestSet, Workload, redis::roles::mounted::MountedFile};
use proptest::{collection::vec, prelude::*, sample::select};
use rstest::rstest;

const POD: &str =
    "{ apiVersion: v1, kind: Pod, metadata: { name: p }, spec: { containers: [{ name: main }] } }";

/// Reads `sh -c SCRIPT name redis-server '/a b'`.
fn read(script: &str, image_sets: bool) -> (Vec<ServerLaunch>, Vec<String>) {
    let set = ManifestSet::parse(POD, "a.yaml").expect("a pod");
    let workload = Workload::of(&set.objects[0]).expect("a pod");
    let container: Container<'_> = workload.containers().next().expect("a container");
    let files = [
        ("/env", "FROM=file\n"),
        ("/redis.conf", "port 1\n"),
        ("/run.sh", "shift\nexec redis-server \"$@\"\n"),
    ];
    let files = files.map(|(path, content)| MountedFile {
        path: path.into(),
        content: content.into(),
        place: Place::of_file("file"),
        source: None,
    });
    let mut written = WrittenFiles::new();
    let known = BTreeMap::from([
        ("PASSWORD".to_owned(), "p w".to_owned()),
        ("CLUSTER".to_owned(), mark_unresolved("CLUSTER")),
    ]);
    let mut reader = ScriptReader::new(
        ContainerDisk::new(Some(&container), &files, &mut written),
        known,
        image_sets,
    );
    let place = Place { line: 10, ..Place::of_file("manifest") };
    reader.read_start_command(
        ["sh", "-c", script, "name", "redis-server", "/a b"]
            .map(|word| (word.to_owned(), place.clone()))
            .to_vec(),
    );
    (reader.launches, reader.missing_scripts.into_iter().map(|(what, _)| what).collect())
}

#[rstest]
#[case::continued("set -e\nexec redis-server \\\n  --port 6380 --requirepass \"$PASSWORD\" # why\n", &["--port|6380|--requirepass|p w"])]
#[case::without_quotes("redis-server --requirepass $PASSWORD", &["--requirepass|p|w"])]
#[case::unset_is_empty("redis-server --dir /data/${SUB:-x} $NOTHING \"$NOTHING\"", &["--dir|/data/x|"])]
#[case::single_quotes("redis-server '$PASSWORD' \\$X \"\\$Y\"", &["$PASSWORD|$X|$Y"])]
#[case::what_the_cluster_knows("redis-server --port \"$CLUSTER\" ${CLUSTER:-1} $((1 + 2))", &["--port|$CLUSTER|$CLUSTER|$((1 + 2))"])]
#[case::arguments("exec \"$@\"", &["/a b"])]
#[case::arguments_one_by_one("program=$1\nshift\nexec \"$program\" - \"$@\"", &["-|/a b"])]
#[case::arguments_set_anew("set -- redis-server \"$2\"\nset -- \"$@\" --port 1\nexec \"$@\"", &["/a b|--port|1"])]
#[case::text_that_grows("A='--port 1'\nA=\"$A --save 60\"\nA+=' 1'\nredis-server $A", &["--port|1|--save|60|1"])]
#[case::both_branches("if [ x = redis-server ]; then exec redis-server a; else exec redis-server b; fi", &["a", "b"])]
#[case::cases("case \"$1\" in\n  -*|*.conf) redis-server x ;;\n  *) sleep 1 ;;\nesac", &["x"])]
#[case::functions("start() {\n  exec redis-server --port 7\n}\nstart", &["--port|7"])]
#[case::a_file_of_the_set("P=$(cat /redis.conf)\nredis-server \"$P\" \"$(cat /none)\" `cat /redis.conf`", &["port 1|$(cat /none)|port|1"])]
#[case::what_only_passes_a_text_on("E=$(echo \"$PASSWORD\" | sed -e 's/ /_/g')\nredis-server \"$E\"", &["p_w"])]
#[case::what_a_program_prints("M=$(redis-cli info)\nredis-server \"x$M\"", &["x$(redis-cli info)"])]
#[case::another_file_goes_on(". /env\nredis-server $FROM", &["file"])]
#[case::another_script("exec /run.sh x --port 2", &["--port|2"])]
#[case::a_relative_script("cd /; sh run.sh x --port 2; ./run.sh x --port 3", &["--port|2", "--port|3"])]
#[case::a_bare_name_is_not_looked_up_there("cd /; run.sh x --port 2", &[])]
#[case::a_script_in_the_path("echo redis-server a > /usr/local/bin/go; go", &["a"])]
#[case::cd_ends_with_its_process("cd /; (cd /a); D=$(cd /b); sh -c 'cd /c'; sh run.sh x a", &["a"])]
#[case::cd_in_a_sourced_file("echo cd / > /cd.sh; . /cd.sh; sh run.sh x a", &["a"])]
#[case::the_parent_folder("cd /a/b; cd ../..; sh run.sh x a", &["a"])]
#[case::the_previous_folder("cd /; cd /tmp; cd -; sh run.sh x a", &["a"])]
#[case::an_unknown_folder("cd \"$(dirname $0)\"; sh run.sh x a; sh $CLUSTER/run.sh x b", &["a", "b"])]
#[case::the_folder_of_an_unknown_image("sh run.sh x a", &["a"])]
#[case::certainly_another_folder("cd /tmp; sh run.sh x a", &[])]
#[case::cd_in_a_function("cd /a; echo port 1 > r.conf; f() { cd /tmp; }; redis-server r.conf", &["/a/r.conf"])]
#[case::a_path_of_its_own("cd /tmp; PATH=/a:/; run.sh x a; bash run.sh x b", &["a", "b"])]
#[case::options_of_the_shell("bash -euo pipefail /run.sh x a", &["a"])]
#[case::wrappers("exec nice -n 5 setpriv --reuid redis env A=b timeout 9 /usr/bin/redis-server a", &["a"])]
#[case::a_wrapper_with_a_value("taskset -c 0 redis-server a; gosu redis dumb-init -- redis-server b; tini -s sh -c 'redis-server c'", &["a", "b", "c"])]
#[case::the_entrypoint("exec docker-entrypoint.sh --port 1", &["--port|1"])]
#[case::another_user("exec su redis -c 'redis-server a'", &["a"])]
#[case::in_the_background("redis-server a 2>&1 > /dev/null &\nwait", &["a"])]
#[case::who_only_speaks_of_it("echo redis-server\npgrep redis-server || redis-server --version\n", &[])]
#[case::who_asks_a_host_of_that_name("until nc -z redis-server 6379; do redis-cli -h redis-server ping; done; timeout 5 /usr/bin/nc -z redis-server 1", &[])]
#[case::lists("A=(--port \"$PASSWORD\" # why\n --save)\nA+=(60)\nexec redis-server \"${A[@]}\" x", &["--port|p w|--save|60|x"])]
#[case::lists_that_double("set -- a b\nset -- \"$@\" \"$@\"\nredis-server \"$@\"", &["a|b|a|b"])]
#[case::what_only_a_run_reads("read -r P < /run/p; for I in 1 2; do redis-server --port $I --requirepass \"$P\"; done", &["--port|$I|--requirepass|$P"])]
#[case::arguments_of_a_function("start() { exec redis-server --port \"$1\"; }; start 7000; redis-server \"$1\"", &["--port|$1", "redis-server"])]
#[case::a_default_with_a_hash("redis-server \"${A:-b #c}\" d", &["b #c|d"])]
#[case::eval("eval \"exec redis-server --port 8\"", &["--port|8"])]
#[case::a_comment_with_an_apostrophe("A=$(cat /none # it's here\n)\nredis-server a", &["a"])]
#[case::options_in_one_word("exec sh -ce 'redis-server a'", &["a"])]
#[case::with_its_path("/usr/local/bin/docker-entrypoint.sh redis-server a", &["a"])]
#[case::carriage_returns("if [ -n \"$1\" ]; then\r\n  redis-server a\r\nfi\r\n", &["a"])]
fn a_script_is_read_in_its_order(#[case] script: &str, #[case] servers: &[&str]) {
    let words = |server: &ServerLaunch| {
        server.arguments.iter().map(|(word, _)| without_marks(word)).collect::<Vec<_>>().join("|")
    };
    assert_eq!(read(script, false).0.iter().map(words).collect::<Vec<_>>(), servers);
}

#[test]
fn what_is_written_is_found_again_with_its_lines() {
    let script = "cat > /etc/a.conf <<EOF\nport 1\nrequirepass $PASSWORD\nEOF\ncat <<'END' >> \
                  /etc/a.conf 2>/dev/null\n$PASSWORD\nEND\n{ echo a; echo b; } > /c\ncp /c \
                  /d/\ncat /etc/a.conf /d/c | redis-server -\n";
    let (servers, _) = read(script, false);
    let found: Vec<(&str, u64)> =
        servers[0].input.iter().map(|(text, above)| (text.as_str(), above.line - 10)).collect();
    assert_eq!(
        found,
        [("port 1\nrequirepass p w\n", 1), ("$PASSWORD\n", 5), ("a\n", 7), ("b\n", 7)]
    );
    assert_eq!(servers[0].place.line, 20);
}

#[rstest]
#[case::in_an_unknown_folder("echo a > /tmp/x; cat $CLUSTER/x | redis-server -")]
#[case::after_an_edit("echo a > /data/x; sed -i s/a/b/ x; cat /data/x | redis-server -")]
#[case::after_an_edit_by_pwd("cd /a; echo a > x; sed -i s/a/b/ $PWD/x; cat x | redis-server -")]
fn a_written_file_is_not_read_in_the_place_of_an_unknown_one(#[case] script: &str) {
    let (servers, _) = read(script, false);
    let text: String = servers[0].input.iter().map(|(text, _)| text.as_str()).collect();
    assert_ne!(text, "a\n");
}

#[test]
fn what_nothing_holds_is_reported() {
    assert_eq!(read("exec /opt/start.sh x", false).1, ["/opt/start.sh"]);
    assert_eq!(read("exec \"$CLUSTER\" x", false).1, ["$CLUSTER"]);
    assert!(
        read("/usr/local/bin/docker-entrypoint.sh redis-server a; /opt/bin/redis-server b", false)
            .1
            .is_empty()
    );
    let (servers, _) =
        read("sed 's/^port .*/port 2/' /redis.conf > /a; redis-server - < /a", false);
    assert!(has_unresolved_part(&servers[0].input.last().expect("a part").0));
    assert_eq!(read("redis-server $X", true).0[0].arguments[0].0, mark_unresolved("X"));
}

/// Whatever stands in a script is read to its end, and what it names may not grow without limit.
#[test]
fn no_script_makes_it_stumble() {
    const PIECES: &[&str] = &[
        "'",
        "\"",
        "$(",
        "${",
        "$((",
        "`",
        ")",
        "}",
        "{",
        "(",
        "\\",
        "$",
        "<<E\n",
        "E\n",
        "<<-",
        "<<<",
        "<",
        ">",
        ">>",
        "&>",
        "2>&1",
        "|",
        "||",
        "&",
        "&&",
        ";;",
        "\n",
        " ",
        "\t",
        "#",
        "é",
        "=",
        "A=",
        "$A",
        "$A$A",
        "A=(",
        "${A[@]}",
        "${A:-",
        "$@",
        "$1",
        "exec ",
        "set -- ",
        "shift",
        "cd",
        ". /env",
        "sh -c ",
        "eval",
        "echo ",
        "printf ",
        "%s",
        "cat /redis.conf ",
        "sed s/a/",
        "tee ",
        "cp ",
        "redis-server ",
        "if ",
        "case x in ",
        "f() ",
        "/run.sh ",
        "$CLUSTER",
    ];
    let config = redis_conformance_testing::seeded(3000);
    proptest!(config, |(pieces in vec(select(PIECES), 0..40))| {
        let _ = read(&pieces.concat(), false);
    });
    let doubled = "A=x\n".to_owned()
        + &"A=$A$A\ncat /c /c > /d; cat /d /d > /c\n".repeat(100)
        + "redis-server \"$A\"";
    let circle = "f() { sh -c \"$0\"; }; ".repeat(50) + ". /run.sh; ";
    for script in [
        doubled,
        circle,
        "$(echo ".repeat(3000),
        "${A:-".repeat(100_000),
        "${A}".repeat(300_000),
        "set -- \"$@\" \"$@\"\n".repeat(100),
        "A=(a \"${A[@]}\" \"${A[@]}\")\n".repeat(100),
        "((((".repeat(3000),
        "cat <<E\n".repeat(3000),
    ] {
        let (servers, _) = read(&script, false);
        assert!(
            servers
                .iter()
                .flat_map(|server| &server.arguments)
                .all(|(word, _)| word.len() < 1 << 22)
        );
    }
}

proptest! {
    #![proptest_config(redis_conformance_testing::seeded(256))]

    #[test]
    fn arguments_go_to_each_start_and_nowhere_else(
        before in select(vec!["", "if [ $A = 'a;b' ]; then ", "echo starting redis-server && ", "until getent hosts redis-sentinel; do sleep 1; done; ", "*-0) "]),
        arguments in vec(select(vec![" --save ''", " \"a; #b\"", " $(echo $A | cut -c1-9)", " 2>&1 -", " a\\;b", " ä#b"]), 0..4),
        starts in select(vec![&["exec"][..], &["exec", "A=b exec"], &["exec gosu redis"]]),
        after in select(vec!["", " 2>&1", " \\", "; fi", " ;;", " &", " | tee log", " || exit 1", " # a; redis-server"]),
    ) {
        let line = |more: &str| {
            let starts: Vec<String> = starts.iter().map(|start| format!("{start} redis-server{}{more}", arguments.concat())).collect();
            format!("{before}{}{after}", starts.join("; else "))
        };
        prop_assert_eq!(with_arguments(&line(""), StartedProgram::Redis, "--new yes"), Some(line(" --new yes")));
    }
}
