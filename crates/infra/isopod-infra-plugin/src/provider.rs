//! The provider interface, as calls to a plugin.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use isopod_infra_language::{Diagnostic, Result};
use isopod_infra_model::{
    ChangeRequest, LANGUAGE_VERSION, Mode, Object, Problem, Provider, ProviderSchema, Reply,
    Schema, Snapshot,
};
use isopod_infra_values::{Step, Type, Value, json, msgpack};
use prost::Message;

use crate::error::PluginError;
use crate::messages as wire;
use crate::process::Process;
use crate::schema::Description;

const CAPABILITIES: Option<wire::ClientCapabilities> =
    Some(wire::ClientCapabilities { write_only_attributes: true });

/// A running provider plugin. Dropping it ends the process.
pub struct Plugin {
    process: Arc<Process>,
    description: Arc<Description>,
    /// The `provider_meta` that goes with each call.
    meta: Value,
}

impl Plugin {
    /// Starts a plugin. A `sibling` that runs the same executable saves loading the schema again.
    pub fn start(executable: &Path, sibling: Option<&Plugin>) -> Result<Self> {
        Self::load(Process::start(executable), &executable.display(), sibling)
    }

    /// Connects to a plugin that is already running, given the line that it prints when it starts.
    pub fn attach(handshake: &str) -> Result<Self> {
        Self::load(Process::attach(handshake), &handshake, None)
    }

    fn load(
        process: Result<Process, PluginError>,
        name: &dyn std::fmt::Display,
        sibling: Option<&Plugin>,
    ) -> Result<Self> {
        let started = || -> Result<Self, PluginError> {
            let process = Arc::new(process?);
            if let Some(sibling) = sibling.filter(|sibling| sibling.description.schema_optional) {
                return Ok(Self {
                    process,
                    description: sibling.description.clone(),
                    meta: Value::NULL,
                });
            }
            let response = wire::SchemaResponse::decode(process.call(
                if process.protocol == 5 { "GetSchema" } else { "GetProviderSchema" },
                &[],
            )?)?;
            if let Some(error) =
                response.diagnostics.iter().find(|diagnostic| diagnostic.severity != 2)
            {
                return Err(PluginError::Refused {
                    summary: error.summary.clone(),
                    detail: error.detail.clone(),
                });
            }
            Ok(Self {
                description: Arc::new(
                    Description::new(response, process.protocol)
                        .ok_or(PluginError::InvalidSchema)?,
                ),
                process,
                meta: Value::NULL,
            })
        };
        started().map_err(|why| {
            Diagnostic::error(
                "Failed to load plugin",
                format!("Cannot start the provider {name}: {why}"),
            )
        })
    }

    /// Asks the plugin to cancel its running operations, which then return what they have done so far.
    pub fn stop(&self) {
        // If the request fails, the operations run to their end or report their own errors.
        self.process.call(self.method("Stop", "StopProvider"), &[]).ok();
    }

    /// Returns the id of the plugin's process, unless somebody else has started it.
    pub fn process_id(&self) -> Option<u32> {
        self.process.id()
    }

