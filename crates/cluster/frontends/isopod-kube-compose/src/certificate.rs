//! The user's own certificate of a route, as a Secret.
//!
//! Unlike the Secrets of mounts, it keeps its name when its content changes. So a rollback does not
//! bring an expired certificate back.

use std::io::{self, ErrorKind};
use std::path::Path;

use isopod_base::times::Timestamp;
use isopod_kube_types::core::Secret;
use isopod_kube_types::meta::ObjectMeta;
use isopod_proxy::Certificate;

use crate::files::read_file;
use crate::{Converter, Result};

const FIELD: &str = "x-isopod.certificate";
const CHAIN: &str = "tls.crt";
const KEY: &str = "tls.key";

impl Converter<'_> {
    /// Returns the Secret for the files of a chain and a key.
    pub(crate) fn certificate_secret(
        &mut self,
        metadata: ObjectMeta,
        hosts: &[String],
        (chain_file, key_file): (&Path, &Path),
    ) -> Result<Secret> {
        let mut secret =
            Secret { metadata, r#type: "kubernetes.io/tls".into(), ..Secret::default() };
        let shown = chain_file.display();

        let (chain, key) = match self.read_pair(chain_file, key_file)? {
            Some(pair) => pair,
            None => {
                // The cluster may have the certificate. Until it is asked, the Secret stays empty.
                let Some(stored) = &self.target.certificates else { return Ok(secret) };
                let stored = stored.get(&secret.metadata.name).ok_or_else(|| {
                    let reason = format!("{shown} is not on this machine, which must send it once");
                    self.refusal(FIELD, &reason)
                })?;
                (text_of(stored, CHAIN), text_of(stored, KEY))
            }
        };

        let certificate = Certificate::new(hosts.to_vec(), chain, key);
        let checked = certificate.check_hosts();
        checked.map_err(|error| self.refusal(FIELD, &format!("cannot use {shown}: {error}")))?;
        if let Some(warning) = certificate.expiry_warning(Timestamp::now().seconds()) {
            self.warn(FIELD, &warning);
        }

        let Certificate { chain, key, .. } = certificate;
        secret.data = [(CHAIN, chain.into_bytes()), (KEY, key.into_bytes())].into();
        Ok(secret)
    }

    /// Returns the chain and the key, unless this machine lacks the chain or replays a release.
    fn read_pair(&self, chain_file: &Path, key_file: &Path) -> Result<Option<(String, String)>> {
        if self.target.files.is_replayed() {
            return Ok(None);
        }
        let unreadable = |path: &Path, error: io::Error| {
            self.refusal(FIELD, &format!("cannot read {}: {error}", path.display()))
        };

        let chain = match read_text(chain_file) {
            Ok(chain) => chain,
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(unreadable(chain_file, error)),
        };
        let key = read_text(key_file).map_err(|error| unreadable(key_file, error))?;
        Ok(Some((chain, key)))
    }
}

fn read_text(path: &Path) -> io::Result<String> {
    String::from_utf8(read_file(path)?).map_err(|_| io::Error::other("it is not in PEM"))
}

fn text_of(secret: &Secret, key: &str) -> String {
    secret.data.get(key).map(|it| String::from_utf8_lossy(&it.0).into_owned()).unwrap_or_default()
}
