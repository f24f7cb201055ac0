//! Secrets and configs.

use isopod_base::times::Timestamp;
use isopod_swarm_model::{Error, Kind, Result, file};
use serde_json::{Value, json};

use crate::http::{Call, Response, empty, ok, respond};

fn decode(call: &Call, kind: Kind) -> Result<Value> {
    call.decode(if kind == Kind::Secret { "SecretSpec" } else { "ConfigSpec" })
}

/// `GET /secrets` and `GET /configs`
pub(super) async fn list(call: &Call, kind: Kind) -> Result<Response> {
    let store = call.daemon.manager().await?;
    let filters = call.filters(&["id", "label", "name", "names"])?;
    let mut records = store.list(kind).await?;
    records.retain(|record| {
        filters.matches(record.id(), record.name(), &record.labels())
            && filters.equals("names", record.name())
    });
    ok(Value::from_iter(records.iter().map(file::describe)))
}

pub(super) async fn create(call: &Call, kind: Kind) -> Result<Response> {
    let store = call.daemon.manager().await?;
    let record = file::create(kind, &crate::new_id(), decode(call, kind)?, Timestamp::now())?;
    match store.put(&record).await {
        Err(error) if error.status == 409 => {
            Err(Error::exists(format_args!("{} {} already exists", kind.name(), record.name())))
        }
        outcome => outcome.map(|record| respond(201, &json!({"ID": record.id()}))),
    }
}

pub(super) async fn inspect(call: &Call, kind: Kind, name: &str) -> Result<Response> {
    ok(file::describe(&call.daemon.manager().await?.find(kind, name).await?))
}

pub(super) async fn update(call: &Call, kind: Kind, name: &str) -> Result<Response> {
    let store = call.daemon.manager().await?;
    let mut record = store.find(kind, name).await?;
    call.check_version(kind.name(), record.version())?;
    file::update(&mut record, decode(call, kind)?, Timestamp::now())?;
    store.put(&record).await?;
    empty(200)
}

pub(super) async fn remove(call: &Call, kind: Kind, name: &str) -> Result<Response> {
    let store = call.daemon.manager().await?;
    let _writing = call.daemon.writing.lock().await;
    let record = store.find(kind, name).await?;
    file::check_unused(&record, &store.list(Kind::Service).await?)?;
    store.remove(&record).await?;
    empty(204)
}
