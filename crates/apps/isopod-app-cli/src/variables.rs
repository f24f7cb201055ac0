//! `env set`, `unset` and `ls` in the full program, which can stand in for a source that the server lacks.

use std::rc::Rc;

use anyhow::Result;
use isopod_app_api::{Change, Code, SetVariables};
use isopod_app_commands::ensure_success;
use isopod_app_commands::flags::lookup;
use isopod_app_commands::variables::{self, project_name, set_terms, unset_terms};
use isopod_client::api::apps::{Options, Submission};
use isopod_compose_executor::{Error, Model, ProjectFiles};
use isopod_docker_cli::args::Parsed;
use isopod_docker_cli::commands::Command;
use isopod_docker_cli::session::Session;

use super::project::{DataRule, prepare};
use super::{application, install, pushed, site};

pub(super) static SET: Command = variables::SET.with_action(|session, flags| {
    Box::pin(async move { change(&session, &flags, set_terms(&flags)?).await })
});

pub(super) static UNSET: Command = variables::UNSET.with_action(|session, flags| {
    Box::pin(async move { change(&session, &flags, unset_terms(&flags)?).await })
});

pub(super) static LIST: Command = variables::LIST.with_action(|session, flags| {
    Box::pin(async move {
        let site = site::open(&session, &flags, &project_name(&flags)?)?;
        install::explained(&session, variables::list(&site).await).await
    })
});

async fn change(session: &Rc<Session>, flags: &Parsed, mut terms: SetVariables) -> Result<i32> {
    let name = project_name(flags)?;
    let site = site::open(session, flags, &name)?;
    let request = |terms: &SetVariables| site.request(Change::SetVariables(terms.clone().into()));

    let mut verdict = install::explained(session, site.attempt(request(&terms)).await).await?;
    if verdict.problem.as_ref().is_some_and(|problem| problem.code == Code::NoSource) {
        terms.stand_in = stand_in(session, flags, &name).await?;
        if terms.stand_in.is_some() {
            verdict = site.attempt(request(&terms)).await?;
        }
    }
    ensure_success(verdict).map(|_| 0)
}

/// Returns the project as it was pushed, or as it is in the working directory. The server lacks the
/// source of a release that an earlier isopod has made, and uses this project in its place if they match.
async fn stand_in(session: &Rc<Session>, flags: &Parsed, name: &str) -> Result<Option<Submission>> {
    let record = application::find_record(session, name).await?.unwrap_or_default();
    let pushed = pushed::running_version(session, name, &record).await?;
    let (flags, operands, tree) = match &pushed {
        Some(version) => (&version.flags, &version.flags.operands[..], Some(&*version.tree)),
        // A limited key has no checkout of the project in its working directory.
        None if pushed::is_limited() => return Ok(None),
        None => (flags, &[][..], None),
    };

    let read =
        match ProjectFiles::read(&lookup(flags, operands), None).load_on(&session.client).await {
            Err(Error::NoComposeFile { .. }) => return Ok(None),
            read => read?,
        };
    let loaded = prepare(session, flags, read, tree, DataRule::Application).await?;
    let model = Model::of(&loaded.project);
    application::submission(session, &loaded, &model, None, Options::default()).map(Some)
}
