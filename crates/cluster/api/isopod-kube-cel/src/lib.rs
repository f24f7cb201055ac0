//! The Common Expression Language with Kubernetes' libraries and a cost limit.
//!
//! The `cel` crate parses. Its interpreter cannot be stopped, so this crate walks the tree itself
//! and charges every step to a budget. It does no IO.
//!
//! ```
//! use isopod_kube_cel::{Evaluator, Program, Value};
//! use serde_json::{Value::Null, json};
//!
//! let program = Program::compile("quantity(self.size).isLessThan(quantity('1Gi'))", &[("self", &Null)])?;
//! let object = json!({"size": "512Mi"});
//! let mut evaluator = Evaluator::new();
//! evaluator.bind("self", Value::from_json(&object, &Null));
//! assert!(evaluator.test(&program)?);
//! # Ok::<(), isopod_kube_cel::Error>(())
//! ```

mod check;
mod evaluate;
mod library;
mod macros;
mod mutation;
mod operators;
mod pattern;
mod types;
mod value;

pub use check::Program;
pub use evaluate::{Authorizer, Evaluator};
pub use mutation::{PatchType, PatchValueError};
pub use pattern::translate_pattern;
pub use value::Value;

/// The failure of an expression.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// It is malformed, or refers to something that does not exist.
    #[error("compilation failed: {0}")]
    Compile(String),
    /// It used up its own budget, or that of the request.
    #[error("operation cancelled: actual cost limit exceeded")]
    Cost,
    /// A function or an operator does not take values of these types.
    #[error("no such overload")]
    Overload,
    /// Any other failure during evaluation.
    #[error("{0}")]
    Runtime(String),
}

type Result<T> = std::result::Result<T, Error>;

fn fail<T>(message: impl Into<String>) -> Result<T> {
    Err(Error::Runtime(message.into()))
}
