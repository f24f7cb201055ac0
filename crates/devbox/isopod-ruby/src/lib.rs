//! An evaluator for the Ruby that configuration files use.
//!
//! It walks lib-ruby-parser's syntax tree. Primitives are in `src/native`, and the rest of the
//! library is Ruby in `ruby/`. It knows nothing of Vagrant, and it is no sandbox: programs may
//! write files and run commands.
//!
//! ```
//! let ruby = isopod_ruby::Ruby::start()?;
//! assert_eq!(ruby.evaluate("example.rb", "(1..3).map { |n| n * n }.join('+')")?, "1+4+9");
//! # Ok::<(), isopod_ruby::Error>(())
//! ```

mod eval;
mod interpreter;
mod native;
mod scope;
mod value;

use std::sync::mpsc::{Sender, channel};

use interpreter::Interpreter;
use scope::Source;

/// Address space for the deepest permitted recursion. Only the pages in use cost memory.
const STACK_BYTES: usize = 512 << 20;
const CORE: [&str; 5] = ["object", "enumerable", "collections", "string", "io"];

/// The reason why a program did not finish.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// A syntax error, an exception, an unsupported construct or an exceeded limit.
    #[error("{location}: {message}")]
    Failed {
        /// `FILE:LINE`.
        location: String,
        /// The cause.
        message: String,
    },
    /// The program called `exit` or `abort`.
    #[error("the program exited with status {0}")]
    Exit(i32),
    /// The interpreter's thread could not start, or has died.
    #[error("the Ruby evaluator is not running")]
    Stopped,
}

/// An interpreter on a thread of its own. Definitions last from one program to the next.
#[derive(Debug)]
pub struct Ruby {
    requests: Sender<(Source, Sender<Result<String, Error>>)>,
}

impl Ruby {
    /// Starts an interpreter and loads the core library.
    pub fn start() -> Result<Self, Error> {
        let (requests, queue) = channel();
        let ruby = Self { requests };
        let serve = move || {
            let mut interpreter = Interpreter::new();
            for (source, reply) in queue {
                interpreter.steps = 0;
                let result =
                    interpreter.run(source, None).and_then(|value| interpreter.display(&value));
                // The caller may have stopped waiting for the result.
                reply.send(result.map_err(|unwind| interpreter.explain(unwind))).ok();
            }
        };
        std::thread::Builder::new()
            .stack_size(STACK_BYTES)
            .spawn(serve)
            .map_err(|_| Error::Stopped)?;
        for name in CORE {
            ruby.evaluate_library(&format!("{}\n''", library(name).unwrap_or_default()))?;
        }
        Ok(ruby)
    }

    /// Runs a program and returns its value's `to_s`. Errors name `file`.
    pub fn evaluate(&self, file: &str, code: &str) -> Result<String, Error> {
        self.run(Source { name: file.to_owned(), text: code.to_owned(), is_builtin: false })
    }

    /// Runs the embedder's own code. Errors in it are attributed to the user's code that called it.
    pub fn evaluate_library(&self, code: &str) -> Result<String, Error> {
        self.run(Source { name: "(library)".to_owned(), text: code.to_owned(), is_builtin: true })
    }

    fn run(&self, source: Source) -> Result<String, Error> {
        let (reply, result) = channel();
        self.requests.send((source, reply)).map_err(|_| Error::Stopped)?;
        result.recv().map_err(|_| Error::Stopped)?
    }
}

fn library(name: &str) -> Option<&'static str> {
    Some(match name {
        "object" => include_str!("../ruby/object.rb"),
        "enumerable" => include_str!("../ruby/enumerable.rb"),
        "collections" => include_str!("../ruby/collections.rb"),
        "string" => include_str!("../ruby/string.rb"),
        "io" => include_str!("../ruby/io.rb"),
        "standard" => concat!(
            include_str!("../ruby/standard.rb"),
            include_str!("../ruby/encodings.rb"),
            include_str!("../ruby/getoptlong.rb")
        ),
        _ => return None,
    })
}
