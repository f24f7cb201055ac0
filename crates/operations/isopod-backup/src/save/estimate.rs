//! The dry run's estimate of each pause.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::Result;
use isopod_base::units::human_size;
use isopod_restic::PauseEstimate;

use super::instant::parts;
use super::inventory::Inventory;
use super::units;
use super::writers::Survey;
use crate::engine::Engine;
use crate::output::{say, warn};
use crate::settings::Settings;

/// A pause that visitors notice.
const LONG_PAUSE: Duration = Duration::from_secs(2);
/// The time that the engine takes to pause and unpause.
const OVERHEAD: Duration = Duration::from_millis(100);

pub(super) fn print(settings: &Settings, engine: &Engine, inventory: &Inventory) -> Result<()> {
    let manifest = &inventory.manifest;
    let survey = Survey::new(engine, inventory);
    let writers = survey.writers(&manifest.data, &units::wanted(manifest))?;

    for unit in units::divide(manifest, &inventory.commands, writers) {
        let writers = survey.writers(&manifest.data, &unit.data)?;
        if writers.is_empty() {
            continue;
        }

        let names = BTreeSet::from_iter(writers.iter().map(|writer| writer.name.as_str()));
        let names = Vec::from_iter(names).join(", ");
        match PauseEstimate::of(&parts(settings, &manifest.data, &unit.data)) {
            Ok(estimate) => describe(&names, &estimate, settings.max_pause).iter().for_each(say),
            Err(error) => {
                warn(format!(
                    "cannot estimate the pause of {names}: {}",
                    isopod_base::chain(&error)
                ));
            }
        }
    }
    Ok(())
}

fn describe(names: &str, estimate: &PauseEstimate, limit: Duration) -> Vec<String> {
    let time = estimate.time + OVERHEAD;
    let mut work = format!("{} files to check", estimate.entry_count);
    for (bytes, verb) in [(estimate.cloned_bytes, "clone"), (estimate.compared_bytes, "read")] {
        if bytes > 0 {
            work += &format!(", {} to {verb}", human_size(bytes));
        }
    }

    let mut lines =
        vec![format!("Would pause {names} for about {:.1}s: {work}", time.as_secs_f64())];
    if time < LONG_PAUSE.min(limit) {
        return lines;
    }

    let verdict = if time > limit { "longer than --max-pause" } else { "long" };
    lines.push(format!("  That is {verdict}. To shorten it:"));
    if estimate.compared_bytes > 0 {
        lines.push(
            "  - keep the data on XFS or Btrfs with room to spare, where files are cloned".into(),
        );
    }
    lines.push(
        "  - save a dump with the label isopod.io/backup-command, and exclude the volume".into(),
    );
    lines.push("  - leave out caches and logs with --exclude-files".into());
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_pause_comes_with_its_alternatives() {
        let text = |seconds, compared_bytes| {
            let estimate = PauseEstimate {
                time: Duration::from_secs(seconds),
                entry_count: 7,
                compared_bytes,
                ..PauseEstimate::default()
            };
            describe("db", &estimate, Duration::from_secs(300)).join("\n")
        };

        assert_eq!(text(1, 0), "Would pause db for about 1.1s: 7 files to check");
        assert!(text(9, 1 << 34).contains("XFS") && text(9, 1 << 34).contains("backup-command"));
        assert!(!text(9, 0).contains("XFS"));
        assert!(text(400, 0).contains("longer than --max-pause"));
    }
}
