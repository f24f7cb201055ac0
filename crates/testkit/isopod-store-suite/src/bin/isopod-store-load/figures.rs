//! The measurements: latencies, and the servers' CPU time.

use std::fmt;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

/// Call latencies in nanoseconds: those without the named file, and those with it.
#[derive(Debug, Default)]
pub struct Latencies([Vec<u64>; 2]);

impl Latencies {
    pub fn add(&mut self, latency: Duration, beside: bool) {
        self.0[usize::from(beside)].push(u64::try_from(latency.as_nanos()).unwrap_or(u64::MAX));
    }

    pub fn merge(&mut self, other: Self) {
        self.0.iter_mut().zip(other.0).for_each(|(own, other)| own.extend(other));
    }
}

/// The time that counts, and what went by in it.
pub struct Measured {
    began: (Instant, Duration, u64),
    last: (Instant, Duration, u64),
    /// The time during which the named file existed.
    beside: Duration,
}

impl Measured {
    /// Begins at a moment: the time, the servers' CPU time, and how many events had arrived.
    pub fn begin(moment: (Instant, Duration, u64)) -> Self {
        Self { began: moment, last: moment, beside: Duration::ZERO }
    }

    /// Counts the time since the last moment.
    pub fn go_on(&mut self, moment: (Instant, Duration, u64), beside: bool) {
        if beside {
            self.beside += moment.0 - self.last.0;
        }
        self.last = moment;
    }

    pub fn time(&self) -> Duration {
        self.last.0 - self.began.0
    }

    /// The figures of all clients together: about calls, or about the events that arrived.
    pub fn report(self, clients: Vec<Latencies>, events: bool, beside: bool) -> Report {
        let mut all = Latencies::default();
        clients.into_iter().for_each(|client| all.merge(client));
        let [mut without, mut with] = all.0;
        let rate = |count: u64, time: Duration| count as f64 / time.as_secs_f64().max(1e-9);
        let calls = (without.len() + with.len()) as u64;
        let arrived = self.last.2 - self.began.2;
        let counted = if events { arrived } else { calls };
        let cpu = self.last.1.saturating_sub(self.began.1);
        let whole = Figures {
            rate: match events {
                true => rate(arrived, self.time()),
                false => rate(without.len() as u64, self.time().saturating_sub(self.beside)),
            },
            percentiles_ms: percentiles_ms(&mut without),
            cpu_us: Some(cpu.as_secs_f64() * 1e6 / counted.max(1) as f64),
        };
        let beside = beside.then(|| Figures {
            rate: rate(with.len() as u64, self.beside),
            percentiles_ms: percentiles_ms(&mut with),
            cpu_us: None,
        });
        Report { whole, beside }
    }
}

/// The figures of a run, and those of the time with the named file.
pub struct Report {
    whole: Figures,
    beside: Option<Figures>,
}

struct Figures {
    /// Calls or events a second.
    rate: f64,
    /// 50, 99 and 99.9 of a hundred calls took at most so long.
    percentiles_ms: [f64; 3],
    /// The servers' time for each call or event.
    cpu_us: Option<f64>,
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.whole.fmt(f)?;
        self.beside.as_ref().map_or(Ok(()), |beside| beside.fmt(f))
    }
}

impl fmt::Display for Figures {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [p50, p99, p999] = self.percentiles_ms;
        write!(f, "{:.0} {p50:.3} {p99:.3} {p999:.3}", self.rate)?;
        self.cpu_us.map_or(Ok(()), |cpu_us| write!(f, " {cpu_us:.2}"))?;
        writeln!(f)
    }
}

/// Percentiles of latencies in nanoseconds; zeros without any.
fn percentiles_ms(nanos: &mut [u64]) -> [f64; 3] {
    nanos.sort_unstable();
    [0.5, 0.99, 0.999].map(|share| {
        let rank = (nanos.len() as f64 * share).ceil() as usize;
        let found = nanos.get(rank.saturating_sub(1)).copied().unwrap_or_default();
        found as f64 / 1e6
    })
}

/// The CPU time that processes have used so far, in user mode and in the kernel.
pub fn cpu_time(pids: &[u32]) -> Result<Duration> {
    let mut ticks = 0;
    for pid in pids {
        let path = format!("/proc/{pid}/stat");
        let stat = std::fs::read_to_string(&path).with_context(|| format!("no server: {path}"))?;
        ticks += ticks_used(&stat).with_context(|| format!("cannot read {path}"))?;
    }
    Ok(Duration::from_secs_f64(ticks as f64 / rustix::param::clock_ticks_per_second() as f64))
}

/// Fields 14 and 15; the second is a name that may hold anything, in parentheses.
fn ticks_used(stat: &str) -> Option<u64> {
    let mut fields = stat.rsplit_once(')')?.1.split_ascii_whitespace().skip(11);
    let (user, system) = (fields.next()?, fields.next()?);
    Some(user.parse::<u64>().ok()? + system.parse::<u64>().ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_are_calls_that_were_made() {
        let mut nanos: Vec<u64> = (1..=1000).rev().map(|ms| ms * 1_000_000).collect();
        assert_eq!(percentiles_ms(&mut nanos), [500.0, 990.0, 999.0]);
        assert_eq!(percentiles_ms(&mut [2_000_000]), [2.0; 3]);
        assert_eq!(percentiles_ms(&mut []), [0.0; 3]);
    }

    #[test]
    fn the_time_of_a_process_with_any_name() {
        let stat = "7 (a) b) S 1 7 7 0 -1 4194560 100 0 0 0 30 12 5 6 20 0 1";
        assert_eq!(ticks_used(stat), Some(42));
    }
}
