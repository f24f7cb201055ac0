//! `isopod dashboard`: serves the page in `../web` on loopback, and relays its requests to the
//! site's API, and to the user's engine, cluster and commands. It also uploads the projects that
//! the page deploys, and reads the files of volumes.
//!
//! ```
//! assert_eq!(isopod_dashboard::main(vec!["dashboard".into(), "--help".into()]), 0);
//! ```

mod access;
mod assets;
mod commands;
mod deploy;
mod files;
mod jobs;
mod options;
mod process;
mod reply;
mod server;
mod services;
mod site;
mod streams;

use std::ffi::OsString;
use std::io::Write;

use anyhow::{Result, anyhow};
use isopod_command::output::stderr;
use isopod_command::{Command, Parsed, Program, Request};

use crate::options::Options;

type Action = Command<(), Result<()>>;

static DASHBOARD: Action = Action {
    names: &["dashboard"],
    summary: "Show containers, the cluster and the store in a browser",
    details: "Prints a link that works once, and serves the page on 127.0.0.1 until it is \
              interrupted. The page has your rights on the engine, the cluster and the store.",
    examples: &[
        ("dashboard", "Print a link to the dashboard"),
        ("dashboard --port 7070", "Use a fixed port, to forward it with ssh -L"),
        ("dashboard --plan change.plan", "Also draw a plan from isopod infra plan -out"),
    ],
    flags: &[options::FLAGS],
    run: |(), flags| run(&flags),
    ..Action::DEFAULT
};

/// Runs `isopod dashboard`, and returns its exit code.
pub fn main(arguments: Vec<OsString>) -> i32 {
    let program = Program { commands: vec![DASHBOARD.spec()], ..Program::new("isopod", "") };
    let words = ["dashboard".into()].into_iter().chain(arguments.into_iter().skip(1));
    let words: Result<Vec<String>, _> = words.map(OsString::into_string).collect();
    let result = match words.map(|words| program.select(&words)) {
        Ok(Ok(Request::Command { flags, .. })) => (DASHBOARD.run)((), flags),
        Ok(Ok(Request::Part { .. })) => unreachable!("the program has no parts"),
        Ok(Err(reply)) => return reply.print(),
        Err(word) => Err(anyhow!("{word:?} is not valid UTF-8")),
    };
    let Err(error) = result else { return 0 };
    // If stderr is closed, the exit code still reports the failure.
    writeln!(stderr(), "isopod dashboard: {}", isopod_base::chain(error.as_ref())).ok();
    1
}

/// Returns the embedded file at a URL's path, for the site's server to show at its domain.
#[must_use]
pub fn page(path: &str) -> Option<http::Response<bytes::Bytes>> {
    let (media_type, body) = assets::Assets::Embedded.get(path)?;
    Some(reply::content(media_type, body.clone()).map(|_| body))
}

fn run(flags: &Parsed) -> Result<()> {
    let options = Options::from_flags(flags)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let result = runtime.block_on(server::serve(options));
    // A credential plugin that still runs must not delay the exit.
    runtime.shutdown_background();
    result
}
