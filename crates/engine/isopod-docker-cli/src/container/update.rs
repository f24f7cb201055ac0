//! `update`.

use std::io::Write;
use std::rc::Rc;

use anyhow::{Context, Result, anyhow};
use isopod_docker_types::UpdateRequest;

use super::lifecycle::each;
use super::options::{LIMITS, limits, restart_policy};
use super::published;
use crate::args::{Flag, Parsed, list, text};
use crate::commands::{Command, Names, Operands};
use crate::output::{stderr, stdout};
use crate::session::Session;

static FLAGS: &[Flag] = &[
    text("restart", ' ', "Restart policy: no, on-failure[:MAX], always or unless-stopped"),
    list("publish-add", ' ', "Publish another port ([[IP:]PORT:]PORT[/PROTOCOL])"),
    list("publish-rm", ' ', "Remove a published port, by its mapping or its container port"),
];

pub(super) static UPDATE: Command = Command {
    names: &["container update", "update"],
    usage: "[OPTIONS] CONTAINER [CONTAINER...]",
    summary: "Update resource limits and published ports of containers",
    examples: &[
        ("update -m 128m --memory-swap 256m web", "Give a running container more memory"),
        ("update --publish-rm 80 --publish-add 8081:80 web", "Publish on a different host port"),
    ],
    flags: &[LIMITS, FLAGS],
    operands: Operands::AtLeast(1),
    complete: Names::Containers,
    run: |session, flags| Box::pin(update(session, flags)),
    ..Command::DEFAULT
};

async fn update(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    let given = |flag: &Flag| flags.given(flag.long);
    if !LIMITS.iter().chain(FLAGS).any(given) {
        return Err(anyhow!("you must provide one or more flags when using this command"));
    }
    let body = UpdateRequest {
        resources: limits(&flags),
        restart_policy: restart_policy(&flags)?,
        publish_add: published(flags.list("publish-add"))?,
        publish_remove: published(flags.list("publish-rm"))?,
    };
    each(&session, flags.operands, move |session, name| {
        let body = body.clone();
        async move {
            let answer = session.client.containers().update(&name, &body).await?;
            for warning in answer.warnings {
                writeln!(stderr(), "{warning}").context("write to standard error")?;
            }
            writeln!(stdout(), "{name}").context("write to standard output")
        }
    })
    .await
}
