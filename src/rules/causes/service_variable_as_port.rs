//! A server takes the variable that Kubernetes sets for a Service for its port.

use crate::{
    manifest::{Edit, Source},
    rules::{Facts, Rule, context::Context, explanation::Explanation},
    survival::wordings::Logged,
    verdicts::finding::Finding,
};

pub(super) const RULE: Rule = Rule {
    id: "service-variable-as-port",
    title: "A variable that Kubernetes sets for a Service is used as a port",
    explanation: "For a Service `redis`, Kubernetes sets `REDIS_PORT=tcp://10.0.0.1:6379` in \
                  every pod of its namespace. A script that expects a number there gives Redis \
                  that address, and Redis exits.",
    fix: "Set `enableServiceLinks: false` in the pod, or set the variable in the container.",
    confirm,
    check,
    example: Some([
        "container: {args: [sh, -c, 'exec redis-server --port ${REDIS_PORT:-6379}']}",
        "container: {args: [sh, -c, 'exec redis-server --port ${REDIS_PORT:-6379}']}\npod: \
         {enableServiceLinks: false}",
    ]),
    repair: Some(repair),
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    let crash = super::container_does_not_start::logged(context, Logged::RefusedLine)
        .filter(|crash| crash.why.contains("tcp://"))?;
    let why = "the server does not start: in place of a port it gets the address that Kubernetes \
               puts into a Service's variable";
    Some(Explanation { why: why.into(), evidence: vec![crash.why], ..crash })
}

fn check(facts: &Facts<'_>) -> Option<Explanation> {
    let server = &facts.redis.server;
    let port = server
        .config
        .setting("port")
        .filter(|_| facts.value("enableServiceLinks").is_none_or(|links| links != false))?;
    let container = facts.container(server)?;
    let used = port.values.first()?.strip_prefix('$')?.trim_matches(['{', '}']);
    let is_used = |variable: &String| {
        variable == used
            && !facts.may_run(server, |command| {
                command.program() == "unset" && command.has_argument(variable)
            })
            && container.items("envFrom").next().is_none()
            && container.items("env").all(|(_, own)| own["name"] != variable.as_str())
    };
    let services = server.services.iter().filter(|service| !service.headless);
    let variable = services
        .map(|service| format!("{}_PORT", service.key.name.to_uppercase().replace('-', "_")))
        .find(is_used)?;
    let why = format!(
        "Redis would refuse to start: Kubernetes sets {variable} to an address such as \
         tcp://10.0.0.1:6379"
    );
    Some(facts.warn(why).at(port.place.clone()).fails(Source::Written))
}

fn repair(facts: &Facts<'_>, finding: &Finding) -> Option<Vec<Edit>> {
    let workload = facts.workload(facts.server(&finding.subject, ""))?;
    Some(vec![Edit::set(
        workload.object,
        &format!("{}/enableServiceLinks", workload.pod_spec()),
        false,
    )])
}