    fn method(&self, version_5: &'static str, version_6: &'static str) -> &'static str {
        if self.process.protocol == 5 { version_5 } else { version_6 }
    }

    fn ty(&self, mode: Mode, kind: &str) -> Type {
        self.description.resource(mode, kind).map_or(Type::Dynamic, |schema| schema.ty.clone())
    }

    fn meta(&self) -> Option<wire::Dynamic> {
        self.description.meta.as_ref().and_then(|schema| encode(&self.meta, &schema.ty))
    }

    /// Makes a call and converts its answer. A call that breaks off gives an uncertain reply.
    fn request<R: Message + Default>(
        &self,
        method: &str,
        request: impl Message,
        convert: impl FnOnce(R) -> Reply,
    ) -> Reply {
        match self
            .process
            .call(method, &request.encode_to_vec())
            .and_then(|bytes| Ok(R::decode(bytes)?))
        {
            Ok(response) => convert(response),
            Err(why) => Reply {
                uncertain: true,
                ..Err(Diagnostic::error(
                    "Plugin did not respond",
                    format!("The provider failed during {method}: {why}"),
                ))
                .into()
            },
        }
    }

    fn request_state(&self, method: &str, request: impl Message, ty: &Type) -> Reply {
        self.request(method, request, |response: wire::StateResponse| {
            reply(response.value, ty, response.private, response.diagnostics)
        })
    }

    fn request_nothing(&self, method: &str, request: impl Message) -> Reply {
        self.request(method, request, |response: wire::DiagnosticsResponse| {
            reply(None, &Type::Dynamic, Vec::new(), response.diagnostics)
        })
    }

    /// Imports an object, and also returns the identity that the provider gives it.
    fn request_import(&self, request: wire::ImportRequest) -> (Reply, Option<wire::Identity>) {
        let kind = request.name.clone();
        let mut identity = None;
        let imported =
            self.request("ImportResourceState", request, |response: wire::ImportResponse| {
                let object = response.objects.into_iter().find(|object| object.name == kind);
                let object = object.unwrap_or_default();
                identity = object.identity;
                reply(
                    object.value,
                    &self.ty(Mode::Managed, &kind),
                    object.private,
                    response.diagnostics,
                )
            });
        (imported, identity)
    }

    fn change(&self, request: ChangeRequest<'_>) -> (wire::ChangeRequest, Type) {
        let ty = self.ty(Mode::Managed, request.kind);
        let [prior, next, config] =
            [request.prior, request.next, request.config].map(|value| encode(value, &ty));
        (
            wire::ChangeRequest {
                name: request.kind.into(),
                prior,
                next,
                config,
                private: request.private.to_vec(),
                meta: self.meta(),
            },
            ty,
        )
    }
}

fn encode(value: &Value, ty: &Type) -> Option<wire::Dynamic> {
    Some(wire::Dynamic { msgpack: msgpack::encode(value, ty), json: Vec::new() })
}

fn decode(value: Option<wire::Dynamic>, ty: &Type) -> Result<Value> {
    let decoded = match value.unwrap_or_default() {
        value if !value.msgpack.is_empty() => msgpack::decode(&value.msgpack, ty),
        value if !value.json.is_empty() => json::decode(&String::from_utf8_lossy(&value.json), ty),
        _ => Ok(Value::Null(ty.clone())),
    };
    decoded.map_err(|error| {
        Diagnostic::error(
            "Provider produced invalid object",
            format!(
                "The provider's answer does not fit its schema: {error}. This is a bug in the \
                 provider."
            ),
        )
    })
}

fn path(path: wire::AttributePath) -> Vec<Step> {
    let step = |step: wire::PathStep| {
        step.attribute
            .map(|name| Step::Attribute(name.into()))
            .or(step.key.map(|key| Step::Key(key.into())))
            .or(step.index.map(|index| Step::Index(index as usize)))
    };
    path.steps.into_iter().map_while(step).collect()
}

fn reply(
    value: Option<wire::Dynamic>,
    ty: &Type,
    private: Vec<u8>,
    diagnostics: Vec<wire::Diagnostic>,
) -> Reply {
    let mut reply = Reply::from(decode(value, ty));
    (reply.object.private, reply.uncertain) = (private, !reply.problems.is_empty());
    reply.problems.extend(diagnostics.into_iter().map(|given| {
        let error = Diagnostic::error(given.summary, given.detail);
        Problem(
            if given.severity == 2 { error.into_warning() } else { error },
            given.attribute.map(path).unwrap_or_default(),
        )
    }));
    reply
}

fn time(timestamp: wire::Timestamp) -> Option<SystemTime> {
    SystemTime::UNIX_EPOCH.checked_add(Duration::from_secs(timestamp.seconds.try_into().ok()?))
}

