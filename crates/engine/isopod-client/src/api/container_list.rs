//! A copy of the list of all containers, for a caller that needs it again and again.

use std::collections::HashMap;

use isopod_docker_types::{ContainerSummary, Filters};
use serde::Deserialize;

use crate::{Client, Result};

/// All containers of an engine, the newest first. A refresh transfers only those that have changed.
///
/// The age in a container's `status` and the name of its `image` are those of its last change. The
/// names that links give it are left out.
#[derive(Debug, Default)]
pub struct ContainerList {
    revision: u64,
    all: Vec<ContainerSummary>,
}

/// The answer to `GET /isopod/containers`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Changes {
    revision: u64,
    changed: Vec<ContainerSummary>,
    /// The IDs of all containers, if any was added or removed.
    order: Option<Vec<String>>,
}

impl ContainerList {
    /// Brings the copy up to date, and returns whether it may have changed. Cancel safe.
    pub async fn refresh(&mut self, client: &Client) -> Result<bool> {
        match client.get(&format!("/isopod/containers?since={}", self.revision)).await {
            // dockerd lacks the route, and a limited socket refuses it.
            Err(error) if matches!(error.status(), Some(403 | 404)) => {
                let all = client.containers().list(true, &Filters::default()).await?;
                *self = Self { revision: 0, all };
                Ok(true)
            }
            changes => Ok(self.apply(changes?)),
        }
    }

    /// Returns the containers as of the last refresh.
    pub fn all(&self) -> &[ContainerSummary] {
        &self.all
    }

    fn apply(&mut self, changes: Changes) -> bool {
        let Changes { revision, changed, order } = changes;
        self.revision = revision;
        if changed.is_empty() && order.is_none() {
            return false;
        }

        let order = order.unwrap_or_else(|| self.all.iter().map(|it| it.id.clone()).collect());
        let known = self.all.drain(..).chain(changed);
        let mut by_id: HashMap<_, _> = known.map(|it| (it.id.clone(), it)).collect();
        self.all = order.iter().filter_map(|id| by_id.remove(id)).collect();
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_replace_add_and_remove_containers() {
        let mut list = ContainerList::default();
        for (changed, order, expected) in [
            ("a:created b:running", Some("b a"), "b:running a:created"),
            ("", None, "b:running a:created"),
            ("a:running", None, "b:running a:running"),
            ("c:created", Some("c a"), "c:created a:running"),
            ("", Some(""), ""),
        ] {
            let summary = |(id, state): (&str, &str)| ContainerSummary {
                id: id.into(),
                state: state.into(),
                ..ContainerSummary::default()
            };
            let has_changed = list.apply(Changes {
                revision: 1,
                changed: changed
                    .split(' ')
                    .filter_map(|it| it.split_once(':'))
                    .map(summary)
                    .collect(),
                order: order.map(|ids| ids.split_whitespace().map(String::from).collect()),
            });

            let entries = list.all().iter().map(|it| format!("{}:{}", it.id, it.state));
            assert_eq!(Vec::from_iter(entries).join(" "), expected);
            assert_eq!(has_changed, !changed.is_empty() || order.is_some());
        }
    }
}
