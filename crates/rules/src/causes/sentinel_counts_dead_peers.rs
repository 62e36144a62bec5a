//! Rule: Sentinels still count peers whose pods were replaced, so the majority keeps growing.

use crate::{
    Category, CauseRule, ManifestFacts, context::SymptomContext, explanation::Explanation,
};
use redis_conformance_manifest::{
    Edit, Place,
    roles::{Server, has_words},
};
use redis_conformance_observation::{
    observation::EventObservation,
    result::SymptomKind,
    view::{Member, MonitoredMaster},
    wordings::Logged,
};
use redis_conformance_verdicts::finding::Finding;

pub(super) const RULE: CauseRule = CauseRule {
    id: "sentinel-counts-dead-peers",
    title: "Replaced Sentinels still count towards the majority",
    category: Category::Sentinel,
    explanation: "A Sentinel that loses its config file gets a new id. The others never forget \
                  the old one, so the majority grows until the living cannot reach it.",
    fix: "Give each Sentinel a `sentinel myid` that stays the same when its {pod} is replaced. \
          Then run `SENTINEL RESET '*'` on one at a time.",
    confirm,
    inspect,
    check,
    // A change to healthy manifests that triggers the rule, and a similar one that does not.
    bad_and_good_example: Some([
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2",
        "sentinel.conf: |\n  sentinel myid ID-FROM-THE-POD-NAME\n  sentinel monitor m 10.0.0.1 \
         6379 2",
    ]),
    repair: Some(repair),
    ..CauseRule::FALLBACK
};

/// A shell expression that derives a Sentinel id from the pod's name.
const ID_FROM_POD_NAME: &str = "$(echo $HOSTNAME | sha1sum | cut -c1-40)";

/// Explains a wrong count of Sentinels, or a vote that dead Sentinels made impossible to win.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    let observation = context.observation;
    let view = context.view();
    let lost_election_line = observation.logged(Logged::NotElected);

    let (sentinel, monitor) = match &context.symptom.kind {
        SymptomKind::Miscounts => return explain_wrong_count(context),
        // The failover worked, but the Sentinel of this pod could not have led it.
        SymptomKind::NoMajority { pod, .. } => view.monitors().find(|(sentinel, monitor)| {
            sentinel.pod == *pod && counts_dead_peers(observation, monitor)
        })?,
        SymptomKind::NotPromoted { .. } => {
            // Dead Sentinels are blamed only with evidence: a Sentinel has logged a lost election,
            // or they keep every Sentinel from winning one.
            let none_can_win =
                view.monitors().all(|(_, monitor)| cannot_win_vote(context, monitor));
            let has_evidence = lost_election_line.is_some() || none_can_win;
            if !has_evidence {
                return None;
            }
            view.monitors().find(|(_, monitor)| cannot_win_vote(context, monitor))?
        }
        _ => return None,
    };

    let why = format!(
        "the Sentinel of {} still counts dead Sentinels, so its majority is {} of {}, and only {} \
         could vote",
        sentinel.pod,
        monitor.votes_needed(),
        monitor.other_sentinels + 1,
        context.voter_count()
    );
    Some(
        blame_sentinel_id(context.facts, sentinel, why)
            .quote(lost_election_line)
            .with_member_states(view),
    )
}

fn explain_wrong_count(context: &SymptomContext<'_>) -> Option<Explanation> {
    let mut monitors = context.view().monitors();
    let (sentinel, monitor) =
        monitors.find(|(_, monitor)| counts_dead_peers(context.observation, monitor))?;

    let why = format!(
        "the Sentinel of {} still counts dead Sentinels, so its majority is {} of {}",
        sentinel.pod,
        monitor.votes_needed(),
        monitor.other_sentinels + 1
    );
    Some(blame_sentinel_id(context.facts, sentinel, why))
}

/// Whether a Sentinel counts dead peers, and needs more votes than there were live Sentinels.
fn cannot_win_vote(context: &SymptomContext<'_>, monitor: &MonitoredMaster) -> bool {
    counts_dead_peers(context.observation, monitor)
        && monitor.votes_needed() > context.voter_count()
}

/// Whether a Sentinel counts more Sentinels than the deployment has.
fn counts_dead_peers(observation: &EventObservation, monitor: &MonitoredMaster) -> bool {
    let members = &observation.before.view.members;
    let deployed = members.iter().filter(|member| member.is_sentinel).count() as u64;
    let counted = monitor.other_sentinels + 1;
    counted > deployed
}

/// Warns about each Sentinel that counts dead peers after the event.
fn inspect(facts: &ManifestFacts<'_>, observation: &EventObservation) -> Vec<Explanation> {
    let Some(after) = &observation.after else { return Vec::new() };
    let why = facts.words().fill(
        "a later failover may find no majority: the Sentinels still count dead Sentinels whose \
         {pod}s were replaced",
    );

    let mut explanations = Vec::new();
    for (sentinel, monitor) in after.view.monitors() {
        if counts_dead_peers(observation, monitor) {
            let explanation = blame_sentinel_id(facts, sentinel, why.to_owned()).predicted();
            explanations.push(Explanation { event: observation.event, ..explanation });
        }
    }
    explanations
}

