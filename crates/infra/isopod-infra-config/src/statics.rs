//! Evaluation before any plan, for module sources, backends and encryption.

use std::cell::Cell;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use isopod_infra_functions::Functions;
use isopod_infra_language::{CallError, Result, Scope, Traversal, evaluate};
use isopod_infra_values::{Marks, Type, Value, convert};

use crate::{Module, Variable};

const MAX_DEPTH: usize = 100;

/// The working directory before `-chdir`. Like the working directory, it belongs to the process.
static STARTING_DIRECTORY: OnceLock<PathBuf> = OnceLock::new();

/// Changes the working directory for `-chdir`, and remembers the one that the command started in.
pub fn change_directory(directory: &Path) -> io::Result<()> {
    let current = std::env::current_dir()?;
    std::env::set_current_dir(directory)?;
    STARTING_DIRECTORY.get_or_init(|| current);
    Ok(())
}

/// Returns the directory that the command started in, whatever `-chdir` says.
pub fn starting_directory() -> Option<PathBuf> {
    STARTING_DIRECTORY.get().cloned().or_else(|| std::env::current_dir().ok())
}

/// A scope with variables, local values, paths and functions, but no resources.
pub struct StaticScope<'a> {
    module: &'a Module,
    input: &'a dyn Fn(&Variable) -> Result<Option<Value>>,
    workspace: &'a str,
    functions: Functions,
    depth: Cell<usize>,
}

impl<'a> StaticScope<'a> {
    /// Returns the scope of a module. `input` supplies the value given for a variable.
    pub fn new(
        module: &'a Module,
        workspace: &'a str,
        input: &'a dyn Fn(&Variable) -> Result<Option<Value>>,
    ) -> Self {
        Self { module, input, workspace, functions: Functions::default(), depth: Cell::new(0) }
    }

    /// Lets functions read only the files of a downloaded package, if the module is in one.
    pub(crate) fn within(mut self, package: Option<PathBuf>) -> Self {
        self.functions.file_root = package;
        self
    }

    fn lookup(&self, traversal: &Traversal) -> Result<Value> {
        let name = traversal.name(0).unwrap_or_default();
        let error = |summary: &str, detail: &str| {
            traversal.span.error(summary, format!("{} {detail}.", traversal.prefix(1)))
        };
        match &*traversal.root {
            "var" => {
                let variable = self
                    .module
                    .variables
                    .get(name)
                    .ok_or_else(|| error("Undefined variable", "is not declared"))?;
                if variable.is_const == Some(false) {
                    return Err(error(
                        "Unable to use variable in static context",
                        "has const = false, and this expression is evaluated before any plan",
                    ));
                }
                let value = (self.input)(variable)?
                    .or_else(|| variable.default.clone())
                    .ok_or_else(|| {
                        error(
                            "No value for required variable",
                            "is needed here; give it a value with -var or -var-file",
                        )
                    })?;
                let value = convert(&value, variable.ty.as_ref().unwrap_or(&Type::Dynamic))
                    .map_err(|why| {
                        error(
                            "Invalid value for input variable",
                            &format!("is not suitable: {why}"),
                        )
                    })?;
                Ok(value.marked(if variable.sensitive { Marks::SENSITIVE } else { Marks::NONE }))
            }
            "local" if self.depth.get() > MAX_DEPTH => {
                Err(error("Circular reference", "refers to itself"))
            }
            "local" => evaluate(
                self.module
                    .locals
                    .get(name)
                    .ok_or_else(|| error("Undefined local", "is not declared"))?,
                self,
            ),
            _ => self.module.constant(traversal, self.workspace).ok_or_else(|| {
                error(
                    "Dynamic value in static context",
                    "cannot be used here, because this expression is evaluated before any plan",
                )
            }),
        }
    }
}

impl Scope for StaticScope<'_> {
    fn resolve(&self, traversal: &Traversal) -> Result<(Value, usize)> {
        self.depth.set(self.depth.get() + 1);
        let value = self.lookup(traversal);
        self.depth.set(self.depth.get() - 1);
        Ok((value?, 1))
    }

    fn call(&self, name: &str, arguments: Vec<Value>) -> Result<Value, CallError> {
        self.functions.call(name, arguments)
    }
}

impl Module {
    /// Returns the value of `path.*` or `terraform.workspace`.
    pub fn constant(&self, traversal: &Traversal, workspace: &str) -> Option<Value> {
        Some(match (&*traversal.root, traversal.name(0)?) {
            ("path", "module") => self.directory.as_str().into(),
            ("path", "root") => ".".into(),
            ("path", "cwd") => starting_directory()?.to_string_lossy().as_ref().into(),
            ("terraform" | "tofu", "workspace") => workspace.into(),
            _ => return None,
        })
    }
}
