//! From the settings to the way to other members: where they are served, and whom
//! to ask about a cluster that is to be joined.

use anyhow::{Context, Result};
use isopod_store::Membership;
use isopod_store_peers::Address;
use tokio::net::TcpListener;

use crate::settings::Settings;
use crate::settings::url::Url;
use crate::{listen, tls};

/// Listens for other members. The flags say which of the listeners speak TLS.
pub(crate) async fn listen(settings: &Settings) -> Result<Vec<(TcpListener, bool)>> {
    let mut listeners = Vec::new();
    for url in &settings.listen_peer_urls {
        match bind(url).await {
            Ok(bound) => listeners.extend(bound.into_iter().map(|it| (it, url.is_secure()))),
            Err(error) if is_optional(settings, url) => {
                tracing::warn!(address = %url, error = format!("{error:#}"), "not listening for peers");
            }
            Err(error) => return Err(error),
        }
    }
    Ok(listeners)
}

/// A single member needs no peer listener. It goes without the default one, and without a Unix
/// socket, which test harnesses name only to avoid a port.
fn is_optional(settings: &Settings, url: &Url) -> bool {
    let is_alone = settings.new_cluster && settings.initial_cluster.len() == 1;
    is_alone && (url.is_unix() || !settings.is_given("listen-peer-urls"))
}

async fn bind(url: &Url) -> Result<Vec<TcpListener>> {
    let address = Address::parse(&url.to_string())?;
    let bound = listen::bind_tcp(url, None).await;
    let bound = bound.with_context(|| format!("listen for peers at {address}"))?;
    Ok(bound.into_iter().map(isopod_http::listener::Listener::into_socket).collect())
}

/// Asks the other members of `--initial-cluster` about the cluster.
pub(crate) async fn find_cluster(settings: &Settings) -> Result<Membership> {
    let others = settings.initial_cluster.iter().filter(|(name, _)| *name != settings.name);
    let urls = others.flat_map(|(_, urls)| urls);
    let addresses =
        urls.map(|url| Address::parse(&url.to_string())).collect::<Result<Vec<_>, _>>()?;
    let found = isopod_store_peers::find_cluster(&addresses, &tls::for_peers(settings)?).await;
    found.context("error validating peerURLs: cannot fetch cluster info from peer urls")
}
