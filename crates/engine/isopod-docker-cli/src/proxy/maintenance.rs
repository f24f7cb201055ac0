//! `isopod proxy maintenance`.

use std::io::Write;
use std::rc::Rc;

use anyhow::{Result, bail, ensure};
use isopod_client::api::proxy::ProxyAction;

use super::{check_serving, perform, read_text};
use crate::args::{Flag, Parsed, text};
use crate::commands::{Command, Operands};
use crate::output::stdout;
use crate::session::Session;

static FLAGS: &[Flag] = &[
    text("message", 'm', "Text of the page"),
    text("page", ' ', "HTML file to show in place of the built-in page").named("file"),
];

pub(super) static MAINTENANCE: Command = Command {
    names: &["proxy maintenance"],
    usage: "[OPTIONS] on|off DOMAIN|PROJECT|PROJECT/SERVICE",
    summary: "Show or remove a maintenance page",
    details: "Visitors get the page with status 503, across releases and restarts, until it is turned \
              off. `status` does not count that as an outage.",
    examples: &[
        ("proxy maintenance on shop -m 'Back at noon.'", "Close all domains of a project"),
        ("proxy maintenance off shop", "Open them again"),
    ],
    flags: &[FLAGS],
    operands: Operands::Exactly(2),
    run: |session, flags| Box::pin(maintenance(session, flags)),
    ..Command::DEFAULT
};

async fn maintenance(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    let (switch, target) = (&flags.operands[0], &flags.operands[1]);
    let page = match (switch.as_str(), flags.get("message"), flags.get("page")) {
        ("off", None, None) => None,
        ("off", ..) => bail!("--message and --page need `on`"),
        ("on", Some(_), Some(_)) => bail!("--message and --page are incompatible"),
        ("on", None, Some(path)) => {
            let html = read_text(path)?;
            ensure!(
                html.trim_start().starts_with('<'),
                "{path} is not HTML; use --message for text"
            );
            Some(html)
        }
        ("on", message, None) => Some(message.unwrap_or_default().to_owned()),
        _ => bail!("expected on or off, not {switch:?}"),
    };

    let report =
        perform(&session, ProxyAction::Maintenance { target: target.clone(), page }).await?;
    check_serving(&report.status)?;
    writeln!(stdout(), "Maintenance is {switch} for {target}.")?;
    Ok(0)
}
