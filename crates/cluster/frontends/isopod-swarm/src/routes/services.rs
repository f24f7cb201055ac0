//! Services.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use isopod_base::times::Timestamp;
use isopod_docker_types::AuthConfig;
use isopod_kube_client::{Object, Resource};
use isopod_kube_types::core::{self, Secret};
use isopod_kube_types::meta::ObjectMeta;
use isopod_kube_types::{Json, Map, Meta};
use isopod_swarm_model::document::{CREDENTIALS, ENDPOINT, Endpoint, SERVICE_STATUS, VirtualIp};
use isopod_swarm_model::json::{edit, parse};
use isopod_swarm_model::labels::{self, NAMESPACE};
use isopod_swarm_model::leases::Holder;
use isopod_swarm_model::spec::{ContainerSpec, PublishMode, ServiceSpec};
use isopod_swarm_model::subnets::has_leases;
use isopod_swarm_model::{
    Error, Kind, Observed, Record, Result, Service, check_files, check_service, credentials_name,
    network, service, translate,
};
use serde_json::{Value, json};

use crate::http::{Call, Response, empty, ok, respond};
use crate::new_id;
use crate::store::{self, Store, adopt};

/// `GET /services`
pub(super) async fn list(call: &Call) -> Result<Response> {
    let store = call.daemon.manager().await?;
    let filters = call.filters(&["id", "label", "mode", "name", "runtime"])?;
    let mut services = store.list(Kind::Service).await?;
    services.retain(|service| {
        filters.matches(service.id(), service.name(), &service.labels())
            && filters.equals("mode", Service(service).mode().name())
            && filters.equals("runtime", "container")
    });
    let mut documents = describe(&store, &services, false).await?;
    if call.flag("status") {
        let nodes = store.nodes().await?;
        let (pods, history) = store.tasks(None).await?;
        for (service, document) in services.iter().zip(&mut documents) {
            let observed = Observed::new(service, &nodes, &pods, &history, Timestamp::now());
            SERVICE_STATUS.set(document, observed.status());
        }
    }
    ok(documents)
}

/// `GET /services/{name}`
pub(super) async fn inspect(call: &Call, name: &str) -> Result<Response> {
    let store = call.daemon.manager().await?;
    let service = store.find(Kind::Service, name).await?;
    ok(describe(&store, &[service], call.flag("insertDefaults")).await?.pop())
}

/// Returns the services' documents with their virtual IPs. Networks without subnets share one.
async fn describe(store: &Store, services: &[Record], with_defaults: bool) -> Result<Vec<Value>> {
    let query = store::labelled(store::of_service(None));
    let mut virtual_ips: Vec<core::Service> = store.typed(&Resource::SERVICES, &query).await?;
    virtual_ips.retain(|object| object.name().ends_with("--vip"));
    let networks = store.list(Kind::Network).await?;
    let leases = crate::leases::read(store, &networks).await?;

    let describe = |service: &Record| {
        let mut document = Service(service).describe(with_defaults);
        if let Some(own) =
            virtual_ips.iter().find(|it| it.label(labels::SERVICE) == Some(service.id()))
        {
            let addr = format!("{}/32", own.spec.cluster_ip);
            let spec = Service(service).spec();
            let entries = spec.attachments().iter().filter_map(|attachment| {
                let id = &attachment.target;
                let addr = match networks.iter().any(|it| it.id() == id && has_leases(it)) {
                    true => leases.address(id, &Holder::service(service.id()))?,
                    false => addr.clone(),
                };
                Some(VirtualIp { network_id: id.clone(), addr })
            });
            edit(ENDPOINT.json_mut(&mut document), |endpoint: &mut Endpoint| {
                endpoint.virtual_ips = Some(entries.collect());
            });
        }
        document
    };
    Ok(services.iter().map(describe).collect())
}

/// `POST /services/create`
pub(super) async fn create(call: &Call) -> Result<Response> {
    let store = call.daemon.manager().await?;
    let mut spec = call.decode("ServiceSpec")?;
    let id = new_id();
    let _writing = call.daemon.writing.lock().await;
    let name = edit(&mut spec, |spec: &mut ServiceSpec| {
        if spec.name.is_empty() {
            spec.name = format!("service_{}", &id[..8]);
        }
        spec.name.clone()
    });
    let warnings = prepare(&store, &mut spec).await?;

    let taken = || {
        Error::exists(format_args!(
            "name conflicts with an existing object: service {name} already exists"
        ))
    };
    if store.list(Kind::Service).await?.iter().any(|it| it.name().eq_ignore_ascii_case(&name)) {
        return Err(taken());
    }
    let service = Record::new(Kind::Service, &name, &id, spec, Timestamp::now());
    save(call, &store, service)
        .await
        .map_err(|error| if error.status == 409 { taken() } else { error })?;
    Ok(respond(201, &json!({"ID": id, "Warnings": warnings})))
}

/// `POST /services/{name}/update`
pub(super) async fn update(call: &Call, name: &str) -> Result<Response> {
    let store = call.daemon.manager().await?;
    let mut spec = call.decode("ServiceSpec")?;
    let _writing = call.daemon.writing.lock().await;
    let warnings = prepare(&store, &mut spec).await?;
    // The reconciler writes `UpdateStatus` without a new version, so a conflict is tried again.
    loop {
        let mut service = store.find(Kind::Service, name).await?;
        let now = Timestamp::now();
        call.check_version("service", service.version())?;
        match call.parameter("rollback").as_str() {
            "" | "none" => service::update(&mut service, spec.clone(), now)?,
            "previous" => {
                service::roll_back(&mut service, "manually requested rollback", now)?;
                prepare(&store, &mut service.spec().clone()).await?;
            }
            other => {
                return Err(Error::new(400, format_args!("unrecognized rollback option {other}")));
            }
        }
        match save(call, &store, service).await {
            Err(error) if error == Error::out_of_sequence() => {}
            outcome => return outcome.and_then(|()| ok(json!({"Warnings": warnings}))),
        }
    }
}

