//! The parser of `udhcpd.conf`.

use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::time::Duration;

use isobox_applet::{Error, Result};

use super::Options;
use super::leases::STANDARD_FILE;
use super::packet::code;
use crate::rtnetlink::mac;

/// An address that belongs to one machine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Fixed {
    pub(super) hardware: [u8; 6],
    pub(super) address: Ipv4Addr,
    pub(super) name: Option<String>,
}

/// The server's addresses, options and static leases.
#[derive(Debug, Clone)]
pub(super) struct Config {
    pub(super) first: Ipv4Addr,
    pub(super) last: Ipv4Addr,
    pub(super) interface: String,
    pub(super) most_leases: usize,
    /// The interval between writes of the lease file.
    pub(super) save_time: Duration,
    pub(super) decline_time: i64,
    pub(super) conflict_time: i64,
    pub(super) offer_time: i64,
    pub(super) least_lease: u32,
    pub(super) most_lease: u32,
    pub(super) lease_file: PathBuf,
    pub(super) pid_file: PathBuf,
    pub(super) notify: Option<PathBuf>,
    pub(super) next_server: Ipv4Addr,
    pub(super) server_name: String,
    pub(super) boot_file: String,
    pub(super) options: Vec<(u8, Vec<u8>)>,
    pub(super) fixed: Vec<Fixed>,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            first: [192, 168, 0, 20].into(),
            last: [192, 168, 0, 254].into(),
            interface: "eth0".to_owned(),
            most_leases: 235,
            save_time: Duration::from_secs(7200),
            decline_time: 3600,
            conflict_time: 3600,
            offer_time: 60,
            least_lease: 60,
            most_lease: 10 * 24 * 3600,
            lease_file: STANDARD_FILE.into(),
            pid_file: "/var/run/udhcpd.pid".into(),
            notify: None,
            next_server: Ipv4Addr::UNSPECIFIED,
            server_name: String::new(),
            boot_file: String::new(),
            options: Vec::new(),
            fixed: Vec::new(),
        }
    }
}

impl Config {
    /// Reads a file's text; the numbers of lines that mean nothing come with it.
    pub(super) fn parse(text: &str) -> Result<(Self, Vec<usize>)> {
        let mut config = Self::default();
        let mut bad = Vec::new();
        for (number, line) in text.lines().enumerate() {
            let line = line.split('#').next().unwrap_or_default().trim();
            if !line.is_empty() && config.line(line).is_none() {
                bad.push(number + 1);
            }
        }
        if config.first > config.last {
            return Err(Error::message("bad start/end IP range"));
        }
        let addresses = config.last.to_bits() - config.first.to_bits();
        config.most_leases = config.most_leases.min((addresses as usize).saturating_add(1));
        if let Some(at) = config.options.iter().position(|(code, _)| *code == code::LEASE_TIME) {
            let (_, value) = config.options.remove(at);
            if let Some(seconds) = value.first_chunk() {
                config.most_lease = u32::from_be_bytes(*seconds);
            }
        }
        Ok((config, bad))
    }

    fn line(&mut self, line: &str) -> Option<()> {
        let (word, value) = line.split_once([' ', '\t']).unwrap_or((line, ""));
        let value = value.trim();
        let address = || value.parse::<Ipv4Addr>().ok();
        let seconds = || value.parse::<u32>().ok();
        match word.to_ascii_lowercase().as_str() {
            "start" => self.first = address()?,
            "end" => self.last = address()?,
            "interface" => value.clone_into(&mut self.interface),
            "max_leases" => self.most_leases = seconds()? as usize,
            "auto_time" => self.save_time = Duration::from_secs(seconds()?.into()),
            "decline_time" => self.decline_time = seconds()?.into(),
            "conflict_time" => self.conflict_time = seconds()?.into(),
            "offer_time" => self.offer_time = seconds()?.into(),
            "min_lease" => self.least_lease = seconds()?,
            "lease_file" => self.lease_file = value.into(),
            "pidfile" => self.pid_file = value.into(),
            "notify_file" => self.notify = Some(value.into()),
            "siaddr" => self.next_server = address()?,
            "sname" => value.clone_into(&mut self.server_name),
            "boot_file" => value.clone_into(&mut self.boot_file),
            "opt" | "option" => {
                let (name, value) = value.split_once([' ', '\t'])?;
                let number = Options::number(name).ok()?;
                let mut bytes = Options::value(number, value.trim()).ok()?;
                // Lists may be given line by line.
                match self.options.iter_mut().find(|(known, _)| *known == number) {
                    Some((_, known)) => known.append(&mut bytes),
                    None => self.options.push((number, bytes)),
                }
            }
            "static_lease" => {
                let mut words = value.split_whitespace();
                self.fixed.push(Fixed {
                    hardware: mac(words.next()?).ok()?,
                    address: words.next()?.parse().ok()?,
                    name: words.next().map(str::to_owned),
                });
            }
            _ => return None,
        }
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_of_the_original_are_read() {
        let (config, bad) = Config::parse(
            "start 10.0.0.10 # first\nend\t10.0.0.12\ninterface br0\nopt dns 10.0.0.1\n\
             option dns 10.0.0.2\nopt lease 120\nnonsense\n\
             static_lease 02:00:00:00:00:01 10.0.0.50 printer\n",
        )
        .unwrap();
        assert_eq!(bad, [7]);
        assert_eq!((config.most_leases, config.most_lease), (3, 120));
        assert_eq!(config.options, [(6, vec![10, 0, 0, 1, 10, 0, 0, 2])]);
        assert_eq!(config.fixed[0].name.as_deref(), Some("printer"));
        assert!(Config::parse("start 10.0.0.9\nend 10.0.0.1").is_err());
    }
}
