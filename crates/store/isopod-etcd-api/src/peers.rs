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
            // A member alone needs nobody to reach it, and nobody asked for this address.
            Err(error) if !settings.is_given("listen-peer-urls") && is_alone(settings) => {
                tracing::warn!(address = %url, error = format!("{error:#}"), "not listening for peers");
            }
            Err(error) => return Err(error),
        }
    }
    Ok(listeners)
}

fn is_alone(settings: &Settings) -> bool {
    settings.new_cluster && settings.initial_cluster.len() == 1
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
