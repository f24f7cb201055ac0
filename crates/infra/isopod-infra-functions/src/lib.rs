//! The built-in functions of the OpenTofu language.
//!
//! Each module has a table of signatures. [`Functions::call`] converts arguments and handles nulls,
//! unknowns and marks as the table says, so that most implementations see plain values.
//!
//! ```
//! let functions = isopod_infra_functions::Functions::default();
//! assert_eq!(functions.call("upper", vec!["a".into()]).ok(), Some("A".into()));
//! ```

mod assume;
mod collections;
mod dates;
mod deflate;
mod encoding;
mod files;
mod network;
mod numbers;
mod printf;
mod strings;
mod types;
mod unknowns;
mod yaml;

use std::collections::HashMap;
use std::sync::LazyLock;

use isopod_infra_language::{CallError, suggest};
use isopod_infra_values::{Marks, Number, Type, Value, convert};

/// The settings on which the results of a few functions depend.
#[derive(Clone, Debug, Default)]
pub struct Functions {
    /// `timestamp`, `uuid` and `bcrypt` return unknown values, as they must in a plan.
    pub planning: bool,
    /// The result of `plantimestamp`, which is unknown without it.
    pub plan_timestamp: Option<String>,
    /// The number of templates being rendered around this call.
    pub template_depth: usize,
    /// The directory outside of which no file may be read, if there is one.
    pub file_root: Option<std::path::PathBuf>,
}

/// The work that the dispatcher does for a function.
#[derive(Clone, Copy, PartialEq)]
enum Mode {
    /// Arguments are wholly known and unmarked; all their marks go on the result.
    Strict,
    /// Like `Strict`, but arguments may be or contain unknown values.
    Partial,
    /// Arguments are known and unmarked at the top level; their parts are passed through as they are.
    Shallow,
    /// The function handles unknowns and marks itself.
    Raw,
}

/// A signature such as `lookup(map any, key string, default... any?) any`, where `?` allows null.
type Entry = (&'static str, Mode, fn(&Call<'_>) -> Outcome);
type Outcome<T = Value> = Result<T, Failure>;

/// A reason, and the argument at fault if there is one.
struct Failure(Option<usize>, String);

impl<E: std::fmt::Display> From<E> for Failure {
    fn from(error: E) -> Self {
        Self(None, error.to_string())
    }
}

fn bad(argument: usize, reason: impl ToString) -> Failure {
    Failure(Some(argument), reason.to_string())
}

struct Call<'a> {
    args: Vec<Value>,
    functions: &'a Functions,
}

impl Call<'_> {
    fn text(&self, index: usize) -> &str {
        self.args[index].as_str().unwrap_or_default()
    }

    fn items(&self, index: usize) -> &[Value] {
        self.args[index].items().unwrap_or_default()
    }

    fn number(&self, index: usize) -> Number {
        self.args[index].as_number().cloned().unwrap_or_else(|| 0.into())
    }

    fn integer(&self, index: usize) -> Outcome<i64> {
        self.args[index].as_i64().ok_or_else(|| bad(index, "value must be a whole number"))
    }

    fn size(&self, index: usize) -> Outcome<usize> {
        usize::try_from(self.integer(index)?).map_err(|_| bad(index, "value must not be negative"))
    }
}

struct Parameter {
    name: &'static str,
    ty: Type,
    nullable: bool,
}

