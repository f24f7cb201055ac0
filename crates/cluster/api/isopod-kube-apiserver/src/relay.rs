//! The parts of a reverse proxy that aggregation and the streaming subresources share.

use http::request::Parts;
use http::{HeaderName, StatusCode};
use http_body_util::BodyExt;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;

use crate::FrontProxy;
use crate::encode::Response;
use crate::outbound::OutboundError;

/// Whether a header carries credentials or an identity, or concerns only this connection.
pub(crate) fn is_private(name: &HeaderName, front_proxy: Option<&FrontProxy>) -> bool {
    let name = name.as_str();
    matches!(name, "authorization" | "host" | "content-length" | "transfer-encoding" | "expect")
        || name.starts_with("impersonate-")
        || name.starts_with("x-remote-")
        || front_proxy.is_some_and(|proxy| proxy.reads(name))
}

/// Streams another server's answer to the client, and splices the connections after an upgrade.
pub(crate) fn pass_on(
    mut response: http::Response<hyper::body::Incoming>,
    parts: &Parts,
) -> Result<Response, OutboundError> {
    if response.status() == StatusCode::SWITCHING_PROTOCOLS {
        let client =
            parts.extensions.get::<OnUpgrade>().cloned().ok_or(OutboundError::UnexpectedUpgrade)?;
        tokio::spawn(splice(client, hyper::upgrade::on(&mut response)));
    } else {
        for name in ["connection", "keep-alive", "transfer-encoding"] {
            response.headers_mut().remove(name);
        }
    }

    Ok(response.map(BodyExt::boxed_unsync))
}

async fn splice(client: OnUpgrade, server: OnUpgrade) {
    let (client, server) = match tokio::try_join!(client, server) {
        Ok(streams) => streams,
        Err(error) => return tracing::debug!(%error, "cannot upgrade a relayed connection"),
    };

    let mut client = TokioIo::new(client);
    let mut server = TokioIo::new(server);
    if let Err(error) = tokio::io::copy_bidirectional(&mut client, &mut server).await {
        tracing::debug!(%error, "a relayed stream broke off");
    }
}
