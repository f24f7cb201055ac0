//! Registers `isopod init`, which is in `isopod-app-init`.

pub(crate) use isopod_app_init::SERVERS_FILE;
use isopod_docker_cli::commands::Command;

pub(super) static INIT: Command =
    isopod_app_init::command(|_, flags| Box::pin(async move { isopod_app_init::run(&flags) }));
