//! The Mesos API of `isopod server`: its flags, and with the feature `offers` its process.

#[cfg(feature = "offers")]
pub(crate) mod process;

use std::net::SocketAddr;

use anyhow::{Result, anyhow, ensure};
use isopod_base::Cidr;
use isopod_command::{Flag, Parsed, boolean, list, text, typed};

/// The flags that `isopod server` passes on.
pub(crate) const FLAGS: &[Flag] = &[
    list(
        "offers-anonymous-from",
        ' ',
        "Network whose Mesos calls need no credentials; their tasks run as nobody",
    )
    .named("cidr"),
    boolean("offers-host-network", ' ', "Put Mesos tasks that name no network on the host's"),
    list(
        "offers-host-path",
        ' ',
        "Host directory that Mesos tasks without an image see: DIR (read-only), DIR:rw, or none",
    )
    .default("/usr"),
    text("offers-image", ' ', "Image for Mesos tasks that name none (default: the node's tools)"),
    text("offers-listen", ' ', "IP:PORT for the Mesos API, such as 127.0.0.1:5050 (default: off)"),
    boolean("offers-plain-http", ' ', "Serve the Mesos API without TLS, even off loopback"),
    typed("offers-relay-port", ' ', "uint16", "Port at which nodes reach the Mesos master")
        .default("5052"),
    list(
        "offers-trust-user",
        ' ',
        "Local user whose Mesos tasks may be root, privileged and mount host paths",
    )
    .named("user"),
];

/// Returns the address of the Mesos API, if it is on.
pub(crate) fn listen_address(flags: &Parsed) -> Result<Option<SocketAddr>> {
    let Some(text) = flags.get("offers-listen") else { return Ok(None) };
    ensure!(
        cfg!(feature = "offers"),
        "--offers-listen: this isopod was built without the feature offers"
    );
    host_paths(flags)?;
    anonymous_networks(flags)?;

    let numeric = match text.split_once(':') {
        Some(("", port)) => format!("0.0.0.0:{port}"),
        Some(("localhost", port)) => format!("127.0.0.1:{port}"),
        _ => text.to_owned(),
    };
    let address = numeric.parse().or_else(|_| numeric.parse().map(|ip| SocketAddr::new(ip, 5050)));
    address
        .map(Some)
        .map_err(|_| anyhow!("--offers-listen: {text:?} is not an address such as 127.0.0.1:5050"))
}

fn host_paths(flags: &Parsed) -> Result<Vec<String>> {
    let mut paths = crate::process::split(flags, "offers-host-path");
    if !flags.given("offers-host-path") {
        return Ok(vec!["/usr".into()]);
    }
    paths.retain(|path| path != "none");
    let normalize = |entry: &String| {
        let (path, mode) = match entry.rsplit_once(':') {
            Some((path, "rw")) => (path, ":rw"),
            Some((path, "ro")) => (path, ""),
            _ => (entry.as_str(), ""),
        };
        let path = path.trim_end_matches('/');
        ensure!(
            path.starts_with('/'),
            "--offers-host-path: expected an absolute path other than /, or none"
        );
        Ok(format!("{path}{mode}"))
    };
    paths.iter().map(normalize).collect()
}

fn anonymous_networks(flags: &Parsed) -> Result<Vec<Cidr>> {
    let parse = |text: &String| {
        text.parse().map_err(|_| {
            anyhow!("--offers-anonymous-from: {text:?} is not a network such as 192.0.2.0/24")
        })
    };
    crate::process::split(flags, "offers-anonymous-from").iter().map(parse).collect()
}
