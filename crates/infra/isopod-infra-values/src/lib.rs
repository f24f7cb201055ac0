//! The OpenTofu type system: values, unknowns, marks, conversions and encodings.
//!
//! Any part of a [`Value`] may be null, unknown until apply, or marked as sensitive or ephemeral.
//! Values are immutable and share their contents, so a clone takes constant time.
//!
//! ```
//! use isopod_infra_values::{Type, Value, convert};
//!
//! assert_eq!(convert(&Value::from("12"), &Type::Number)?, Value::from(12));
//! # Ok::<(), isopod_infra_values::ValueError>(())
//! ```

mod conversion;
pub mod json;
pub mod msgpack;
mod number;
mod path;
mod types;
mod value;

pub use conversion::{convert, unify};
pub use number::Number;
pub use path::{Path, Step, ValueError, format_path, quote};
pub use types::{ObjectType, Type};
pub use value::{Attributes, Marks, Name, Refinement, Value};
