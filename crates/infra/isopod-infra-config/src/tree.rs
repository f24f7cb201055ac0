//! The tree of modules, and the providers that it needs.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use isopod_infra_language::{Expr, Result, Scope, Source, evaluate, evaluate_as, suggest};
use isopod_infra_model::{Diagnostics, Key, ModulePath, ProviderSource};
use isopod_infra_values::{Name, Type, Value};

use crate::module::constraints;
use crate::providers::{check_instance_keys, check_passed};
use crate::{Constraints, Module, ModuleCall, ProviderBlock, Repetition, StaticScope, Variable};

const MAX_MODULE_DEPTH: usize = 50;
const TOO_DEEP: &str = "Module nesting too deep";

/// A module and all that it calls.
#[derive(Clone, Debug, Default)]
pub struct Config {
    /// The calls that lead here, without keys.
    pub path: ModulePath,
    /// The source address in the call.
    pub source: String,
    /// The blocks.
    pub module: Module,
    /// The called modules.
    pub children: BTreeMap<Name, Config>,
}

/// A call whose module has to be found.
pub struct ModuleRequest<'a> {
    /// The names of the calls that lead to it, joined by dots.
    pub key: String,
    /// The source address.
    pub source: &'a str,
    /// The acceptable versions.
    pub version: Option<Constraints>,
    /// The directory, if the source is a relative path.
    pub local: Option<String>,
}

/// Finds modules and reads their files.
pub trait Loader {
    /// Returns the directory of a called module.
    fn locate(&self, request: &ModuleRequest<'_>) -> Result<String>;

    /// Returns the downloaded package that holds a directory.
    ///
    /// A loader that downloads must answer. Otherwise a module could put any file into the address of
    /// another, and so send it to a server during `init` (GHSA-9jm2-7fph-28cr).
    fn package_of(&self, _directory: &str) -> Option<PathBuf> {
        None
    }

    /// Returns the configuration files of a directory.
    fn read(&self, directory: &str) -> Result<Vec<Arc<Source>>> {
        crate::read_directory(directory)
    }
}

/// Joins two paths and resolves `.` and `..` without looking at the file system.
pub fn join_path(base: &str, relative: &str) -> String {
    let mut parts = Vec::new();
    for part in base.split('/').chain(relative.split('/')).filter(|part| !matches!(*part, "" | "."))
    {
        if part != ".." || parts.pop_if(|last| *last != "..").is_none() {
            parts.push(part);
        }
    }
    if base.starts_with('/') {
        format!("/{}", parts.join("/"))
    } else if parts.is_empty() {
        ".".into()
    } else {
        parts.join("/")
    }
}

impl Config {
    /// Loads all that the root module calls. `input` supplies variables used in source addresses.
    pub fn load(
        root: Module,
        loader: &dyn Loader,
        workspace: &str,
        input: &dyn Fn(&Variable) -> Result<Option<Value>>,
    ) -> Result<Self, Diagnostics> {
        Self { module: root, ..Self::default() }
            .with_children(loader, workspace, input, false, None)
    }

    fn with_children(
        mut self,
        loader: &dyn Loader,
        workspace: &str,
        input: &dyn Fn(&Variable) -> Result<Option<Value>>,
        repeated: bool,
        callers_package: Option<&Path>,
    ) -> Result<Self, Diagnostics> {
        let package = loader.package_of(&self.module.directory);
        let package = package.or_else(|| callers_package.map(Path::to_owned));
        let scope = StaticScope::new(&self.module, workspace, input).within(package.clone());
        let mut errors = check_instance_keys(&self.module);
        for (name, call) in &self.module.calls {
            let repeated = repeated
                || !matches!(call.repetition, Repetition::Single)
                || !call.depends_on.is_empty();
            let argument = |variable: &Variable| {
                call.arguments.get(&variable.name).map(|expr| evaluate(expr, &scope)).transpose()
            };
            let child = self.child(call, &scope, loader).and_then(|child| {
                check_call(&self.module, call, &child.module, repeated)?;
                // A `const` variable needs such a value even if nothing uses it before the plan.
                for variable in child.module.variables.values() {
                    if variable.is_const == Some(true) {
                        argument(variable)?;
                    }
                }
                child.with_children(loader, workspace, &argument, repeated, package.as_deref())
            });
            match child {
                Ok(child) => drop(self.children.insert(name.clone(), child)),
                // A module that calls itself twice has 2^50 paths to this error.
                Err(more) if more.iter().any(|error| error.summary == TOO_DEEP) => {
                    return Err(more);
                }
                Err(more) => errors.extend(more),
            }
        }
        if errors.is_empty() { Ok(self) } else { Err(errors) }
    }

