//! The `network` unit: static settings or DHCP clients for every Ethernet device,
//! and SNTP for the clock.

use std::fs;
use std::net::{Ipv4Addr, UdpSocket};
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use isopod_base::Backoff;
use isopod_dhcp::frames::{End, Frames};
use isopod_dhcp::packet::{self, Packet, code};
use isopod_init_config::network::{CLOCK_HANDED_OVER, DHCP_TIME_SERVERS, READY_FILE};
use rustix::event::{PollFd, PollFlags};
use rustix::time::{ClockId, Timespec};

use crate::boot::kernel_argument;
use crate::classless_routes::{self, LeasedRoute};
use crate::console::{report, say};
use crate::static_network::{Link, StaticNetwork};
use crate::{dhcp6, links, resolver};

const READY_TIMEOUT: Duration = Duration::from_secs(15);
const CLIENT_PORT: u16 = 68;
const SERVER: End = End { address: Ipv4Addr::BROADCAST, port: 67 };
const OPTIONS: [u8; 8] = [
    code::SUBNET,
    // RFC 3442 wants it before the router.
    code::CLASSLESS_ROUTES,
    code::ROUTER,
    code::NAME_SERVERS,
    code::HOST_NAME,
    code::DOMAIN,
    code::MTU,
    code::NTP_SERVERS,
];
/// The host name of a machine that has not been given one.
const DEFAULT_HOSTNAME: &[u8] = b"isopod";
/// Seconds from 1900, NTP's epoch, to 1970.
const NTP_EPOCH_OFFSET: u32 = 2_208_988_800;

struct Client {
    link: Link,
    mac: [u8; 6],
    /// Open only during an exchange, which never ends on a network without a server.
    socket: Option<Frames>,
    transaction: u32,
    offer: Option<Packet>,
    /// The leased address and its expiry.
    lease: Option<(Ipv4Addr, Instant)>,
    routes: Vec<LeasedRoute>,
    /// The host name that was last sent to the server.
    hostname: Option<Vec<u8>>,
    attempts: u32,
    next_send: Instant,
}

/// Tests whether the kernel command line turns DHCP off.
pub(crate) fn is_disabled() -> bool {
    kernel_argument("isopod.dhcp").is_some_and(|value| value == "off")
}

/// Obtains and renews leases forever.
pub(crate) fn run() -> Result<()> {
    let start = Instant::now();
    let mut clients: Vec<Client> = Vec::new();
    let mut network = StaticNetwork::load()?;
    let mut is_first_scan = true;
    let mut was_ready = false;
    loop {
        let dynamic = network.scan().into_iter().filter(|_| !is_disabled());
        clients.extend(dynamic.map(Client::new));
        if std::mem::take(&mut is_first_scan) {
            network.report_unused();
        }
        // The host's name is set after the first lease, once its /etc is mounted.
        for client in clients.iter_mut().filter(|client| client.hostname != own_hostname()) {
            client.next_send = Instant::now();
        }
        for client in clients.iter_mut().filter(|client| client.next_send <= Instant::now()) {
            // Sending fails while there is no carrier, and is retried.
            client.send().ok();
        }

        // Units may start once any address exists, or none is awaited, or the wait is over.
        network.dhcp6.iter_mut().for_each(dhcp6::Client::poll);
        let awaits_dhcp6 =
            !network.dhcp6.is_empty() && !network.dhcp6.iter().any(|client| client.has_lease);
        let is_ready = (clients.is_empty() && !awaits_dhcp6)
            || network.has_address
            || clients.iter().any(|client| client.lease.is_some())
            || start.elapsed() >= READY_TIMEOUT;
        // The file is written once: it is removed before a restart, so that units wait again.
        if is_ready && !std::mem::replace(&mut was_ready, true) {
            fs::write(READY_FILE, "")?;
        }

        // The loop also wakes regularly, to find devices that have appeared.
        let wake = clients
            .iter()
            .map(|client| client.next_send)
            .fold(Instant::now() + Duration::from_secs(3), Instant::min);
        let timeout = wake.saturating_duration_since(Instant::now()).try_into()?;
        let mut sockets: Vec<_> = clients
            .iter()
            .flat_map(|client| &client.socket)
            .map(|socket| PollFd::new(socket, PollFlags::IN))
            .collect();
        rustix::event::poll(&mut sockets, Some(&timeout))?;
        let ready: Vec<bool> = sockets.iter().map(|socket| !socket.revents().is_empty()).collect();
        for (client, _) in clients
            .iter_mut()
            .filter(|client| client.socket.is_some())
            .zip(ready)
            .filter(|(_, ready)| *ready)
        {
            let received = client.receive(&network.resolver);
            report(received.with_context(|| format!("DHCP on {}", client.link.name)));
        }
    }
}

