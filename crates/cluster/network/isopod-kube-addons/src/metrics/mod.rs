//! The metrics API (`metrics-server`): an aggregated API server for `metrics.k8s.io`.
//!
//! It accepts only the API server's front proxy, which has already authorized the request.

mod api;
mod scrape;
mod usage;
mod wire;

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use isopod_http::listener::{Listener, ServerTls};
use isopod_kube_client::{Client, Config, Key, Query, Resource, TypedInformer};
use isopod_kube_network::SERVICE_NAME_LABEL;
use isopod_kube_types::core::{ConfigMap, Protocol, Service};
use isopod_kube_types::discovery::{AddressType, Endpoint, EndpointSlice};
use isopod_kube_types::meta::ObjectMeta;
use isopod_kube_types::{Bytes, Map, message};
use isopod_tls::{Policy, TlsError};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;

use crate::ServerOptions;
use crate::builtin::{BuiltIn, Existing, service_port, slice_port, uninstall, wait_for_node};
use crate::context::{Context, Task, settle, started_queue};
use crate::error::{Error, Result};
use crate::http::{Handler, serve};
use crate::informers::decode;

const NAMESPACE: &str = "kube-system";
const SERVICE: &str = "metrics-server";
const API_SERVICE: &str = "v1beta1.metrics.k8s.io";
const READER_ROLE: &str = "system:aggregated-metrics-reader";
const PORT_NAME: &str = "https";
const PORT: u16 = 443;

/// The reason why the API cannot be served.
#[derive(Debug, thiserror::Error)]
enum ServeError {
    #[error("the API server publishes no CA for its front proxy")]
    NoProxyCa,
    #[error("the front proxy's allowed names are malformed")]
    ProxyNames(#[from] serde_json::Error),
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error(transparent)]
    Listen(#[from] std::io::Error),
}

message! {
    struct ApiService is "apiregistration.k8s.io/v1" "APIService" {
        metadata: ObjectMeta = always("metadata"),
        spec: ApiServiceSpec = always("spec"),
    }
}

message! {
    struct ApiServiceSpec {
        group: String = always("group"),
        version: String = always("version"),
        group_priority_minimum: i64 = always("groupPriorityMinimum"),
        version_priority: i64 = always("versionPriority"),
        service: ServiceReference = always("service"),
        ca_bundle: Bytes = always("caBundle"),
    }
}

message! {
    struct ServiceReference {
        namespace: String = always("namespace"),
        name: String = always("name"),
        port: i64 = always("port"),
    }
}

message! {
    struct ClusterRole is "rbac.authorization.k8s.io/v1" "ClusterRole" {
        metadata: ObjectMeta = always("metadata"),
        rules: Vec<PolicyRule> = always("rules"),
    }
}

message! {
    struct PolicyRule {
        api_groups: Vec<String> = always("apiGroups"),
        resources: Vec<String> = always("resources"),
        verbs: Vec<String> = always("verbs"),
    }
}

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
        uninstall(&server.manifests_client, &Resource::CLUSTER_ROLES, &Key::new("", READER_ROLE))
            .await;
        return Ok(());
    }

    // Other implementations bring a role of this name, so it exists only with this one. Granting
    // it takes the rights of the manifests' client.
    let role = BuiltIn::new(Resource::CLUSTER_ROLES, reader_role(), Existing::Keep);
    role.install(&server.manifests_client).await;

    let own_ca = Config::load(Some(&server.kubeconfig), None)?.ca.ok_or(Error::NoCa)?;
    let key = Key::new(NAMESPACE, "extension-apiserver-authentication");
    let authentication = TypedInformer::<ConfigMap>::start(
        client,
        &Resource::CONFIG_MAPS,
        Query::named(&key),
        decode,
    );
    let queue = started_queue();
    let changed = queue.clone();
    authentication.on_change(move |_| changed.add(()));
    authentication.synced().await;

    let api = Arc::new(api::Api::new(Arc::clone(&context), server));
    let handler: Handler = Arc::new(move |request| Box::pin(Arc::clone(&api).respond(request)));
    let mut _server = None;
    let mut listening: Option<(Map, u16)> = None;
    loop {
        queue.next().await;
        let Some(mut proxy) = authentication.get(&key).map(|map| map.data.clone()) else {
            queue.done(&());
            continue;
        };
        // These CAs also sign this server's certificate. Their rotation needs no new listener.
        let ca = proxy.remove("client-ca-file").map_or_else(|| own_ca.clone(), String::into_bytes);
        let result = async {
            let port = match &listening {
                Some((settings, port)) if *settings == proxy => *port,
                _ => {
                    let tls = tls(server, &proxy)?;
                    let listener = Listener::bind(SocketAddr::new(address, 0), Some(tls))?;
                    let port = listener.address().port();
                    _server = Some(Task::spawn(serve(listener, Arc::clone(&handler))));
                    listening = Some((proxy, port));
                    port
                }
            };
            register(client, &slice_name, (address, port), &ca).await;
            Ok::<_, ServeError>(())
        };
        settle(&queue, &(), "serve the metrics API", result.await);
    }
}

