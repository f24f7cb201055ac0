//! Values for the root module's variables, from the environment, files and the command line.

use std::collections::{BTreeMap, BTreeSet};

use isopod_infra_config::{Module, Variable};
use isopod_infra_language::{
    Constants, Diagnostic, Expr, Result, Source, evaluate, parse_expression, parse_file,
};
use isopod_infra_values::{Name, Value};

use crate::ui::Ui;
use crate::{Outcome, fail};

/// A variable's value in the form in which it was given.
#[derive(Clone)]
enum Input {
    /// The text of `TF_VAR_name`.
    Environment(String),
    /// A `TF_VAR_name` that is not UTF-8. It is an error only if the variable is declared.
    InvalidEnvironment,
    /// The text of `-var`, or the answer to a prompt.
    Argument(String),
    /// An assignment in a variable file.
    File(Expr),
    /// An evaluated value, from a saved plan or a test file.
    Decided(Value),
}

/// The input with the highest precedence for each name. Flags override automatic files, which
/// override the environment.
#[derive(Clone, Default)]
pub(crate) struct Inputs {
    values: BTreeMap<Name, Input>,
    /// The names that `-var` or `-var-file` sets.
    explicit: BTreeSet<Name>,
}

/// Reads a file as source text.
pub(crate) fn read_source(path: &str) -> Result<std::sync::Arc<Source>> {
    isopod_infra_config::read_file(path).map_err(|error| {
        Diagnostic::error("Failed to read file", format!("Cannot read {path}: {error}."))
    })
}

impl Inputs {
    /// Reads the environment, the automatic files and the flags. `assignments` holds the name and
    /// the argument of each `-var` and `-var-file`, in order.
    pub(crate) fn collect(assignments: &[(&str, String)]) -> Outcome<Self> {
        let mut inputs = Self { values: from_environment(), explicit: BTreeSet::new() };
        inputs.add_automatic_files(".")?;

        // The flags are collected apart, to learn which names they set. They override the rest.
        let implicit = std::mem::take(&mut inputs.values);
        for (flag, value) in assignments {
            if *flag == "var-file" {
                inputs.add_file(value)?;
            } else {
                let (name, text) = split_assignment(value)?;
                inputs.values.insert(name.into(), Input::Argument(text.into()));
            }
        }

        inputs.explicit = inputs.values.keys().cloned().collect();
        for (name, input) in implicit {
            inputs.values.entry(name).or_insert(input);
        }
        Ok(inputs)
    }

    /// Returns the names that `-var` or `-var-file` sets.
    pub(crate) fn explicit(&self) -> &BTreeSet<Name> {
        &self.explicit
    }

    /// Tells whether a variable's value is from a file that is read without a flag.
    pub(crate) fn is_from_automatic_file(&self, name: &str) -> bool {
        matches!(self.values.get(name), Some(Input::File(_))) && !self.explicit.contains(name)
    }

    /// Reads the variable files of a directory that need no flag.
    pub(crate) fn add_automatic_files(&mut self, directory: &str) -> Result<()> {
        // The directory of tests is optional. A working directory that cannot be opened is
        // reported when its configuration is read, and some commands need no configuration.
        let Ok(entries) = std::fs::read_dir(directory) else { return Ok(()) };

        let mut names = Vec::new();
        for entry in entries {
            // Skipping a file would silently give its variables their defaults.
            let entry = entry.map_err(|error| {
                let detail = format!("Cannot read {directory}: {error}.");
                Diagnostic::error("Failed to read directory", detail)
            })?;
            let name = entry.file_name().to_string_lossy().into_owned();
            if is_automatic_file(&name) {
                names.push(name);
            }
        }

        // Later files override earlier ones: `terraform.tfvars` comes first, then the rest by name.
        names.sort_by_key(|name| (name.contains(".auto."), name.clone()));
        names
            .iter()
            .try_for_each(|name| self.add_file(&isopod_infra_config::join_path(directory, name)))
    }

    fn add_file(&mut self, path: &str) -> Result<()> {
        let mut body = parse_file(&read_source(path)?)?;
        self.values.extend(
            body.attributes
                .drain(..)
                .map(|attribute| (attribute.name, Input::File(attribute.expr))),
        );
        body.finish()
    }

    pub(crate) fn set(&mut self, name: Name, value: Value) {
        self.values.insert(name, Input::Decided(value));
    }

    /// Returns the values that can be read without knowing the type of their variable.
    ///
    /// An invalid input is left out. [`Self::value`] reports it if its variable is declared.
    pub(crate) fn untyped(&self) -> BTreeMap<Name, Value> {
        let value = |input: &Input| match input {
            Input::Environment(text) | Input::Argument(text) => Some(text.as_str().into()),
            Input::File(expr) => evaluate(expr, &Constants).ok(),
            Input::Decided(value) => Some(value.clone()),
            Input::InvalidEnvironment => None,
        };
        self.values.iter().filter_map(|(name, input)| Some((name.clone(), value(input)?))).collect()
    }

