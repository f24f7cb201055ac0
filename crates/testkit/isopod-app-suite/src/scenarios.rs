//! The scenarios that are written out, each with the promise that it checks.

use crate::Command::{self, BrokenUp, Rollback, Set, SetPassword, Up};
use crate::Sender::{Archive, Colleague, Laptop};
use crate::Step;

/// Returns the scenarios.
#[must_use]
pub fn scenarios() -> Vec<Vec<Step>> {
    let passes = |command: Command, page: &str| Step { command, passes: true, page: page.into() };
    let fails = |command: Command, page: &str| Step { passes: false, ..passes(command, page) };

    vec![
        // Every sender changes the same application, and a failure changes nothing.
        vec![
            passes(Up(1, Laptop), "1  "),
            fails(Rollback, "1  "),
            passes(Set("GREETING", "hello".into()), "1 hello "),
            fails(Set("WEB_MODE", "exit".into()), "1 hello "),
            passes(Up(2, Colleague), "2 hello "),
            fails(BrokenUp(3, Archive), "2 hello "),
            passes(Rollback, "2 hello "),
        ],
        // A rollback passes over a new password, and a variable keeps the code that runs.
        vec![
            passes(Up(1, Archive), "1  "),
            passes(SetPassword("first".into()), "1  first"),
            passes(Up(2, Laptop), "2  first"),
            passes(Set("PASSWORD", "second".into()), "2  second"),
            passes(Rollback, "1  second"),
            passes(Set("GREETING", "hello".into()), "1 hello second"),
        ],
    ]
}