/// Returns the role by which `view`, and so `edit` and `admin`, may read metrics.
fn reader_role() -> ClusterRole {
    let mut metadata = ObjectMeta::named("", READER_ROLE);
    metadata.labels.insert("rbac.authorization.k8s.io/aggregate-to-view", "true");
    let rule = PolicyRule {
        api_groups: vec![wire::GROUP.into()],
        resources: ["nodes", "pods"].map(String::from).into(),
        verbs: ["get", "list", "watch"].map(String::from).into(),
    };
    ClusterRole { metadata, rules: vec![rule] }
}

/// Builds TLS settings that demand the front proxy's client certificate.
fn tls(server: &ServerOptions, authentication: &Map) -> Result<ServerTls, ServeError> {
    let pem = authentication.get_str("requestheader-client-ca-file");
    let pem = pem.ok_or(ServeError::NoProxyCa)?;
    let mut roots = rustls::RootCertStore::empty();
    roots.add_parsable_certificates(CertificateDer::pem_slice_iter(pem.as_bytes()).flatten());
    let names = authentication.get_str("requestheader-allowed-names").unwrap_or("[]");
    let policy = Policy { allowed_common_names: serde_json::from_str(names)?, ..Policy::default() };
    let (certificate, key) = server.metrics_identity.clone();
    Ok(ServerTls::reloading(vec![certificate.clone(), key.clone()], move || {
        let identity = isopod_tls::read_identity(&certificate, &key)?;
        isopod_tls::server_with(identity, Some(roots.clone().into()), &policy)
    })?)
}

async fn register(client: &Client, slice_name: &str, (address, port): (IpAddr, u16), ca: &[u8]) {
    let metadata = ObjectMeta::named(NAMESPACE, SERVICE);
    let mut service = Service { metadata, ..Service::default() };
    service.spec.ports.push(service_port(PORT_NAME, Protocol::Tcp, PORT));

    let mut endpoint = Endpoint { addresses: vec![address.to_string()], ..Endpoint::default() };
    endpoint.conditions.ready = Some(true);
    let mut slice = EndpointSlice {
        metadata: ObjectMeta::named(NAMESPACE, slice_name),
        address_type: Some(if address.is_ipv6() { AddressType::Ipv6 } else { AddressType::Ipv4 }),
        endpoints: vec![endpoint],
        ports: vec![slice_port(PORT_NAME, Protocol::Tcp, port)],
        ..EndpointSlice::default()
    };
    slice.metadata.labels.insert(SERVICE_NAME_LABEL, SERVICE);

    let spec = ApiServiceSpec {
        group: wire::GROUP.into(),
        version: wire::VERSION.into(),
        group_priority_minimum: 100,
        version_priority: 100,
        service: ServiceReference {
            namespace: NAMESPACE.into(),
            name: SERVICE.into(),
            port: PORT.into(),
        },
        ca_bundle: ca.to_vec().into(),
    };
    let api_service = ApiService { metadata: ObjectMeta::named("", API_SERVICE), spec };

    for object in [
        BuiltIn::new(Resource::SERVICES, service, Existing::Update),
        BuiltIn::new(Resource::ENDPOINT_SLICES, slice, Existing::Update),
        BuiltIn::new(Resource::API_SERVICES, api_service, Existing::Update),
    ] {
        object.install(client).await;
    }
}