    /// Returns the value given for a variable. Text is taken literally if the variable has no type
    /// or a primitive one, and is parsed as an expression otherwise.
    pub(crate) fn value(&self, variable: &Variable) -> Result<Option<Value>> {
        let value = self.values.get(&variable.name).map(|input| match input {
            Input::Decided(value) => Ok(value.clone()),
            Input::InvalidEnvironment => Err(variable.span.error(
                "Invalid value for input variable",
                format!("The value of TF_VAR_{} is not valid UTF-8.", variable.name),
            )),
            Input::File(expr) => evaluate(expr, &Constants),
            Input::Environment(text) | Input::Argument(text)
                if variable.ty.as_ref().is_none_or(|ty| ty.is_primitive()) =>
            {
                Ok(text.as_str().into())
            }
            Input::Environment(text) | Input::Argument(text) => evaluate(
                &parse_expression(&Source::new(
                    format!("<value for var.{}>", variable.name),
                    text,
                ))?,
                &Constants,
            ),
        });
        // An error quotes the text, which a sensitive variable must not reveal.
        value.transpose().map_err(|error| {
            if variable.sensitive {
                variable.span.error(
                    error.summary.clone(),
                    "The value given for this sensitive variable is not a valid expression.",
                )
            } else {
                error
            }
        })
    }

    /// Returns the values of the declared variables, asking for the required ones that have none.
    pub(crate) fn resolve(&mut self, root: &Module, ui: &Ui) -> Outcome<BTreeMap<Name, Value>> {
        let mut values = BTreeMap::new();
        let mut diagnostics = self.undeclared(root);
        for (name, variable) in &root.variables {
            if variable.default.is_none()
                && !self.values.contains_key(name)
                && let Some(answer) = ui.ask_for(&prompt(name, variable), variable.sensitive)
            {
                self.values.insert(name.clone(), Input::Argument(answer));
            }
            match self.value(variable)? {
                None if variable.default.is_none() => diagnostics.push(variable.span.error(
                    "No value for required variable",
                    format!(
                        "The root module input variable \"{name}\" is not set, and has no default \
                         value. Use a -var or -var-file command line argument to provide a value \
                         for this variable."
                    ),
                )),
                value => values.extend(value.map(|value| (name.clone(), value))),
            }
        }
        ui.check(diagnostics).map(|()| values)
    }

    /// Reports the values of variables that the root module does not declare.
    fn undeclared(&self, root: &Module) -> Vec<Diagnostic> {
        let mut diagnostics = Vec::new();
        for (name, input) in &self.values {
            if root.variables.contains_key(name) {
                continue;
            }
            match input {
                Input::Argument(_) => diagnostics.push(Diagnostic::error(
                    "Value for undeclared variable",
                    format!(
                        "A variable named \"{name}\" was assigned on the command line, but the \
                         root module does not declare a variable of that name."
                    ),
                )),
                Input::File(expr) => diagnostics.push(Diagnostic::warning(
                    "Value for undeclared variable",
                    format!(
                        "The root module does not declare a variable named \"{name}\" but a value \
                         was found in file \"{}\".",
                        expr.span.file()
                    ),
                )),
                Input::Environment(_) | Input::InvalidEnvironment | Input::Decided(_) => {}
            }
        }
        diagnostics
    }
}

/// Returns the inputs that `TF_VAR_name` variables give.
fn from_environment() -> BTreeMap<Name, Input> {
    let inputs = std::env::vars_os().filter_map(|(key, value)| {
        // A name that is not UTF-8 cannot be that of a declared variable.
        let name = key.to_str()?.strip_prefix("TF_VAR_")?;
        let input = value.into_string().map_or(Input::InvalidEnvironment, Input::Environment);
        Some((name.into(), input))
    });
    inputs.collect()
}

/// Splits the `name=value` of a `-var` option. `name = value` is refused.
fn split_assignment(assignment: &str) -> Outcome<(&str, &str)> {
    match assignment.split_once('=') {
        Some((name, text)) if !name.ends_with(' ') => Ok((name, text)),
        _ => fail(
            "Invalid -var option",
            "A -var option is a variable name and a value separated by an equals sign, like \
             -var=\"key=value\".",
        ),
    }
}

/// Tells whether a variable file of this name is read without a flag.
fn is_automatic_file(name: &str) -> bool {
    let name = name.trim_end_matches(".json");
    name == "terraform.tfvars" || name.ends_with(".auto.tfvars")
}

/// Returns the question for a required variable that has no value.
fn prompt(name: &str, variable: &Variable) -> String {
    match &variable.description {
        Some(description) => format!("var.{name}\n  {description}"),
        None => format!("var.{name}"),
    }
}
