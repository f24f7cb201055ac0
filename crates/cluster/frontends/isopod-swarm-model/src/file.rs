//! Secrets and configs. Their content is the key `data` of the object that holds their record.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use isopod_base::times::Timestamp;
use isopod_kube_schema::Object;
use isopod_kube_workload::DATA_KEY;
use serde_json::Value;

use crate::spec::{self, ServiceSpec};
use crate::validation::is_name;
use crate::{Error, Kind, Record, Result};

const TEMPLATE_DRIVER: &str = "golang";

/// Creates the record of a secret or config from its decoded spec.
pub fn create(kind: Kind, id: &str, mut spec: Value, now: Timestamp) -> Result<Record> {
    let name = spec["Name"].text().to_owned();
    if !is_name(&name, "-_.") || name.len() > 64 {
        return Err(Error::invalid(
            "invalid name, only 64 [a-zA-Z0-9-_.] characters allowed, and the start and end character must be [a-zA-Z0-9]",
        ));
    }
    if !spec["Driver"]["Name"].text().is_empty() {
        return Err(Error::unsupported("Driver", "secrets are stored in the cluster"));
    }
    let templating = spec["Templating"]["Name"].text();
    if !["", TEMPLATE_DRIVER].contains(&templating) {
        let reason = format!("the only driver is {TEMPLATE_DRIVER}, not {templating:?}");
        return Err(Error::unsupported("Templating", reason));
    }

    let data = take_data(&mut spec);
    let size = STANDARD.decode(data.text()).map(|bytes| bytes.len());
    let size =
        size.map_err(|error| Error::new(400, format_args!("invalid JSON: Data: {error}")))?;
    let limit = if kind == Kind::Secret { 500 * 1024 } else { 1000 * 1024 };
    if size == 0 || size >= limit {
        let kind = kind.name();
        return Err(Error::invalid(format_args!(
            "{kind} data must be larger than 0 and less than {limit} bytes"
        )));
    }
    let mut record = Record::new(kind, &name, id, spec, now);
    record.object[data_field(kind)][DATA_KEY] = data;
    record.object["immutable"] = true.into();
    Ok(record)
}

/// Returns whether a task's node must expand the content.
pub(crate) fn is_template(record: &Record) -> bool {
    record.spec()["Templating"]["Name"] == TEMPLATE_DRIVER
}

/// Replaces the labels, which are all that may change.
pub fn update(record: &mut Record, mut spec: Value, now: Timestamp) -> Result<()> {
    let data = take_data(&mut spec);
    let has_new_data = !data.is_null() && data != record.object[data_field(record.kind)][DATA_KEY];
    if spec["Name"] != record.name() || has_new_data {
        return Err(Error::invalid("only updates to Labels are allowed"));
    }
    let mut revised = record.spec().clone();
    revised["Labels"] = spec["Labels"].take();
    record.revise(revised, now);
    Ok(())
}

/// Returns the document that clients see. A secret's content is never shown.
pub fn describe(record: &Record) -> Value {
    let mut document = record.document.clone();
    if record.kind == Kind::Config {
        document["Spec"]["Data"] = record.object["binaryData"][DATA_KEY].clone();
    }
    document
}

/// Refuses the removal of a secret or config that a service uses.
pub fn check_unused(record: &Record, services: &[Record]) -> Result<()> {
    let mut users = Vec::new();
    for service in services {
        let spec: ServiceSpec = spec::parse(service.spec())?;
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

fn take_data(spec: &mut Value) -> Value {
    spec.as_object_mut().and_then(|fields| fields.remove("Data")).unwrap_or_default()
}

fn data_field(kind: Kind) -> &'static str {
    if kind == Kind::Secret { "data" } else { "binaryData" }
}
