//! Finds open logins, that is, ways into a Redis that bypass its password.
//!
//! At each Redis that has a password, it tries to use a key without that password, as each ACL user
//! that may need none.

use super::SurvivalRun;
use crate::{
    Result,
    login::passwordless::{AclUsers, UnauthenticatedAccess},
};
use futures::future::try_join_all;
use redis_conformance_observation::{
    observation::OpenLogin,
    view::{HealthView, Member},
};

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
    // A client certificate would log us in. If Redis demands one, no client gets in without it.
    if config.logs_in_by_certificate() {
        let is_on_by_default = true;
        if endpoint.tls.is_some() && config.is_on("tls-auth-clients", is_on_by_default) {
            return Ok(Vec::new());
        }
        endpoint.client_certificate = None;
    }

    let users = AclUsers::fetch(client, &endpoint, config).await?;
    if !users.has_password {
        return Ok(Vec::new());
    }

    let base_login = OpenLogin {
        workload: member.workload.clone(),
        container: member.container.clone(),
        user: None,
        has_requirepass: users.has_requirepass,
        unanswered: None,
    };
    let mut logins = Vec::new();
    let mut unanswered =
        users.no_answer.as_ref().map(|error| format!("Redis did not list its users: {error}"));
    for acl_user in &users.passwordless {
        match acl_user.try_keys(client, &endpoint).await? {
            UnauthenticatedAccess::UsesKeys => {
                logins.push(OpenLogin { user: acl_user.user.clone(), ..base_login.clone() });
            }
            UnauthenticatedAccess::Unknown(error) => {
                unanswered =
                    Some(format!("a request without it was neither served nor refused: {error}"));
            }
            UnauthenticatedAccess::Refused | UnauthenticatedAccess::Restricted => {}
        }
    }

    if let Some(reason) = unanswered {
        logins.push(OpenLogin { unanswered: Some(run.plan.redactor.text(&reason)), ..base_login });
    }
    Ok(logins)
}
