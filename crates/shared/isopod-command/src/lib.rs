//! The command-line kit: flags, help, completion, man pages, tables and progress.
//!
//! Commands are data, so that parsing, help, completion and man pages cannot disagree. A front
//! end lists its [`Command`]s in a [`Program`], which answers `--help`, `help` and mistyped
//! commands by itself.
//!
//! ```
//! use isopod_command::{Command, Operands, Program, Request, boolean};
//!
//! static GREET: Command<(), String> = Command {
//!     names: &["greet"],
//!     usage: "[OPTIONS] NAME",
//!     summary: "Print a greeting",
//!     flags: &[&[boolean("loud", 'l', "Add an exclamation mark")]],
//!     operands: Operands::Exactly(1),
//!     run: |(), flags| format!("hello {}{}", flags.operands[0], if flags.on("loud") { "!" } else { "" }),
//!     ..Command::DEFAULT
//! };
//!
//! let program = Program { commands: vec![GREET.spec()], ..Program::new("demo", "A demonstration") };
//! let words = ["greet", "-l", "you"].map(String::from);
//! let Ok(Request::Command { index: 0, flags }) = program.select(&words) else { panic!() };
//! assert_eq!((GREET.run)((), flags), "hello you!");
//! ```

mod builtins;
mod command;
mod completion;
mod flag;
mod help;
mod man;
pub mod output;
mod parse;
mod part;
mod program;
mod suggest;
mod value;

pub use command::{Command, Completer, Files, Group, Operands, Spec};
pub use flag::{Flag, Kind, boolean, list, switch_on, text, typed};
pub use isopod_base::version;
pub use man::ManError;
pub use parse::{Dialect, Parsed, Problem, Syntax, parse};
pub use part::{Entry, Part, find_part, run_without_commands};
pub use program::{Program, Reply, Request};
pub use suggest::suggest;
pub use value::{nano_cpus, signed_bytes, unquote};
