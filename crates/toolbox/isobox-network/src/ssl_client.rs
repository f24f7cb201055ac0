//! `ssl_client`: TLS for programs that have none; standard input and output are the plain side.

use std::io::{self, Read, Write};

use std::os::fd::AsFd;
use std::time::Duration;

use isobox_applet::{Applet, Context, Result, Spec, Status, write_all};
use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::Errno;

use crate::connection::{dial, failed, port, split_port};
use crate::tls::{Stream, Trust};

/// The `ssl_client` applet, which relays data over TLS.
pub(crate) const SSL_CLIENT: Applet = Applet::new(
    "ssl_client",
    ssl_client,
    "[-e] [-n SNI] [--no-check-certificate] HOST[:PORT]\n\n\
     Connect standard input and output to a TLS server\n\n\
     \t-n SNI\tServer name for SNI and certificate verification (default HOST)\n\
     \t-e\tQuit at the end of input\n\
     \t--no-check-certificate\tDo not verify the server's certificate",
);

const SPEC: Spec = Spec::new("en:", "no-check-certificate ca-certificate= sni=:n");
const OPT_NO_CHECK_CERTIFICATE: char = SPEC.long_only("no-check-certificate");
const OPT_CA_CERTIFICATE: char = SPEC.long_only("ca-certificate");

fn ssl_client(cx: &mut Context<'_>) -> Result<Status> {
    let mut name = None;
    let mut quit = false;
    let mut trust = Trust::of_system(cx);
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'n' => name = Some(arguments.text()?),
            OPT_NO_CHECK_CERTIFICATE => trust.all = true,
            OPT_CA_CERTIFICATE => trust.authorities = Some(arguments.value().into()),
            'e' => quit = true,
            _ => return Err(arguments.unhandled(option)),
        }
    }
    let place = arguments.operands_between(1, 1)?.remove(0).to_string_lossy().into_owned();
    let (host, number) = split_port(&place);
    let number = number.map_or(Ok(443), |number| port(number, "tcp"))?;
    let socket = dial(host, number, Duration::ZERO)?;
    let stream = Stream::secure(socket, name.as_deref().unwrap_or(host), &trust)?;
    carry(cx, stream, quit).map_err(|error| failed("relay data", &error))?;
    Ok(Status::SUCCESS)
}

/// Both ways until the server ends, or until the end of input if that is enough.
fn carry(cx: &mut Context<'_>, mut stream: Stream, quit: bool) -> io::Result<()> {
    stream.socket().set_nonblocking(true)?;
    let mut buffer = vec![0; 16 << 10];
    let mut reads_input = true;
    loop {
        // What was decrypted already makes no socket readable: empty that first.
        loop {
            match stream.read(&mut buffer) {
                Ok(0) => return Ok(()),
                Ok(count) => write_all(cx.stdout.fd(), &buffer[..count])?,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(()),
                Err(error) => return Err(error),
            }
        }
        let socket = stream.socket().as_fd();
        let mut waiting = vec![PollFd::from_borrowed_fd(socket, PollFlags::IN)];
        if reads_input {
            waiting.push(PollFd::from_borrowed_fd(cx.stdin, PollFlags::IN));
        }
        match poll(&mut waiting, None) {
            Ok(_) => {}
            Err(Errno::INTR) => continue,
            Err(errno) => return Err(errno.into()),
        }
        if waiting.get(1).is_some_and(|input| !input.revents().is_empty()) {
            let count = isobox_applet::read(cx.stdin, &mut buffer)?;
            if count == 0 {
                reads_input = false;
                if quit {
                    return Ok(());
                }
                continue;
            }
            stream.socket().set_nonblocking(false)?;
            stream.write_all(&buffer[..count])?;
            stream.flush()?;
            stream.socket().set_nonblocking(true)?;
        }
    }
}
