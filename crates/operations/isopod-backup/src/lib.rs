//! `isopod backup` and `isopod restore`: everything on a machine that cannot be rebuilt.
//!
//! This crate decides what to save and how to bring it back, as a client of the engine and of the
//! cluster. `isopod-restic` stores it. `crates/operations/DESIGN.md` describes a backup's layout.

mod browse;
mod catalog;
mod cluster;
mod commands;
mod copied;
mod deploy_keys;
mod directories;
mod engine;
mod excluded;
mod hooks;
mod host_image;
mod lease;
mod left_behind;
mod links;
mod maintain;
mod manifest;
mod mounts;
mod output;
mod pause;
mod places;
mod releases;
mod remote;
mod rendezvous;
mod restorable;
mod restore;
mod rootless;
mod save;
mod series;
pub mod service;
mod settings;
mod state;
#[cfg(test)]
mod tests;

use std::ffi::OsString;
use std::io::Write;

use isopod_command::{Command, Program, Request};

use crate::remote::Starter;
use crate::restore::application::order;
use crate::restore::trials;
use crate::save::before_release;

const USAGE_CODE: i32 = 2;

/// A command. It gets the machine that has started it with `--remote`, if any.
type Action = Command<Option<Starter>, anyhow::Result<()>>;

/// Runs `backup` or `restore`, whichever the first argument names, and returns the exit code.
pub fn main(arguments: Vec<OsString>) -> i32 {
    let words: Result<Vec<_>, _> = arguments.into_iter().map(OsString::into_string).collect();
    let words = match words {
        Ok(words) => words,
        Err(word) => return report(&anyhow::anyhow!("{word:?} is not valid UTF-8"), USAGE_CODE),
    };

    match &words[..] {
        [part, first] if part == "backup" && first == remote::RELAY_COMMAND => {
            match remote::accept() {
                Ok((words, starter)) => dispatch(&words, Some(starter)),
                Err(error) => report(&error, 1),
            }
        }
        _ => dispatch(&words, None),
    }
}

/// Runs a command line, whose first word is `backup` or `restore`. The commands that isopod starts
/// for itself are matched here, which keeps them out of the help.
fn dispatch(words: &[String], starter: Option<Starter>) -> i32 {
    match words {
        [part, ..] if part == "restore" => run("isopod", &[&restore::COMMAND], words, starter),
        [_, first, rest @ ..] if first == pause::GUARD_COMMAND => {
            pause::guard_main(rest).unwrap_or_else(|error| report(&error, 1))
        }
        [_, first, endpoint] if first == trials::GUARD_COMMAND => {
            trials::guard_main(endpoint).map_or_else(|error| report(&error, 1), |()| 0)
        }
        [_, first, ..] if first == before_release::SHARE_COMMAND => {
            run("isopod backup", &[&before_release::SHARE], &words[1..], starter)
        }
        [_, first] if first == order::COMMAND => {
            order::main(starter).map_or_else(|error| report(&error, 1), |()| 0)
        }
        [_, first, rest @ ..] if first == releases::COMMAND => releases::main(rest),
        _ => {
            let words = command_first(words.get(1..).unwrap_or_default());
            run("isopod backup", commands::ALL, &words, starter)
        }
    }
}

/// Moves the command to the front, so that the repository's flags may precede it, as with restic.
/// Without a command, it inserts `create`.
fn command_first(words: &[String]) -> Vec<String> {
    let names_flag = |word: &str| {
        settings::REPOSITORY_FLAGS.iter().any(|flag| {
            word.strip_prefix("--") == Some(flag.long)
                || flag.short.is_some_and(|short| word == format!("-{short}"))
        })
    };
    let mut rest = words;
    loop {
        rest = match rest {
            [flag, _, tail @ ..] if names_flag(flag) => tail,
            [pair, tail @ ..] if pair.split_once('=').is_some_and(|it| names_flag(it.0)) => tail,
            _ => break,
        };
    }
    let flags = &words[..words.len() - rest.len()];

    let is_option = |word: &str| word.starts_with('-') && !["--help", "-h"].contains(&word);
    match rest {
        [command, tail @ ..] if !is_option(command) => {
            [std::slice::from_ref(command), flags, tail].concat()
        }
        _ => [&["create".to_owned()], words].concat(),
    }
}

fn run(name: &str, commands: &[&Action], words: &[String], starter: Option<Starter>) -> i32 {
    let program = Program {
        commands: commands.iter().map(|command| command.spec()).collect(),
        usage_code: USAGE_CODE,
        ..Program::new(name, "Back up this machine. Without a command, it runs `create`")
    };
    match program.select(words) {
        Ok(Request::Command { index, flags }) => {
            (commands[index].run)(starter, flags).map_or_else(|error| report(&error, 1), |()| 0)
        }
        Ok(Request::Part { .. }) => unreachable!("the program has no parts"),
        Err(reply) => reply.print(),
    }
}

fn report(error: &anyhow::Error, code: i32) -> i32 {
    // If stderr is closed, the exit code still reports the failure.
    writeln!(std::io::stderr(), "isopod: {}", isopod_base::chain(error.as_ref())).ok();
    code
}
