//! The caches of the Gateway API. A cluster that has no Gateway pays only for two idle watches.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use isopod_base::Backoff;
use isopod_kube_auth::GATEWAY_CONTROLLER;
use isopod_kube_client::{Client, Key, Query, Resource, TypedChange, TypedInformer};
use isopod_kube_ingress::gateway::{Gateway, GatewayClass, HttpRoute, ReferenceGrant};
use isopod_kube_types::{Kind, Meta, PartialObject};

use crate::context::Context;
use crate::informers::{Informers, decode};

pub(super) const CLASSES: Resource =
    Resource::fixed(GatewayClass::API_VERSION, GatewayClass::KIND, "gatewayclasses", false);
pub(super) const GATEWAYS: Resource =
    Resource::fixed(Gateway::API_VERSION, Gateway::KIND, "gateways", true);
pub(super) const ROUTES: Resource =
    Resource::fixed(HttpRoute::API_VERSION, HttpRoute::KIND, "httproutes", true);
const GRANTS: Resource =
    Resource::fixed(ReferenceGrant::API_VERSION, ReferenceGrant::KIND, "referencegrants", true);
const DEFINITION_POLL: [Duration; 2] = [Duration::from_millis(200), Duration::from_secs(5)];

pub(crate) struct GatewayCaches {
    pub(super) classes: TypedInformer<GatewayClass>,
    pub(super) gateways: TypedInformer<Gateway>,
    /// They start with the first Gateway of ours, and stay to clear the status after the last.
    pub(super) attachments: OnceLock<AttachmentCaches>,
}

#[derive(Clone)]
pub(super) struct AttachmentCaches {
    pub(super) routes: TypedInformer<HttpRoute>,
    pub(super) grants: TypedInformer<ReferenceGrant>,
    pub(super) namespaces: TypedInformer<PartialObject>,
}

/// Calls `subscribe` once the kinds are defined and listed. If they are defined now, it waits for that,
/// so that a restart does not begin with a table that lacks the Gateways.
pub(super) async fn when_defined(
    context: &Arc<Context>,
    subscribe: impl FnOnce(&GatewayCaches) + Send + 'static,
) {
    let owned = Arc::clone(context);
    let follow = async move {
        let start = || GatewayCaches::start(&owned);
        subscribe(owned.informers.gateway_api.get_or_init(start).await);
    };
    if are_defined(&context.client).await { follow.await } else { drop(tokio::spawn(follow)) }
}

/// Returns whether the kinds can be watched. A failure of the server is retried, and is never a "no".
async fn are_defined(client: &Client) -> bool {
    let nothing = Query::named(&Key::new("", "none"));
    let mut backoff = Backoff::without_jitter(DEFINITION_POLL[0], DEFINITION_POLL[1]);
    loop {
        let classes = client.list(&CLASSES, &nothing).await;
        match classes.and(client.list(&GATEWAYS, &nothing).await) {
            Ok(_) => return true,
            // A server of an earlier release gives nodes no right to them.
            Err(error) if [403, 404].contains(&error.code()) => return false,
            Err(error) => tracing::debug!("cannot look for the Gateway API: {error}"),
        }
        tokio::time::sleep(backoff.next_wait()).await;
    }
}

impl GatewayCaches {
    async fn start(context: &Context) -> Self {
        // A watch would log a warning for as long as its kind is not defined.
        let mut backoff = Backoff::without_jitter(DEFINITION_POLL[0], DEFINITION_POLL[1]);
        while !are_defined(&context.client).await {
            tokio::time::sleep(backoff.next_wait()).await;
        }

        let classes = context.informers.start(&CLASSES, decode);
        let gateways = context.informers.start(&GATEWAYS, decode);
        classes.synced().await;
        gateways.synced().await;
        Self { classes, gateways, attachments: OnceLock::new() }
    }

    /// Returns the Gateways of our classes.
    pub(super) fn own_gateways(&self) -> Vec<Arc<Gateway>> {
        let mut gateways = self.gateways.list();
        gateways.retain(|gateway| {
            let class = self.classes.get(&Key::new("", &gateway.spec.gateway_class_name));
            class.is_some_and(|class| class.spec.controller_name == GATEWAY_CONTROLLER)
        });
        gateways
    }

    /// Calls `changed` when the spec of a class or of a Gateway changes.
    pub(super) fn on_spec_change(&self, changed: impl Fn() + Clone + Send + 'static) {
        on_spec_change(&self.classes, changed.clone());
        on_spec_change(&self.gateways, changed);
    }
}

impl AttachmentCaches {
    /// Starts the caches, and calls `changed` when an input of the plan changes.
    pub(super) fn start(
        informers: &Informers,
        changed: impl Fn() + Clone + Send + 'static,
    ) -> Self {
        let caches = Self {
            routes: informers.start(&ROUTES, decode),
            grants: informers.start(&GRANTS, decode),
            namespaces: informers
                .start(&Resource::NAMESPACES, |json| isopod_kube_network::decode(&json)),
        };
        on_spec_change(&caches.routes, changed.clone());
        on_spec_change(&caches.grants, changed.clone());
        caches.namespaces.on_change(move |change| {
            if change.differs(|namespace| &namespace.metadata.labels) {
                changed();
            }
        });
        caches
    }

    pub(super) fn is_synced(&self) -> bool {
        self.routes.is_synced() && self.grants.is_synced() && self.namespaces.is_synced()
    }

    pub(super) async fn synced(&self) {
        self.routes.synced().await;
        self.grants.synced().await;
        self.namespaces.synced().await;
    }
}

fn on_spec_change<K: Meta + Send + Sync + 'static>(
    informer: &TypedInformer<K>,
    changed: impl Fn() + Send + 'static,
) {
    informer.on_change(move |change: &TypedChange<K>| {
        if change.differs(|object| (object.uid(), object.meta().generation)) {
            changed();
        }
    });
}
