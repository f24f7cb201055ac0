//! The hardware watchdog's settings from systemd's `system.conf`, handed to init.

use anyhow::Result;
use isopod_ignition::Root;
use isopod_init_config::watchdog::{WATCHDOG_SETTINGS, Watchdog};
use isopod_systemd::Manager;

use crate::host::{Host, drop_ins};
use crate::lint::Finding;

/// Returns the watchdog unless it is off, and the parts of the files that are not honoured.
pub(crate) fn read(root: &Root) -> Result<(Option<Watchdog>, Vec<Finding>)> {
    let drop_ins = drop_ins(root, &["/etc/systemd/system.conf.d"], ".conf")?;
    let mut manager = Manager::default();
    let mut findings = Vec::new();
    for file in ["/etc/systemd/system.conf".to_owned()].into_iter().chain(drop_ins) {
        let notes = manager.read(&root.read(&file)?);
        findings.extend(notes.into_iter().map(|message| Finding { file: file.clone(), message }));
    }
    Ok((manager.watchdog(), findings))
}

/// Writes the settings, which take effect at init's next reload.
pub(crate) fn configure(host: &Host) -> Result<()> {
    let (watchdog, findings) = read(&host.root)?;
    findings.iter().for_each(|finding| tracing::warn!("{finding}"));
    let path = host.path(WATCHDOG_SETTINGS)?;
    match watchdog {
        Some(settings) => {
            host.root.write(WATCHDOG_SETTINGS, &serde_json::to_vec(&settings)?, 0o644)?
        }
        None if path.exists() => std::fs::remove_file(path)?,
        None => {}
    }
    Ok(())
}
