//! The command line.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use lexopt::prelude::*;

use crate::load::{Kind, Load};

pub const HELP: &str = "\
NAME:
   isopod-store-load - puts load on a store that speaks etcd's v3 protocol, and measures it

USAGE:
   isopod-store-load put|create|range|empty|fill [options]
   isopod-store-load ready --endpoint HOST:PORT

LOADS:
   put      writes keys, each again and again
   create   transactions that create a key each
   range    linearizable reads of a key that `fill` wrote
   empty    gRPC's health check: what a call costs that does nothing
   fill     writes each key once, 100 in a transaction
   ready    returns once the store serves

OPTIONS:
   --endpoint HOST:PORT   where the store is; connections are spread over several
   --pid PID              a server whose CPU time counts; may be repeated
   --connections N        connections (default: 100)
   --clients N            clients, each with one call at a time (default: 1000)
   --watchers N           watch the keys as well, each on a connection of its own, and count the
                          events that arrive instead of the calls
   --keys N               how many keys there are (default: 100000)
   --value-bytes N        size of values (default: 256)
   --seconds N            how long to measure, after a second that does not count (default: 3)
   --rate N               calls a second of all clients together, instead of as many as possible
   --beside FILE          measure the calls apart that were made while FILE was there

OUTPUT:
   RATE P50 P99 P99.9 CPU: calls a second, three percentiles of the latency in milliseconds, and
   the servers' CPU time for each call in microseconds. With --beside there is a second line, for
   the time with the file, and the first one is for the time without.
";

/// A parsed command line.
pub enum Invocation {
    Help,
    AwaitReady(String),
    Run(Settings),
}

/// The settings of a load run.
#[derive(Debug, Clone)]
pub struct Settings {
    pub load: Load,
    pub endpoints: Vec<String>,
    pub pids: Vec<u32>,
    pub connections: usize,
    pub clients: usize,
    pub watchers: usize,
    pub time: Duration,
    /// Between two calls of one client.
    pub interval: Option<Duration>,
    pub beside: Option<PathBuf>,
}

impl Invocation {
    pub fn read() -> Result<Self> {
        let mut parser = lexopt::Parser::from_env();
        let mut name = None;
        let mut load = Load { kind: Kind::Put, keys: 100_000, value_bytes: 256 };
        let mut settings = Settings {
            load: load.clone(),
            endpoints: Vec::new(),
            pids: Vec::new(),
            connections: 100,
            clients: 1000,
            watchers: 0,
            time: Duration::from_secs(3),
            interval: None,
            beside: None,
        };
        let mut rate = None;
        while let Some(arg) = parser.next()? {
            match arg {
                Long("help") | Short('h') => return Ok(Self::Help),
                Long("endpoint") => settings.endpoints.push(parser.value()?.string()?),
                Long("pid") => settings.pids.push(parser.value()?.parse()?),
                Long("connections") => settings.connections = parser.value()?.parse()?,
                Long("clients") => settings.clients = parser.value()?.parse()?,
                Long("watchers") => settings.watchers = parser.value()?.parse()?,
                Long("keys") => load.keys = parser.value()?.parse()?,
                Long("value-bytes") => load.value_bytes = parser.value()?.parse()?,
                Long("seconds") => {
                    settings.time = Duration::try_from_secs_f64(parser.value()?.parse()?)?;
                }
                Long("rate") => rate = Some(parser.value()?.parse::<f64>()?),
                Long("beside") => settings.beside = Some(parser.value()?.into()),
                Value(word) if name.is_none() => name = Some(word.string()?),
                other => return Err(other.unexpected().into()),
            }
        }
        ensure!(!settings.endpoints.is_empty(), "--endpoint HOST:PORT is missing; see --help");
        load.kind = match name.as_deref().context("which load? see --help")? {
            "ready" => return Ok(Self::AwaitReady(settings.endpoints.remove(0))),
            "put" => Kind::Put,
            "create" => Kind::Create,
            "range" => Kind::Range,
            "empty" => Kind::Empty,
            "fill" => Kind::Fill,
            other => bail!("there is no load {other:?}; see --help"),
        };
        let counts = [settings.connections, settings.clients, load.keys as usize];
        ensure!(!counts.contains(&0), "connections, clients and keys must be more than 0");
        if let Some(rate) = rate {
            let interval = Duration::try_from_secs_f64(settings.clients as f64 / rate);
            settings.interval = Some(interval.context("--rate")?);
        }
        Ok(Self::Run(Settings { load, ..settings }))
    }
}
