//! The certificates and keys in a server's data directory.

use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow};
use isopod_base::files;
use isopod_base::times::Timestamp;
use isopod_certificates::{Authority, Issued, Purpose, Request};
use isopod_kube_storage::EncryptionKey;

/// The group that may do anything.
pub(crate) const MASTERS: &str = "system:masters";

const CA_DAYS: u32 = 3650;
const LEAF_DAYS: u32 = 365;
const PRIVATE: u32 = 0o600;

/// A directory with a CA. The CA and the keys stay; certificates are issued again at each start.
pub(crate) struct Pki {
    directory: PathBuf,
    pub(crate) ca: Authority,
}

impl Pki {
    pub(crate) fn open(directory: &Path) -> Result<Self> {
        create_private_directory(directory)?;
        let (certificate, key) = (directory.join("ca.crt"), directory.join("ca.key"));
        // The certificate is written last, so that it proves that the key is complete.
        if !certificate.exists() {
            let now = Timestamp::now();
            let ca = Authority::create(&format!("isopod-ca@{}", now.seconds()), now, CA_DAYS)?;
            files::replace(&key, ca.key().as_bytes(), PRIVATE)?;
            files::replace(&certificate, ca.certificate().as_bytes(), 0o644)?;
        }
        Ok(Self { directory: directory.to_owned(), ca: Authority::load(&certificate, &key)? })
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.directory.join(name)
    }

    /// Writes `FILE.crt` and `FILE.key`, for a server with these host names and addresses.
    pub(crate) fn issue_server(&self, file: &str, name: &str, names: Vec<String>) -> Result<()> {
        let request =
            Request { purpose: Purpose::Server, name: name.into(), names, days: LEAF_DAYS };
        self.write(file, &self.ca.issue(&request, Timestamp::now())?)
    }

    /// Writes `client.crt` and `client.key`, with which the server passes users on to extensions.
    pub(crate) fn issue_proxy_client(&self, name: &str) -> Result<()> {
        let request = Request {
            purpose: Purpose::Client,
            name: name.into(),
            names: Vec::new(),
            days: LEAF_DAYS,
        };
        self.write("client", &self.ca.issue(&request, Timestamp::now())?)
    }

    /// Writes `FILE.crt` and `FILE.key`, for a user in a group.
    pub(crate) fn issue_client(&self, file: &str, user: &str, group: &str) -> Result<Issued> {
        let issued = self.sign_client(user, group)?;
        self.write(file, &issued)?;
        Ok(issued)
    }

    /// Returns a certificate and key for a user in a group.
    pub(crate) fn sign_client(&self, user: &str, group: &str) -> Result<Issued> {
        let request = Request {
            purpose: Purpose::Client,
            name: user.into(),
            names: Vec::new(),
            days: LEAF_DAYS,
        };
        Ok(self.ca.issue_in_organization(&request, group, Timestamp::now())?)
    }

    fn write(&self, name: &str, issued: &Issued) -> Result<()> {
        files::replace_volatile(
            &self.path(&format!("{name}.key")),
            issued.key.as_bytes(),
            PRIVATE,
        )?;
        Ok(files::replace_volatile(
            &self.path(&format!("{name}.crt")),
            issued.certificate.as_bytes(),
            0o644,
        )?)
    }

    /// Returns the path of the P-256 key that signs service account tokens, which it creates once.
    pub(crate) fn service_account_key(&self) -> Result<PathBuf> {
        let path = self.path("service-account.key");
        if !path.exists() {
            files::replace(&path, rcgen::KeyPair::generate()?.serialize_pem().as_bytes(), PRIVATE)?;
        }
        Ok(path)
    }
}

/// Reads the key that encrypts Secrets, which it creates once.
pub(crate) fn encryption_key(directory: &Path) -> Result<EncryptionKey> {
    create_private_directory(directory)?;
    let path = directory.join("encryption.key");
    if !path.exists() {
        files::replace(&path, &isopod_base::id::random_bytes::<32>(), PRIVATE)?;
    }
    let bytes = std::fs::read(&path).with_context(|| format!("cannot read {}", path.display()))?;
    let bytes = bytes
        .try_into()
        .map_err(|_| anyhow!("{} must hold 32 bytes; restore it from a backup", path.display()))?;
    Ok(EncryptionKey::new(&bytes))
}

/// Creates a directory durably, for its owner only.
pub(crate) fn create_private_directory(path: &Path) -> Result<()> {
    if path.is_dir() {
        return Ok(());
    }
    let path = std::path::absolute(path)?;
    let (context, parent) =
        (|| format!("cannot create {}", path.display()), path.parent().unwrap_or(&path));
    std::fs::create_dir_all(parent).with_context(context)?;
    std::fs::DirBuilder::new().recursive(true).mode(0o700).create(&path).with_context(context)?;
    Ok(files::sync_directory(parent)?)
}
