//! The metrics API (`metrics-server`): an aggregated API server for `metrics.k8s.io`.
//!
//! It accepts only the API server's front proxy, which has already authorized the request.

mod api;
mod scrape;
mod usage;

use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use isopod_base::times::Timestamp;
use isopod_certificates::{Authority, Issued, Purpose, Request};
use isopod_http::listener::{Listener, ServerTls};
use isopod_kube_client::{Config, Informer, Key, Query, Resource};
use isopod_kube_network::SERVICE_NAME_LABEL;
use isopod_tls::{Identity, Policy};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use serde_json::{Value, json};

use crate::Result;
use crate::context::{Context, Existing, Task, settle, started_queue};
use crate::http::{Handler, serve};

const NAMESPACE: &str = "kube-system";
const SERVICE: &str = "metrics-server";
const API_SERVICE: &str = "v1beta1.metrics.k8s.io";
const READER_ROLE: &str = "system:aggregated-metrics-reader";
/// The keys exist only in this process's memory, so the certificates may live as long as the CA.
const CERTIFICATE_DAYS: u32 = 3650;

pub(crate) async fn run(context: Arc<Context>) -> Result<()> {
    let slice_name = format!("{SERVICE}-{:.200}", context.node_name());
    if !context.is_enabled("metrics-server") {
        context.uninstall(&Resource::API_SERVICES, &Key::new("", API_SERVICE)).await;
        context.uninstall(&Resource::ENDPOINT_SLICES, &Key::new(NAMESPACE, &slice_name)).await;
        context.uninstall(&Resource::SERVICES, &Key::new(NAMESPACE, SERVICE)).await;
        context.uninstall(&Resource::CLUSTER_ROLES, &Key::new("", READER_ROLE)).await;
        return Ok(());
    }
    // Only a server has the CA, and one instance serves the whole cluster.
    let (Some(pki), Some(&address)) =
        (&context.options.pki_directory, context.options.node_ips.first())
    else {
        return Ok(());
    };
    let (ca, issued, kubelet_access) = issue_certificates(pki)?;
    let key = Key::new(NAMESPACE, "extension-apiserver-authentication");
    let authentication =
        Informer::start(&context.client, &Resource::CONFIG_MAPS, Query::named(&key));
    let queue = started_queue();
    let changed = queue.clone();
    authentication.on_change(move |_| changed.add(()));
    authentication.synced().await;

    let api = Arc::new(api::Api::new(Arc::clone(&context), kubelet_access));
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
            let listener = Listener::bind(SocketAddr::new(address, 0), Some(tls(&issued, data)?))?;
            let port = listener.address().port();
            _server = Some(Task::spawn(serve(listener, Arc::clone(&handler))));
            register(&context, &slice_name, (address, port), &ca).await;
            Ok(())
        };
        let result = result.await;
        current = settings.filter(|_| result.is_ok());
        settle(&queue, &(), "serve the metrics API", result);
    }
}

/// Returns the CA, the serving certificate, and the credentials for kubelets.
fn issue_certificates(pki: &Path) -> Result<(String, Issued, Config)> {
    let authority = Authority::load(&pki.join("ca.crt"), &pki.join("ca.key"))?;
    let names = vec![format!("{SERVICE}.{NAMESPACE}.svc")];
    let request =
        Request { purpose: Purpose::Server, name: SERVICE.into(), names, days: CERTIFICATE_DAYS };
    let serving = authority.issue(&request, Timestamp::now())?;
    let request = Request { purpose: Purpose::Client, names: Vec::new(), ..request };
    let client = authority.issue_in_organization(&request, "system:masters", Timestamp::now())?;
    let ca = authority.certificate().to_owned();
    let identity = Some((client.certificate.into(), client.key.into()));
    Ok((ca.clone(), serving, Config { ca: Some(ca.into()), identity, ..Config::default() }))
}

/// Builds TLS settings that demand the front proxy's client certificate.
fn tls(issued: &Issued, authentication: &Value) -> Result<ServerTls> {
    let pem = authentication["requestheader-client-ca-file"].as_str();
    let pem = pem.ok_or("the API server publishes no CA for its front proxy")?;
    let mut roots = rustls::RootCertStore::empty();
    roots.add_parsable_certificates(CertificateDer::pem_slice_iter(pem.as_bytes()).flatten());
    let names = authentication["requestheader-allowed-names"].as_str().unwrap_or("[]");
    let policy = Policy { allowed_common_names: serde_json::from_str(names)?, ..Policy::default() };
    let identity = Identity {
        chain: vec![CertificateDer::from_pem_slice(issued.certificate.as_bytes())?],
        key: PrivateKeyDer::from_pem_slice(issued.key.as_bytes())?,
    };
    Ok(ServerTls::fixed(Arc::new(isopod_tls::server_with(identity, Some(roots.into()), &policy)?)))
}

async fn register(context: &Context, slice_name: &str, (address, port): (IpAddr, u16), ca: &str) {
    let service = json!({"metadata": {"namespace": NAMESPACE, "name": SERVICE},
        "spec": {"ports": [{"name": "https", "port": 443, "protocol": "TCP"}]}});
    let slice = json!({
        "metadata": {"namespace": NAMESPACE, "name": slice_name, "labels": {SERVICE_NAME_LABEL: SERVICE}},
        "addressType": if address.is_ipv6() { "IPv6" } else { "IPv4" },
        "endpoints": [{"addresses": [address], "conditions": {"ready": true}, "nodeName": context.node_name()}],
        "ports": [{"name": "https", "port": port, "protocol": "TCP"}],
    });
    let api_service = json!({"metadata": {"name": API_SERVICE}, "spec": {
        "group": api::GROUP, "version": api::VERSION, "groupPriorityMinimum": 100, "versionPriority": 100,
        "service": {"namespace": NAMESPACE, "name": SERVICE, "port": 443}, "caBundle": STANDARD.encode(ca),
    }});
    let mut role = json!({"metadata": {"name": READER_ROLE},
        "rules": [{"apiGroups": [api::GROUP], "resources": ["pods", "nodes"], "verbs": ["get", "list", "watch"]}]});
    for name in ["view", "edit", "admin"] {
        role["metadata"]["labels"][format!("rbac.authorization.k8s.io/aggregate-to-{name}")] =
            "true".into();
    }
    for (resource, object) in [
        (Resource::SERVICES, service),
        (Resource::ENDPOINT_SLICES, slice),
        (Resource::API_SERVICES, api_service),
        (Resource::CLUSTER_ROLES, role),
    ] {
        context.install(&resource, object, Existing::Update).await;
    }
}