struct Function {
    parameters: Vec<Parameter>,
    variadic: bool,
    returns: Type,
    mode: Mode,
    run: fn(&Call<'_>) -> Outcome,
}

static TABLE: LazyLock<HashMap<&str, Function>> = LazyLock::new(|| {
    let tables = [
        assume::TABLE,
        collections::TABLE,
        dates::TABLE,
        encoding::TABLE,
        files::TABLE,
        network::TABLE,
        numbers::TABLE,
        strings::TABLE,
        types::TABLE,
    ];
    tables.concat().into_iter().filter_map(parse_entry).collect()
});

fn parse_entry((signature, mode, run): Entry) -> Option<(&'static str, Function)> {
    let (name, rest) = signature.split_once('(')?;
    let (parameters, returns) = rest.split_once(") ")?;
    let parameter = |(name, ty): (&'static str, &str)| Parameter {
        name: name.trim_end_matches('.'),
        ty: parse_type(ty.trim_end_matches('?')),
        nullable: ty.ends_with('?'),
    };
    let parameters =
        parameters.split(", ").filter_map(|text| text.split_once(' ')).map(parameter).collect();
    Some((
        name,
        Function {
            parameters,
            variadic: rest.contains("..."),
            returns: parse_type(returns),
            mode,
            run,
        },
    ))
}

fn parse_type(text: &str) -> Type {
    match text.split_once(':').unwrap_or((text, "")) {
        ("string", _) => Type::String,
        ("number", _) => Type::Number,
        ("bool", _) => Type::Bool,
        ("list", element) => Type::list(parse_type(element)),
        ("set", element) => Type::set(parse_type(element)),
        ("map", element) => Type::map(parse_type(element)),
        _ => Type::Dynamic,
    }
}

impl Functions {
    /// Calls the function `name`, which may have the prefix `core::`.
    pub fn call(&self, name: &str, arguments: Vec<Value>) -> Result<Value, CallError> {
        let name = name.strip_prefix("core::").unwrap_or(name);
        let function = TABLE.get(name).ok_or_else(|| {
            CallError::Unknown(if name.is_empty() {
                String::new()
            } else {
                suggest(name, Self::names())
            })
        })?;
        let parameters = &function.parameters;
        let mode = function.mode;
        let required = parameters.len() - usize::from(function.variadic);
        if arguments.len() < required {
            return Err(CallError::TooFew(parameters[arguments.len()].name.into()));
        }
        if arguments.len() > required && !function.variadic {
            return Err(CallError::TooMany(required));
        }
        let parameter = |index: usize| &parameters[index.min(parameters.len() - 1)];
        let invalid = |index: usize, reason: String| {
            CallError::Argument(index, parameter(index).name.into(), reason)
        };
        let mut args = Vec::with_capacity(arguments.len());
        let mut marks = Marks::NONE;
        let mut known = true;
        for (index, argument) in arguments.iter().enumerate() {
            let value = convert(argument, &parameter(index).ty)
                .map_err(|error| invalid(index, error.to_string()))?;
            if value.is_null() && !parameter(index).nullable {
                return Err(invalid(index, "argument must not be null".into()));
            }
            known &= match mode {
                Mode::Strict => value.is_wholly_known(),
                Mode::Shallow => value.is_known(),
                _ => true,
            };
            args.push(match mode {
                Mode::Strict | Mode::Partial => {
                    marks |= value.deep_marks();
                    value.deep_unmarked()
                }
                Mode::Shallow => {
                    marks |= value.marks();
                    value.bare().clone()
                }
                Mode::Raw => value,
            });
        }
        if !known {
            let result = unknowns::partial_result(name, &args)
                .unwrap_or_else(|| Value::unknown_not_null(function.returns.clone()));
            return Ok(result.marked(marks));
        }
        let result =
            (function.run)(&Call { args, functions: self }).map_err(|Failure(argument, reason)| {
                // A reason may quote the arguments.
                let quotes =
                    reason.contains(['"', '\'']) || reason.contains(|c: char| c.is_ascii_digit());
                let reason =
                    if quotes && arguments.iter().any(|value| value.deep_marks() != Marks::NONE) {
                        "the reason is hidden because an argument is sensitive".into()
                    } else {
                        reason
                    };
                match argument {
                    Some(index) => invalid(index, reason),
                    None => CallError::Failed(reason),
                }
            });
        Ok(result?.marked(marks))
    }

    /// Describes every function as `metadata functions -json` does, without the prose.
    pub fn signatures() -> serde_json::Value {
        use serde_json::json;
        let describe = |function: &Function| {
            let mut parameters: Vec<_> = function
                .parameters
                .iter()
                .map(|p| json!({"name": p.name, "type": p.ty.to_json(), "is_nullable": p.nullable}))
                .collect();
            let mut signature = parameters
                .pop_if(|_| function.variadic)
                .map_or_else(|| json!({}), |last| json!({"variadic_parameter": last}));
            (signature["parameters"], signature["return_type"]) =
                (parameters.into(), function.returns.to_json());
            signature
        };
        TABLE.iter().map(|(name, function)| (*name, describe(function))).collect()
    }

    fn names() -> Vec<&'static str> {
        let mut names: Vec<_> = TABLE.keys().copied().collect();
        names.sort_unstable();
        names
    }
}
