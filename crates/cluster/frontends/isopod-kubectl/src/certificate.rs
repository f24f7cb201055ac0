//! `certificate approve` and `certificate deny`.

use anyhow::{Result, ensure};
use http::Method;
use isopod_command::Operands;
use isopod_kube_client::{Object, Resource};
use serde_json::json;

use crate::session::{CONNECTION, Session};
use crate::{Action, say};

pub(crate) static APPROVE: Action = Action {
    names: &["certificate approve"],
    usage: "NAME...",
    summary: "Approve CertificateSigningRequests",
    flags: &[CONNECTION],
    operands: Operands::AtLeast(1),
    run: |(), flags| {
        crate::run(flags, async |session| decide(&session, "Approved", "KubectlApprove").await)
    },
    ..Action::DEFAULT
};

pub(crate) static DENY: Action = Action {
    names: &["certificate deny"],
    summary: "Deny CertificateSigningRequests",
    run: |(), flags| {
        crate::run(flags, async |session| decide(&session, "Denied", "KubectlDeny").await)
    },
    ..APPROVE
};

async fn decide(session: &Session, decision: &str, reason: &str) -> Result<()> {
    let outcome = decision.to_lowercase();
    for operand in &session.flags.operands {
        let resource = Resource::CERTIFICATE_SIGNING_REQUESTS;
        let name = match operand.split_once('/') {
            Some((kind, name)) => {
                ensure!(*session.resource(kind)? == resource, "{operand} is no signing request");
                name
            }
            None => operand,
        };
        let target = session.target(&resource, name);
        let mut request = session.client.get(&resource, &target.key).await?;

        let earlier = ["Approved", "Denied"].into_iter().find(|it| request.condition(it).is_some());
        if let Some(earlier) = earlier {
            ensure!(
                earlier == decision,
                "certificate signing request {name:?} is already {earlier}"
            );
        } else {
            let mut conditions = request["status"]["conditions"].items().to_vec();
            conditions.push(json!({"type": decision, "status": "True", "reason": reason,
                "message": format!("This CSR was {outcome} with kubectl."),
                "lastUpdateTime": isopod_kube_client::now()}));
            request["status"]["conditions"] = conditions.into();
            session.client.send(Method::PUT, &(target.path() + "/approval"), &request).await?;
        }
        say(format!("{target} {outcome}"))?;
    }
    Ok(())
}
