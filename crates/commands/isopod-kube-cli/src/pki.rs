//! The certificates and keys in a server's data directory.

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use isopod_base::files;
use isopod_base::times::Timestamp;
use isopod_certificates::{Authority, Description, Issued, Profile, Purpose};
use isopod_command::Parsed;
use isopod_kube_join::ca::{Authorities, CA_DAYS};
use isopod_kube_join::state;
use isopod_kube_operations::rotation::key_file;
use isopod_kube_storage::EncryptionKey;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;

/// The group that may do anything.
pub(crate) const MASTERS: &str = "system:masters";

/// The file with the CAs that a machine trusts, in its `pki`. During a rotation there are two.
pub(crate) const BUNDLE: &str = "ca-bundle.crt";
/// The name of the pair of files with which the controllers sign certificate requests.
pub(crate) const SIGNER: &str = "csr-signer";

const LIFETIME: Duration = Duration::from_secs(365 * 24 * 3600);
const LIFETIME_MIN: Duration = Duration::from_secs(10);
const PRIVATE: u32 = 0o600;

/// A directory with a CA. The CA and the keys stay; certificates are issued again at each start,
/// and before they expire.
pub(crate) struct Pki {
    directory: PathBuf,
    /// The signers of serving and of client certificates. They differ only during a rotation.
    servers: Arc<Authority>,
    clients: Arc<Authority>,
    pub(crate) lifetime: Duration,
}

impl Pki {
    /// Reads the CA in a directory, after creating it if there is none.
    pub(crate) fn open(directory: &Path) -> Result<Self> {
        Self::create(directory)?;
        let ca = Arc::new(Authority::load(&directory.join("ca.crt"), &directory.join("ca.key"))?);
        Ok(Self {
            directory: directory.to_owned(),
            servers: Arc::clone(&ca),
            clients: ca,
            lifetime: LIFETIME,
        })
    }

    /// Signs with the cluster's CAs at one stage of their rotation.
    pub(crate) fn of_cluster(directory: &Path, authorities: &Authorities) -> Self {
        let (servers, clients) =
            (Arc::clone(&authorities.servers), Arc::clone(&authorities.clients));
        Self { directory: directory.to_owned(), servers, clients, lifetime: LIFETIME }
    }

    /// Creates the CA in a directory, unless there is one.
    pub(crate) fn create(directory: &Path) -> Result<()> {
        state::create_directory(directory)?;
        let (certificate, key) = (directory.join("ca.crt"), directory.join("ca.key"));
        // The certificate is written last, so that it proves that the key is complete.
        if !state::exists(&certificate)? {
            let now = Timestamp::now();
            let ca = Authority::create(&format!("isopod-ca@{}", now.seconds()), now, CA_DAYS)?;
            files::replace(&key, ca.key().as_bytes(), PRIVATE)?;
            files::replace(&certificate, ca.certificate().as_bytes(), 0o644)?;
        }
        Ok(())
    }

    pub(crate) fn with_lifetime(self, lifetime: Duration) -> Self {
        Self { lifetime, ..self }
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.directory.join(name)
    }

    /// Writes `FILE.crt` and `FILE.key`, for a server with these host names and addresses.
    pub(crate) fn issue_server(&self, file: &str, name: &str, names: Vec<String>) -> Result<()> {
        write_pair(&self.directory, file, &self.sign(name, None, &[Purpose::Server], names)?)
    }

    /// Writes `member.crt` and `member.key`, for both ends of a connection between Raft peers.
    pub(crate) fn issue_peer(&self, name: &str, address: IpAddr) -> Result<()> {
        let purposes = [Purpose::Server, Purpose::Client];
        write_pair(
            &self.directory,
            "member",
            &self.sign(name, None, &purposes, vec![address.to_string()])?,
        )
    }

    /// Writes `client.crt` and `client.key`, with which the server passes users on to extensions.
    pub(crate) fn issue_proxy_client(&self, name: &str) -> Result<()> {
        write_pair(
            &self.directory,
            "client",
            &self.sign(name, None, &[Purpose::Client], Vec::new())?,
        )
    }

    /// Writes `FILE.crt` and `FILE.key`, for a user in a group.
    pub(crate) fn issue_client(&self, file: &str, user: &str, group: &str) -> Result<Issued> {
        let issued = self.sign_client(user, group)?;
        write_pair(&self.directory, file, &issued)?;
        Ok(issued)
    }

