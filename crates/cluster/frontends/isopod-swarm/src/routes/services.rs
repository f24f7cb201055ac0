//! Services.

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use isopod_base::times::Timestamp;
use isopod_kube_client::{Object, Resource};
use isopod_swarm_model::labels::{self, NAMESPACE};
use isopod_swarm_model::service::{self, HAS_CREDENTIALS};
use isopod_swarm_model::{
    Error, Kind, Observed, Record, Result, Service, check_references, check_service,
    credentials_name, network, translate,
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
        filters.admits(service.id(), service.name(), &service.spec()["Labels"])
            && filters.equals("mode", Service(service).mode().name())
            && filters.equals("runtime", "container")
    });
    let mut documents = describe(&store, &services, false).await?;
    if call.flag("status") {
        let (nodes, (pods, history)) = (store.nodes().await?, store.tasks(None).await?);
        for (service, document) in services.iter().zip(&mut documents) {
            let observed = Observed::new(service, &nodes, &pods, &history, Timestamp::now());
            document["ServiceStatus"] = observed.status();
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

/// Returns the services' documents with their virtual IPs. Each has one for all of its networks.
async fn describe(store: &Store, services: &[Record], with_defaults: bool) -> Result<Vec<Value>> {
    let query = store::labelled(store::of_service(None));
    let mut virtual_ips = store.objects(&Resource::SERVICES, &query).await?;
    virtual_ips.retain(|object| object.name().ends_with("--vip"));
    let describe = |service: &Record| {
        let mut document = Service(service).describe(with_defaults);
        if let Some(own) =
            virtual_ips.iter().find(|it| it.label(labels::SERVICE) == Some(service.id()))
        {
            let address = format!("{}/32", own["spec"]["clusterIP"].text());
            let entry =
                |attachment: &Value| json!({"NetworkID": attachment["Target"], "Addr": address});
            document["Endpoint"]["VirtualIPs"] =
                Service(service).attachments().iter().map(entry).collect();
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
    if spec["Name"].is_null() {
        spec["Name"] = format!("service_{}", &id[..8]).into();
    }
    let warnings = prepare(&store, &mut spec).await?;
    let name = spec["Name"].text().to_owned();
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
    let container = &spec["TaskTemplate"]["ContainerSpec"];
    for (kind, field) in [(Kind::Secret, "Secrets"), (Kind::Config, "Configs")] {
        if container[field].is_array() {
            check_references(kind, container, &store.list(kind).await?)?;
        }
    }
    let networks = store.list(Kind::Network).await?;
    for path in ["/TaskTemplate/Networks", "/Networks"] {
        for attachment in spec.pointer_mut(path).and_then(Value::as_array_mut).into_iter().flatten()
        {
            let network = network::resolve(&networks, attachment["Target"].text())?;
            attachment["Target"] = network.id().into();
            warnings.extend(network::warnings(&network));
        }
    }
    let needs_ingress =
        spec["EndpointSpec"]["Ports"].items().iter().any(|it| it["PublishMode"] == "ingress");
    if needs_ingress && networks.iter().all(|network| network.spec()["Ingress"] != true) {
        return Err(Error::precondition(
            "service needs ingress network, but no ingress network is present",
        ));
    }
    Ok(Some(warnings).filter(|warnings| !warnings.is_empty()))
}

/// Stores a service, once its objects are known to be valid.
async fn save(call: &Call, store: &Store, mut service: Record) -> Result<()> {
    service::allocate(&mut service, &store.list(Kind::Service).await?, Timestamp::now())?;
    let credentials = credentials(call, &service);
    if credentials.is_some() {
        service.document[HAS_CREDENTIALS] = true.into();
    }

    let mut files = Vec::new();
    let specs = [service.spec(), &service.document["PreviousSpec"]];
    for (kind, field) in [(Kind::Secret, "Secrets"), (Kind::Config, "Configs")] {
        if specs.iter().any(|spec| spec["TaskTemplate"]["ContainerSpec"][field].is_array()) {
            files.extend(store.list(kind).await?);
        }
    }
    let networks = store.list(Kind::Network).await?;
    service::note_references(&mut service, &files, &networks);

    let nodes = store.nodes().await?;
    let objects = translate(Service(&service), &networks, &nodes, 0)?;
    if let Some(workload) = objects.iter().find(|object| object["spec"]["template"].is_object()) {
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

/// Returns the image pull Secret for a request's `X-Registry-Auth`, if that has a password.
fn credentials(call: &Call, service: &Record) -> Option<Value> {
    let header = call.head.headers.get("x-registry-auth")?.to_str().ok()?;
    let header = header.trim_end_matches('=').replace('+', "-").replace('/', "_");
    let given: Value = serde_json::from_slice(&URL_SAFE_NO_PAD.decode(header).ok()?).ok()?;
    let field = |name: &str| {
        let mut fields = given.as_object().into_iter().flatten();
        fields.find(|(key, _)| key.eq_ignore_ascii_case(name)).map_or("", |(_, value)| value.text())
    };
    if field("password").is_empty() && field("identitytoken").is_empty() {
        return None;
    }
    let image =
        isopod_registry::Reference::parse(Service(service).container()["Image"].text()).ok()?;
    let entry =
        Value::from_iter(["username", "password", "identitytoken"].map(|name| (name, field(name))));
    let config = json!({"auths": {image.domain(): entry}});
    Some(json!({
        "apiVersion": "v1", "kind": "Secret", "type": "kubernetes.io/dockerconfigjson",
        "metadata": {"namespace": NAMESPACE, "name": credentials_name(service)},
        "data": {".dockerconfigjson": STANDARD.encode(config.to_string())},
    }))
}
