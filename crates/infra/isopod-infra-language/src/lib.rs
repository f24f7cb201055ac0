//! HCL in native and JSON syntax: parser, evaluator, formatter and diagnostics.
//!
//! The crate knows nothing of resources or functions: a [`Scope`] supplies both.
//!
//! ```
//! use isopod_infra_language::{Constants, Source, evaluate, parse_expression};
//!
//! let expression = parse_expression(&Source::new("<input>", "[for n in [1, 2] : n * 2][1]"))?;
//! assert_eq!(evaluate(&expression, &Constants)?, 4.into());
//! # Ok::<(), isopod_infra_language::Diagnostic>(())
//! ```

mod ast;
mod diagnostic;
mod eval;
mod format;
mod json;
mod operators;
mod parser;
mod template;
mod type_expression;

pub use ast::{Attribute, Block, Body, Expr, ExprKind, Traversal};
pub use diagnostic::{Diagnostic, Report, Result, Source, Span, suggest, wrap};
pub use eval::{
    Bindings, Cache, CallError, Constants, Scope, describe_references, evaluate, evaluate_as,
};
pub use format::format;
pub use operators::{get_attribute, get_index};
pub use parser::{is_identifier, parse_expression, parse_file, parse_template};
pub use type_expression::type_constraint;
