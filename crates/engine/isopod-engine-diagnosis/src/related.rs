//! Lists the containers that bear on a subject: its own, their projects' and those on their networks.
//!
//! The engine does the filtering, so that one application costs the same among hundreds.

use std::collections::BTreeSet;

use isopod_client::{Client, ClientError, query};
use isopod_yaml::lenient::text;
use serde_json::{Value, json};

use crate::{
    CONFIG_HASH_LABEL, DOMAIN_LABEL, HOOK_LABEL, ONE_OFF_LABEL, PROJECT_LABEL, SERVICE_LABEL,
    Subject, label,
};

impl Subject {
    /// Returns the engine's list of the subject's containers and of those that may affect them.
    /// [`Self::select`] finds the same in it as in the list of all.
    ///
    /// # Errors
    /// The engine cannot be reached.
    pub async fn list_related(&self, client: &Client) -> Result<Vec<Value>, ClientError> {
        let mut listed = Vec::new();
        for filter in self.filters() {
            listed = list(client, &filter).await?;
            if *self == Self::All {
                return Ok(listed);
            }
            listed = self.select(&listed).into_iter().cloned().collect();
            if !listed.is_empty() {
                break;
            }
        }

        // A project's record is judged by all its containers, even if a service has its name.
        let projects =
            listed.iter().filter_map(|it| label(it, PROJECT_LABEL)).chain(self.project());
        for project in BTreeSet::from_iter(projects.map(String::from)) {
            add_new(&mut listed, list(client, &with_label(PROJECT_LABEL, &project)).await?);
        }

        let filter = json!({"network": BTreeSet::from_iter(listed.iter().flat_map(networks))});
        // A filter without values would select everything.
        if filter["network"] != json!([]) {
            add_new(&mut listed, list(client, &filter).await?);
        }
        Ok(listed)
    }

    /// Returns the name of the project that the subject may mean as a whole.
    #[must_use]
    pub fn project(&self) -> Option<&str> {
        match self {
            Self::Compose(project, None) | Self::Name(project) => Some(project),
            Self::Compose(..) | Self::Container(_) | Self::All => None,
        }
    }

    /// Returns a filter for each meaning of the subject, in the order of [`Self::select`].
    fn filters(&self) -> Vec<Value> {
        // The filters `name` and `id` are patterns. Other words are the name of no container.
        let is_plain =
            |name: &str| name.chars().all(|it| it.is_ascii_alphanumeric() || "_.-".contains(it));
        let named = |name: &str| is_plain(name).then(|| json!({"name": [format!("^/?{name}$")]}));
        let by_id = |prefix: &str| is_plain(prefix).then(|| json!({"id": [prefix]}));

        let filters = match self {
            Self::All => vec![Some(json!({}))],
            Self::Container(name) => vec![named(name), by_id(name)],
            Self::Compose(project, _) => vec![Some(with_label(PROJECT_LABEL, project))],
            Self::Name(name) => vec![
                named(name),
                Some(with_label(SERVICE_LABEL, name)),
                Some(with_label(PROJECT_LABEL, name)),
                by_id(name),
            ],
        };
        filters.into_iter().flatten().collect()
    }
}

/// Returns the entries of a list that bear on one of them.
pub(crate) fn around(centre: &Value, all: &[Value]) -> Vec<Value> {
    let project = label(centre, PROJECT_LABEL);
    let is_member = |it: &Value| {
        it["Id"] == centre["Id"] || project.is_some() && label(it, PROJECT_LABEL) == project
    };
    let shared = BTreeSet::from_iter(all.iter().filter(|it| is_member(it)).flat_map(networks));

    let is_related = |it: &&Value| is_member(it) || networks(it).any(|name| shared.contains(name));
    all.iter().filter(is_related).cloned().collect()
}

/// Lists the containers that pass a filter, running or not.
pub(crate) async fn list(client: &Client, filter: &Value) -> Result<Vec<Value>, ClientError> {
    let query = query(&[("all", "1"), ("filters", &filter.to_string())]);
    let mut listed: Vec<Value> = client.get(&format!("/containers/json{query}")).await?;
    for container in &mut listed {
        let is_foreign = is_run_by_hand(|key| label(container, key).is_some());
        if let Some(labels) = container["Labels"].as_object_mut().filter(|_| is_foreign) {
            labels.retain(|key, _| key != PROJECT_LABEL && key != SERVICE_LABEL);
        }
    }
    Ok(listed)
}

/// Lists all containers. One that was run by hand lacks the labels of a project and a service, which it
/// inherits from a project's image.
///
/// # Errors
/// Fails if the engine does not answer.
pub async fn list_all(client: &Client) -> Result<Vec<Value>, ClientError> {
    list(client, &json!({})).await
}

/// Lists the containers that have a project's label, as [`list_all`] does.
///
/// # Errors
/// Fails if the engine does not answer.
pub async fn list_project(client: &Client, name: &str) -> Result<Vec<Value>, ClientError> {
    list(client, &with_label(PROJECT_LABEL, name)).await
}

/// Reports whether a container is no part of any project. One with a domain is, since the proxy names its
/// route after the project.
pub(crate) fn is_run_by_hand(has_label: impl Fn(&str) -> bool) -> bool {
    ![CONFIG_HASH_LABEL, ONE_OFF_LABEL, HOOK_LABEL, DOMAIN_LABEL].into_iter().any(has_label)
}

fn with_label(key: &str, value: &str) -> Value {
    json!({"label": [format!("{key}={value}")]})
}

/// Returns the networks on which a listed container has neighbours.
fn networks(listed: &Value) -> impl Iterator<Item = &str> {
    let endpoints = listed["NetworkSettings"]["Networks"].as_object().into_iter().flatten();
    endpoints.map(|(name, _)| name.as_str()).filter(|name| *name != "none")
}

fn add_new(listed: &mut Vec<Value>, more: Vec<Value>) {
    let known = BTreeSet::from_iter(listed.iter().map(|it| text(&it["Id"]).to_owned()));
    listed.extend(more.into_iter().filter(|it| !known.contains(text(&it["Id"]))));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_project_and_its_neighbours_bear_on_a_container() {
        let all = [
            ("web", "shop", "shop"),
            ("mail", "shop", "shared"),
            ("job", "shop", "none"),
            ("relay", "post", "shared"),
            ("queue", "post", "post"),
            ("idle", "blog", "none"),
        ]
        .map(|(id, project, network)| {
            json!({"Id": id, "Labels": {PROJECT_LABEL: project},
                "NetworkSettings": {"Networks": {network: {}}}})
        });

        let related = around(&all[0], &all);
        let ids = Vec::from_iter(related.iter().map(|it| text(&it["Id"])));
        assert_eq!(ids, ["web", "mail", "job", "relay"]);
    }
}
