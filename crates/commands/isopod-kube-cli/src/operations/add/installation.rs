//! Installs isopod on the machines that lack it, in the version of the first.

use anyhow::{Result, ensure};
use isopod_client::Endpoint;
use isopod_client::install::{self, Machine};

use super::shell::Shell;
use crate::operations::say;

pub(super) async fn install_where_missing(shells: &[Shell]) -> Result<()> {
    let mut first: Option<(&Endpoint, Machine)> = None;
    for (index, shell) in shells.iter().enumerate() {
        let Shell::Remote(endpoint) = shell else { continue };
        let machine = install::probe(endpoint).await?;
        ensure!(machine.can_be_root, "{shell}: log in as root, or as a user who may run `sudo -n`");

        if !machine.has_isopod {
            match first.as_ref().filter(|(_, first)| is_better_source(first, &machine)) {
                Some((source, _)) => {
                    say(&format!("Installing the isopod of {source} on {shell}"))?;
                    install::install_copy(source, endpoint).await?;
                }
                None => {
                    say(&format!("Installing isopod on {shell}"))?;
                    install::install(endpoint, &machine).await?;
                }
            }
        }
        if index == 0 {
            first = Some((endpoint, machine));
        }
    }
    Ok(())
}

/// Reports whether a new machine gets the first server's program in place of ours. A laptop is often
/// older or newer than its servers, or has another processor.
fn is_better_source(first: &Machine, new: &Machine) -> bool {
    let Some(version) = &first.version else { return false };
    let is_like_ours =
        version == isopod_base::version::current() && first.architecture == std::env::consts::ARCH;
    first.architecture == new.architecture && !is_like_ours
}
