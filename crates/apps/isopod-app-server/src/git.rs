//! The links between applications and their repositories on Git hosts.
//!
//! A delivery of a webhook only says where to look. The worker then asks the host for the present
//! state, so the order and the number of deliveries do not matter.

pub(crate) mod delivery;
pub(crate) mod host;

use std::collections::BTreeMap;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context, Result};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use isopod_app::{GIT_LINKS_FILE, PullRequest, parent_of};
use isopod_app_api::{Change, Code, Fetch, GitLink, NewGitLink, Occasion, Problem};
use isopod_base::{id, lock, stored};
use isopod_release::Directories;
use serde::{Deserialize, Serialize};

use crate::checkpoints::submit;
use crate::operations::queue::Queue;

pub(crate) const POLL_INTERVAL: Duration = Duration::from_secs(3600);
const VERSION: u32 = 1;
/// GitLab's signing token has this prefix before 32 bytes in Base64. The other hosts take any text.
const SECRET_PREFIX: &str = "whsec_";

/// Held while the file is changed. Only one server has an engine's data root.
static WRITER: Mutex<()> = Mutex::new(());

/// The links of an engine.
pub(crate) struct Links(PathBuf);

/// A link with its secrets.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Linked {
    pub(crate) link: GitLink,
    token: String,
    pub(crate) secret: String,
}

#[derive(Default, Serialize, Deserialize)]
struct File {
    links: BTreeMap<String, Linked>,
}

impl Links {
    pub(crate) fn of(data_root: &Path) -> Self {
        Self(data_root.join(GIT_LINKS_FILE))
    }

    /// Returns all links, by application.
    pub(crate) fn all(&self) -> Result<BTreeMap<String, Linked>> {
        Ok(stored::read::<File>(&self.0, VERSION)?.unwrap_or_default().links)
    }

    pub(crate) fn get(&self, application: &str) -> Result<Linked> {
        Ok(self.all()?.remove(application).ok_or_else(|| missing(application))?)
    }

    /// Stores a link. It keeps the secret of an earlier one, so that a new token needs no new webhook.
    pub(crate) fn set(&self, application: &str, mut linked: Linked) -> Result<Linked> {
        self.change(|links| {
            if let Some(earlier) = links.remove(application) {
                linked.secret = earlier.secret;
            }
            links.insert(application.to_owned(), linked.clone());
            Ok(linked)
        })
    }

    pub(crate) fn remove(&self, application: &str) -> Result<()> {
        self.change(|links| Ok(links.remove(application).map(drop).ok_or(missing(application))?))
    }

    fn change<T>(
        &self,
        edit: impl FnOnce(&mut BTreeMap<String, Linked>) -> Result<T>,
    ) -> Result<T> {
        let _turn = lock(&WRITER);
        let mut links = self.all()?;
        let result = edit(&mut links)?;

        let directory = self.0.parent().context("the file has no directory")?;
        std::fs::DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
        stored::write(&self.0, &File { links }, VERSION)?;
        Ok(result)
    }
}

/// Makes up for lost deliveries: looks at the branch of each application that runs, and at the pull
/// request of each preview.
pub(crate) async fn poll(queue: &Arc<Queue>) -> Result<()> {
    let links = Links::of(&queue.machine.data_root).all()?;
    if links.is_empty() {
        return Ok(());
    }

    let listing = Directories::engine().apps().list_readable().await?;
    for record in listing.records.iter().filter(|record| record.current.is_some()) {
        let application =
            parent_of(&record.name).filter(|_| PullRequest::of(&record.name).is_some());
        if links.contains_key(application.unwrap_or(&record.name)) {
            let change = Change::Fetch(Fetch { approved: None, occasion: Occasion::Poll });
            submit(queue, &record.name, change).await?;
        }
    }
    Ok(())
}

impl From<NewGitLink> for Linked {
    fn from(NewGitLink { link, token }: NewGitLink) -> Self {
        let secret = format!("{SECRET_PREFIX}{}", STANDARD.encode(id::random_bytes::<32>()));
        Self { link, token, secret }
    }
}

fn missing(application: &str) -> Problem {
    let message = format!("{application} has no repository: see `isopod site git link --help`");
    Problem::new(Code::NotFound, message)
}
