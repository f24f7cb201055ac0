//! Reaps the processes that the engine adopts as a child subreaper.
//!
//! Any descendant whose parent ends becomes the engine's child: a swarm's server, or a daemon that a
//! CNI plugin started. `wait` for any child would also take the exit statuses that other threads
//! wait for. The kernel gives orphans to the main thread, so only its children are examined.

use std::collections::HashSet;
use std::path::Path;
use std::time::Duration;

use rustix::process::{Pid, WaitId, WaitIdOptions, waitid};

const SWEEP_INTERVAL: Duration = Duration::from_secs(5);

/// Reaps orphans until the process ends.
pub(super) async fn reap_forever() {
    let children = format!("/proc/self/task/{}/children", std::process::id());
    let mut zombies = HashSet::new();

    loop {
        tokio::time::sleep(SWEEP_INTERVAL).await;
        zombies = sweep(Path::new(&children), &zombies);
    }
}

/// Reaps the listed children that were zombies at the last sweep too, and returns the new zombies.
///
/// The main thread also inherits the children of threads that have ended. Their owners wait for
/// them, and the delay of one sweep leaves them the exit status.
fn sweep(children: &Path, earlier_zombies: &HashSet<Pid>) -> HashSet<Pid> {
    let listed = std::fs::read_to_string(children).unwrap_or_default();
    let pids = listed.split_whitespace().filter_map(|word| Pid::from_raw(word.parse().ok()?));
    let if_exited = WaitIdOptions::EXITED | WaitIdOptions::NOHANG;

    let mut zombies = HashSet::new();
    for pid in pids {
        if earlier_zombies.contains(&pid) {
            // Its owner may have reaped it meanwhile.
            waitid(WaitId::Pid(pid), if_exited).ok();
        } else if let Ok(Some(_)) = waitid(WaitId::Pid(pid), if_exited | WaitIdOptions::NOWAIT) {
            zombies.insert(pid);
        }
    }
    zombies
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::process::{Command, Stdio};

    #[test]
    fn a_zombie_is_reaped_at_its_second_sweep() {
        let children = Path::new("/proc/thread-self/children");
        let mut ended = Command::new("true").spawn().expect("true starts");
        let mut running = Command::new("cat").stdin(Stdio::piped()).spawn().expect("cat starts");
        let pid = Pid::from_child(&ended);
        waitid(WaitId::Pid(pid), WaitIdOptions::EXITED | WaitIdOptions::NOWAIT).expect("it ends");

        let zombies = sweep(children, &HashSet::new());
        assert_eq!(zombies, HashSet::from([pid]));

        assert_eq!(sweep(children, &zombies), HashSet::new());
        assert!(ended.wait().is_err(), "the sweep took its status");
        assert!(running.wait().expect("the sweep left it alone").success());
    }
}
