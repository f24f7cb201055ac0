//! Signs approved CertificateSigningRequests, and removes old ones and old PodCertificateRequests.

use isopod_kube_types::ConditionType::{Approved, Denied, Failed};
use isopod_kube_types::certificates::{CertificateSigningRequest, PodCertificateRequest};
use isopod_kube_types::{Condition, Json, Kind, Meta};

use crate::action::Query;
use crate::controller::Controller;
use crate::object::Object;
use crate::plan::Plan;
use crate::{Millis, SECOND};

pub(crate) const CERTIFICATES: Controller<CertificateSigningRequest> =
    Controller::new("certificate-controller", reconcile).only(|_, own| !own.is_terminating());

/// The cleaner reads only metadata, which keeps keys and certificates out of the cache.
pub(crate) const POD_REQUEST_CLEANER: Controller<dyn Object> =
    Controller::<dyn Object>::new("podcertificaterequest-cleaner-controller", expire_pod_request)
        .only(|_, own| own.kind_name() == PodCertificateRequest::KIND && !own.is_terminating());

const SIGNERS: [&str; 3] = [
    "kubernetes.io/kube-apiserver-client",
    "kubernetes.io/kube-apiserver-client-kubelet",
    "kubernetes.io/kubelet-serving",
];
const HOUR: Millis = 3600 * SECOND;
/// The time for which a request is kept after it was issued, was denied or has failed.
const SETTLED_REQUEST_LIFE: Millis = HOUR;
/// The time for which any other request is kept after its creation.
const PENDING_REQUEST_LIFE: Millis = 24 * HOUR;
const POD_REQUEST_LIFE: Millis = 15 * 60 * SECOND;

fn reconcile<'a>(plan: &mut Plan<'a>, request: &'a CertificateSigningRequest) {
    let conditions = &request.status.conditions;
    let is_settled = !request.status.certificate.0.is_empty()
        || conditions.is_true(Denied)
        || conditions.is_true(Failed);
    let expires = if is_settled {
        let decided = conditions.iter().filter_map(|own| own.last_update_time).max();
        decided.unwrap_or(request.created()).millis() + SETTLED_REQUEST_LIFE
    } else {
        request.created().millis() + PENDING_REQUEST_LIFE
    };

    if plan.has_date_passed(expires) {
        plan.delete(request);
    } else if !is_settled
        && plan.settings.signs_certificates
        && conditions.is_true(Approved)
        && SIGNERS.contains(&request.spec.signer_name.as_str())
    {
        sign(plan, request);
    }
}

fn expire_pod_request<'a>(plan: &mut Plan<'a>, request: &'a dyn Object) {
    if plan.has_date_passed(request.created().millis() + POD_REQUEST_LIFE) {
        plan.delete(request);
    }
}

fn sign(plan: &mut Plan<'_>, request: &CertificateSigningRequest) {
    let Some(answer) = plan.ask(Query::Sign(request.spec.to_json())) else {
        return;
    };
    let mut status = request.status.clone();
    match answer {
        Ok(certificate) => status.certificate = certificate,
        Err(failure) => {
            let mut failed =
                Condition::new(Failed, true, "SignerValidationFailure", &failure.message);
            failed.last_update_time = Some(plan.time());
            status.conditions.set(failed, plan.time());
        }
    }
    plan.set_status(request, &status);
}