/// `DELETE /services/{name}`
pub(super) async fn remove(call: &Call, name: &str) -> Result<Response> {
    let store = call.daemon.manager().await?;
    let _writing = call.daemon.writing.lock().await;
    let service = store.find(Kind::Service, name).await?;
    store.remove(&service).await?;
    // The garbage collector would do this too, but the name and the ports must be free at once.
    store.prune(service.id(), &[]).await?;
    empty(200)
}

/// Checks a spec and what it refers to, and names its networks by ID. Returns the warnings.
async fn prepare(store: &Store, spec: &mut Value) -> Result<Option<Vec<String>>> {
    let mut warnings = check_service(spec)?;
    service::default_mode(spec);

    let typed: ServiceSpec = parse(spec)?;
    let container = typed.task_template.container()?;
    for kind in file_kinds(container) {
        check_files(kind, container, &store.list(kind).await?)?;
    }

    let networks = store.list(Kind::Network).await?;
    edit(spec, |spec: &mut ServiceSpec| {
        for attachment in spec.task_template.networks.iter_mut().chain(&mut spec.networks) {
            let network = network::resolve(&networks, &attachment.target)?;
            network.id().clone_into(&mut attachment.target);
            warnings.extend(network::warnings(&network));
        }
        Ok::<_, Error>(())
    })?;

    let mut ports = typed.endpoint_spec.ports.iter();
    let needs_ingress = ports.any(|port| port.publish_mode == PublishMode::Ingress);
    if needs_ingress && !networks.iter().any(|record| network::spec_of(record).ingress) {
        return Err(Error::precondition(
            "service needs ingress network, but no ingress network is present",
        ));
    }
    Ok(Some(warnings).filter(|warnings| !warnings.is_empty()))
}

/// Returns which of secrets and configs a container refers to. Listing them is costly.
fn file_kinds(container: &ContainerSpec) -> Vec<Kind> {
    let secret = (!container.secrets.is_empty()).then_some(Kind::Secret);
    let config = (!container.configs.is_empty()).then_some(Kind::Config);
    secret.into_iter().chain(config).collect()
}

/// Stores a service, once its objects are known to be valid.
async fn save(call: &Call, store: &Store, mut service: Record) -> Result<()> {
    service::allocate(&mut service, &store.list(Kind::Service).await?, Timestamp::now())?;
    let credentials = credentials(call, &service);
    if credentials.is_some() {
        CREDENTIALS.set(&mut service.document, true);
    }

    let specs = Service(&service).specs();
    let containers = specs.iter().filter_map(|spec| spec.task_template.container_spec.as_ref());
    let used = Vec::from_iter(containers.flat_map(file_kinds));
    let mut files = Vec::new();
    for kind in [Kind::Secret, Kind::Config] {
        if used.contains(&kind) {
            files.extend(store.list(kind).await?);
        }
    }
    let networks = store.list(Kind::Network).await?;
    service::note_references(&mut service, &files, &networks);

    let nodes = store.nodes().await?;
    let objects = translate(Service(&service), &networks, &nodes, 0)?;
    if let Some(workload) = objects.iter().find(|object| store::is_workload(object)) {
        store.validate(workload).await?;
    }

    let Some(mut secret) = credentials else { return store.put(&service).await.map(drop) };
    // The first pull needs the credentials, so they come first. A new record cannot own them yet.
    store.apply(&secret).await?;
    match store.put(&service).await {
        Ok(stored) => service = stored,
        Err(error) if service.object.uid().is_empty() => {
            return store.delete(&Resource::SECRETS, secret.name()).await.and(Err(error));
        }
        Err(error) => return Err(error),
    }
    adopt(&service, &mut secret);
    store.apply(&secret).await.map(drop)
}

/// Returns the image pull Secret for a request's `X-Registry-Auth`, if that has a password or
/// a token.
fn credentials(call: &Call, service: &Record) -> Option<Value> {
    let header = call.head.headers.get("x-registry-auth")?.to_str().ok()?;
    let header = header.trim_end_matches('=').replace('+', "-").replace('/', "_");
    let AuthConfig {
        username,
        password,
        identity_token,
        registry_token,
        auth: _, // As in Docker's daemon, these two have no effect.
        email: _,
        server_address: _, // The image names the registry.
    } = serde_json::from_slice(&URL_SAFE_NO_PAD.decode(header).ok()?).ok()?;
    if [&password, &identity_token, &registry_token].iter().all(|it| it.is_empty()) {
        return None;
    }

    let image = Service(service).spec().task_template.container_spec?.image;
    let image = isopod_registry::Reference::parse(&image).ok()?;
    let entry =
        AuthConfig { username, password, identity_token, registry_token, ..Default::default() };
    let config = json!({"auths": {image.domain(): entry}});
    let secret = Secret {
        metadata: ObjectMeta::named(NAMESPACE, &credentials_name(service)),
        r#type: "kubernetes.io/dockerconfigjson".to_owned(),
        data: Map::from([(".dockerconfigjson", config.to_string().into_bytes())]),
        ..Default::default()
    };
    Some(secret.to_json())
}
