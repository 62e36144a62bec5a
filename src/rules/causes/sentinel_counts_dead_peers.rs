//! Replaced Sentinels still count towards the majority.

use crate::{
    manifest::{
        Edit,
        roles::{Server, has_words},
    },
    rules::{Category, Facts, Rule, context::Context, explanation::Explanation},
    survival::{
        observation::Observation,
        result::SymptomKind,
        view::{Member, Monitor},
        wordings::Logged,
    },
    verdicts::finding::Finding,
};

pub(super) const RULE: Rule = Rule {
    id: "sentinel-counts-dead-peers",
    title: "Replaced Sentinels still count towards the majority",
    category: Category::Sentinel,
    explanation: "A Sentinel that loses its config file gets a new id. The others never forget \
                  the old one, so the majority grows until the living cannot reach it.",
    fix: "Give each Sentinel a `sentinel myid` that stays the same when its pod is replaced. Then \
          run `SENTINEL RESET '*'` on one at a time.",
    confirm,
    inspect,
    check,
    example: Some([
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2",
        "sentinel.conf: |\n  sentinel myid ID-FROM-THE-POD-NAME\n  sentinel monitor m 10.0.0.1 \
         6379 2",
    ]),
    repair: Some(repair),
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    let outvoted = |monitor: &Monitor| {
        dead(context.observation, monitor) > 0 && monitor.votes_needed() > context.voters()
    };
    let view = context.view();
    let not_elected = context.observation.logged(Logged::NotElected);
    let (member, monitor) = match &context.symptom.kind {
        SymptomKind::NoMajority { pod, .. } => view.monitors().find(|(member, monitor)| {
            member.pod == *pod && dead(context.observation, monitor) > 0
        })?,
        SymptomKind::NotPromoted { .. }
            if not_elected.is_some() || view.monitors().all(|(_, monitor)| outvoted(monitor)) =>
        {
            view.monitors().find(|(_, monitor)| outvoted(monitor))?
        }
        SymptomKind::Miscounts => {
            let (member, monitor) =
                view.monitors().find(|(_, monitor)| dead(context.observation, monitor) > 0)?;
            let (pod, votes, counted) =
                (&member.pod, monitor.votes_needed(), monitor.other_sentinels + 1);
            let why = format!(
                "the Sentinel of {pod} still counts dead Sentinels, so its majority is {votes} of \
                 {counted}"
            );
            return Some(explain(context.facts, member, why));
        }
        _ => return None,
    };
    let why = format!(
        "the Sentinel of {} still counts dead Sentinels, so its majority is {} of {}, and only {} \
         could vote",
        member.pod,
        monitor.votes_needed(),
        monitor.other_sentinels + 1,
        context.voters()
    );
    Some(explain(context.facts, member, why).quote(not_elected).roles(view))
}

fn inspect(facts: &Facts<'_>, observation: &Observation) -> Vec<Explanation> {
    let monitors = observation.after.iter().flat_map(|after| after.view.monitors());
    let why = "a later failover may find no majority: the Sentinels still count dead Sentinels \
               whose pods were replaced";
    monitors
        .filter(|(_, monitor)| dead(observation, monitor) > 0)
        .map(|(member, _)| Explanation {
            event: observation.event,
            ..explain(facts, member, why.to_owned()).predicted()
        })
        .collect()
}

/// How many more Sentinels it counts than the deployment has.
fn dead(observation: &Observation, monitor: &Monitor) -> u64 {
    (monitor.other_sentinels + 1).saturating_sub(
        observation.before.view.members.iter().filter(|member| member.is_sentinel).count() as u64,
    )
}

fn explain(facts: &Facts<'_>, member: &Member, why: String) -> Explanation {
    let server = facts.server_of(member);
    Explanation::new(server, why)
        .at(facts.mention(server, &["myid"]).or_else(|| facts.monitor_line(server)))
}

fn check(facts: &Facts<'_>) -> Option<Explanation> {
    let forgets = |server: &Server| {
        let is_temporary = |file: &String| {
            file.starts_with("/tmp/")
                || !file.starts_with(&facts.redis.data.mount_path)
                || !facts.redis.data.volume.outlives_the_pod()
        };
        let is_own = server.id.workload == facts.redis.server.id.workload;
        is_own
            && !announces_name(facts, server)
            && server.config.files.first().is_some_and(is_temporary)
            && !facts.may_set(server, &["myid"])
            && Facts::sentinel_setting(server, "myid").is_none()
    };
    let server = &facts.sentinels().into_iter().find(|sentinel| forgets(&sentinel.server))?.server;
    Some(
        Explanation::new(
            server,
            "a replaced Sentinel may get a new id, and the others would still count the old one",
        )
        .at(facts.monitor_line(server)),
    )
}

/// A new id at a known address replaces the old one.
fn announces_name(facts: &Facts<'_>, server: &Server) -> bool {
    let scripts = facts.scripts(server);
    let mut lines = scripts.iter().flat_map(|script| script.lines_with("sentinel announce-ip"));
    lines.any(|line| line.to_lowercase().contains("name") && !has_words(&line, "hostname i"))
}

fn repair(facts: &Facts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    // Only the pods of a StatefulSet keep their names.
    let server = &facts
        .sentinels()
        .into_iter()
        .find(|sentinel| sentinel.server.id.workload.kind == "StatefulSet")?
        .server;
    let (id, lines) = ("$(echo $HOSTNAME | sha1sum | cut -c1-40)", facts.lines(server));
    // A shell expands a here-document unless its delimiter is quoted.
    let opens = |line: &str| {
        line.split_once("<<").is_some_and(|(_, delimiter)| !delimiter.contains(['\'', '"']))
    };
    let mut document = lines.iter().skip_while(|(line, _)| !opens(line)).skip(1);
    if let Some((_, place)) = document.find(|(line, _)| line.starts_with("sentinel monitor")) {
        return Some(vec![Edit::Insert {
            place: place.clone(),
            lines: vec![format!("sentinel myid {id}")],
        }]);
    }
    let appended = lines
        .iter()
        .filter(|(line, place)| place.column == 0 && line.starts_with("echo \"sentinel monitor"))
        .map(|(line, place)| {
            let file = line
                .rsplit_once("\" >> ")
                .map(|(_, file)| file)
                .filter(|file| !file.contains([' ', ';']))?;
            Some(Edit::Insert {
                place: place.clone(),
                lines: vec![format!("echo \"sentinel myid {id}\" >> {file}")],
            })
        });
    // The new line would take over the condition of the line above.
    let is_continued = lines.iter().any(|(line, _)| line.ends_with(['|', '&', '\\']));
    if let Some(edits) =
        appended.collect::<Option<Vec<_>>>().filter(|edits| !edits.is_empty() && !is_continued)
    {
        return Some(edits);
    }
    facts.add_shell_arguments(server, &format!("--sentinel myid {id}"))
}
