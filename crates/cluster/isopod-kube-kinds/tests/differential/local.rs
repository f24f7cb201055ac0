//! The steps of a write that this crate provides, run in process.

use isopod_kube_kinds::Resource;
use serde_json::Value;

use crate::script::{Request, Server, Written};

const NOW: &str = "2025-01-01T00:00:00Z";
const NOW_SECONDS: i64 = 1_735_689_600;

pub(crate) struct InProcess;

impl Server for InProcess {
    fn write(&self, request: &Request<'_>) -> Result<Written, Vec<String>> {
        let &Request { resource, subresource, old, .. } = request;
        let mut object = request.body.clone();
        isopod_kube_schema::normalize(resource.message(), &mut object)
            .map_err(|_| vec!["400".to_owned()])?;
        resource.set_defaults(&mut object);
        if let Some(old) = old {
            resource.prepare_update(subresource, &mut object, old);
        } else {
            object["metadata"]["uid"] = "00000000-0000-4000-8000-000000000000".into();
            object["metadata"]["creationTimestamp"] = NOW.into();
            if resource.kind == "CertificateSigningRequest" {
                // The server adds the requesting user.
                object["spec"]["username"] = "admin".into();
            }
            resource.prepare_create(&mut object, NOW);
        }
        let errors = resource.validate(subresource, &object, old);
        if !errors.is_empty() {
            return Err(errors.iter().map(ToString::to_string).collect());
        }
        resource.to_storage(&mut object);
        resource.from_storage(&mut object);
        let columns = resource.columns().into_iter().map(|column| {
            format!("{}:{}:{}:{}", column.name, column.cell_type, column.format, column.priority)
        });
        Ok(Written {
            columns: columns.collect(),
            cells: resource.cells(&object, NOW_SECONDS),
            object,
        })
    }

    fn flags(&self, resource: &Resource, _: &Value, _: &Value) -> [bool; 3] {
        [resource.create_on_update, resource.unconditional_update, resource.returns_deleted_object]
    }
}
