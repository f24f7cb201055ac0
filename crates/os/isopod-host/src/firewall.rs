//! The check of the nftables file, which init loads when `nftables.service` starts.

use std::cell::RefCell;
use std::io;

use isopod_base::chain;
use isopod_ignition::Root;
use isopod_ignition_config::Config;
use isopod_init_config::nftables::{RULESET_FILES, Ruleset};

use crate::lint::{Finding, Texts};

pub(crate) const UNIT: &str = "nftables.service";

/// The outcome of the check.
#[derive(Default)]
pub(crate) struct Verdict {
    /// The paths of the files that would be read.
    pub(crate) files: Vec<String>,
    pub(crate) warning: Option<Finding>,
    /// The reason why the unit would fail.
    pub(crate) error: Option<Finding>,
}

/// Parses the rules, as far as they are embedded in the configuration.
pub(crate) fn check(config: &Config, texts: &Texts, is_enabled: bool) -> Verdict {
    let is_configured = |path: &str| config.storage.nodes().any(|(_, node)| node.path == path);
    let Some(main) = RULESET_FILES.into_iter().find(|path| is_configured(path)) else {
        let message = "nftables.service is enabled, and fails without this file".into();
        let warning = is_enabled.then(|| Finding { file: RULESET_FILES[0].into(), message });
        return Verdict { warning, ..Verdict::default() };
    };

    let files = RefCell::new(Vec::new());
    let outcome = Ruleset::parse(main, &|path| {
        files.borrow_mut().push(path.to_owned());
        texts
            .get(path)
            .cloned()
            .ok_or_else(|| io::Error::other("the configuration does not embed it"))
    });
    let mut verdict = Verdict { files: files.into_inner(), ..Verdict::default() };
    let is_complete = verdict.files.iter().all(|path| texts.contains_key(path));
    match outcome {
        _ if !is_enabled => {
            let message = "no rules are loaded unless nftables.service is enabled".into();
            verdict.warning = Some(Finding { file: main.into(), message });
        }
        Ok(_) => {}
        Err(error) => {
            let consequence = if is_complete {
                "the firewall would not load"
            } else {
                "the rules are not checked"
            };
            let message = format!("line {}: {}; {consequence}", error.line, chain(&error.reason));
            let finding = Some(Finding { file: error.file, message });
            if is_complete { verdict.error = finding } else { verdict.warning = finding }
        }
    }
    verdict
}

/// Returns the rules as they are on a host, to tell whether they have changed.
pub(crate) fn read(root: &Root) -> Option<Ruleset> {
    let exists = |path: &&str| root.follow(path).is_ok_and(|place| place.exists());
    let main = RULESET_FILES.into_iter().find(exists)?;
    Ruleset::parse(main, &|path| root.read(path).map_err(io::Error::other)).ok()
}
