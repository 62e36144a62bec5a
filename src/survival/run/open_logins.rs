//! Finds open logins: tries to use a key without the password at each Redis that has a password.

use super::SurvivalRun;
use crate::survival::{
    Result,
    login::passwordless::{AclUsers, UnauthenticatedAccess},
    observation::OpenLogin,
    view::{HealthView, Member},
};
use futures::future::try_join_all;

/// Returns the open logins of every Redis that answers.
pub(super) async fn find(run: &SurvivalRun, view: &HealthView) -> Result<Vec<OpenLogin>> {
    let attempts = view.redis().map(|(member, _)| find_at_member(run, member));
    let logins_by_member = try_join_all(attempts).await?;
    Ok(logins_by_member.into_iter().flatten().collect())
}

/// Returns each login that needs no password at this Redis. One more entry gives the reason if an
/// attempt had no clear answer.
async fn find_at_member(run: &SurvivalRun, member: &Member) -> Result<Vec<OpenLogin>> {
    let client = &run.deployment.client;
    let mut endpoint = run.deployment.endpoint(member)?;
    let config = &run.deployment.server(member)?.role.config;
    if config.logs_in_by_certificate() {
        if endpoint.tls.is_some() && config.is_on("tls-auth-clients", true) {
            return Ok(Vec::new());
        }
        endpoint.client_certificate = None;
    }

    let users = AclUsers::fetch(client, &endpoint, config).await?;
    if !users.has_password {
        return Ok(Vec::new());
    }

    let anonymous = OpenLogin {
        workload: member.workload.clone(),
        container: member.container.clone(),
        user: None,
        has_requirepass: users.has_requirepass,
        unanswered: None,
    };
    let mut logins = Vec::new();
    let mut unanswered =
        users.no_answer.as_ref().map(|why| format!("Redis did not list its users: {why}"));
    for stranger in &users.passwordless {
        match stranger.try_keys(client, &endpoint).await? {
            UnauthenticatedAccess::UsesKeys => {
                logins.push(OpenLogin { user: stranger.user.clone(), ..anonymous.clone() });
            }
            UnauthenticatedAccess::Unknown(why) => {
                unanswered =
                    Some(format!("a request without it was neither served nor refused: {why}"));
            }
            UnauthenticatedAccess::Refused | UnauthenticatedAccess::Restricted => {}
        }
    }

    if let Some(reason) = unanswered {
        logins.push(OpenLogin { unanswered: Some(run.plan.redactor.text(&reason)), ..anonymous });
    }
    Ok(logins)
}
