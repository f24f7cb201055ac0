//! DHCP: client, server, relay, and the list of leases (RFC 2131, 2132); the client of DHCPv6
//! (RFC 8415).

pub(crate) mod client;
pub(crate) mod client6;
pub(crate) mod leases;
mod options;
pub(crate) mod relay;
mod server;
mod server_config;

pub(crate) use client::UDHCPC;
pub(crate) use client6::UDHCPC6;
pub(crate) use leases::DUMPLEASES;
pub(crate) use options::Options;
pub(crate) use relay::DHCPRELAY;
pub(crate) use server::UDHCPD;

use isobox_applet::{Context, Error, syslog};
pub(crate) use isopod_dhcp::packet::Packet;
use isopod_dhcp::{frames, packet};

pub(crate) const SERVER_PORT: u16 = 67;
pub(crate) const CLIENT_PORT: u16 = 68;

/// Says what happens, also to the system's log if that is wanted.
fn say(cx: &Context<'_>, logged: bool, text: &str) {
    let name = cx.applet.name;
    cx.write_stderr(format!("{name}: {text}\n").as_bytes());
    if logged {
        syslog::send(syslog::DAEMON | syslog::INFO, name, text.as_bytes());
    }
}

/// Converts an error of [`frames`], whose text already names the action.
fn socket_error(error: std::io::Error) -> Error {
    Error::message(error.to_string())
}
