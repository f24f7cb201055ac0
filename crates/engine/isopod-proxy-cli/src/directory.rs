//! The data directory. `isopod-proxy`'s DESIGN.md describes its files.
//!
//! Each file has a version and is replaced atomically, so a certificate never parts from its key.

use std::collections::BTreeMap;
use std::fs::{DirBuilder, File, TryLockError};
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context, Result, anyhow, bail};
use isopod_base::{files, stored};
use isopod_client::api::ProxySettings;
use isopod_client::api::apps::SITE_DOMAIN_FILE;
use isopod_proxy::issuer::{Issued, State};
use isopod_proxy::parent::AccessLog;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::authorities::StoredAuthorities;
use crate::plan::{Claim, Labels};

const VERSION: u32 = 1;
const ACCESS_LOG: &str = "access.log";
const AUTHORITIES: &str = "authorities.json";
const DOMAINS: &str = "domains.json";
const IMAGES: &str = "images.json";
const STATE: &str = "issuer.json";
const SETTINGS: &str = "settings.json";
const LOCK: &str = "lock";
const LOCK_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone)]
pub(crate) struct Directory(PathBuf);

/// The facts that differ after a file was written or replaced.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct FileVersion {
    inode: u64,
    size_bytes: u64,
    modified: SystemTime,
}

/// The images of the containers. It is stored because a container can outlive its image.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Images {
    /// The labels that would publish a container, by the image's ID.
    pub(crate) labels: BTreeMap<String, Labels>,
}

/// The things about domains that no container's labels say.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Domains {
    /// `None` until the first plan, which may follow a release that recorded no owners.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) claims: Option<Vec<Claim>>,
    /// The page or message of each domain, project or service that is in maintenance.
    pub(crate) maintenance: BTreeMap<String, String>,
    /// The time in RFC 3339 at which each of those was turned on. Version 0.3 did not record it.
    #[serde(rename = "maintenanceSince", skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) maintenance_since: BTreeMap<String, String>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct StoredSettings {
    settings: ProxySettings,
}

/// The file that the site's server writes.
#[derive(Deserialize)]
struct Site {
    domain: Option<String>,
}

impl Directory {
    pub(crate) fn new(path: &Path) -> Self {
        Self(path.to_owned())
    }

    /// Creates the directory, and keeps other proxies out of it until the result is dropped.
    pub(crate) fn lock(&self) -> Result<File> {
        let context = || format!("cannot use {}", self.0.display());
        std::fs::create_dir_all(&self.0).with_context(context)?;
        let mut builder = DirBuilder::new();
        builder
            .recursive(true)
            .mode(0o700)
            .create(self.0.join("certificates"))
            .with_context(context)?;

        let file = File::options()
            .create(true)
            .append(true)
            .open(self.0.join(LOCK))
            .with_context(context)?;

        // The last proxy may be on its way out.
        let began = Instant::now();
        loop {
            match file.try_lock() {
                Err(TryLockError::WouldBlock) if began.elapsed() < LOCK_TIMEOUT => {
                    std::thread::sleep(Duration::from_millis(10));
                }
                Err(TryLockError::WouldBlock) => {
                    bail!(
                        "another proxy runs with {}; one of version 0.1 cannot be replaced: \
                         upgrade to 0.3 first, or reboot",
                        self.0.display()
                    )
                }
                locked => return locked.map(|()| file).with_context(context),
            }
        }
    }

    pub(crate) fn state(&self) -> Result<State> {
        let path = self.0.join(STATE);
        let Some(bytes) = files::read(&path)? else { return Ok(State::default()) };
        let state = State::from_json(&bytes).map_err(|error| anyhow!(error));
        state.with_context(|| format!("cannot read {}", path.display()))
    }

    pub(crate) fn save_state(&self, state: &State) -> Result<()> {
        Ok(files::replace(&self.0.join(STATE), &state.to_json(), 0o600)?)
    }

    pub(crate) fn settings(&self) -> Result<ProxySettings> {
        let stored: Option<StoredSettings> = read(&self.0.join(SETTINGS))?;
        Ok(stored.unwrap_or_default().settings)
    }

    pub(crate) fn save_settings(&self, settings: &ProxySettings) -> Result<()> {
        write(&self.0.join(SETTINGS), StoredSettings { settings: settings.clone() })
    }

    pub(crate) fn authorities(&self) -> Result<StoredAuthorities> {
        Ok(read(&self.0.join(AUTHORITIES))?.unwrap_or_default())
    }

    pub(crate) fn save_authorities(&self, authorities: &StoredAuthorities) -> Result<()> {
        write(&self.0.join(AUTHORITIES), authorities)
    }

    pub(crate) fn site_domain(&self) -> Result<Option<String>> {
        Ok(read::<Site>(&self.0.join(SITE_DOMAIN_FILE))?.and_then(|it| it.domain))
    }

    pub(crate) fn domains(&self) -> Result<Domains> {
        Ok(read(&self.0.join(DOMAINS))?.unwrap_or_default())
    }

    pub(crate) fn save_domains(&self, domains: &Domains) -> Result<()> {
        write(&self.0.join(DOMAINS), domains)
    }

    pub(crate) fn access_log(&self) -> AccessLog {
        AccessLog::new(self.access_log_path())
    }

    pub(crate) fn access_log_path(&self) -> PathBuf {
        self.0.join(ACCESS_LOG)
    }

    pub(crate) fn images(&self) -> Result<Images> {
        Ok(read(&self.0.join(IMAGES))?.unwrap_or_default())
    }

    pub(crate) fn save_images(&self, images: &Images) -> Result<()> {
        write(&self.0.join(IMAGES), images)
    }

    pub(crate) fn certificate(&self, host: &str) -> Result<Option<Issued>> {
        read(&self.certificate_path(host))
    }

    /// Returns `None` if the file is missing, or cannot be examined. Reading it tells which.
    pub(crate) fn certificate_version(&self, host: &str) -> Option<FileVersion> {
        let file = self.certificate_path(host).metadata().ok()?;
        Some(FileVersion {
            inode: file.ino(),
            size_bytes: file.len(),
            modified: file.modified().ok()?,
        })
    }

    pub(crate) fn save_certificate(&self, issued: &Issued) -> Result<()> {
        write(&self.certificate_path(issued.host()), issued)
    }

    /// The plan admits only domain names, so a host holds no slash.
    fn certificate_path(&self, host: &str) -> PathBuf {
        self.0.join(format!("certificates/{host}.json"))
    }
}

fn read<T: DeserializeOwned>(path: &Path) -> Result<Option<T>> {
    Ok(stored::read(path, VERSION)?)
}

fn write(path: &Path, content: impl Serialize) -> Result<()> {
    Ok(stored::write(path, &content, VERSION)?)
}
