//! The choice of time servers. `--query` asks a mock on loopback, and never sets the clock.

use std::net::UdpSocket;
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::Result;
use isopod_testkit::Limited;

use crate::Scratch;

const NTP_EPOCH_OFFSET_S: u64 = 2_208_988_800;

/// Starts a server whose clock is right, and returns its address.
fn server() -> Result<String> {
    let socket = UdpSocket::bind("127.0.0.1:0")?;
    let address = socket.local_addr()?.to_string();
    std::thread::spawn(move || {
        let mut message = [0; 48];
        while let Ok((_, client)) = socket.recv_from(&mut message) {
            let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
            let time = ((now.as_secs() + NTP_EPOCH_OFFSET_S) << 32).to_be_bytes();
            // Version 4, a server, stratum 2. The client's time goes back as the origin.
            message[..2].copy_from_slice(&[0x24, 2]);
            message.copy_within(40..48, 24);
            message[32..].copy_from_slice(&[time, time].concat());
            socket.send_to(&message, client).ok();
        }
    });
    Ok(address)
}

#[test]
fn the_first_source_that_names_a_server_decides() -> Result<()> {
    let scratch = Scratch::new()?;
    std::os::unix::fs::symlink(isopod_testkit::isobox(), scratch.path("ntpd"))?;
    let query = || -> Result<String> {
        let mut command = scratch.command("host timesync --query --root root");
        let output = Limited::seconds(120).output(command.env("PATH", scratch.path("")))?;
        Ok(String::from_utf8(output.stderr)?)
    };
    assert!(query()?.contains("no time server is known"));

    for (file, prefix) in [
        ("etc/systemd/timesyncd.conf", "[Time]\nFallbackNTP="),
        ("run/isopod/ntp-servers", ""),
        ("proc/cmdline", "quiet isopod.ntp="),
        ("etc/systemd/timesyncd.conf.d/a.conf", "[Time]\nNTP=127.0.0.1:0\nNTP=\nNTP="),
    ] {
        let address = server()?;
        scratch.write(&format!("root/{file}"), format!("{prefix}{address}\n"))?;
        let report = query()?;
        assert!(report.starts_with(&format!("ntpd: reply from {address}: offset:")), "{report}");
        assert_eq!(report.lines().count(), 1, "{report}");
    }
    Ok(())
}
