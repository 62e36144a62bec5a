mod real_redis;

use super::*;
use crate::{ManifestSet, ObjectIndex, Workload, redis::roles::mounted::MountedFile};
use proptest::{collection::vec, prelude::*, sample::select};
use redis_conformance_shell::{has_unresolved_part, mark_unresolved};
use rstest::rstest;
use std::collections::BTreeMap;

/// Reads `sh -c SCRIPT name redis-server '/a b'` in an image.
fn read_in(image: &str, script: &str) -> ScriptWalk {
    let pod = format!(
        "{{apiVersion: v1, kind: Pod, metadata: {{name: p}}, spec: {{containers: [{{name: main, image: {image}}}]}}}}"
    );
    let set = ManifestSet::parse(&pod, "a.yaml").expect("a pod");
    let workload = Workload::of(&set.objects[0]).expect("a pod");
    let container = workload.containers().next().expect("a container");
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
    let known = BTreeMap::from([
        ("PASSWORD".to_owned(), "p w".to_owned()),
        ("CLUSTER".to_owned(), mark_unresolved("CLUSTER")),
    ]);

    let machine = ContainerMachine::new(&ObjectIndex::new(&set), &container, &files, known);
    let place = Place { line: 10, ..Place::of_file("manifest") };
    let words = ["sh", "-c", script, "name", "redis-server", "/a b"];
    ScriptWalk::new(
        &machine,
        words.map(|word| (word.to_owned(), place.clone())).to_vec(),
        Files::default(),
    )
}

fn launches(script: &str) -> Vec<ServerLaunch> {
    read_in("redis", script).launches()
}

fn input_of_launch(script: &str) -> Text {
    launches(script).remove(0).input.expect("an input")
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
#[case::text_that_grows("A='--port 1'\nA=\"$A --save 60\"\nA+=' 1'\nredis-server $A", &["--port|1|--save|60", "--port|1|--save|60|1"])]
#[case::both_branches("if [ $CLUSTER = redis-server ]; then exec redis-server a; else exec redis-server b; fi", &["a", "b"])]
#[case::one_branch("if [ x = redis-server ]; then exec redis-server a; else exec redis-server b; fi", &["b"])]
#[case::a_script_that_cannot_start("[ -n \"$UNSET\" ] || exit 1; redis-server a", &["a"])]
#[case::a_script_that_calls_itself("echo '[ $CLUSTER ] && exec gosu redis $0 $@; redis-server $@' > /s; /s a", &["a"])]
#[case::optional_arguments("A=a; [ $CLUSTER ] && A=\"$A b\"; redis-server $A", &["a", "a|b"])]
#[case::cases("case \"$CLUSTER\" in\n  -*|*.conf) redis-server x ;;\n  *) sleep 1 ;;\nesac", &["x"])]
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
#[case::certainly_another_folder("cd /tmp; sh run.sh x a", &[])]
#[case::cd_in_a_function("cd /a; echo port 1 > r.conf; f() { cd /tmp; }; redis-server $(cat r.conf)", &["port|1"])]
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
#[case::what_only_a_run_reads("read -r P < /run/p; for I in 1 2; do redis-server --port $I --requirepass \"$P\"; done", &["--port|1|--requirepass|$P", "--port|2|--requirepass|$P"])]
#[case::arguments_of_a_function("start() { redis-server --port \"$1\"; }; start 7000; redis-server \"$1\"", &["--port|7000", "redis-server"])]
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
    assert_eq!(launches(script).iter().map(words).collect::<Vec<_>>(), servers);
}

#[test]
fn what_is_written_is_found_again_with_its_lines() {
    let script = "cat > /etc/a.conf <<EOF\nport 1\nrequirepass $PASSWORD\nEOF\ncat <<'END' >> \
                  /etc/a.conf 2>/dev/null\n$PASSWORD\nEND\n{ echo a; echo b; } > /c\ncp /c \
                  /d/\ncat /etc/a.conf /d/c | redis-server -\n";
    let input = input_of_launch(script);
    let found: Vec<(&str, u64)> =
        input.all_lines().into_iter().map(|(text, above)| (text, above.line - 10)).collect();
    assert_eq!(
        found,
        [("port 1\nrequirepass p w\n", 1), ("$PASSWORD\n", 5), ("a\n", 7), ("b\n", 7)]
    );
    assert_eq!(launches(script)[0].place.line, 20);
}

#[rstest]
#[case::in_an_unknown_folder("echo a > /tmp/x; cat $CLUSTER/x | redis-server -")]
#[case::after_an_edit("echo a > /data/x; sed -i s/a/b/ x; cat /data/x | redis-server -")]
#[case::after_an_edit_by_pwd("cd /a; echo a > x; sed -i s/a/b/ $PWD/x; cat x | redis-server -")]
fn a_written_file_is_not_read_in_the_place_of_an_unknown_one(#[case] script: &str) {
    assert_ne!(input_of_launch(script).certain().as_deref(), Some("a\n"));
}

#[test]
fn what_nothing_holds_is_reported() {
    let missing = |script| read_in("redis", script).missing_script().map(|(path, _)| path);
    assert_eq!(missing("exec /opt/start.sh x").as_deref(), Some("/opt/start.sh"));
    assert_eq!(missing("exec \"$CLUSTER\" x").as_deref(), Some("$CLUSTER"));
    assert_eq!(missing("false && /opt/start.sh"), None);
    assert_eq!(
        missing("/usr/local/bin/docker-entrypoint.sh redis-server a; /opt/bin/redis-server b"),
        None
    );
    let edited = input_of_launch("sed 's/^port .*/port 2/' /redis.conf > /a; redis-server - < /a");
    assert!(has_unresolved_part(&edited.certain().expect("one text")));
}

#[test]
fn an_unknown_image_may_set_any_variable_and_start_anywhere() {
    let launches = read_in("debian", "sh run.sh x $X").launches();
    assert_eq!(launches[0].arguments[0].0, mark_unresolved("X"));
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
