//! The user's own certificates, which are read again while the proxy runs.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use isopod_proxy::Certificate;
use rustix::fs::{Mode, OFlags};

use crate::plan::Plan;

const FILE_BYTES_MAX: u64 = 1 << 20;

/// The certificates by host.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct OwnCertificates(BTreeMap<String, Own>);

#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct Own {
    /// The last certificate that could be used. It stays while the files are unusable, as when a
    /// renewal has replaced the chain but not yet the key.
    pub(crate) certificate: Option<Certificate>,
    pub(crate) problem: Option<String>,
}

impl OwnCertificates {
    /// Reads the files that a plan names, and returns whether anything has changed.
    pub(crate) fn reload(&mut self, plan: &Plan, now_s: i64) -> bool {
        let mut all = BTreeMap::new();
        for (host, wish) in &plan.certificates {
            let Some((chain, key)) = wish.options.files() else { continue };
            let own = match load(host, chain, key) {
                Ok(certificate) => {
                    let problem = certificate.expiry_warning(now_s);
                    let problem = problem.map(|warning| format!("{} {warning}", chain.display()));
                    Own { certificate: Some(certificate), problem }
                }
                Err(error) => {
                    let certificate = self.get(host).and_then(|own| own.certificate.clone());
                    Own { certificate, problem: Some(format!("{error:#}")) }
                }
            };
            all.insert(host.clone(), own);
        }
        std::mem::replace(&mut self.0, all) != self.0
    }

    pub(crate) fn get(&self, host: &str) -> Option<&Own> {
        self.0.get(host)
    }

    /// Returns the certificates of the wildcard hosts.
    pub(crate) fn wildcards(&self) -> BTreeMap<String, Certificate> {
        let wildcards = self.0.iter().filter(|(host, _)| host.starts_with("*."));
        wildcards.filter_map(|(host, own)| Some((host.clone(), own.certificate.clone()?))).collect()
    }
}

/// Reads a certificate that must be valid for a host, and serves no other.
pub(crate) fn load(host: &str, chain: &Path, key: &Path) -> Result<Certificate> {
    let mut certificate = Certificate::new(vec![host.to_owned()], read(chain)?, read(key)?);
    certificate.is_only_for_hosts = true;

    certificate.check_hosts().with_context(|| format!("cannot use {}", chain.display()))?;
    Ok(certificate)
}

fn read(path: &Path) -> Result<String> {
    let read = || -> Result<String> {
        // Without `NONBLOCK`, opening a FIFO would block the proxy.
        let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::NOCTTY | OFlags::CLOEXEC;
        ensure!(path.metadata()?.is_file(), "it is not a regular file");
        let file = File::from(rustix::fs::open(path, flags, Mode::empty())?);

        let mut text = String::new();
        file.take(FILE_BYTES_MAX).read_to_string(&mut text)?;
        Ok(text)
    };
    read().with_context(|| format!("cannot read {}", path.display()))
}
