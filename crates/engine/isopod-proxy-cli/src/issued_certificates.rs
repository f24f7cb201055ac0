//! The issued certificates of the planned hosts, in memory.
//!
//! Checking a certificate against its key is costly, and every plan and report needs all of them.
//! A file is read again only when it has changed, as after a renewal, a restore or a move.

use std::collections::BTreeMap;

use isopod_base::times::Timestamp;
use isopod_proxy::Certificate;

use crate::directory::{Directory, FileVersion};

/// The certificates by host.
#[derive(Default)]
pub(crate) struct IssuedCertificates(BTreeMap<String, Entry>);

struct Entry {
    /// `None` if there is no file, or it cannot be examined.
    version: Option<FileVersion>,
    content: Result<Option<Checked>, String>,
}

/// A certificate, and its validity or the reason why it cannot be served.
#[derive(Clone)]
pub(crate) struct Checked {
    pub(crate) certificate: Certificate,
    pub(crate) validity: Result<Validity, String>,
}

#[derive(Clone)]
pub(crate) struct Validity {
    pub(crate) issuer: String,
    pub(crate) not_before: Timestamp,
    pub(crate) not_after: Timestamp,
}

impl Checked {
    pub(crate) fn new(certificate: Certificate) -> Self {
        let validity = match certificate.check() {
            Ok(it) => Ok(Validity {
                issuer: it.issuer,
                not_before: it.not_before,
                not_after: it.not_after,
            }),
            Err(error) => Err(isopod_base::chain(&error).to_string()),
        };
        Self { certificate, validity }
    }
}

impl IssuedCertificates {
    /// Keeps the certificates of these hosts, and reads those whose files have changed. Returns the
    /// number of hosts whose entry may now differ.
    pub(crate) fn reload<'a>(
        &mut self,
        directory: &Directory,
        hosts: impl IntoIterator<Item = &'a String>,
    ) -> usize {
        let mut earlier = std::mem::take(&mut self.0);
        let mut changes = 0;
        for host in hosts {
            // The version comes first, so that a file that is replaced meanwhile is read again.
            let version = directory.certificate_version(host);
            let is_current = |it: &Entry| it.version == version && it.content.is_ok();
            let entry = earlier.remove(host).filter(is_current).unwrap_or_else(|| {
                changes += 1;
                let content = match directory.certificate(host) {
                    Ok(issued) => Ok(issued.map(|it| Checked::new(it.certificate))),
                    Err(error) => Err(format!("{error:#}")),
                };
                Entry { version, content }
            });
            self.0.insert(host.clone(), entry);
        }
        changes
    }

    /// Returns a host's certificate if it has one, or the reason why its file cannot be read.
    pub(crate) fn get(&self, host: &str) -> Result<Option<&Checked>, &String> {
        self.0.get(host).map_or(Ok(None), |entry| entry.content.as_ref().map(Option::as_ref))
    }
}

#[cfg(test)]
mod tests {
    use isopod_proxy::issuer::Issued;

    use super::*;

    #[test]
    fn only_a_changed_file_is_read_again() -> anyhow::Result<()> {
        let scratch = isopod_testkit::temp_dir("proxy")?;
        let directory = Directory::new(scratch.path());
        let _lock = directory.lock()?;
        let save = |host: &str, chain: &str| {
            let certificate = Certificate::new(vec![host.into()], chain.to_owned(), String::new());
            directory.save_certificate(&Issued { issuer: "private".into(), certificate })
        };
        let hosts = Vec::from_iter((0..50).map(|number| format!("{number}.test")));
        hosts[..3].iter().try_for_each(|host| save(host, "old"))?;

        let mut issued = IssuedCertificates::default();
        assert_eq!(issued.reload(&directory, &hosts), 50);
        assert_eq!(issued.reload(&directory, &hosts), 0);

        save("1.test", "new")?;
        save("9.test", "first")?;
        assert_eq!(issued.reload(&directory, &hosts), 2);
        let chain = |host| Some(issued.get(host).ok()??.certificate.chain.as_str());
        let chains = ["0.test", "1.test", "8.test", "9.test"].map(chain);
        assert_eq!(chains, [Some("old"), Some("new"), None, Some("first")]);
        Ok(())
    }
}
