//! Serves `healthCheckNodePort`, where external load balancers learn which nodes have endpoints.

use std::collections::HashMap;
use std::sync::Arc;

use http::StatusCode;
use isopod_http::listener::Listener;
use isopod_kube_client::{Key, Object, Resource, WorkQueue};
use isopod_kube_network::port_number;
use isopod_kube_network::services::healthy_endpoints;
use serde_json::{Value, json};

use crate::Result;
use crate::context::{Context, Task, settle, slices_of};
use crate::http::{Handler, serve};

pub(crate) async fn run(context: Arc<Context>) -> Result<()> {
    if !context.is_enabled("kube-proxy") {
        return Ok(());
    }
    let port_of = |service: &Value| port_number(&service["spec"]["healthCheckNodePort"]);
    let (services, queue) = (context.informers.get(&Resource::SERVICES), WorkQueue::new());
    let changed = queue.clone();
    services.on_change(move |change| {
        if change.old.as_deref().and_then(port_of) != change.new.as_deref().and_then(port_of) {
            changed.add(change.object().key());
        }
    });
    let mut servers = HashMap::new();
    loop {
        let key = queue.next().await;
        servers.remove(&key);
        let Some(port) = services.get(&key).as_deref().and_then(port_of) else {
            queue.done(&key);
            continue;
        };
        let result = Listener::bind(([0, 0, 0, 0], port).into(), None).map(|listener| {
            servers.insert(key.clone(), Task::spawn(serve(listener, handler(&context, &key))));
        });
        settle(
            &queue,
            &key,
            &format!("open the health check port {port}"),
            result.map_err(Into::into),
        );
    }
}

fn handler(context: &Arc<Context>, key: &Key) -> Handler {
    let (context, key) = (Arc::clone(context), key.clone());
    Arc::new(move |_| {
        let count = healthy_endpoints(&slices_of(&context.slices(), &key), context.node_name());
        let status = if count > 0 { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
        let body = json!({"service": {"namespace": key.namespace, "name": key.name},
            "localEndpoints": count, "serviceProxyHealthy": true});
        Box::pin(std::future::ready((status, body)))
    })
}
