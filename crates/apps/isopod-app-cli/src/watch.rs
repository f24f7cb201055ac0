//! `watch`.

use std::rc::Rc;

use anyhow::{Result, ensure};
use isopod_app_commands::flags::{CLUSTER, PROJECT_WITH_SHORT_FORMS};
use isopod_compose::{UpOptions, ordered};
use isopod_compose_executor::{ImageOptions, Watcher, ensure_images, plan_up};
use isopod_docker_cli::args::{Flag, Parsed, boolean, switch_on};
use isopod_docker_cli::commands::{Command, Operands};
use isopod_docker_cli::session::Session;

use super::build::Images;
use super::console::Console;
use super::foreground::Interrupts;
use super::project::load;
use super::{application, cluster};

static FLAGS: &[Flag] = &[
    boolean("no-up", ' ', "Do not build and start the services first"),
    switch_on("prune", ' ', "Ignored: the engine removes unused images under its disk budget"),
    boolean("quiet", ' ', "Hide the build output"),
];

pub(super) static WATCH: Command = Command {
    names: &["compose watch", "watch"],
    usage: "[OPTIONS] [DIR] [SERVICE...]",
    summary: "Start services and update them when their source files change",
    details: "Follows the develop.watch rules of the services: sync files, restart, or rebuild. \
              The services keep running after Ctrl+C.",
    examples: &[("watch", "Watch the project in the current directory")],
    flags: &[FLAGS, PROJECT_WITH_SHORT_FORMS, CLUSTER],
    operands: Operands::AtLeast(0),
    run: |session, flags| Box::pin(run(session, flags)),
    ..Command::DEFAULT
};

async fn run(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    let (project, services) = load(&session, &flags, &flags.operands).await?;
    if let Some(found) = cluster::find_loaded(&session, &flags, &project).await? {
        return Err(found.refusal("watch", "use `up`"));
    }
    ensure!(
        !application::is_guarded(&session, &project.name).await?,
        "{} is a server's application, which `watch` would change outside a release: use `up`",
        project.name
    );

    let watcher = Watcher::new(&project, &services)?;
    let console = Console::new(&flags);
    let executor = console.executor(&session, &project, &flags)?;
    let images = Images::new(&session, &project, &flags);
    if !flags.on("no-up") {
        let options = ImageOptions { rebuild: true, ..ImageOptions::default() };
        ensure_images(&executor, &ordered(&project, &services, false), &options, &images).await?;
        let options = UpOptions { services, ..UpOptions::default() };
        executor.execute(&plan_up(&executor, &options, false).await?).await?;
    }
    let mut interrupts = Interrupts::new()?;
    tokio::select! {
        Err(error) = watcher.run(&executor, &images) => Err(error.into()),
        code = interrupts.next() => Ok(code),
    }
}
