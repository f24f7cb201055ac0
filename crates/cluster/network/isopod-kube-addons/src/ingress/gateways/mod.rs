//! The Ingress controller's part for the Gateway API: it gathers the inputs of a plan, and reports
//! on the plan that the proxy serves.

mod caches;
mod definitions;
mod private;
mod slots;
mod status;

use std::sync::Arc;
use std::time::Duration;

use isopod_kube_auth::GATEWAY_CONTROLLER;
use isopod_kube_client::WorkQueue;
use isopod_kube_ingress::gateway::{Objects, Plan};
use isopod_kube_types::{Kind, Meta};
use tokio::sync::watch;

use self::caches::AttachmentCaches;
pub(crate) use self::caches::GatewayCaches;
pub(crate) use self::definitions::install;
pub(super) use self::private::PrivateProxies;
use self::slots::Slot;
pub(crate) use self::slots::{private_ports, publish as publish_services};
use self::status::Served;
use super::chart_config::Settings;
use super::serves_here;
use crate::context::{Context, Task};

/// How long the first lists of HTTPRoutes, grants and namespaces may delay the routing table.
const LIST_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) struct Gateways {
    context: Arc<Context>,
    /// The controller's queue.
    queue: WorkQueue<()>,
    status_queue: WorkQueue<()>,
    /// The plan that the proxy has got last.
    pub(super) plan: Arc<Plan>,
    served: watch::Sender<Option<Served>>,
    _status: Task,
}

/// Returns whether a Gateway has one of our classes.
pub(crate) fn has_gateways(context: &Context) -> bool {
    context.informers.gateway_api.get().is_some_and(|caches| !caches.own_gateways().is_empty())
}

/// Calls `changed` when the answer of [`has_gateways`] or of [`private_ports`] may have changed.
pub(crate) async fn on_gateway_change(
    context: &Arc<Context>,
    changed: impl Fn() + Clone + Send + 'static,
) {
    slots::on_change(context, changed.clone());
    caches::when_defined(context, |caches| caches.on_spec_change(changed)).await;
}

impl Gateways {
    /// Adds to `queue` at each change that matters.
    pub(super) async fn start(context: &Arc<Context>, queue: &WorkQueue<()>) -> Self {
        let status_queue = WorkQueue::new();
        let on_slot = queue.clone();
        slots::on_change(context, move || on_slot.add(()));
        let on_spec = queue.clone();
        let on_status = status_queue.clone();
        caches::when_defined(context, move |caches| {
            caches.on_spec_change(move || on_spec.add(()));
            let on_class = on_status.clone();
            caches.classes.on_change(move |_| on_class.add(()));
            caches.gateways.on_change(move |_| on_status.add(()));
        })
        .await;

        let (served, receiver) = watch::channel(None);
        Self {
            _status: Task::spawn(status::keep(Arc::clone(context), receiver, status_queue.clone())),
            context: Arc::clone(context),
            queue: queue.clone(),
            status_queue,
            plan: Arc::default(),
            served,
        }
    }

    /// Returns the objects to plan with. A node that does not serve has none.
    pub(super) async fn objects(&self, settings: &Settings) -> Objects {
        let caches = self.context.informers.gateway_api.get();
        let Some(caches) = caches.filter(|_| serves_here(&self.context)) else {
            return Objects::default();
        };
        let gateways = caches.own_gateways();
        let [http_closure, https_closure] = settings.gateway_closures();
        let private = slots::private(&gateways, &Slot::all(&self.context));
        let mut objects = Objects {
            controller: GATEWAY_CONTROLLER.into(),
            classes: caches.classes.list(),
            private: private.iter().map(|gateway| gateway.key()).collect(),
            gateways,
            http_closure,
            https_closure,
            ..Objects::default()
        };

        if !objects.gateways.is_empty() && caches.attachments.get().is_none() {
            self.follow_attachments(caches).await;
        }
        if let Some(attachments) = caches.attachments.get().filter(|it| it.is_synced()) {
            objects.routes = attachments.routes.list();
            objects.grants = attachments.grants.list();
            let namespaces = attachments.namespaces.list().into_iter();
            objects.namespaces =
                namespaces.map(|it| (it.name().to_owned(), it.metadata.labels.clone())).collect();
        }
        objects
    }

    async fn follow_attachments(&self, caches: &GatewayCaches) {
        let queue = self.queue.clone();
        let start = || AttachmentCaches::start(&self.context.informers, move || queue.add(()));
        let attachments = caches.attachments.get_or_init(start);
        let on_status = self.status_queue.clone();
        attachments.routes.on_change(move |_| on_status.add(()));

        // A kind whose definition is gone must not hold up the Ingresses.
        if tokio::time::timeout(LIST_TIMEOUT, attachments.synced()).await.is_err() {
            tracing::warn!("serving no HTTPRoute until all kinds of the Gateway API are listed");
            // An empty list causes no change, so its end must be awaited.
            let (attachments, queue) = (attachments.clone(), self.queue.clone());
            tokio::spawn(async move {
                attachments.synced().await;
                queue.add(());
            });
        }
    }

    /// Takes the plan that the proxy has just got, and records an Event for each new problem.
    pub(super) fn adopt(&mut self, plan: Plan) {
        for (key, reason, message) in plan.warnings.difference(&self.plan.warnings) {
            if let Some(route) = plan.own_routes().find(|route| route.key() == *key) {
                self.context.events.warning(&route.reference(), reason, message);
            }
        }
        self.plan = Arc::new(plan);
    }

    /// Has the status written for the current plan.
    pub(super) fn publish(&self, is_listening: bool, private: &PrivateProxies) {
        let plan = Arc::clone(&self.plan);
        self.served.send_replace(Some(Served { plan, is_listening, private: private.listening() }));
        self.status_queue.add(());
    }
}
