//! The HTTP front ends of the Mesos master and of each node, on the Kubernetes API.
//!
//! This crate decides nothing about offers or tasks. It authenticates and decodes calls, feeds them
//! to `isopod-offers-master`, and carries out that state machine's output.
//!
//! ```no_run
//! # async fn example(options: isopod_offers_server::Options) -> Result<(), Box<dyn std::error::Error>> {
//! use isopod_kube_client::{Client, Config};
//! let client = Client::new(&Config::load(None, None)?, "offers")?;
//! isopod_offers_server::run_master(client, options).await?;
//! # Ok(()) }
//! ```

mod auth;
mod driver;
mod frontend;
mod local_user;
mod node;
mod requests;
mod store;
mod stream;
mod web;

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;

use isopod_base::{Cidr, lock};
use isopod_http::listener::{Listener, ServerTls};
use isopod_kube_client::{Client, Leadership, LeaseTerm};
use isopod_offers_master::{RecordError, Settings};
pub use node::{NodeOptions, PodDirectories, run_node};

use crate::auth::Authenticator;
use crate::frontend::Frontend;

/// The settings of a master.
#[derive(Debug, Clone)]
pub struct Options {
    /// The address of the scheduler and operator APIs. Off loopback they need TLS and credentials.
    pub listen: SocketAddr,
    /// The address at which nodes relay the calls of executors, with their client certificates.
    pub relay_listen: SocketAddr,
    /// The IP address under which others reach a listener that is bound to all addresses.
    pub advertise_address: IpAddr,
    /// This process's identity in leader election. It is stable across restarts.
    pub identity: String,
    /// The serving certificate.
    pub certificate: PathBuf,
    /// Its key.
    pub key: PathBuf,
    /// The CA of client certificates.
    pub client_ca: PathBuf,
    /// The image of tasks that name none, in place of their node's task image.
    pub default_image: Option<String>,
    /// The host's directories that tasks on a node's task image see.
    pub host_paths: Vec<String>,
    /// Whether the APIs are plain HTTP even off loopback.
    pub plain_http: bool,
    /// The local users, by name or ID, that count as authenticated.
    pub trusted_users: Vec<String>,
    /// The networks from which a call needs no credentials. Its tasks run as `nobody`.
    pub anonymous_networks: Vec<Cidr>,
    /// Whether tasks that name no network get that of their node.
    pub host_network: bool,
}

/// A reason why the master cannot run.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// An address is taken.
    #[error("cannot listen on {address} for the Mesos API")]
    Listen {
        /// The address.
        address: SocketAddr,
        /// The cause.
        source: std::io::Error,
    },
    /// A certificate cannot be used.
    #[error(transparent)]
    Tls(#[from] isopod_tls::TlsError),
    /// A stored record cannot be read.
    #[error("cannot restore the Secret {}/{name}", store::NAMESPACE)]
    Record {
        /// The record's name.
        name: String,
        /// The cause.
        source: RecordError,
    },
}

/// Serves the Mesos API: as the master while this process holds the Lease, and else by redirects.
pub async fn run_master(client: Client, options: Options) -> Result<(), Error> {
    let tls = auth::server_tls(&options)?;
    let is_plain = options.plain_http || options.listen.ip().is_loopback();
    let public = listen(options.listen, (!is_plain).then(|| tls.clone()))?;
    let relay = listen(options.relay_listen, Some(tls))?;
    let advertised = |listener: &Listener| match listener.address() {
        address if address.ip().is_unspecified() => {
            SocketAddr::new(options.advertise_address, address.port())
        }
        address => address,
    };
    let address = advertised(&public);
    let url = format!("{}://{address}", if is_plain { "http" } else { "https" });
    let settings = Settings {
        host: address.ip().to_string(),
        port: address.port(),
        relay_url: format!("https://{}", advertised(&relay)),
        default_image: options.default_image.clone(),
        host_paths: options.host_paths.clone(),
    };
    tracing::info!(%url, "serving the Mesos API");

    let authenticator = Authenticator::new(client.clone(), &options);
    let frontend = Arc::new(Frontend::new(client.clone(), url.clone(), authenticator));
    let lead = async {
        loop {
            // Standbys read the leader's URL from the Lease.
            let leadership = Leadership::acquire(
                &client,
                &frontend::lease(),
                &format!("{}@{url}", options.identity),
                LeaseTerm::default(),
            )
            .await;
            tokio::select! {
                _ = leadership.hold() => {}
                result = driver::lead(&client, settings.clone(), options.host_network, &frontend) => result?,
            }
            tracing::warn!("the Mesos master lost its lease and waits for it");
        }
    };

    let for_public = frontend.clone();
    let for_relay = frontend.clone();
    tokio::select! {
        result = lead => result,
        never = web::serve(public, Arc::new(move |call| Box::pin(for_public.clone().respond(call)))) => match never {},
        never = web::serve(relay, Arc::new(move |call| Box::pin(for_relay.clone().respond_to_node(call)))) => match never {},
    }
}

fn listen(address: SocketAddr, tls: Option<ServerTls>) -> Result<Listener, Error> {
    Listener::bind(address, tls).map_err(|source| Error::Listen { address, source })
}