fn raw_state(stored: &Object) -> Option<wire::RawState> {
    Some(wire::RawState { json: stored.attributes.clone().into_bytes() })
}

impl Provider for Plugin {
    fn schema(&self) -> &ProviderSchema {
        &self.description.provider
    }

    fn resource_schema(&self, mode: Mode, kind: &str) -> Option<Arc<Schema>> {
        self.description.resource(mode, kind)
    }

    fn resource_types(&self, mode: Mode) -> Vec<String> {
        self.description.types(mode)
    }

    fn meta_schema(&self) -> Option<Arc<Schema>> {
        self.description.meta.clone()
    }

    fn with_meta(&self, meta: &Value) -> Option<Arc<dyn Provider>> {
        Some(Arc::new(Self {
            process: self.process.clone(),
            description: self.description.clone(),
            meta: meta.clone(),
        }))
    }

    fn validate(&self, config: &Value) -> Reply {
        let ty = &self.schema().config.ty;
        self.request_state(
            self.method("PrepareProviderConfig", "ValidateProviderConfig"),
            wire::ValidateProviderRequest { config: encode(config, ty) },
            ty,
        )
    }

    fn configure(&self, config: &Value) -> Reply {
        self.request_nothing(
            self.method("Configure", "ConfigureProvider"),
            wire::ConfigRequest {
                name: LANGUAGE_VERSION.into(),
                config: encode(config, &self.schema().config.ty),
                capabilities: CAPABILITIES,
            },
        )
    }

    fn validate_resource(&self, mode: Mode, kind: &str, config: &Value) -> Reply {
        let method = match mode {
            Mode::Managed => self.method("ValidateResourceTypeConfig", "ValidateResourceConfig"),
            Mode::Data => self.method("ValidateDataSourceConfig", "ValidateDataResourceConfig"),
            Mode::Ephemeral => "ValidateEphemeralResourceConfig",
        };
        self.request_nothing(
            method,
            wire::ConfigRequest {
                name: kind.into(),
                config: encode(config, &self.ty(mode, kind)),
                capabilities: CAPABILITIES,
            },
        )
    }

    fn upgrade(&self, kind: &str, stored: &Object) -> Reply {
        self.request_state(
            "UpgradeResourceState",
            wire::UpgradeRequest {
                name: kind.into(),
                version: stored.schema_version,
                state: raw_state(stored),
            },
            &self.ty(Mode::Managed, kind),
        )
    }

    fn move_from(&self, kind: &str, from_kind: &str, stored: &Object) -> Reply {
        let request = wire::MoveRequest {
            provider: stored.provider.source.to_string(),
            from: from_kind.into(),
            version: stored.schema_version,
            state: raw_state(stored),
            to: kind.into(),
            private: stored.private.clone(),
        };
        self.request_state("MoveResourceState", request, &self.ty(Mode::Managed, kind))
    }

    fn read(&self, kind: &str, current: &Snapshot) -> Reply {
        let ty = self.ty(Mode::Managed, kind);
        self.request_state(
            "ReadResource",
            wire::ReadRequest {
                name: kind.into(),
                value: encode(&current.value, &ty),
                private: current.private.clone(),
                meta: self.meta(),
                identity: None,
            },
            &ty,
        )
    }

    fn plan(&self, request: ChangeRequest<'_>) -> Reply {
        let (request, ty) = self.change(request);
        self.request("PlanResourceChange", request, |r: wire::PlanResponse| Reply {
            requires_replace: r.requires_replace.into_iter().map(path).collect(),
            legacy: r.legacy,
            ..reply(r.value, &ty, r.private, r.diagnostics)
        })
    }

    fn apply(&self, request: ChangeRequest<'_>) -> Reply {
        let (request, ty) = self.change(request);
        self.request("ApplyResourceChange", request, |r: wire::ApplyResponse| Reply {
            legacy: r.legacy,
            ..reply(r.value, &ty, r.private, r.diagnostics)
        })
    }

