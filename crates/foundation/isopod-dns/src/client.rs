//! Asking servers, one question at a time, waiting in the call.

use std::cmp::Reverse;
use std::io::{self, Read, Write};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream, UdpSocket};
use std::time::{Duration, Instant};

use crate::message::{Answer, Data, Query, Records, addresses, kinds, reverse_name};
use crate::{
    Failure, MAX_ADDRESSES, MAX_SERVICES, MAX_UDP_BYTES, Settings, known_address, known_name,
};

/// The addresses of a host, in the order in which to try them.
pub fn lookup(host: &str) -> Result<Vec<IpAddr>, Failure> {
    let known = known_address(host);
    if !known.is_empty() {
        return Ok(known);
    }
    // Nobody has these, and no server is to be asked for them (RFC 6761).
    if host.trim_end_matches('.').to_ascii_lowercase().ends_with(".invalid") {
        return Err(Failure::NoSuchHost);
    }
    let settings = Settings::of_system();
    let mut failure = Failure::NoSuchHost;
    for name in settings.candidates(host) {
        match settings.addresses(&name) {
            Ok(addresses) if !addresses.is_empty() => return Ok(addresses),
            Ok(_) | Err(Failure::NoSuchHost) => {}
            Err(other) => failure = other,
        }
    }
    Err(failure)
}

/// The socket addresses of `HOST:PORT` or `[ADDRESS]:PORT`, in the order in which to try them.
/// It replaces `to_socket_addrs`.
pub fn lookup_with_port(authority: &str) -> io::Result<Vec<SocketAddr>> {
    if let Ok(address) = authority.parse() {
        return Ok(vec![address]);
    }
    let parts = authority.rsplit_once(':').map(|(host, port)| (host, port.parse()));
    let Some((host, Ok(port))) = parts else {
        let message = format!("address {authority}: expected HOST:PORT");
        return Err(io::Error::new(io::ErrorKind::InvalidInput, message));
    };
    let addresses =
        lookup(host).map_err(|failure| io::Error::other(format!("lookup {host}: {failure}")))?;
    Ok(addresses.into_iter().map(|address| SocketAddr::new(address, port)).collect())
}

/// Hosts and ports of a service such as `_http._tcp.example.org` (RFC 2782), preferred ones first.
pub fn services(name: &str) -> Result<Vec<(String, u16)>, Failure> {
    Settings::of_system().services(name)
}

/// The name of an address, if it has one.
#[must_use]
pub fn name_of(address: IpAddr) -> Option<String> {
    if let Some(name) = known_name(address) {
        return Some(name);
    }
    let query = Query::new(&reverse_name(address), kinds::PTR).ok()?;
    let message = Settings::of_system().ask(&query).ok()?;
    let records = Records::read(&message).ok()?.answers;
    records.into_iter().find_map(|record| match record.data {
        Data::Name(name) if record.kind == kinds::PTR => Some(name),
        _ => None,
    })
}

impl Settings {
    fn addresses(&self, name: &str) -> Result<Vec<IpAddr>, Failure> {
        let mut found = Vec::new();
        let mut failure = None;
        for kind in [kinds::A, kinds::AAAA] {
            let message = self.ask(&Query::new(name, kind)?);
            match message.and_then(|message| addresses(&message, kind)) {
                Ok(Answer::Addresses(addresses)) => found.extend(addresses),
                Ok(Answer::Truncated) => failure = Some(Failure::ServerFailed),
                // A server that does not answer the first question is not asked the second.
                Err(error @ (Failure::NoSuchHost | Failure::Timeout)) if found.is_empty() => {
                    return Err(error);
                }
                Err(error) => failure = Some(error),
            }
        }
        found.truncate(MAX_ADDRESSES);
        match failure {
            Some(failure) if found.is_empty() => Err(failure),
            _ => Ok(found),
        }
    }

    fn services(&self, name: &str) -> Result<Vec<(String, u16)>, Failure> {
        let message = self.ask(&Query::new(name.trim_end_matches('.'), kinds::SRV)?)?;
        let mut found = Vec::new();
        for record in Records::read(&message)?.answers {
            // The root as host says that there is no such service.
            if let Data::Service(priority, weight, port, host) = record.data
                && !host.trim_end_matches('.').is_empty()
            {
                found.push((priority, Reverse(weight), host, port));
            }
        }
        found.sort();
        found.truncate(MAX_SERVICES);
        match found.is_empty() {
            true => Err(Failure::NoSuchHost),
            false => Ok(found.into_iter().map(|(_, _, host, port)| (host, port)).collect()),
        }
    }

    /// The first answer of the servers, of which one that fails is passed over.
    pub fn ask(&self, query: &Query) -> Result<Vec<u8>, Failure> {
        let mut failure = Failure::Timeout;
        for _ in 0..self.attempts {
            for server in &self.servers {
                match ask(*server, query, self.timeout) {
                    // Refusals and failures: another server may know.
                    Ok(message) if matches!(message[3] & 0xf, 0 | 3) => return Ok(message),
                    Ok(_) => failure = Failure::ServerFailed,
                    Err(error) => failure = error,
                }
            }
        }
        Err(failure)
    }
}