    /// Writes the CA of clients as [`SIGNER`].
    pub(crate) fn write_signer(&self) -> Result<()> {
        let signer =
            Issued { certificate: self.clients.certificate().into(), key: self.clients.key() };
        write_pair(&self.directory, SIGNER, &signer)
    }

    /// Returns a certificate and key for a user in a group.
    pub(crate) fn sign_client(&self, user: &str, group: &str) -> Result<Issued> {
        // The deletion of a server's Node does not revoke what the server signs for itself.
        let is_node = matches!(group, "system:nodes" | "system:isopod-network");
        let mark = is_node.then(|| isopod_kube_apiserver::SERVER_NODE_MARK.to_owned());
        self.sign(user, Some(group), &[Purpose::Client], Vec::from_iter(mark))
    }

    fn sign(
        &self,
        name: &str,
        group: Option<&str>,
        purposes: &[Purpose],
        names: Vec<String>,
    ) -> Result<Issued> {
        let profile = Profile {
            name: name.into(),
            organization: group.map(str::to_owned),
            purposes: purposes.into(),
            names,
            lifetime: self.lifetime,
        };
        let ca = if purposes.contains(&Purpose::Server) { &self.servers } else { &self.clients };
        Ok(ca.issue_profile(&profile, Timestamp::now())?)
    }

    /// Returns the path of the P-256 key that signs service account tokens, which it creates once.
    pub(crate) fn service_account_key(&self) -> Result<PathBuf> {
        let path = self.path("service-account.key");
        if !state::exists(&path)? {
            files::replace(&path, rcgen::KeyPair::generate()?.serialize_pem().as_bytes(), PRIVATE)?;
        }
        Ok(path)
    }
}

/// Returns the value of `--certificate-lifetime`.
pub(crate) fn lifetime(flags: &Parsed) -> Result<Duration> {
    let lifetime = match flags.given("certificate-lifetime") {
        true => Duration::from_nanos(flags.duration_ns("certificate-lifetime").max(0) as u64),
        false => LIFETIME,
    };
    ensure!(lifetime >= LIFETIME_MIN, "--certificate-lifetime must be at least {LIFETIME_MIN:?}");
    Ok(lifetime)
}

/// Describes the first certificate in a PEM text.
pub(crate) fn describe(pem: &[u8]) -> Result<Description> {
    let der = CertificateDer::from_pem_slice(pem).context("cannot read a certificate")?;
    Description::of_der(&der).map_err(|cause| anyhow!("cannot read a certificate: {cause}"))
}

/// Writes [`BUNDLE`].
pub(crate) fn write_bundle(directory: &Path, bundle: &str) -> Result<()> {
    Ok(files::replace_volatile(&directory.join(BUNDLE), bundle.as_bytes(), 0o644)?)
}

/// Writes `NAME.key` and `NAME.crt`.
pub(crate) fn write_pair(directory: &Path, name: &str, issued: &Issued) -> Result<()> {
    let path = |extension| directory.join(format!("{name}.{extension}"));
    files::replace_volatile(&path("key"), issued.key.as_bytes(), PRIVATE)?;
    Ok(files::replace_volatile(&path("crt"), issued.certificate.as_bytes(), 0o644)?)
}

/// Reads the keys of Secrets from a server's directory. It creates the first one.
pub(crate) fn encryption_keys(directory: &Path) -> Result<Vec<EncryptionKey>> {
    let path = directory.join(key_file::PATH);
    state::create_directory(path.parent().unwrap_or(directory))?;
    if !state::exists(&path)? {
        key_file::write(&path, &[isopod_base::id::random_bytes()])?;
    }
    Ok(key_file::ciphers(&key_file::read(&path)?))
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn a_key_that_cannot_be_read_is_not_replaced() -> Result<()> {
        let directory = isopod_testkit::temp_dir("pki")?;
        let server = directory.path();
        let pki = Pki::open(&server.join("pki"))?;
        pki.service_account_key()?;
        encryption_keys(server)?;
        let ca_key = fs::read(pki.path("ca.key"))?;

        // Even root cannot follow a link to itself.
        for path in
            [pki.path("ca.crt"), pki.path("service-account.key"), server.join(key_file::PATH)]
        {
            fs::remove_file(&path)?;
            symlink(&path, &path)?;
        }

        assert!(Pki::create(&server.join("pki")).is_err());
        assert_eq!(fs::read(pki.path("ca.key"))?, ca_key);
        assert!(pki.service_account_key().is_err());
        assert!(encryption_keys(server).is_err());
        Ok(())
    }
}
