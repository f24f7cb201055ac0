//! Obtains a registry's token by its `login.v1` service: OAuth's authorization code grant with PKCE.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, TcpListener};
use std::time::Duration;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use isopod_http::{Method, Request};
use ring::digest::{SHA256, digest};
use serde::Deserialize;
use url::{Url, form_urlencoded};

use crate::registry::Network;
use crate::{CliConfig, InstallError};

const MAX_REQUEST_BYTES: u64 = 16 << 10;
const MAX_ANSWER_BYTES: usize = 1 << 20;
const READ_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Deserialize)]
struct Service {
    client: String,
    authz: String,
    token: String,
    /// The first and last port on which the host accepts a redirection.
    ports: Option<[u16; 2]>,
    #[serde(default)]
    scopes: Vec<String>,
}

#[derive(Deserialize)]
struct Token {
    access_token: String,
}

/// Logs in to a host. `show` gets the address that the user must open in a browser.
/// Returns `None` if the host offers no login, so that the user must supply a token.
pub fn obtain_token(
    config: &CliConfig,
    host: &str,
    show: &dyn Fn(&str),
) -> Result<Option<String>, InstallError> {
    let network = Network::new(config);
    let (service, base) = network.discover(host, "login.v1")?;
    if service.is_null() {
        return Ok(None);
    }
    let service = Service::deserialize(service).map_err(InstallError::NoCodeGrant)?;

    let [first, last] = service.ports.unwrap_or_default();
    let listener = (first..=last)
        .find_map(|port| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).ok())
        .ok_or(InstallError::NoFreePort { first, last })?;
    let redirect = format!("http://localhost:{}/login", listener.local_addr()?.port());
    let state = isopod_base::id::full();
    let verifier = isopod_base::id::full();

    let mut address = base.join(&service.authz)?;
    address.query_pairs_mut().extend_pairs([
        ("client_id", service.client.as_str()),
        ("response_type", "code"),
        ("redirect_uri", &redirect),
        ("state", &state),
        ("code_challenge", &BASE64_URL_SAFE_NO_PAD.encode(digest(&SHA256, verifier.as_bytes()))),
        ("code_challenge_method", "S256"),
    ]);
    if !service.scopes.is_empty() {
        address.query_pairs_mut().append_pair("scope", &service.scopes.join(" "));
    }
    show(address.as_str());

    let form = form_urlencoded::Serializer::new(String::new())
        .append_pair("grant_type", "authorization_code")
        .append_pair("client_id", &service.client)
        .append_pair("code", &receive_code(&listener, &state)?)
        .append_pair("code_verifier", &verifier)
        .append_pair("redirect_uri", &redirect)
        .finish();
    let request = Request::new(Method::POST, base.join(&service.token)?.as_str())?
        .header("content-type", "application/x-www-form-urlencoded")?
        .body(form);
    let answer = network.client()?.send(request)?.error_for_status()?.bytes(MAX_ANSWER_BYTES)?;
    Ok(Some(serde_json::from_slice::<Token>(&answer)?.access_token))
}

/// Waits for the browser's redirection. Requests without the right `state` are not from this login.
fn receive_code(listener: &TcpListener, state: &str) -> Result<String, InstallError> {
    loop {
        let (mut stream, _) = listener.accept()?;
        stream.set_read_timeout(Some(READ_TIMEOUT))?;
        let lines = BufReader::new((&stream).take(MAX_REQUEST_BYTES)).lines().map_while(Result::ok);
        let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();

        let target = head.first().and_then(|line| line.split(' ').nth(1)).unwrap_or_default();
        let Ok(url) = Url::parse(&format!("http://localhost{target}")) else { continue };
        let field = |wanted: &str| {
            url.query_pairs().find(|(name, _)| name == wanted).map(|(_, value)| value.into_owned())
        };
        if field("state").as_deref() != Some(state) {
            // The replies only inform the browser, which may have closed the connection.
            stream.write_all(b"HTTP/1.0 400 Bad Request\r\n\r\n").ok();
            continue;
        }

        stream
            .write_all(
                b"HTTP/1.0 200 OK\r\n\r\nYou can close this page and return to the terminal.\n",
            )
            .ok();
        return field("code")
            .ok_or_else(|| InstallError::LoginRefused(field("error").unwrap_or_default()));
    }
}
