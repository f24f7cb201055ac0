//! `isopod cluster proxy maintenance`: sets an annotation, and waits until every node obeys it.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use isopod_command::{Operands, Parsed, text};
use isopod_kube_addons::IngressQuestion;
use isopod_proxy::parent::{Overview, RouteOverview};
use isopod_proxy::settings::switch;

use super::{HOST_FLAGS, Nodes, connect};
use crate::Action;
use crate::operations::{CONNECTION_FLAGS, block_on, say};

/// All annotations of an object may have 256 KiB.
const PAGE_BYTES_MAX: usize = 200 << 10;
const TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

pub(crate) static MAINTENANCE: Action = Action {
    names: &["proxy maintenance"],
    usage: "[OPTIONS] on|off DOMAIN|PROJECT|PROJECT/SERVICE|NAMESPACE/INGRESS",
    summary: "Show or remove a maintenance page",
    details: "Visitors get the page with status 503, across releases and restarts, until it is turned \
        off. `status` does not count that as an outage.",
    examples: &[
        ("proxy maintenance on shop -m 'Back at noon.'", "Close all domains of a project"),
        ("proxy maintenance off shop", "Open them again"),
    ],
    flags: &[
        CONNECTION_FLAGS,
        HOST_FLAGS,
        &[
            text("message", 'm', "Text of the page"),
            text("page", ' ', "HTML file to show in place of the built-in page").named("file"),
        ],
    ],
    operands: Operands::Exactly(2),
    run: |(), flags| block_on(run(&flags)),
    ..Action::DEFAULT
};

async fn run(flags: &Parsed) -> Result<()> {
    let (state, target) = (&flags.operands[0], &flags.operands[1]);
    let page = page(state, flags)?;
    let client = connect(flags).await?;

    let names = isopod_app_cluster::maintenance::set(&client, target, page.as_deref()).await?;
    await_nodes(Nodes::find(client).await?, &names, page.is_some()).await?;
    say(&format!("Maintenance is {state} for {target}."))
}

/// Returns the annotation's value, or `None` to remove it.
fn page(state: &str, flags: &Parsed) -> Result<Option<String>> {
    let page = match (state, flags.get("message"), flags.get("page")) {
        ("off", None, None) => return Ok(None),
        ("off", ..) => bail!("--message and --page need `on`"),
        ("on", Some(_), Some(_)) => bail!("--message and --page are incompatible"),
        ("on", None, Some(path)) => {
            let html =
                isopod_base::text::read(path).with_context(|| format!("cannot read {path}"))?;
            let html = html.trim_start();
            ensure!(html.starts_with('<'), "{path} is not HTML; use --message for text");
            html.to_owned()
        }
        ("on", message, None) => match message.unwrap_or_default().trim() {
            "" => "true".to_owned(),
            word if word == "off" || switch(word).is_ok() => bail!("{word:?} is no message"),
            message => message.to_owned(),
        },
        _ => bail!("expected on or off, not {state:?}"),
    };
    ensure!(page.len() <= PAGE_BYTES_MAX, "the page is larger than 200 KiB");
    Ok(Some(page))
}

/// Waits until the routes of some Ingresses have the page, or have it no more.
async fn await_nodes(mut nodes: Nodes, ingresses: &BTreeSet<String>, is_on: bool) -> Result<()> {
    let lags = |route: &&RouteOverview| match route.own_answer.as_deref() {
        Some("maintenance") => !is_on,
        // A route that is closed or only redirects reaches no backend either way.
        Some(_) => false,
        None => is_on,
    };

    let began = Instant::now();
    loop {
        let overviews = nodes.ask::<Overview>(|_| IngressQuestion::Routes).await?;
        let all = overviews.values().flat_map(|overview| &overview.routes);
        let own = Vec::from_iter(all.filter(|route| ingresses.contains(&route.name)));
        if !own.is_empty() && !own.iter().any(lags) {
            return Ok(());
        }

        ensure!(
            began.elapsed() < TIMEOUT,
            "not every node obeys yet; see `isopod cluster proxy ls`"
        );
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