/// Blames the Sentinel's `myid` line, or else its `sentinel monitor` line.
fn blame_sentinel_id(facts: &ManifestFacts<'_>, sentinel: &Member, why: String) -> Explanation {
    let server = facts.server_of(sentinel);
    let place =
        facts.line_mentioning(server, &["myid"]).or_else(|| facts.place_of_monitor_line(server));
    Explanation::new(server, why).at(place)
}

/// Warns if a replaced Sentinel would join its peers under a new id.
fn check(facts: &ManifestFacts<'_>) -> Option<Explanation> {
    let sentinel =
        facts.sentinels().into_iter().find(|sentinel| leaves_dead_id(facts, &sentinel.server))?;

    let server = &sentinel.server;
    let why = "a replaced Sentinel may get a new id, and the others would still count the old one";
    Some(Explanation::new(server, why).at(facts.place_of_monitor_line(server)))
}

/// Whether this Sentinel runs in the pods of Redis, and its old id stays behind when its pod is
/// replaced.
fn leaves_dead_id(facts: &ManifestFacts<'_>, server: &Server) -> bool {
    let is_in_redis_pod = server.id.workload == facts.redis.server.id.workload;
    if !is_in_redis_pod {
        return false;
    }

    // If a Sentinel announces a host name that its peers know, its new id replaces the old one.
    if announces_host_name(facts, server) {
        return false;
    }

    // A Sentinel stores its id in its config file. The id is lost unless that file is on the data
    // volume, and the volume outlives the pod.
    let Some(config_path) = server.config.files.first() else { return false };
    let data = &facts.redis.data;
    let loses_config = config_path.starts_with("/tmp/")
        || !config_path.starts_with(&data.mount_path)
        || !data.volume.outlives_the_pod();

    loses_config && !may_have_fixed_id(facts, server)
}

fn may_have_fixed_id(facts: &ManifestFacts<'_>, server: &Server) -> bool {
    facts.may_set(server, &["myid"]) || ManifestFacts::sentinel_setting(server, "myid").is_some()
}

/// Whether `sentinel announce-ip` seems to get a host name, as from `$HOSTNAME` or `$POD_NAME`.
/// `$(hostname -i)` does not count, because it prints an address.
fn announces_host_name(facts: &ManifestFacts<'_>, server: &Server) -> bool {
    let scripts = facts.scripts(server);
    let mut lines = scripts.iter().flat_map(|script| script.lines_with("sentinel announce-ip"));
    // `has_words` ignores the dash of an option, so "hostname i" matches `hostname -i`.
    lines.any(|line| line.to_lowercase().contains("name") && !has_words(&line, "hostname i"))
}

/// Adds a `sentinel myid` that is derived from the pod's name, in a place where a shell expands it.
fn repair(facts: &ManifestFacts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    // Only the pods of a StatefulSet keep their names.
    let sentinel = facts
        .sentinels()
        .into_iter()
        .find(|sentinel| sentinel.server.id.workload.kind == "StatefulSet")?;
    let lines = facts.command_and_file_lines(&sentinel.server);

    if let Some(edit) = add_id_to_here_document(&lines) {
        return Some(vec![edit]);
    }
    if let Some(edits) = add_id_with_echo(&lines) {
        return Some(edits);
    }
    facts.add_shell_arguments(&sentinel.server, &format!("--sentinel myid {ID_FROM_POD_NAME}"))
}

/// Inserts the id above a `sentinel monitor` line in a here-document.
fn add_id_to_here_document(lines: &[(String, Place)]) -> Option<Edit> {
    let mut document = lines.iter().skip_while(|(line, _)| !opens_expanded_document(line)).skip(1);
    let (_, place) = document.find(|(line, _)| line.starts_with("sentinel monitor"))?;

    let new_line = format!("sentinel myid {ID_FROM_POD_NAME}");
    Some(Edit::Insert { place: place.clone(), lines: vec![new_line] })
}

/// Whether the line opens a here-document that the shell expands: one without a quoted delimiter.
fn opens_expanded_document(line: &str) -> bool {
    line.split_once("<<").is_some_and(|(_, delimiter)| !delimiter.contains(['\'', '"']))
}

/// Inserts an `echo` of the id above each `echo "sentinel monitor …" >> FILE` of a script. Returns
/// `None` if there is no such line, or if one of them cannot be edited safely.
fn add_id_with_echo(lines: &[(String, Place)]) -> Option<Vec<Edit>> {
    // If the line above is `[ -f sentinel.conf ] ||`, the new line would take over that condition,
    // and the old line would always run. So a script with any continued line is left alone.
    if lines.iter().any(|(line, _)| line.ends_with(['|', '&', '\\'])) {
        return None;
    }

    let mut edits = Vec::new();
    for (line, place) in lines {
        // Only a YAML field has a column. The lines inside a script have the column 0.
        let is_script_line = place.column == 0;
        if !is_script_line || !line.starts_with("echo \"sentinel monitor") {
            continue;
        }

        let (_, file) = line.rsplit_once("\" >> ")?;
        // In `>> sentinel.conf; exit`, more than the file's name would be copied to the new line.
        if file.contains([' ', ';']) {
            return None;
        }
        let new_line = format!("echo \"sentinel myid {ID_FROM_POD_NAME}\" >> {file}");
        edits.push(Edit::Insert { place: place.clone(), lines: vec![new_line] });
    }

    if edits.is_empty() { None } else { Some(edits) }
}
