//! Checks provisioners before their object exists. One that fails later leaves the object tainted.

use isopod_infra_config::{Provisioner, ResourceBlock};
use isopod_infra_language::{Bindings, Scope};
use isopod_infra_model::Diagnostics;
use isopod_infra_values::Value;

use crate::decode;
use crate::walk::Walk;

impl Walk<'_> {
    /// Validates the provisioners of a block, whose object is `value`.
    pub(crate) fn validate_provisioners(
        &self,
        block: &ResourceBlock,
        outer: &dyn Scope,
        value: &Value,
    ) -> Result<(), Diagnostics> {
        let names = [("self", value.clone())];
        for provisioner in &block.provisioners {
            let (config, connection) =
                self.decode_provisioner(provisioner, &Bindings(outer, &names))?;

            // OpenTofu misses a connection only when it needs one, so the plan reports that.
            let connection = if connection.is_null() { Value::UNKNOWN } else { connection };
            // The walk goes on, since a plan may never run this provisioner.
            for diagnostic in self.check_provisioner(provisioner, &config, &connection) {
                self.report(diagnostic);
            }
        }
        Ok(())
    }

    /// Checks the provisioners that will run when an instance is created.
    pub(crate) fn plan_provisioners(
        &self,
        block: &ResourceBlock,
        outer: &dyn Scope,
        planned: &Value,
    ) -> Result<(), Diagnostics> {
        let names = [("self", planned.clone())];
        for provisioner in block.provisioners.iter().filter(|provisioner| !provisioner.on_destroy) {
            // An argument may read a file that only the apply writes.
            let decoded = self.decode_provisioner(provisioner, &Bindings(outer, &names));
            let Ok((config, connection)) = decoded else { continue };

            for diagnostic in self.check_provisioner(provisioner, &config, &connection) {
                if !diagnostic.is_warning && !provisioner.continue_on_failure {
                    return Err(diagnostic.into());
                }
                self.report(diagnostic.into_warning());
            }
        }
        Ok(())
    }

    /// Evaluates the arguments of a provisioner and its connection, which may be null.
    pub(crate) fn decode_provisioner(
        &self,
        provisioner: &Provisioner,
        scope: &dyn Scope,
    ) -> Result<(Value, Value), Diagnostics> {
        let provisioners = self.context.provisioners;
        let schema = provisioners.schema(&provisioner.kind);
        let schema = schema.filter(|_| &*provisioner.kind != "connection").ok_or_else(|| {
            provisioner.span.error(
                "Invalid provisioner type",
                "The provisioners are local-exec, remote-exec and file.",
            )
        })?;
        let config = decode(&provisioner.body, &schema, scope)?;

        let Some(body) = &provisioner.connection else { return Ok((config, Value::NULL)) };
        match provisioners.schema("connection") {
            Some(schema) => Ok((config, decode(body, &schema, scope)?)),
            None => Ok((config, Value::NULL)),
        }
    }

    fn check_provisioner(
        &self,
        provisioner: &Provisioner,
        config: &Value,
        connection: &Value,
    ) -> Diagnostics {
        let found = self.context.provisioners.check(
            &provisioner.kind,
            &config.deep_unmarked(),
            &connection.deep_unmarked(),
        );
        found.into_iter().map(|diagnostic| diagnostic.at(&provisioner.span)).collect()
    }
}