/// Asks one server, by TCP if the answer does not fit otherwise.
pub fn ask(server: SocketAddr, query: &Query, timeout: Duration) -> Result<Vec<u8>, Failure> {
    by_udp(server, query, timeout)
        .and_then(
            |message| {
                if message[2] & 2 == 0 { Ok(message) } else { by_tcp(server, query, timeout) }
            },
        )
        .map_err(|error| match error.kind() {
            io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut => Failure::Timeout,
            _ => Failure::Io(error.to_string()),
        })
}

fn by_udp(server: SocketAddr, query: &Query, timeout: Duration) -> io::Result<Vec<u8>> {
    let any: IpAddr = match server {
        SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let socket = UdpSocket::bind(SocketAddr::new(any, 0))?;
    socket.connect(server)?;
    socket.send(&query.bytes)?;
    let deadline = Instant::now() + timeout;
    let mut buffer = vec![0; MAX_UDP_BYTES];
    loop {
        let left = deadline.saturating_duration_since(Instant::now());
        if left.is_zero() {
            return Err(io::ErrorKind::TimedOut.into());
        }
        socket.set_read_timeout(Some(left))?;
        match socket.recv(&mut buffer) {
            // What does not belong to the question is ignored: it may be forged or late.
            Ok(length) if query.is_answered_by(&buffer[..length]) => {
                buffer.truncate(length);
                return Ok(buffer);
            }
            Ok(_) => {}
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
}

fn by_tcp(server: SocketAddr, query: &Query, timeout: Duration) -> io::Result<Vec<u8>> {
    let mut stream = TcpStream::connect_timeout(&server, timeout)?;
    stream.set_read_timeout(Some(timeout))?;
    stream.set_write_timeout(Some(timeout))?;
    let length = u16::try_from(query.bytes.len()).map_err(io::Error::other)?;
    stream.write_all(&[&length.to_be_bytes()[..], &query.bytes].concat())?;
    let mut length = [0; 2];
    stream.read_exact(&mut length)?;
    let mut message = vec![0; usize::from(u16::from_be_bytes(length))];
    stream.read_exact(&mut message)?;
    if !query.is_answered_by(&message) {
        return Err(io::Error::other("the answer is to another question"));
    }
    Ok(message)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::message::tests::answer_to;

    #[test]
    fn a_host_and_its_port_are_split() {
        let first = |text| lookup_with_port(text).map(|all| all[0]).map_err(|it| it.to_string());
        assert_eq!(first("[::1]:80"), Ok("[::1]:80".parse().unwrap()));
        assert!(first("localhost:80").is_ok_and(|it| it.ip().is_loopback() && it.port() == 80));
        assert_eq!(first("a.invalid:80").unwrap_err(), "lookup a.invalid: no such host");
        assert_eq!(first("localhost").unwrap_err(), "address localhost: expected HOST:PORT");
    }

    #[test]
    fn asks_a_server() {
        let server = UdpSocket::bind("127.0.0.1:0").unwrap();
        let address = server.local_addr().unwrap();
        let answering = std::thread::spawn(move || {
            let mut buffer = [0; 512];
            for _ in 0..2 {
                let (length, peer) = server.recv_from(&mut buffer).unwrap();
                let records: &[(u16, &[u8])] =
                    if buffer[length - 3] == 1 { &[(1, &[192, 0, 2, 1])] } else { &[] };
                server.send_to(b"noise", peer).unwrap();
                server.send_to(&answer_to(&buffer[..length], records), peer).unwrap();
            }
        });
        let settings = Settings { servers: vec![address], ..Settings::parse("") };
        assert_eq!(settings.addresses("x.example"), Ok(vec![[192, 0, 2, 1].into()]));
        answering.join().unwrap();
    }

    #[test]
    fn services_in_the_order_of_preference() {
        let server = UdpSocket::bind("127.0.0.1:0").unwrap();
        let address = server.local_addr().unwrap();
        let answering = std::thread::spawn(move || {
            let mut buffer = [0; 512];
            let (length, peer) = server.recv_from(&mut buffer).unwrap();
            let records: &[(u16, &[u8])] = &[
                (33, b"\0\x02\0\x01\0\x50\x01c\0"),
                (33, b"\0\x01\0\x01\0\x51\x01b\0"),
                (33, b"\0\x01\0\x09\0\x52\x01a\0"),
                (33, b"\0\x00\0\x00\0\x00\0"),
            ];
            server.send_to(&answer_to(&buffer[..length], records), peer).unwrap();
        });
        let settings = Settings { servers: vec![address], ..Settings::parse("") };
        let found = settings.services("_http._tcp.example.").unwrap();
        answering.join().unwrap();
        assert_eq!(found, [("a".to_owned(), 82), ("b".to_owned(), 81), ("c".to_owned(), 80)]);
    }
}
