//! Whether a cluster is fast enough for a load: writes at a steady rate for a minute.

use std::collections::BTreeMap;
use std::io::{IsTerminal, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use isopod_etcd_client::Client;
use isopod_etcd_client::proto::etcdserverpb::{
    CompactionRequest, DefragmentRequest, DeleteRangeRequest, PutRequest, RangeRequest,
};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use super::prefix_end;
use crate::context::Context;
use crate::failure::{BAD_FEATURE, ERROR, Failure, INVALID_INPUT};
use crate::output::{Text, line, write};

const DURATION: Duration = Duration::from_secs(60);
const KEY_BYTES: usize = 256;
const VALUE_BYTES: usize = 1024;
/// Slower answers, and a wider spread of them, are a failure.
const MOST_SECONDS: f64 = 0.5;
const MOST_DEVIATION: f64 = 0.1;
/// Less of the wanted rate is a failure.
const LEAST_SHARE: f64 = 0.9;

/// Writes a second, and how many clients make them.
struct Load {
    rate: u64,
    clients: u64,
}

fn load(name: &str) -> Result<Load, Failure> {
    let (rate, clients) = match name {
        "s" | "small" => (150, 50),
        "m" | "medium" => (1000, 200),
        "l" | "large" => (8000, 500),
        "xl" | "xLarge" => (15_000, 1000),
        _ => return Err(Failure::new(BAD_FEATURE, format!("unknown load option {name}"))),
    };
    Ok(Load { rate, clients })
}

/// The results of the writes.
#[derive(Default)]
struct Results {
    seconds: Vec<f64>,
    errors: BTreeMap<String, u64>,
}

pub(crate) async fn perf(context: &Context) -> Result<(), Failure> {
    let load = load(context.flags.text("load"))?;
    let prefix = context.flags.text("prefix");
    let client = context.client().await?;
    let taken = RangeRequest {
        key: prefix.to_owned().into(),
        range_end: prefix_end(prefix),
        limit: 1,
        ..RangeRequest::default()
    };
    if !context.call(|| client.range(taken.clone())).await?.kvs.is_empty() {
        let text = format!(
            "prefix {prefix:?} has keys. Delete with 'etcdctl del --prefix {prefix}' first"
        );
        return Err(Failure::new(INVALID_INPUT, text));
    }
    let mut clients = Vec::new();
    for _ in 0..load.clients {
        clients.push(context.client().await?);
    }
    let results = write_at(&load, clients, prefix).await;
    clean_up(context, &client, prefix).await?;
    let (text, passed) = judge(&load, &results);
    write(&text)?;
    if passed { Ok(()) } else { Err(Failure::silent(ERROR)) }
}

/// Every write has its time; a client that is free takes the next one.
async fn write_at(load: &Load, clients: Vec<Client>, prefix: &str) -> Results {
    let began = Instant::now();
    let next = Arc::new(AtomicU64::new(0));
    let rate = load.rate;
    let total = load.rate * DURATION.as_secs();
    let mut tasks = JoinSet::new();
    for client in clients {
        let next = next.clone();
        let prefix = prefix.to_owned();
        tasks.spawn(async move {
            let mut results = Results::default();
            loop {
                let index = next.fetch_add(1, Ordering::Relaxed);
                let due = began + Duration::from_secs_f64(index as f64 / rate as f64);
                if index >= total || Instant::now() > began + DURATION {
                    return results;
                }
                sleep_until(due).await;
                let mut key = format!("{prefix}{index}").into_bytes();
                key.resize(prefix.len() + KEY_BYTES, 0);
                let value = vec![0; VALUE_BYTES].into();
                let put = PutRequest { key: key.into(), value, ..PutRequest::default() };
                let sent = Instant::now();
                match client.put(put).await {
                    Ok(_) => results.seconds.push(sent.elapsed().as_secs_f64()),
                    Err(error) => *results.errors.entry(error.to_string()).or_default() += 1,
                }
            }
        });
    }
    let ticker = tokio::spawn(tell_time(began));
    let mut all = Results::default();
    while let Some(results) = tasks.join_next().await {
        let results = results.unwrap_or_default();
        all.seconds.extend(results.seconds);
        for (error, count) in results.errors {
            *all.errors.entry(error).or_default() += count;
        }
    }
    ticker.abort();
    all
}

/// Shows the elapsed time on a terminal. A failure to write it does not affect the check.
async fn tell_time(began: Instant) {
    let mut out = std::io::stderr();
    while out.is_terminal() && began.elapsed() < DURATION {
        write!(out, "\r {} / {} s", began.elapsed().as_secs(), DURATION.as_secs()).ok();
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    if out.is_terminal() {
        write!(out, "\r{:20}\r", "").ok();
    }
}

async fn clean_up(context: &Context, client: &Client, prefix: &str) -> Result<(), Failure> {
    let delete = DeleteRangeRequest {
        key: prefix.to_owned().into(),
        range_end: prefix_end(prefix),
        prev_kv: false,
    };
    let deleted = context.call(|| client.delete_range(delete.clone())).await?;
    if context.flags.is_on("auto-compact") {
        let revision = deleted.header.map_or(0, |header| header.revision);
        write(format!("Compacting with revision {revision}\n").as_bytes())?;
        let request = CompactionRequest { revision, physical: true };
        context.call(|| client.compact(request)).await?;
        write(format!("Compacted with revision {revision}\n").as_bytes())?;
    }
    if context.flags.is_on("auto-defrag") {
        for endpoint in context.endpoints() {
            write(format!("Defragmenting {endpoint:?}\n").as_bytes())?;
            let client = context.client_of(&endpoint).await?;
            context.call(|| client.defragment(DefragmentRequest {})).await?;
            write(format!("Defragmented {endpoint:?}\n").as_bytes())?;
        }
    }
    Ok(())
}

fn judge(load: &Load, results: &Results) -> (Text, bool) {
    let mut text = Text::new();
    let mut passed = results.errors.is_empty();
    if !passed {
        line!(text, "FAIL: too many errors");
        for (error, count) in &results.errors {
            line!(text, "FAIL: ERROR({error}) -> {count}");
        }
    }
    let count = results.seconds.len().max(1) as f64;
    let rate = results.seconds.len() as f64 / DURATION.as_secs_f64();
    let slowest = results.seconds.iter().copied().fold(0.0, f64::max);
    let mean = results.seconds.iter().sum::<f64>() / count;
    let squares = results.seconds.iter().map(|seconds| (seconds - mean).powi(2));
    let deviation = (squares.sum::<f64>() / count).sqrt();
    let mut rule = |good: bool, well: String, badly: String| {
        passed &= good;
        line!(text, "{}", if good { format!("PASS: {well}") } else { badly });
    };
    let shown = rate as u64 + 1;
    rule(
        rate / load.rate as f64 > LEAST_SHARE,
        format!("Throughput is {shown} writes/s"),
        format!("FAIL: Throughput too low: {shown} writes/s"),
    );
    rule(
        slowest <= MOST_SECONDS,
        format!("Slowest request took {slowest:.6}s"),
        format!("Slowest request took too long: {slowest:.6}s"),
    );
    rule(
        deviation <= MOST_DEVIATION,
        format!("Stddev is {deviation:.6}s"),
        format!("Stddev too high: {deviation:.6}s"),
    );
    line!(text, "{}", if passed { "PASS" } else { "FAIL" });
    (text, passed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_load_is_judged_by_rate_and_by_waits() {
        let load = Load { rate: 1, clients: 1 };
        let results = |seconds: &[f64]| Results { seconds: seconds.to_vec(), ..Results::default() };
        assert!(judge(&load, &results(&[0.01; 60])).1);
        assert!(!judge(&load, &results(&[0.01; 50])).1);
        assert!(!judge(&load, &results(&[0.6; 60])).1);
    }
}
