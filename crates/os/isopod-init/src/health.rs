//! Health probes.

use std::fs::File;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::os::fd::AsFd;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use isopod_init_config::{Command, HealthCheck, Probe};
use rustix::thread::move_into_link_name_space;

use crate::runner::{Runner, after_ms};
use crate::{bundle, process};

/// Runs a check once.
pub(crate) fn probe(runner: &mut Runner<'_>, check: &HealthCheck) -> Result<()> {
    let timeout = Duration::from_millis(check.timeout_ms.max(1));
    match &check.probe {
        Probe::Path(path) => path.metadata().map(drop).with_context(|| path.display().to_string()),
        Probe::Tcp(address) => connect(runner, address, timeout).map(drop),
        Probe::Http(url) => {
            let rest = url.strip_prefix("http://").context("the URL must start with http://")?;
            let (address, path) = rest.split_once('/').unwrap_or((rest, ""));
            let mut stream = connect(runner, address, timeout)?;
            stream.set_read_timeout(Some(timeout))?;
            stream
                .write_all(format!("GET /{path} HTTP/1.0\r\nHost: {address}\r\n\r\n").as_bytes())?;
            let mut status = [0; 12];
            stream.read_exact(&mut status).with_context(|| format!("no answer from {url}"))?;
            ensure!(
                matches!(status[9], b'2' | b'3'),
                "{url} answered {}",
                status[9..].escape_ascii()
            );
            Ok(())
        }
        Probe::Command(args) => {
            let pid = match &runner.unit.bundle {
                Some(path) => bundle::exec(&runner.unit.name, path, args)?,
                None => process::spawn(runner.unit, &Command::new(args), runner.main_pid)?,
            };
            runner.finish_probe(pid, after_ms(check.timeout_ms)).with_context(|| args.join(" "))
        }
    }
}

/// Connects from the main process's network namespace.
fn connect(runner: &Runner<'_>, address: &str, timeout: Duration) -> Result<TcpStream> {
    let address = address.parse().with_context(|| format!("{address} is not IP:PORT"))?;
    let own = File::open("/proc/self/ns/net")?;
    let container = runner.main_pid.filter(|_| runner.unit.bundle.is_some());
    if let Some(pid) = container {
        move_into_link_name_space(File::open(format!("/proc/{pid}/ns/net"))?.as_fd(), None)?;
    }
    let stream = TcpStream::connect_timeout(&address, timeout);
    if container.is_some() {
        move_into_link_name_space(own.as_fd(), None)?;
    }
    stream.with_context(|| format!("cannot connect to {address}"))
}
