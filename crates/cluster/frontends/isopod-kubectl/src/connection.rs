//! The flags that choose a server and an identity, and the client that they give.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use http::{HeaderMap, HeaderValue};
use isopod_command::{Flag, Parsed, boolean, list, text, typed};
use isopod_kube_client::kubeconfig::Overrides;
use isopod_kube_client::{Client, Config};
use isopod_kube_inspect::{Api, ApiOptions};

/// The value of `-v` from which kubectl logs each request.
const REQUEST_VERBOSITY: i64 = 6;

pub(crate) const CONNECTION: &[Flag] = &[
    text("as", ' ', "User to impersonate"),
    list("as-group", ' ', "Group to impersonate"),
    text("as-uid", ' ', "UID to impersonate"),
    text("cluster", ' ', "Cluster of the kubeconfig to use"),
    text("context", ' ', "Context of the kubeconfig to use"),
    boolean("insecure-skip-tls-verify", ' ', "Accept any certificate of the server"),
    text("kubeconfig", ' ', "Path of the kubeconfig"),
    text("namespace", 'n', "Namespace (default: that of the context)"),
    text("request-timeout", ' ', "Longest wait for one response, such as 10s"),
    text("server", 's', "URL of the server, in place of the kubeconfig's"),
    text("token", ' ', "Bearer token, in place of the kubeconfig's credentials"),
    typed("v", 'v', "int", "Verbosity; from 6 on, requests are logged"),
    text("user", ' ', "User of the kubeconfig to use"),
];

/// The same flags for commands whose `--user` names a subject.
pub(crate) const CONNECTION_WITHOUT_USER: &[Flag] = CONNECTION.split_at(CONNECTION.len() - 1).0;

/// Returns the client and the namespace. `user` names an entry of the kubeconfig.
pub(crate) fn connect(flags: &Parsed, user: Option<&str>) -> Result<(Api, String)> {
    let overrides =
        Overrides { context: flags.get("context"), cluster: flags.get("cluster"), user };
    let mut config = Config::load_with(flags.get("kubeconfig").map(Path::new), &overrides)?;

    if let Some(server) = flags.get("server") {
        server.trim_end_matches('/').clone_into(&mut config.server);
        // Otherwise the client would fail over if this is the kubeconfig's own server.
        config.source = None;
    }
    if flags.on("insecure-skip-tls-verify") {
        config.is_insecure = true;
        config.ca = None;
    }
    // A server tries the certificate first, and would then act with other rights than were meant.
    if let Some(token) = flags.get("token") {
        config.token = Some(token.to_owned());
        config.token_file = None;
        config.identity = None;
    }

    let client = Api::new(Client::new(&config, "kubectl")?, api_options(flags)?);
    Ok((client, flags.get("namespace").unwrap_or(&config.namespace).to_owned()))
}

fn api_options(flags: &Parsed) -> Result<ApiOptions> {
    let mut impersonation = HeaderMap::new();
    for (flag, header) in [
        ("as", "impersonate-user"),
        ("as-group", "impersonate-group"),
        ("as-uid", "impersonate-uid"),
    ] {
        // Only groups add up. Of other repeated flags the last counts.
        let names = flags.list(flag);
        let overridden = if flag == "as-group" { 0 } else { names.len().saturating_sub(1) };
        for name in names.iter().skip(overridden).filter(|name| !name.is_empty()) {
            let value = HeaderValue::from_bytes(name.as_bytes());
            impersonation.append(header, value.with_context(|| format!("invalid --{flag}"))?);
        }
    }
    ensure!(
        impersonation.is_empty() || impersonation.contains_key("impersonate-user"),
        "--as-group and --as-uid need a user to impersonate; add --as"
    );

    let timeout = match flags.get("request-timeout") {
        None => Duration::ZERO,
        Some(text) => match text.parse() {
            Ok(seconds) => Duration::from_secs(seconds),
            Err(_) => {
                isopod_base::units::parse_duration(text).context("invalid --request-timeout")?
            }
        },
    };
    Ok(ApiOptions {
        impersonation,
        timeout: Some(timeout).filter(|limit| !limit.is_zero()),
        logs_requests: flags.int("v").is_some_and(|level| level >= REQUEST_VERBOSITY),
    })
}
