//! The lasting local address of the dashboard, to which alerts link.
//!
//! It only redirects to the port of the running dashboard. Any user can listen on a known port, and could
//! leave a service worker in its origin, so that origin must never get a session's key.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpListener};
use std::time::Duration;

/// The port of that address, on 127.0.0.1.
pub const PORT: u16 = 7476;
/// A browser may open a connection for which it has no request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
const BIND_INTERVAL: Duration = Duration::from_secs(5);

/// Leads links to a dashboard's port, until the process ends. A browser keeps their fragment, which names
/// the page. While another dashboard has the address, they lead to that one.
pub fn redirect_to(port: u16) {
    let answer = format!(
        "HTTP/1.1 307 Temporary Redirect\r\nlocation: http://127.0.0.1:{port}/\r\n\
         content-length: 0\r\nconnection: close\r\n\r\n"
    );
    let serve = move || {
        loop {
            if let Ok(listener) = TcpListener::bind((Ipv4Addr::LOCALHOST, PORT)) {
                for mut stream in listener.incoming().map_while(Result::ok) {
                    // A request that is left unread would reset the connection.
                    let read = (stream.set_read_timeout(Some(REQUEST_TIMEOUT)))
                        .and_then(|()| stream.read(&mut [0; 16 << 10]));
                    read.and_then(|_| stream.write_all(answer.as_bytes())).ok();
                }
            }
            std::thread::sleep(BIND_INTERVAL);
        }
    };
    if port != PORT {
        // The dashboard works without its links.
        std::thread::Builder::new().spawn(serve).ok();
    }
}
