//! The metrics API (`metrics-server`): an aggregated API server for `metrics.k8s.io`.
//!
//! It accepts only the API server's front proxy, which has already authorized the request.

mod api;
mod scrape;
mod usage;

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use isopod_http::listener::{Listener, ServerTls};
use isopod_kube_client::{Client, Config, Informer, Key, Query, Resource};
use isopod_kube_network::SERVICE_NAME_LABEL;
use isopod_tls::Policy;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use serde_json::{Value, json};

use crate::builtin::{Existing, install, uninstall, wait_for_node};
use crate::context::{Context, Task, settle, started_queue};
use crate::http::{Handler, serve};
use crate::{Result, ServerOptions};

const NAMESPACE: &str = "kube-system";
const SERVICE: &str = "metrics-server";
const API_SERVICE: &str = "v1beta1.metrics.k8s.io";

/// Each server runs an instance, which its own API server uses.
pub(crate) async fn run(context: Arc<Context>) -> Result<()> {
    let (Some(server), Some(&address)) =
        (&context.options.server, context.options.node_ips.first())
    else {
        return Ok(());
    };
    wait_for_node(&context).await;
    let client = &server.client;
    let host = context.options.node_name.clone();
    let host = host.unwrap_or_else(|| address.to_string().replace(':', "-") + "-ip");
    let slice_name = format!("{SERVICE}-{host:.200}");
    if context.is_disabled("metrics-server") {
        uninstall(client, &Resource::API_SERVICES, &Key::new("", API_SERVICE)).await;
        uninstall(client, &Resource::ENDPOINT_SLICES, &Key::new(NAMESPACE, &slice_name)).await;
        uninstall(client, &Resource::SERVICES, &Key::new(NAMESPACE, SERVICE)).await;
        return Ok(());
    }
    let ca = Config::load(Some(&server.kubeconfig), None)?.ca.ok_or("the kubeconfig has no CA")?;
    let key = Key::new(NAMESPACE, "extension-apiserver-authentication");
    let authentication = Informer::start(client, &Resource::CONFIG_MAPS, Query::named(&key));
    let queue = started_queue();
    let changed = queue.clone();
    authentication.on_change(move |_| changed.add(()));
    authentication.synced().await;

    let api = Arc::new(api::Api::new(Arc::clone(&context), server));
    let handler: Handler = Arc::new(move |request| Box::pin(Arc::clone(&api).respond(request)));
    let (mut _server, mut current) = (None, None);
    loop {
        queue.next().await;
        let settings = authentication.get(&key).map(|map| map["data"].clone());
        let Some(data) = settings.as_ref().filter(|_| settings != current) else {
            queue.done(&());
            continue;
        };
        let result = async {
            let listener = Listener::bind(SocketAddr::new(address, 0), Some(tls(server, data)?))?;
            let port = listener.address().port();
            _server = Some(Task::spawn(serve(listener, Arc::clone(&handler))));
            register(client, &slice_name, (address, port), &ca).await;
            Ok(())
        };
        let result = result.await;
        current = settings.filter(|_| result.is_ok());
        settle(&queue, &(), "serve the metrics API", result);
    }
}

/// Builds TLS settings that demand the front proxy's client certificate.
fn tls(server: &ServerOptions, authentication: &Value) -> Result<ServerTls> {
    let pem = authentication["requestheader-client-ca-file"].as_str();
    let pem = pem.ok_or("the API server publishes no CA for its front proxy")?;
    let mut roots = rustls::RootCertStore::empty();
    roots.add_parsable_certificates(CertificateDer::pem_slice_iter(pem.as_bytes()).flatten());
    let names = authentication["requestheader-allowed-names"].as_str().unwrap_or("[]");
    let policy = Policy { allowed_common_names: serde_json::from_str(names)?, ..Policy::default() };
    let (certificate, key) = server.metrics_identity.clone();
    Ok(ServerTls::reloading(vec![certificate.clone(), key.clone()], move || {
        let identity = isopod_tls::read_identity(&certificate, &key)?;
        isopod_tls::server_with(identity, Some(roots.clone().into()), &policy)
    })?)
}

async fn register(client: &Client, slice_name: &str, (address, port): (IpAddr, u16), ca: &[u8]) {
    let service = json!({"metadata": {"namespace": NAMESPACE, "name": SERVICE},
        "spec": {"ports": [{"name": "https", "port": 443, "protocol": "TCP"}]}});
    let slice = json!({
        "metadata": {"namespace": NAMESPACE, "name": slice_name, "labels": {SERVICE_NAME_LABEL: SERVICE}},
        "addressType": if address.is_ipv6() { "IPv6" } else { "IPv4" },
        "endpoints": [{"addresses": [address], "conditions": {"ready": true}}],
        "ports": [{"name": "https", "port": port, "protocol": "TCP"}],
    });
    let api_service = json!({"metadata": {"name": API_SERVICE}, "spec": {
        "group": api::GROUP, "version": api::VERSION, "groupPriorityMinimum": 100, "versionPriority": 100,
        "service": {"namespace": NAMESPACE, "name": SERVICE, "port": 443}, "caBundle": STANDARD.encode(ca),
    }});
    for (resource, object) in [
        (Resource::SERVICES, service),
        (Resource::ENDPOINT_SLICES, slice),
        (Resource::API_SERVICES, api_service),
    ] {
        install(client, &resource, object, Existing::Update).await;
    }
}
