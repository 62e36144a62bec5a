//! Tries to use a key without a password at each Redis that has one.

use super::Run;
use crate::survival::{
    Result,
    login::stranger::{Admission, Users},
    observation::OpenLogin,
    view::{Member, View},
};
use futures::future::try_join_all;

pub(super) async fn find(run: &Run, view: &View) -> Result<Vec<OpenLogin>> {
    let found = try_join_all(view.redis().map(|(member, _)| of_member(run, member))).await?;
    Ok(found.into_iter().flatten().collect())
}

async fn of_member(run: &Run, member: &Member) -> Result<Vec<OpenLogin>> {
    let client = &run.deployment.client;
    let mut endpoint = run.deployment.endpoint(member)?;
    let config = &run.deployment.server(member)?.role.config;
    if config.logs_in_by_certificate() {
        if endpoint.tls.is_some() && config.is_on("tls-auth-clients", true) {
            return Ok(Vec::new());
        }
        endpoint.client_certificate = None;
    }

    let users = Users::of(client, &endpoint, config).await?;
    if !users.has_password {
        return Ok(Vec::new());
    }

    let login = |user, unanswered: Option<String>| OpenLogin {
        workload: member.workload.clone(),
        container: member.container.clone(),
        user,
        has_requirepass: users.has_requirepass,
        unanswered: unanswered.map(|why| run.plan.redactor.text(&why)),
    };
    let mut open = Vec::new();
    let mut unanswered =
        users.silence.as_ref().map(|why| format!("Redis did not list its users: {why}"));
    for stranger in &users.strangers {
        match stranger.try_keys(client, &endpoint).await? {
            Admission::UsesKeys => open.push(login(stranger.user.clone(), None)),
            Admission::Unknown(why) => {
                unanswered =
                    Some(format!("a request without it was neither served nor refused: {why}"));
            }
            Admission::Refused | Admission::Restricted => {}
        }
    }
    open.extend(unanswered.map(|why| login(None, Some(why))));
    Ok(open)
}
