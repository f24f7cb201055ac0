//! The resources that a node may list, each watched for as long as a pod needs it.

use std::borrow::Cow;
use std::sync::{Arc, Weak};

use isopod_base::lock;
use isopod_kube_client::{Informer, Query, Resource};
use isopod_kube_types::certificates::PodCertificateRequest;
use isopod_kube_types::decode_lossy;

use crate::agent::Agent;
use crate::worker::Worker;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Collection {
    TrustBundles,
    /// The PodCertificateRequests of this node.
    CertificateRequests,
}

/// A value for each [`Collection`].
pub(super) type PerCollection<T> = [T; 2];

/// The first list of a kind has not arrived.
#[derive(Debug, thiserror::Error)]
#[error("{0} informer has not yet synced")]
pub(crate) struct NotSynced(pub(crate) Cow<'static, str>);

impl Collection {
    pub(crate) fn resource(self) -> Resource {
        let version = "certificates.k8s.io/v1";
        match self {
            Self::TrustBundles => {
                Resource::fixed(version, "ClusterTrustBundle", "clustertrustbundles", false)
            }
            Self::CertificateRequests => {
                Resource::fixed(version, "PodCertificateRequest", "podcertificaterequests", true)
            }
        }
    }
}

/// Returns the cache of a collection, and wakes the pod when that changes.
///
/// This does not wait for the first list: without a server, the pod's containers must still restart.
pub(crate) fn follow(worker: &Worker, collection: Collection) -> Result<Arc<Informer>, NotSynced> {
    let mut shared = lock(&worker.agent.sources.collections);
    let shared: &mut Weak<Informer> = &mut shared[collection as usize];
    let informer = shared.upgrade().unwrap_or_else(|| Arc::new(watch(&worker.agent, collection)));
    *shared = Arc::downgrade(&informer);
    lock(&worker.subscriptions.collections)[collection as usize] = Some(informer.clone());

    if informer.is_synced() { Ok(informer) } else { Err(NotSynced(collection.resource().kind)) }
}

fn watch(agent: &Arc<Agent>, collection: Collection) -> Informer {
    let query = match collection {
        Collection::TrustBundles => Query::default(),
        Collection::CertificateRequests => {
            Query::with_fields(format!("spec.nodeName={}", agent.options.node_name))
        }
    };
    let informer = Informer::start(&agent.client, &collection.resource(), query);

    let agent = Arc::downgrade(agent);
    informer.on_change(move |change| {
        let Some(agent) = agent.upgrade() else { return };
        let concerned = match collection {
            Collection::CertificateRequests => {
                let (request, _) = decode_lossy::<PodCertificateRequest>(change.object());
                Vec::from_iter(agent.worker(&request.spec.pod_uid))
            }
            Collection::TrustBundles => agent.all_workers(),
        };
        for worker in concerned {
            if lock(&worker.subscriptions.collections)[collection as usize].is_some() {
                worker.refresh_inputs();
            }
        }
    });
    informer
}
