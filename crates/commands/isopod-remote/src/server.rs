//! Finds a command's server, and reaches its API through one login of the user's own `ssh`.

use std::io::Write;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, anyhow, bail, ensure};
use isopod_app_api::timeline::Question;
use isopod_app_api::{
    App, AppList, CheckpointList, Event, Output, Request, Scope, TrashList, VariableSummary,
    Verdict,
};
use isopod_app_client::{BoxError, Client, Error, Stream};
use isopod_app_commands::console::warn;
use isopod_app_commands::servers::{self, FILE_NAME};
use isopod_app_commands::{Backend, flags};
use isopod_base::ssh::{Destination, SCHEME};
use isopod_command::Parsed;
use isopod_command::output::stderr;
use isopod_compose::jobs::JobHistory;

use crate::https;

pub(crate) const NO_SSH: &str = "cannot run ssh: install OpenSSH's client";

/// The address of a server.
#[derive(Clone)]
pub(crate) struct Server(pub(crate) String);

/// A server's API.
pub(crate) struct Api {
    pub(crate) server: Server,
    pub(crate) client: Client<'static>,
    scope: Scope,
}

impl Server {
    /// Returns the server that is named, or else that of the project's file.
    pub(crate) fn find(named: Option<String>, flags: &Parsed) -> Result<Self> {
        let server = named.map_or_else(|| Self::of_project(flags), |host| Ok(Self(host)))?;
        if !server.0.starts_with(https::SCHEME) {
            server.destination()?;
        }
        Ok(server)
    }

    fn of_project(flags: &Parsed) -> Result<Self> {
        let directory = servers::project_directory();
        let Some(text) = servers::read(&directory)? else {
            bail!("name a server with --host ssh://USER@HOST, or in the project's {FILE_NAME}")
        };

        let mut named = flags.list("file").to_vec();
        named.extend(flags.get("project-directory").map(str::to_owned));
        if let Some(path) = servers::find_outside(&directory, &named, &flags.operands) {
            bail!(
                "this directory has {FILE_NAME}, but {path} lies outside it: add --host, or run this elsewhere"
            );
        }

        let first = servers::parse(&text)?[0];
        writeln!(stderr(), "Using {first}, from {FILE_NAME}")?;
        Ok(Self(first.to_owned()))
    }

    /// Returns the `ssh` command that runs a script.
    pub(crate) fn ssh(&self, options: &[&str], script: &str) -> Result<Command> {
        let mut command = Command::new("ssh");
        command.args(self.destination()?.arguments(options, script));
        Ok(command)
    }

    /// The message must not repeat the address, which may have a password.
    fn destination(&self) -> Result<Destination<'_>> {
        ensure!(!self.0.starts_with(https::SCHEME), "this command needs --host ssh://USER@HOST");
        let rest = self.0.strip_prefix(SCHEME);
        let rest = rest.context("invalid host: expected ssh://USER@HOST or https://DOMAIN")?;
        Destination::parse(rest).map_err(|reason| anyhow!("invalid host: {reason}"))
    }

    /// Logs in. The messages of `ssh`, such as a refused key, go to standard error, and it ends with
    /// its input.
    fn dial(&self) -> Result<Box<dyn Stream>> {
        let ssh = self.ssh(&["-T", "-C"], &self.destination()?.dial_script())?;
        let mut ssh = tokio::process::Command::from(ssh);
        let mut child = ssh.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().context(NO_SSH)?;

        let input = child.stdin.take().expect("it was piped");
        let output = child.stdout.take().expect("it was piped");
        Ok(Box::new(tokio::io::join(output, input)))
    }
}

impl Api {
    /// Returns the API of a command's server. It logs in at the first call.
    pub(crate) fn new(host: Option<String>, flags: &Parsed) -> Result<Self> {
        let scope = flags::scope(flags)?;
        let server = Server::find(host, flags)?;

        let dialer = server.clone();
        let mut client = match server.0.strip_prefix(https::SCHEME) {
            Some(address) => https::client(address)?,
            None => Client::new(move || std::future::ready(dialer.dial().map_err(BoxError::from))),
        };
        client.on_warning = |text| warn(text);
        Ok(Self { server, client, scope })
    }

    /// Names the server in the error of a call that has not reached its API.
    pub(crate) fn explain<T>(&self, result: Result<T, Error>) -> Result<T> {
        let host = &self.server.0;
        result.map_err(|error| match error {
            Error::Connection(_) if self.client.login.is_some() => anyhow!(error)
                .context(format!("cannot reach {host}, which needs `isopod site expose`")),
            Error::Connection(_) => anyhow!(error).context(format!(
                "cannot reach {host}, which needs a login by SSH and isopod's package"
            )),
            _ => error.into(),
        })
    }
}

/// Returns this machine's name. It is a courtesy, and grants nothing.
pub(crate) fn machine_name() -> String {
    let asked = || String::from_utf8(Command::new("hostname").output().ok()?.stdout).ok();
    let name = std::env::var("COMPUTERNAME").ok().or_else(asked);
    name.as_deref().map_or("a laptop", str::trim).to_owned()
}

impl Backend for Api {
    fn author(&self) -> String {
        let user = ["USER", "USERNAME", "LOGNAME"].iter().find_map(|name| std::env::var(name).ok());
        format!("{}@{}", user.as_deref().unwrap_or("somebody"), machine_name())
    }

    async fn apps(&self) -> Result<AppList> {
        self.explain(self.client.apps(&self.scope).await)
    }

    async fn trash(&self) -> Result<TrashList> {
        self.explain(self.client.trash().await)
    }

    async fn app(&self, name: &str) -> Result<Option<App>> {
        self.explain(self.client.app(name, &self.scope).await)
    }

    async fn output(&self, name: &str, number: u64) -> Result<Output> {
        self.explain(self.client.output(name, number, &self.scope).await)
    }

    async fn variables(&self, name: &str, of_previews: bool) -> Result<Vec<VariableSummary>> {
        self.explain(self.client.variables(name, of_previews, &self.scope).await)
    }

    async fn checkpoints(&self, name: &str) -> Result<CheckpointList> {
        self.explain(self.client.checkpoints(name, &self.scope).await)
    }

    async fn jobs(&self, name: &str) -> Result<Vec<JobHistory>> {
        self.explain(self.client.jobs(name, &self.scope).await)
    }

    async fn ask<Q: Question>(&self, name: &str, question: &Q) -> Result<Q::Answer> {
        self.explain(self.client.ask(name, question, &self.scope).await)
    }

    async fn change(&self, request: Request, on_event: &mut dyn FnMut(&Event)) -> Result<Verdict> {
        // A change is sent again until it arrives, so a login that cannot work must fail before it.
        self.explain(self.client.greet().await)?;
        let request = Request { scope: self.scope.clone(), ..request };
        self.explain(self.client.change(&request, on_event).await)
    }
}