    fn import(&self, kind: &str, id: &str) -> Reply {
        self.request_import(wire::ImportRequest {
            name: kind.into(),
            id: id.into(),
            identity: None,
        })
        .0
    }

    fn import_by_identity(&self, kind: &str, identity: &Value) -> Reply {
        let mut encoded = None;
        let checked =
            self.request("GetResourceIdentitySchemas", (), |schemas: wire::IdentitySchemas| {
                let result = crate::identity::encode(&schemas, kind, identity);
                result.map(|identity| encoded = Some(identity)).map(|()| Value::NULL).into()
            });
        if encoded.is_none() {
            return checked;
        }

        let request =
            wire::ImportRequest { name: kind.into(), id: String::new(), identity: encoded };
        let (imported, identity) = self.request_import(request);
        if imported.object.value.is_null() || imported.problems.iter().any(|it| !it.0.is_warning) {
            return imported;
        }

        // The object may be empty so far. Its first read finds it by the identity, and later ones by
        // its attributes.
        let ty = self.ty(Mode::Managed, kind);
        let request = wire::ReadRequest {
            name: kind.into(),
            value: encode(&imported.object.value, &ty),
            private: imported.object.private,
            meta: self.meta(),
            identity,
        };
        let mut read = self.request_state("ReadResource", request, &ty);
        read.problems.extend(imported.problems);
        read
    }

    fn open(&self, mode: Mode, kind: &str, config: &Value) -> Reply {
        if mode != Mode::Data {
            return self.open_ephemeral(kind, config).0;
        }
        let ty = self.ty(mode, kind);
        let request =
            wire::DataRequest { name: kind.into(), config: encode(config, &ty), meta: self.meta() };
        self.request_state("ReadDataSource", request, &ty)
    }

    fn open_ephemeral(&self, kind: &str, config: &Value) -> (Reply, Option<SystemTime>) {
        let ty = self.ty(Mode::Ephemeral, kind);
        let request = wire::ConfigRequest {
            name: kind.into(),
            config: encode(config, &ty),
            capabilities: CAPABILITIES,
        };
        let mut renew_at = None;
        let reply =
            self.request("OpenEphemeralResource", request, |response: wire::OpenResponse| {
                renew_at = response.renew_at.and_then(time);
                reply(response.value, &ty, response.private, response.diagnostics)
            });
        (reply, renew_at)
    }

    fn renew(&self, kind: &str, private: &[u8]) -> (Reply, Option<SystemTime>) {
        let request = wire::NamedRequest { name: kind.into(), argument: private.into() };
        let mut renew_at = None;
        let reply =
            self.request("RenewEphemeralResource", request, |response: wire::RenewResponse| {
                renew_at = response.renew_at.and_then(time);
                reply(None, &Type::Dynamic, response.private, response.diagnostics)
            });
        (reply, renew_at)
    }

    fn close(&self, kind: &str, private: &[u8]) -> Reply {
        self.request_nothing(
            "CloseEphemeralResource",
            wire::NamedRequest { name: kind.into(), argument: private.into() },
        )
    }

    fn call(&self, name: &str, arguments: &[Value]) -> Result<Value, (Option<usize>, String)> {
        let function = self
            .schema()
            .functions
            .get(name)
            .ok_or((None, "the provider has no such function".into()))?;
        let types =
            function.parameters.iter().chain(function.parameters.last().into_iter().cycle());
        let request = wire::CallRequest {
            name: name.into(),
            arguments: arguments
                .iter()
                .zip(types)
                .filter_map(|(value, (_, ty))| encode(value, ty))
                .collect(),
        };
        let response = self
            .process
            .call("CallFunction", &request.encode_to_vec())
            .and_then(|bytes| Ok(wire::CallResponse::decode(bytes)?))
            .map_err(|why| (None, why.to_string()))?;
        match response.error {
            Some(error) => Err((error.argument.map(|index| index as usize), error.text)),
            None => decode(response.value, &function.returns)
                .map_err(|error| (None, error.detail.clone())),
        }
    }
}
