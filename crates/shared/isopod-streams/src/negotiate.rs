//! Chooses a protocol from an upgrade request's headers.

use http::{HeaderMap, HeaderValue};

/// The WebSocket subprotocol in which a client can close standard input.
pub const CHANNELS_V5: &str = "v5.channel.k8s.io";
const CHANNELS_V4: &str = "v4.channel.k8s.io";
const CHANNELS_V1: &str = "channel.k8s.io";
const PORT_FORWARD: &str = "portforward.k8s.io";
const TUNNEL: &str = "SPDY/3.1+portforward.k8s.io";

/// The use of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// Exec or attach.
    Process,
    /// Port forwarding.
    Ports,
}

/// A negotiated protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// SPDY/3.1.
    Spdy,
    /// SPDY/3.1 inside a WebSocket.
    Tunnel,
    /// WebSocket channels, version 4 or 5.
    Channels,
    /// The first WebSocket channels, which report only failures, as plain text.
    ChannelsV1,
}

/// Returns the protocol and the headers of the 101 response, or the text of a 400 response.
pub fn negotiate(request: &HeaderMap, purpose: Purpose) -> Result<(Protocol, HeaderMap), String> {
    use Protocol::{Channels, ChannelsV1, Spdy, Tunnel};
    let mut response = HeaderMap::new();
    response.insert("connection", HeaderValue::from_static("Upgrade"));
    let is_spdy =
        request.get("upgrade").is_some_and(|to| to.as_bytes().eq_ignore_ascii_case(b"SPDY/3.1"));
    let (upgrade, header) = if is_spdy {
        ("SPDY/3.1", "x-stream-protocol-version")
    } else {
        let key =
            isopod_http::websocket::accept_key(request).map_err(|_| "Upgrade request required")?;
        response.insert("sec-websocket-accept", key.parse().expect("base64 is a header value"));
        ("websocket", "sec-websocket-protocol")
    };
    response.insert("upgrade", HeaderValue::from_static(upgrade));
    let supported: &[(&'static str, Protocol)] = match (purpose, is_spdy) {
        (Purpose::Process, true) => &[(CHANNELS_V4, Spdy)],
        (Purpose::Process, false) => {
            &[(CHANNELS_V5, Channels), (CHANNELS_V4, Channels), (CHANNELS_V1, ChannelsV1)]
        }
        (Purpose::Ports, true) => &[(PORT_FORWARD, Spdy)],
        (Purpose::Ports, false) => &[(TUNNEL, Tunnel), (CHANNELS_V4, Channels)],
    };
    let lists = request.get_all(header).iter().filter_map(|value| value.to_str().ok());
    let offered: Vec<_> = lists.flat_map(|list| list.split(',')).map(str::trim).collect();
    if offered.is_empty() && !is_spdy {
        return Ok((ChannelsV1, response));
    }
    let chosen = offered.iter().find_map(|name| supported.iter().find(|(own, _)| own == name));
    let &(name, protocol) = chosen.ok_or_else(|| {
        let names: Vec<_> = supported.iter().map(|(name, _)| *name).collect();
        format!(
            "unable to negotiate protocol: client supports {offered:?}, server accepts {names:?}"
        )
    })?;
    response.insert(header, HeaderValue::from_static(name));
    Ok((protocol, response))
}