impl Client {
    fn new(link: Link) -> Self {
        Self {
            link,
            mac: [0; 6],
            socket: None,
            transaction: 0,
            offer: None,
            lease: None,
            routes: Vec::new(),
            hostname: None,
            attempts: 0,
            next_send: Instant::now(),
        }
    }

    /// Sends a discovery, a request for an offer, or a rebinding request (RFC 2131, 4.3.2).
    fn send(&mut self) -> Result<()> {
        let wait =
            Backoff::doubled(Duration::from_millis(250), Duration::from_secs(16), self.attempts);
        self.next_send = Instant::now() + wait;
        self.attempts += 1;
        self.hostname = own_hostname();
        self.mac = self.link.mac_address().context("the device is gone")?;
        self.lease.take_if(|(_, expiry)| *expiry <= Instant::now());
        self.offer.take_if(|_| self.attempts > 5);
        let is_request = self.offer.is_some() || self.lease.is_some();
        let mut message =
            Packet::new(1, if is_request { packet::REQUEST } else { packet::DISCOVER });
        if self.socket.is_none() {
            let now = rustix::time::clock_gettime(ClockId::Monotonic).tv_nsec as u32;
            self.transaction =
                now ^ u32::from_be_bytes([self.mac[2], self.mac[3], self.mac[4], self.mac[5]]);
            self.socket = Some(Frames::listen(self.link.index, CLIENT_PORT)?);
        }
        (message.transaction, message.hardware) = (self.transaction, self.mac);
        message.client = self.lease.map_or(Ipv4Addr::UNSPECIFIED, |(address, _)| address);
        message.set(code::WANTED, &OPTIONS);
        if let Some(hostname) = &self.hostname {
            message.set(code::HOST_NAME, hostname);
        }
        if let Some(offer) = &self.offer {
            message.set(code::REQUESTED_ADDRESS, &offer.yours.octets());
            message.set(code::SERVER, offer.option(code::SERVER).unwrap_or_default());
        }
        let source = End { address: message.client, port: CLIENT_PORT };
        Ok(self
            .socket
            .iter()
            .try_for_each(|socket| socket.send(source, SERVER, [0xff; 6], &message.bytes()))?)
    }

    fn receive(&mut self, static_resolver: &str) -> Result<()> {
        let bytes = self.socket.as_ref().and_then(|socket| socket.receive(CLIENT_PORT).ok()?);
        let reply = bytes.and_then(|bytes| Packet::read(&bytes));
        let Some(reply) = reply
            .filter(|reply| reply.transaction == self.transaction && reply.hardware == self.mac)
        else {
            return Ok(());
        };
        match reply.message() {
            Some(packet::OFFER) if self.offer.is_none() && self.lease.is_none() => {
                (self.offer, self.attempts, self.next_send) = (Some(reply), 0, Instant::now());
            }
            Some(packet::ACK) => self.bind(&reply, static_resolver)?,
            Some(packet::NAK) => (self.offer, self.lease) = (None, None),
            _ => {}
        }
        Ok(())
    }

