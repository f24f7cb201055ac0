//! Secrets and configs. Their content is the key `data` of the object that holds their record.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use isopod_base::times::Timestamp;
use isopod_kube_types::core::{ConfigMap, Secret};
use isopod_kube_workload::DATA_KEY;
use serde_json::Value;

use crate::document::SPEC;
use crate::json::{edit, edit_object, parse, read_object, view};
use crate::spec::{Driver, FileSpec, ServiceSpec};
use crate::validation::is_name;
use crate::{Error, Kind, Record, Result};

const TEMPLATE_DRIVER: &str = "golang";

/// Creates the record of a secret or config from its decoded spec.
pub fn create(kind: Kind, id: &str, mut spec: Value, now: Timestamp) -> Result<Record> {
    let FileSpec {
        name,
        labels: _, // They are informational.
        data,
        driver,
        templating: Driver { name: templating, options: _ /* As in Docker, it has none. */ },
    } = parse(&spec)?;

    if !is_name(&name, "-_.") || name.len() > 64 {
        return Err(Error::invalid(
            "invalid name, only 64 [a-zA-Z0-9-_.] characters allowed, and the start and end character must be [a-zA-Z0-9]",
        ));
    }
    if !driver.name.is_empty() {
        return Err(Error::unsupported("Driver", "secrets are stored in the cluster"));
    }
    if !["", TEMPLATE_DRIVER].contains(&templating.as_str()) {
        let reason = format!("the only driver is {TEMPLATE_DRIVER}, not {templating:?}");
        return Err(Error::unsupported("Templating", reason));
    }

    let content = STANDARD.decode(data.unwrap_or_default());
    let content =
        content.map_err(|error| Error::new(400, format_args!("invalid JSON: Data: {error}")))?;
    let limit = if kind == Kind::Secret { 500 * 1024 } else { 1000 * 1024 };
    if content.is_empty() || content.len() >= limit {
        let kind = kind.name();
        return Err(Error::invalid(format_args!(
            "{kind} data must be larger than 0 and less than {limit} bytes"
        )));
    }

    edit(&mut spec, |spec: &mut FileSpec| spec.data = None);
    let mut record = Record::new(kind, &name, id, spec, now);
    if kind == Kind::Secret {
        edit_object(&mut record.object, |secret: &mut Secret| {
            secret.data.insert(DATA_KEY, content);
            secret.immutable = Some(true);
        });
    } else {
        edit_object(&mut record.object, |map: &mut ConfigMap| {
            map.binary_data.insert(DATA_KEY, content);
            map.immutable = Some(true);
        });
    }
    Ok(record)
}

/// Returns the name of its template driver, or an empty string.
pub(crate) fn template_driver(record: &Record) -> String {
    view::<FileSpec>(record.spec()).templating.name
}

/// Returns whether a task's node must expand the content.
pub(crate) fn is_template(record: &Record) -> bool {
    template_driver(record) == TEMPLATE_DRIVER
}

/// Replaces the labels, which are all that may change.
pub fn update(record: &mut Record, spec: Value, now: Timestamp) -> Result<()> {
    // Like Docker, it does not look at the drivers again.
    let FileSpec { name, labels, data, driver: _, templating: _ } = parse(&spec)?;
    if name != record.name() || data.is_some() && data != encoded_content(record) {
        return Err(Error::invalid("only updates to Labels are allowed"));
    }

    let mut revised = record.spec().clone();
    edit(&mut revised, |spec: &mut FileSpec| spec.labels = labels);
    record.revise(revised, now);
    Ok(())
}

/// Returns the document that clients see. A secret's content is never shown.
pub fn describe(record: &Record) -> Value {
    let mut document = record.document.clone();
    if record.kind == Kind::Config {
        edit(SPEC.json_mut(&mut document), |spec: &mut FileSpec| {
            spec.data = encoded_content(record)
        });
    }
    document
}

/// Refuses the removal of a secret or config that a service uses.
pub fn check_unused(record: &Record, services: &[Record]) -> Result<()> {
    let mut users = Vec::new();
    for service in services {
        let spec: ServiceSpec = parse(service.spec())?;
        if spec.task_template.container()?.references().any(|it| it.id == record.id()) {
            users.push(service.name());
        }
    }
    if users.is_empty() {
        return Ok(());
    }

    let kind = record.kind.name();
    let name = record.name();
    let plural = if users.len() > 1 { "s" } else { "" };
    let users = users.join(", ");
    Err(Error::invalid(format_args!(
        "{kind} '{name}' is in use by the following service{plural}: {users}"
    )))
}

fn encoded_content(record: &Record) -> Option<String> {
    let mut entries = match record.kind {
        Kind::Secret => read_object::<Secret>(&record.object).data,
        _ => read_object::<ConfigMap>(&record.object).binary_data,
    };
    Some(STANDARD.encode(entries.remove(DATA_KEY)?.0))
}
