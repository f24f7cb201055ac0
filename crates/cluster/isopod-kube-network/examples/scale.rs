//! Times one endpoint change among many Services, from planning to the kernel's commit.
//!
//! It replaces a table of its own. Run it as root in a new network namespace: `unshare -n PROGRAM`.

#![expect(clippy::print_stdout, reason = "the measurements are the output")]

use std::time::Instant;

use isopod_kube_network::services::{Claim, Planner, claims};
use isopod_kube_network::{Node, transaction};
use isopod_kube_schema::Key;
use serde_json::json;

const TABLE: &str = "isopod-scale";
const CHANGES: u32 = 500;

fn service(number: u32, generation: u32) -> (Key, Vec<Claim>) {
    let (high, low) = (number / 256, number % 256);
    let service =
        json!({"spec": {"clusterIPs": [format!("10.43.{high}.{low}")], "ports": [{"port": 80}]}});
    let endpoints = [50, 51, 52 + generation % 2]
        .map(|net| json!({"addresses": [format!("10.{net}.{high}.{low}")]}));
    let slice = json!({"ports": [{"port": 8080}], "endpoints": endpoints});
    (Key::new("default", &number.to_string()), claims(&service, &[slice.into()], &Node::default()))
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let socket = isopod_netfilter::open()?;
    for count in [100, 10_000] {
        let (mut planner, mut committed) = (Planner::default(), None);
        let mut change = |numbers: std::ops::Range<u32>, generation| {
            let began = Instant::now();
            for (key, claims) in numbers.map(|number| service(number, generation)) {
                planner.set(key, claims);
            }
            let (update, layout) = (planner.take_update(), planner.layout(&Node::default(), &[]));
            transaction(TABLE, (committed.as_ref(), &layout), &update.removed, &update.added)
                .commit_on(&socket, "commit")?;
            committed = Some(layout);
            Ok::<_, isopod_netfilter::Error>(began.elapsed())
        };
        let load = change(0..count, 0)?;
        let mut times = (1..=CHANGES)
            .map(|generation| change(7..8, generation))
            .collect::<Result<Vec<_>, _>>()?;
        times.sort_unstable();
        println!(
            "{count} Services: loaded in {load:.1?}; one change takes {:.1?} (median)",
            times[times.len() / 2]
        );
    }
    Ok(())
}
