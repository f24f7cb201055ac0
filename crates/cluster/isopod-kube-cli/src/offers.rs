//! The Mesos API of `isopod server`: its flags, and with the feature `offers` its process.

#[cfg(feature = "offers")]
pub(crate) mod process;

use std::net::SocketAddr;

use anyhow::{Result, anyhow, ensure};
use isopod_command::{Flag, Parsed, list, text, typed};

/// The flags that `isopod server` passes on.
pub(crate) const FLAGS: &[Flag] = &[
    list(
        "offers-host-path",
        ' ',
        "Host directory that Mesos tasks without an image see read-only, or none",
    )
    .default("/usr"),
    text("offers-image", ' ', "Image for Mesos tasks that name none (default: the node's tools)"),
    text("offers-listen", ' ', "IP:PORT for the Mesos API, such as 127.0.0.1:5050 (default: off)"),
    typed("offers-relay-port", ' ', "uint16", "Port at which nodes reach the Mesos master")
        .default("5052"),
];

/// Returns the address of the Mesos API, if it is on.
pub(crate) fn listen_address(flags: &Parsed) -> Result<Option<SocketAddr>> {
    let Some(text) = flags.get("offers-listen") else { return Ok(None) };
    ensure!(
        cfg!(feature = "offers"),
        "--offers-listen: this isopod was built without the feature offers"
    );
    host_paths(flags)?;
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
    for path in &mut paths {
        path.truncate(path.trim_end_matches('/').len());
        ensure!(
            path.starts_with('/'),
            "--offers-host-path: expected an absolute path other than /, or none"
        );
    }
    Ok(paths)
}
