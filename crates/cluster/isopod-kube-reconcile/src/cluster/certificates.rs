//! Signs approved CertificateSigningRequests, and removes old requests.

use serde_json::Value;

use crate::action::Query;
use crate::conditions::{self, condition};
use crate::controller::Controller;
use crate::object::{Fields, Object, SECOND, timestamp};
use crate::plan::Plan;

pub(crate) const CERTIFICATES: Controller =
    Controller::new("certificate-controller", "CertificateSigningRequest", reconcile);

const SIGNERS: [&str; 3] = [
    "kubernetes.io/kube-apiserver-client",
    "kubernetes.io/kube-apiserver-client-kubelet",
    "kubernetes.io/kubelet-serving",
];
const HOUR: i64 = 3600 * SECOND;

fn reconcile<'a>(plan: &mut Plan<'a>, request: &'a Value) {
    let is_settled = !request["status"]["certificate"].is_null()
        || request.is_condition_true("Denied")
        || request.is_condition_true("Failed");
    let decided = request["status"]["conditions"]
        .items()
        .iter()
        .filter_map(|own| own["lastUpdateTime"].time())
        .max();
    let expires = if is_settled {
        decided.unwrap_or(request.created()) + HOUR
    } else {
        request.created() + 24 * HOUR
    };
    if plan.has_passed(expires) {
        plan.delete(request);
        return;
    }
    if is_settled
        || !plan.settings.signs_certificates
        || !request.is_condition_true("Approved")
        || !SIGNERS.contains(&request["spec"]["signerName"].text())
    {
        return;
    }
    let mut status = request["status"].clone();
    match plan.ask(Query::Sign(request["spec"].clone())) {
        Some(Ok(certificate)) => status["certificate"] = certificate.clone(),
        Some(Err(failure)) => {
            let mut failed = condition("Failed", true, "SignerValidationFailure", &failure.message);
            failed["lastUpdateTime"] = timestamp(plan.now);
            conditions::set(&mut status, failed, plan.now);
        }
        None => {}
    }
    plan.set_status(request, status);
}