    fn child(
        &self,
        call: &ModuleCall,
        scope: &dyn Scope,
        loader: &dyn Loader,
    ) -> Result<Self, Diagnostics> {
        let text =
            |expr: &Expr| match evaluate_as(expr, &Type::String, "Unsuitable value type", scope)? {
                Value::String(text) => Ok(text.to_string()),
                Value::Null(_) => Ok(String::new()),
                _ => Err(expr.span.error(
                    "Invalid module address",
                    "The source and version of a module must be known and not sensitive.",
                )),
            };
        let source = text(&call.source)?;
        let path = self.path.child(&call.name, Key::None);
        if path.0.len() > MAX_MODULE_DEPTH {
            return Err(call
                .span
                .error(
                    TOO_DEEP,
                    "Modules are nested more than 50 levels deep. Does a module call itself?",
                )
                .into());
        }
        let version = call
            .version
            .as_ref()
            .map(|expr| {
                Constraints::parse(&text(expr)?).ok_or_else(|| {
                    expr.span.error(
                        "Invalid version constraint",
                        "This string does not use correct version constraint syntax.",
                    )
                })
            })
            .transpose()?;
        let local = (source.starts_with("./") || source.starts_with("../"))
            .then(|| join_path(&self.module.directory, &source));
        if local.is_some() && version.is_some() {
            return Err(call
                .span
                .error(
                    "Invalid version constraint",
                    "A version applies only to modules from a registry.",
                )
                .into());
        }
        let key = path.0.iter().map(|(name, _)| &**name).collect::<Vec<_>>().join(".");
        let directory = loader
            .locate(&ModuleRequest { key, source: &source, version, local })
            .map_err(|error| error.at(&call.span))?;
        let module = Module::parse(
            &directory,
            &loader.read(&directory).map_err(|error| error.at(&call.span))?,
        )?;
        Ok(Self { path, source, module, children: BTreeMap::new() })
    }

    /// Lists this module and all below it, parents first.
    pub fn descendants(&self) -> Vec<&Self> {
        std::iter::once(self).chain(self.children.values().flat_map(Self::descendants)).collect()
    }

    /// Finds the module at a path, ignoring keys.
    pub fn descendant(&self, path: &ModulePath) -> Option<&Self> {
        path.0.iter().try_fold(self, |config, (name, _)| config.children.get(name))
    }

    /// Collects the providers that this module uses, not counting those of its children.
    pub fn own_providers(&self) -> Result<BTreeMap<ProviderSource, Constraints>> {
        let (module, mut needed) = (&self.module, BTreeMap::<_, Constraints>::new());
        for requirement in module.required_providers.values() {
            needed.entry(requirement.source.clone()).or_default().extend(&requirement.version);
        }
        for block in &module.providers {
            needed
                .entry(module.provider_source(&block.name)?)
                .or_default()
                .extend(&block.version.as_ref().map(constraints).transpose()?.unwrap_or_default());
        }
        for block in module.resources.values() {
            needed
                .entry(
                    module
                        .provider_source(&block.provider.name)
                        .map_err(|error| error.at(&block.span))?,
                )
                .or_default();
        }
        Ok(needed)
    }

    /// Collects the providers that the whole tree uses, with all constraints on their versions.
    pub fn providers(&self) -> Result<BTreeMap<ProviderSource, Constraints>> {
        let mut needed = BTreeMap::<_, Constraints>::new();
        for config in self.descendants() {
            for (source, version) in config.own_providers()? {
                needed.entry(source).or_default().extend(&version);
            }
        }
        Ok(needed)
    }
}

fn check_call(
    parent: &Module,
    call: &ModuleCall,
    child: &Module,
    repeated: bool,
) -> Result<(), Diagnostics> {
    let unexpected = call
        .arguments
        .attributes
        .iter()
        .filter(|argument| !child.variables.contains_key(&argument.name));
    let mut errors: Diagnostics = unexpected
        .map(|argument| {
            argument.span.error(
                "Unsupported argument",
                format!(
                    "An argument named \"{}\" is not expected here.{}",
                    argument.name,
                    suggest(&argument.name, child.variables.keys())
                ),
            )
        })
        .collect();
    errors.extend(call.arguments.blocks.iter().map(|block| {
        block.span.error(
            "Unsupported block type",
            format!("Blocks of type \"{}\" are not expected here.", block.kind),
        )
    }));
    let missing = child.variables.values().filter(|variable| {
        variable.default.is_none() && call.arguments.get(&variable.name).is_none()
    });
    errors.extend(missing.map(|variable| {
        call.span.error(
            "Missing required argument",
            format!("The argument \"{}\" is required, but no definition was found.", variable.name),
        )
    }));
    if repeated && child.providers.iter().any(ProviderBlock::is_configured) {
        errors.push(call.span.error(
            "Module is incompatible with count, for_each, enabled and depends_on",
            "This module has its own provider configuration. Move that to the root module and \
             pass it in with the providers argument.",
        ));
    }
    errors.extend(check_passed(parent, call, child));
    errors.extend(child.imports.iter().map(|import| {
        import.span.error(
            "Invalid import configuration",
            "Import blocks are only allowed in the root module.",
        )
    }));
    if errors.is_empty() { Ok(()) } else { Err(errors) }
}
