//! The commands that call the API.

use std::pin::Pin;

use anyhow::{Context, Result, ensure};
use isopod_app_api::{Change, Down, SetVariables};
use isopod_app_commands::rollback::Target;
use isopod_app_commands::{
    Site, apps, checkpoints, fork, jobs, lifecycle, logs, releases, rollback, timeline, trash,
    variables,
};
use isopod_command::Parsed;

use crate::project::select;
use crate::server::Api;
use crate::up;

/// The value of `--host`, wherever it stands.
pub(crate) type Host = Option<String>;
pub(crate) type Command = isopod_command::Command<Host, Pin<Box<dyn Future<Output = Result<i32>>>>>;

pub(crate) static ALL: &[&Command] = &[
    &isopod_app_init::command(|_, flags| Box::pin(async move { isopod_app_init::run(&flags) })),
    &up::UP,
    &up::PROMOTE,
    &crate::login::LOGIN,
    &crate::login::LOGOUT,
    &apps::APPS.with_action(|host, flags| {
        Box::pin(async move { apps::list(&Api::new(host, &flags)?, &flags).await })
    }),
    &releases::RELEASES.with_action(|host, flags| Box::pin(list_releases(host, flags))),
    &rollback::ROLLBACK.with_action(|host, flags| Box::pin(roll_back(host, flags))),
    &checkpoints::CHECKPOINTS.with_action(|host, flags| {
        Box::pin(async move { checkpoints::run(&open(host, &flags)?).await })
    }),
    &fork::FORK.with_action(|host, flags| {
        Box::pin(async move { fork::run(&open_named(host, &flags)?).await })
    }),
    &timeline::TIMELINE.with_action(|host, flags| {
        Box::pin(async move { timeline::run(&open_named(host, &flags)?).await })
    }),
    &logs::SEARCH.with_action(|host, flags| {
        Box::pin(async move { logs::search(&open(host, &flags)?).await })
    }),
    &variables::LIST.with_action(|host, flags| {
        Box::pin(async move { variables::list(&open(host, &flags)?).await })
    }),
    &variables::SET
        .with_action(|host, flags| Box::pin(change_variables(host, flags, variables::set_terms))),
    &variables::UNSET
        .with_action(|host, flags| Box::pin(change_variables(host, flags, variables::unset_terms))),
    &jobs::LIST
        .with_action(|host, flags| Box::pin(async move { jobs::list(&open(host, &flags)?).await })),
    &jobs::RUNS
        .with_action(|host, flags| Box::pin(async move { jobs::runs(&open(host, &flags)?).await })),
    &jobs::RUN
        .with_action(|host, flags| Box::pin(async move { jobs::run(&open(host, &flags)?).await })),
    &lifecycle::START
        .with_action(|host, flags| Box::pin(change_state(host, flags, lifecycle::start))),
    &lifecycle::STOP
        .with_action(|host, flags| Box::pin(change_state(host, flags, lifecycle::stop))),
    &lifecycle::RESTART
        .with_action(|host, flags| Box::pin(change_state(host, flags, lifecycle::restart))),
    &lifecycle::SCALE.with_action(|host, flags| Box::pin(scale(host, flags))),
    &lifecycle::DOWN.with_action(|host, flags| Box::pin(down(host, flags))),
    &trash::LIST.with_action(|host, flags| {
        Box::pin(async move { trash::list(&Api::new(host, &flags)?, &flags).await })
    }),
    &trash::RESTORE.with_action(|host, flags| {
        Box::pin(
            async move { trash::change(Api::new(host, &flags)?, &flags, Change::Undelete).await },
        )
    }),
    &trash::ERASE.with_action(|host, flags| {
        Box::pin(async move { trash::change(Api::new(host, &flags)?, &flags, Change::Erase).await })
    }),
];

/// Returns the application of a command whose operands name no directory and no service.
fn open(host: Host, flags: &Parsed) -> Result<Site<'_, Api>> {
    open_with(host, flags, &[]).map(|(site, _)| site)
}

/// The same for a command whose operand may name it.
fn open_named(host: Host, flags: &Parsed) -> Result<Site<'_, Api>> {
    match fork::named_application(flags)? {
        Some(name) => Ok(Site::new(Api::new(host, flags)?, flags, name)),
        None => open(host, flags),
    }
}

/// Returns a command's application, and the services among `operands`.
fn open_with<'a>(
    host: Host,
    flags: &'a Parsed,
    operands: &[String],
) -> Result<(Site<'a, Api>, Vec<String>)> {
    ensure!(flags.list("profile").is_empty(), "only `up` takes --profile here: name the services");
    let selection = select(flags, operands)?;
    Ok((Site::new(Api::new(host, flags)?, flags, &selection.name), selection.services))
}

async fn submit(site: &Site<'_, Api>, change: Change) -> Result<i32> {
    site.change(site.request(change)).await.map(|_| 0)
}

async fn list_releases(host: Host, flags: Parsed) -> Result<i32> {
    let (site, services) = match releases::named_application(&flags) {
        Some(_) => (open_named(host, &flags)?, Vec::new()),
        None => open_with(host, &flags, &flags.operands)?,
    };
    ensure!(services.is_empty(), "`releases` lists a whole project, and takes no service");
    let app = site.app().await?.with_context(|| releases::no_release(&site.name))?;
    releases::list(&site, &app).await
}

async fn roll_back(host: Host, flags: Parsed) -> Result<i32> {
    let (release, operands) = rollback::take_release(&flags, |word, others| {
        select(&flags, others)
            .is_ok_and(|it| it.project.is_some_and(|it| it.service(word).is_some()))
    });
    let (site, services) = open_with(host, &flags, &operands)?;
    let target = Target { release, services, is_remote: true, ..Target::default() };
    rollback::check_flags(&flags, &target)?;
    rollback::run(&site, site.app().await?.as_ref(), target).await.map(|()| 0)
}

async fn change_variables(
    host: Host,
    flags: Parsed,
    terms: fn(&Parsed) -> Result<SetVariables>,
) -> Result<i32> {
    let change = Change::SetVariables(terms(&flags)?.into());
    submit(&open(host, &flags)?, change).await
}

async fn change_state(
    host: Host,
    flags: Parsed,
    change: fn(&Parsed, Vec<String>) -> Change,
) -> Result<i32> {
    let (site, services) = open_with(host, &flags, &flags.operands)?;
    submit(&site, change(&flags, services)).await
}

async fn scale(host: Host, flags: Parsed) -> Result<i32> {
    let change = Change::Scale(lifecycle::scale_terms(&flags)?);
    submit(&open(host, &flags)?, change).await
}

async fn down(host: Host, flags: Parsed) -> Result<i32> {
    let terms = lifecycle::down_terms(&flags)?;
    // The server does not get the compose file, which may mark a volume as external.
    ensure!(
        !(terms.volumes && flags.on("cluster")) || flags.given("project-name"),
        "this deletes all of the application's volumes, whatever its file says: name it with --project-name"
    );
    let (site, services) = open_with(host, &flags, &flags.operands)?;
    submit(&site, Change::Down(Down { services, ..terms })).await
}