    fn bind(&mut self, reply: &Packet, static_resolver: &str) -> Result<()> {
        let seconds = reply.seconds_option(code::LEASE_TIME).unwrap_or(3600).max(30);
        let mask = reply.address_option(code::SUBNET).unwrap_or(Ipv4Addr::new(255, 255, 255, 0));
        links::add_address(self.link.index, reply.yours, mask, seconds)?;
        if self.lease.is_none() {
            say(&format!(
                "{} has address {}/{}",
                self.link.name,
                reply.yours,
                mask.to_bits().leading_ones()
            ));
        }
        let duration = Duration::from_secs(seconds.into());
        self.lease = Some((reply.yours, Instant::now() + duration));
        (self.socket, self.offer, self.attempts, self.next_send) =
            (None, None, 0, Instant::now() + duration / 2);
        self.set_routes(reply);
        if let Some(mtu) = reply.option(code::MTU).and_then(|bytes| bytes.first_chunk()) {
            links::set_up(&self.link.name, Some(u16::from_be_bytes(*mtu).max(576)))?;
        }
        apply_names(reply, static_resolver)?;
        if let Some(servers) = reply.option(code::NTP_SERVERS) {
            let servers = servers.as_chunks::<4>().0.iter().map(|octets| Ipv4Addr::from(*octets));
            fs::write(
                DHCP_TIME_SERVERS,
                String::from_iter(servers.map(|server| format!("{server}\n"))),
            )?;
        }
        if Path::new(CLOCK_HANDED_OVER).exists() {
            return Ok(());
        }
        let server = kernel_argument("isopod.ntp").and_then(|value| value.parse().ok());
        server
            .or(reply.address_option(code::NTP_SERVERS))
            .map_or(Ok(()), |server| set_clock(server).context("cannot get the time"))
    }

    /// Replaces the routes of the last lease. One that fails does not keep the others out.
    fn set_routes(&mut self, reply: &Packet) {
        let Link { name, index, .. } = &self.link;
        let classless = reply.option(code::CLASSLESS_ROUTES).map(classless_routes::parse);
        if classless == Some(None) {
            say(&format!("DHCP on {name}: the classless routes are malformed, and are ignored"));
        }
        // RFC 3442: with classless routes, the router option must be ignored.
        let router = reply.address_option(code::ROUTER).map(LeasedRoute::default_via);
        let routes = classless.flatten().unwrap_or_else(|| router.into_iter().collect());

        for old in self.routes.iter().filter(|old| !routes.contains(old)) {
            // It may have gone with its address.
            links::remove_leased_route(*index, old).ok();
        }
        for route in &routes {
            let LeasedRoute { destination, prefix_length, .. } = route;
            report(links::add_leased_route(*index, route).with_context(|| {
                format!("DHCP on {name}: cannot add the route to {destination}/{prefix_length}")
            }));
        }
        self.routes = routes;
    }
}

/// Returns the machine's name, if it has been given one.
fn own_hostname() -> Option<Vec<u8>> {
    let name = rustix::system::uname().nodename().to_bytes().to_vec();
    (!name.is_empty() && name != DEFAULT_HOSTNAME).then_some(name)
}

fn apply_names(reply: &Packet, static_resolver: &str) -> Result<()> {
    let name = |option| {
        let text = std::str::from_utf8(reply.option(option)?).ok()?.trim_end_matches('\0');
        text.bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b".-".contains(&byte))
            .then_some(text)
    };
    if let Some(servers) = reply.option(code::NAME_SERVERS) {
        let servers = servers
            .as_chunks::<4>()
            .0
            .iter()
            .map(|octets| format!("nameserver {}\n", Ipv4Addr::from(*octets)));
        let search = name(code::DOMAIN).filter(|_| !static_resolver.contains("search "));
        let lines: String =
            servers.chain(search.map(|domain| format!("search {domain}\n"))).collect();
        resolver::update(|_| Ok(format!("{static_resolver}{lines}{}", dhcp6::resolver_lines())))?;
    }
    if let Some(hostname) = name(code::HOST_NAME).filter(|_| own_hostname().is_none()) {
        rustix::system::sethostname(hostname.as_bytes())?;
    }
    Ok(())
}

/// Steps the clock to an SNTP server's time if it is more than a second off (RFC 4330).
fn set_clock(server: Ipv4Addr) -> Result<()> {
    let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?;
    socket.set_read_timeout(Some(Duration::from_secs(2)))?;
    socket.connect((server, 123))?;
    let mut message = [0; 48];
    message[0] = 0x23; // Version 4, client mode.
    socket.send(&message)?;
    let is_synchronized =
        socket.recv(&mut message)? == 48 && message[0] >> 6 != 3 && message[1] != 0;
    ensure!(is_synchronized, "{server} is not synchronized");
    let tv_sec =
        i64::from(u32::from_be_bytes(message[40..44].try_into()?).wrapping_sub(NTP_EPOCH_OFFSET));
    if tv_sec.abs_diff(rustix::time::clock_gettime(ClockId::Realtime).tv_sec) > 1 {
        rustix::time::clock_settime(ClockId::Realtime, Timespec { tv_sec, tv_nsec: 0 })?;
    }
    Ok(())
}
