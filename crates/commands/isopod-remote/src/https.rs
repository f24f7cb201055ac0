//! Reaches a server's API through its proxy, with the token in `ISOPOD_TOKEN` or that of `site login`.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use http::uri::Authority;
use isopod_app_client::{Client, Login, Stream};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName};
use tokio_rustls::rustls::{ClientConfig, RootCertStore};

pub(crate) const SCHEME: &str = "https://";
const PORT: u16 = 443;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns a client of the server at `address`, which is without its scheme.
pub(crate) fn client(address: &str) -> Result<Client<'static>> {
    let authority = authority(address)?;
    let token = match std::env::var("ISOPOD_TOKEN").unwrap_or_default().trim() {
        "" => crate::login::stored_token(&authority)?.with_context(|| {
            format!(
                "run `isopod site login {SCHEME}{authority}`, or set ISOPOD_TOKEN to a token from \
                 `isopod site tokens add`"
            )
        })?,
        token => token.to_owned(),
    };
    ensure!(token.bytes().all(|it| it.is_ascii_graphic()), "ISOPOD_TOKEN holds more than a token");
    connect(&authority, token)
}

/// Parses an address without its scheme.
pub(crate) fn authority(address: &str) -> Result<Authority> {
    // The message must not repeat the address, which may have a password.
    let authority = address.trim_end_matches('/').to_lowercase().parse::<Authority>().ok();
    let has_valid_port = |it: &Authority| it.port_u16().is_some() || it.as_str() == it.host();
    let authority = authority.filter(|it| !it.as_str().contains('@') && has_valid_port(it));
    authority.context("invalid host: expected https://DOMAIN[:PORT]")
}

/// Returns a client that sends this token.
pub(crate) fn connect(authority: &Authority, token: String) -> Result<Client<'static>> {
    let name = ServerName::try_from(authority.host().to_owned()).context("invalid host")?;

    let config = ClientConfig::builder().with_root_certificates(roots()?).with_no_client_auth();
    let connector = TlsConnector::from(Arc::new(config));
    let target = (authority.host().to_owned(), authority.port_u16().unwrap_or(PORT));
    let mut client = Client::new(move || {
        let (connector, name, target) = (connector.clone(), name.clone(), target.clone());
        let connect = async move {
            let stream = TcpStream::connect(target).await?;
            stream.set_nodelay(true)?;
            connector.connect(name, stream).await
        };
        async {
            Ok(Box::new(tokio::time::timeout(CONNECT_TIMEOUT, connect).await??) as Box<dyn Stream>)
        }
    });
    client.login = Some(Login { authority: authority.to_string(), token });
    Ok(client)
}

/// Returns the CAs in `SSL_CERT_FILE`, or else Mozilla's.
fn roots() -> Result<RootCertStore> {
    let Some(path) = std::env::var_os("SSL_CERT_FILE").filter(|path| !path.is_empty()) else {
        return Ok(webpki_roots::TLS_SERVER_ROOTS.iter().cloned().collect());
    };
    let all = CertificateDer::pem_file_iter(&path).and_then(Iterator::collect::<Result<Vec<_>, _>>);
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(all.context("cannot read SSL_CERT_FILE")?);
    ensure!(!roots.is_empty(), "SSL_CERT_FILE has no certificate");
    Ok(roots)
}
