//! Publishes the CA that verifies the API server as a ClusterTrustBundle.

use isopod_base::Digest;
use isopod_kube_types::certificates::ClusterTrustBundle;
use isopod_kube_types::core::Namespace;
use isopod_kube_types::{Kind, Meta};

use crate::change::Change;
use crate::controller::Controller;
use crate::object::Typed;
use crate::plan::Plan;
use crate::{Cache, Key, SECOND};

/// A controller needs a subject even while the bundle is missing, so this one reconciles the
/// namespace `kube-system`, which always exists.
pub(crate) const PUBLISHER: Controller<Namespace> =
    Controller::new("kube-apiserver-serving-clustertrustbundle-publisher-controller", publish)
        .only(|_, namespace| namespace.name() == SUBJECT)
        .triggered_by(triggers);

/// The start of the names of the signer's bundles. No other signer's bundle may use it.
pub(crate) const NAME_PREFIX: &str = "kubernetes.io:kube-apiserver-serving:";
const SIGNER: &str = "kubernetes.io/kube-apiserver-serving";
const SUBJECT: &str = "kube-system";

fn triggers(_: &Cache, change: &Change<'_>) -> Vec<Key> {
    let is_ours = change.is::<ClusterTrustBundle>() && change.name().starts_with(NAME_PREFIX);
    if is_ours { vec![Namespace::key_of("", SUBJECT)] } else { Vec::new() }
}

fn publish<'a>(plan: &mut Plan<'a>, _: &'a Namespace) {
    let cache = plan.cache;
    let pem = &plan.settings.root_ca;
    if pem.is_empty() {
        return;
    }
    if !cache.is_served(ClusterTrustBundle::KIND) {
        return plan.wake(plan.now + SECOND);
    }

    let name = format!("{NAME_PREFIX}{:.24}", Digest::sha256(pem.as_bytes()).hex());
    if let Some(bundle) = cache.object::<ClusterTrustBundle>("", &name) {
        plan.update(bundle, |new| new.spec.trust_bundle.clone_from(pem));
    } else {
        let mut bundle = ClusterTrustBundle::default();
        bundle.metadata.name.clone_from(&name);
        bundle.spec.signer_name = SIGNER.to_owned();
        bundle.spec.trust_bundle.clone_from(pem);
        plan.create(&bundle);
    }

    // These writes are skipped if the one above fails, so the signer always has a bundle.
    for bundle in cache.every::<ClusterTrustBundle>() {
        if bundle.spec.signer_name == SIGNER && bundle.name() != name && !bundle.is_terminating() {
            plan.delete(bundle);
        }
    }
}
