//! `bc`: a calculator with a language.

mod compiler;
mod lexer;
mod machine;
mod program;

use isobox_applet::{Applet, Context, Input, Reason, Result, Spec, Status};

use super::functions;
use compiler::{Compiler, Item};
use lexer::Lexer;
use machine::{Machine, Next};
use program::{Callable, Native};

/// The `bc` applet, which calculates with arbitrary precision, in infix notation.
pub(crate) const BC: Applet = Applet::new(
    "bc",
    bc,
    "[-lqsw] [FILE]...\n\n\
     Arbitrary-precision calculator; runs FILEs, then standard input\n\n\
     \t-l\tLoad the math library, s(x) c(x) a(x) l(x) e(x) j(n,x), and set scale to 20\n\
     \t-q, -s, -w, -i\tIgnored\n\n\
     $BC_LINE_LENGTH sets the output line length (0: no wrapping)",
);

const OPTIONS: Spec = Spec::new("lqswi", "mathlib:l quiet:q standard:s warn:w interactive:i");

/// The functions of `-l`: name, number of arguments, function.
const LIBRARY: &[(&[u8], usize, Native)] = &[
    (b"s", 1, |x, scale| functions::sine(&x[0], scale)),
    (b"c", 1, |x, scale| functions::cosine(&x[0], scale)),
    (b"a", 1, |x, scale| functions::arc_tangent(&x[0], scale)),
    (b"l", 1, |x, scale| functions::logarithm(&x[0], scale)),
    (b"e", 1, |x, scale| functions::exponential(&x[0], scale)),
    (b"j", 2, |x, scale| functions::bessel(&x[0], &x[1], scale)),
];

fn bc(cx: &mut Context<'_>) -> Result<Status> {
    let mut library = false;
    let mut arguments = cx.parse(&OPTIONS);
    while let Some(option) = arguments.next()? {
        library |= option == 'l';
    }
    let lexer = Lexer::new(arguments.operands(), Input::from(cx.stdin));
    let mut compiler = Compiler::new(lexer);
    let mut machine = Machine::new(super::line_length(cx, "BC_LINE_LENGTH", 70));
    if library {
        machine.scale = 20;
        for (name, count, function) in LIBRARY {
            let number = compiler.program.name(name);
            compiler.program.functions[number] = Callable::Native(*count, *function);
        }
    }
    // A person may try again; a script that goes wrong ends.
    let forgiving = cx.stdin_is_terminal() && cx.stdout.is_terminal();
    loop {
        let outcome = match compiler.item(cx) {
            Ok(Item::End) => return Ok(cx.status()),
            Ok(Item::Code(code)) => {
                machine.run(&mut compiler.program, code, cx, &mut compiler.lexer.stdin)
            }
            Err(error) => {
                compiler.lexer.skip_line();
                Err(error)
            }
        };
        match outcome {
            Ok(Next::Go) => {}
            Ok(Next::Halt) => return Ok(Status::SUCCESS),
            Err(error) if forgiving && matches!(error.reason(), Reason::Message(_)) => {
                cx.warn(&error);
            }
            Err(error) => return Err(error),
        }
    }
}
