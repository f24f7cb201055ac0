//! Serves `healthCheckNodePort`, where external load balancers learn which nodes have endpoints.

use std::collections::HashMap;
use std::sync::Arc;

use http::StatusCode;
use isopod_http::listener::Listener;
use isopod_kube_client::{Key, WorkQueue};
use isopod_kube_network::services::{count_healthy, health_check_port};
use isopod_kube_types::Meta;
use serde::Serialize;

use crate::context::{Context, Task, settle};
use crate::error::Result;
use crate::http::{Handler, reply, serve};
use crate::informers::slices_of;

/// kube-proxy's reply.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Health<'a> {
    service: ServiceName<'a>,
    local_endpoints: usize,
    service_proxy_healthy: bool,
}

#[derive(Serialize)]
struct ServiceName<'a> {
    namespace: &'a str,
    name: &'a str,
}

pub(crate) async fn run(context: Arc<Context>) -> Result<()> {
    if !context.is_enabled("kube-proxy") {
        return Ok(());
    }
    let services = context.informers.services();
    let queue = WorkQueue::new();
    let changed = queue.clone();
    services.on_change(move |change| {
        let [old, new] = [&change.old, &change.new].map(|side| health_check_port(side.as_ref()?));
        if old != new {
            changed.add(change.object().key());
        }
    });

    let mut servers = HashMap::new();
    loop {
        let key = queue.next().await;
        let _span = tracing::info_span!("service", %key).entered();
        servers.remove(&key);
        let Some(port) = services.get(&key).as_deref().and_then(health_check_port) else {
            queue.done(&key);
            continue;
        };

        let result = Listener::bind(([0, 0, 0, 0], port).into(), None).map(|listener| {
            servers.insert(key.clone(), Task::spawn(serve(listener, handler(&context, &key))));
        });
        settle(&queue, &key, &format!("open the health check port {port}"), result);
    }
}

fn handler(context: &Arc<Context>, key: &Key) -> Handler {
    let context = Arc::clone(context);
    let key = key.clone();
    Arc::new(move |_| {
        let slices = slices_of(context.informers.slices(), &key);
        let count = count_healthy(&slices, context.node_name());
        let status = if count > 0 { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
        let health = Health {
            service: ServiceName { namespace: &key.namespace, name: &key.name },
            local_endpoints: count,
            service_proxy_healthy: true,
        };
        Box::pin(std::future::ready(reply(status, &health)))
    })
}
