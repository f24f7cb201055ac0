//! The modules that the `run` blocks of tests use in place of the root module.

use std::sync::Arc;

use isopod_base::Digest;
use isopod_infra_config::{Config, Constraints, Loader, Module, ModuleRequest, join_path};
use isopod_infra_language::{Block, Constants, Diagnostic, Result, Source, evaluate_as};
use isopod_infra_values::Type;

use crate::{Outcome, Session};

/// A `module` block. Runs with equal ones share a state.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct HelperModule {
    source: String,
    version: Option<String>,
    /// The directory, if the source is a relative path.
    local: Option<String>,
}

/// Keeps a helper's calls apart from those of the root module, which may have the same names.
struct Nested<'a> {
    prefix: &'a str,
    loader: &'a dyn Loader,
}

impl HelperModule {
    pub(super) fn decode(Block { span, mut body, .. }: Block) -> Result<Self> {
        let mut text = |name| -> Result<Option<String>> {
            let Some(expr) = body.take(name) else { return Ok(None) };
            let value = evaluate_as(&expr, &Type::String, "Unsuitable value type", &Constants)?;
            Ok(value.as_str().map(str::to_owned))
        };
        let source = text("source")?.ok_or_else(|| {
            span.error("Missing required argument", "The argument \"source\" is required.")
        })?;
        let version = text("version")?;
        body.finish()?;

        let local = source.starts_with('.').then(|| join_path(".", &source));
        Ok(Self { source: local.clone().unwrap_or(source), version, local })
    }

    pub(super) fn is_local(&self) -> bool {
        self.local.is_some()
    }

    pub(super) fn is_root(&self) -> bool {
        self.local.as_deref() == Some(".")
    }

    /// Loads the module with all that it calls.
    pub(super) fn load(&self, session: &Session, loader: &dyn Loader) -> Outcome<Config> {
        let parse = |text: &str| {
            Constraints::parse(text).ok_or_else(|| {
                let detail = format!("\"{text}\" is not a constraint for {}.", self.source);
                Diagnostic::error("Invalid version constraint", detail)
            })
        };
        let version = self.version.as_deref().map(parse).transpose()?;

        // The name of a call cannot start with a digit, so no key of the root module is the same.
        let identity = Digest::sha256(format!("{} {:?}", self.source, self.version).as_bytes());
        let key = format!("0-test-{}", &identity.hex()[..12]);
        let directory = match &self.local {
            Some(directory) => directory.clone(),
            None => {
                let source = &self.source;
                loader.locate(&ModuleRequest { key: key.clone(), source, version, local: None })?
            }
        };

        let module = Module::parse(&directory, &loader.read(&directory)?)?;
        session.load(module, &Nested { prefix: &key, loader })
    }
}

impl Loader for Nested<'_> {
    fn locate(&self, request: &ModuleRequest<'_>) -> Result<String> {
        self.loader.locate(&ModuleRequest {
            key: format!("{}.{}", self.prefix, request.key),
            source: request.source,
            version: request.version.clone(),
            local: request.local.clone(),
        })
    }

    fn package_of(&self, directory: &str) -> Option<std::path::PathBuf> {
        self.loader.package_of(directory)
    }

    fn read(&self, directory: &str) -> Result<Vec<Arc<Source>>> {
        self.loader.read(directory)
    }
}
