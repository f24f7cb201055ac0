//! Gives a user's backup or restore access to the files of her containers, which belong to her
//! subordinate IDs. The IDs keep their numbers, so a backup records the owners that the host sees.

use std::time::Duration;

use crate::engine::Engine;
use crate::output::warn;
use crate::settings::Settings;

const THREAD_POLLS: u32 = 200;
const THREAD_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Enters a user namespace if the engine is rootless. To be called before any thread exists.
pub(crate) fn enter_for_engine(settings: &Settings) {
    if rustix::process::geteuid().is_root() {
        return;
    }
    // This also starts the engine, which could not create its own namespace from inside ours.
    let info = Engine::connect(settings).and_then(|engine| engine.info());
    if !info.is_ok_and(|info| info.security_options.iter().any(|it| it.contains("rootless"))) {
        return;
    }

    // The kernel lists the client's threads for a moment after they were joined.
    let has_threads = || std::fs::read_dir("/proc/self/task").is_ok_and(|tasks| tasks.count() > 1);
    for _ in (0..THREAD_POLLS).take_while(|_| has_threads()) {
        std::thread::sleep(THREAD_POLL_INTERVAL);
    }
    enter();
}

/// Enters a user namespace unless the caller is root. To be called before any thread exists.
pub(crate) fn enter() {
    if !rustix::process::geteuid().is_root()
        && let Err(error) = isopod_engine::rootless::enter_with_host_ids()
    {
        warn(format!("files of subordinate IDs are out of reach: {}", isopod_base::chain(&error)));
    }
}
