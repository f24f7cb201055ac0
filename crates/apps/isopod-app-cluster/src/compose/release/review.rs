//! The server that has driven a release looks at it a few more times.

use std::time::Duration;

use anyhow::Result;
use isopod_app_service as service;
use isopod_client::api::apps::REVIEW_TIMES;
use isopod_kube_client::{Client, Query};
use tokio::time::{Instant, sleep_until};

use super::site::ClusterSite;
use crate::compose::rollout::Options;
use crate::compose::{History, lock};
use crate::moving::nodes;

/// A release that was found good.
pub(super) struct Committed {
    pub(super) project: String,
    pub(super) query: Query,
    pub(super) request_id: String,
    pub(super) time: Instant,
}

impl Committed {
    /// Marks the release if it fails within the next minutes.
    pub(super) async fn watch(self, client: &Client) {
        for elapsed in REVIEW_TIMES {
            sleep_until(self.time + elapsed).await;
            if let Err(error) = Box::pin(self.review(client, elapsed)).await {
                tracing::warn!(application = self.project, "cannot look at a release: {error:#}");
            }
        }
    }

    async fn review(&self, client: &Client, elapsed: Duration) -> Result<()> {
        // The first check takes no lock, so that a healthy release keeps no command waiting.
        if self.marked(client, elapsed).await?.is_none() || nodes::is_under_way(client).await? {
            return Ok(());
        }

        let mark = async {
            let Some(mut history) = self.marked(client, elapsed).await? else { return Ok(()) };
            tracing::warn!(application = self.project, "the release has failed after its commit");
            history.save(client).await
        };
        let purpose = "a look at the last release";
        lock::hold_if_free(client, &self.project, &self.query, purpose, mark).await.map(drop)
    }

    /// Returns the history with the release marked, if that has failed.
    async fn marked(&self, client: &Client, elapsed: Duration) -> Result<Option<History>> {
        let mut history = History::read(client, &self.query).await?;
        let mut application = history.application.clone();

        let site = ClusterSite::new(client, &mut history, &Options::default());
        let has_failed =
            service::review(&site, &mut application, &self.request_id, elapsed).await?;
        history.application = application;
        Ok(has_failed.then_some(history))
    }
}
