//! An application's stored variables on a cluster, where every server has the same.
//!
//! They are one Secret in the project's namespace. It lacks the project's label, so `down` keeps it.
//! A node's engine holds a copy, for builds, backups and a move to the engine. That is also where
//! an earlier isopod, and `env set` before the first deployment, put them, so newer values come from there.

use std::collections::BTreeSet;
use std::sync::Once;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use isopod_base::times::Timestamp;
use isopod_client::api::apps::{
    PendingVariables, Place, StoredVariables, Variable, VariableChanges, Variables, inherits_from,
};
use isopod_kube_client::{Client, Key, Resource};
use isopod_kube_types::Json;
use isopod_kube_types::core::Secret;
use isopod_kube_workload::{label_value, object_name};
use serde::{Deserialize, Serialize};

use super::super::engine::Engine;
use super::super::server::Connection;
use super::document::{self, Slot};
use super::warn;
use crate::Address;

pub(crate) const TYPE: &str = "isopod.io/variables";
const OWNER_LABEL: &str = "isopod.io/variables-of";
/// The number of replaced revisions that are remembered, so that no engine brings one back.
const SUPERSEDED_MAX: usize = 2000;
const WRITE_ATTEMPTS: u32 = 5;
const MIGRATION_ATTEMPTS: u32 = 60;
const MIGRATION_PAUSE: Duration = Duration::from_secs(5);

/// The content of the Secret.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Document {
    pub(crate) variables: Variables,
    /// For a preview: its application's variables for previews, as of its last command.
    pub(super) inherited: StoredVariables,
    pub(super) pending: Option<PendingVariables>,
    /// The revisions that were replaced or removed, the oldest first.
    superseded: Vec<String>,
}

/// The place of one application's variables.
pub(crate) struct Store<'a> {
    client: &'a Client,
    project: &'a str,
    key: Key,
}

/// An engine that may hold variables of the cluster's applications.
pub(crate) struct Peer {
    engine: Engine,
    /// Whether its machine is a node. Any other engine has a developer's values, and gets no secret.
    is_node: bool,
}

impl Document {
    /// Returns the variables that the application's next deployment gets.
    pub(crate) fn effective(&self) -> StoredVariables {
        self.variables.effective(self.inherited.clone())
    }

    pub(super) fn change(&mut self, changes: VariableChanges) {
        let kept =
            BTreeSet::from_iter(changes.values.values().flatten().map(|it| it.revision.clone()));
        let replaced = self.variables.change(changes).values.into_values().flatten();
        self.superseded.extend(replaced.map(|it| it.revision).filter(|it| !kept.contains(it)));
        self.superseded.drain(..self.superseded.len().saturating_sub(SUPERSEDED_MAX));
    }

    /// Takes the values of an engine that the cluster has not seen. Only a node's engine may
    /// replace older values, and add registry logins.
    fn import(&mut self, theirs: &Variables, is_node: bool) {
        // A time that cannot be parsed counts as older than any other.
        let time = |variable: &Variable| Timestamp::parse(&variable.time).ok();
        for (is_for_previews, all) in [(false, &theirs.own), (true, &theirs.previews)] {
            let ours = if is_for_previews { &self.variables.previews } else { &self.variables.own };
            let is_new = |(name, new): &(&String, &Variable)| {
                !self.superseded.contains(&new.revision)
                    && ours.get(*name).is_none_or(|old| is_node && time(new) > time(old))
            };
            let new = all.iter().filter(is_new).map(|(name, it)| (name.clone(), Some(it.clone())));
            self.change(VariableChanges { is_for_previews, values: new.collect() });
        }

        // A developer's own engine has logins that nobody has meant for this cluster.
        if !is_node {
            return;
        }
        for (repository, new) in &theirs.logins {
            let old = self.variables.logins.get(repository);
            if !self.superseded.contains(&new.revision)
                && old.is_none_or(|old| time(new) > time(old))
            {
                let replaced = self.variables.logins.insert(repository.clone(), new.clone());
                self.superseded.extend(replaced.map(|it| it.revision));
            }
        }
    }
}

impl Peer {
    /// Returns the engine that belongs to a connection, if one can be asked.
    pub(crate) fn find(address: &Address, connection: &Connection) -> Result<Option<Self>> {
        let engine = Engine::of(address)?;
        Ok(engine.is_there().then(|| Self { engine, is_node: connection.node.is_some() }))
    }

    pub(crate) fn is_node(&self) -> bool {
        self.is_node
    }

    async fn read(&self, project: &str) -> Result<Option<Variables>> {
        let read = self.engine.client.apps().variables(project).await;
        read.with_context(|| format!("cannot read the variables of {project} on the engine"))
    }

    /// Makes a node's engine, which has `theirs`, hold the cluster's variables.
    async fn mirror(&self, project: &str, theirs: &Variables, ours: &Variables) -> Result<()> {
        for (is_for_previews, theirs, ours) in
            [(false, &theirs.own, &ours.own), (true, &theirs.previews, &ours.previews)]
        {
            let names = theirs.keys().chain(ours.keys());
            let differing = names.filter(|name| theirs.get(*name) != ours.get(*name));
            let values = differing.map(|name| (name.clone(), ours.get(name).cloned())).collect();
            let changes = VariableChanges { is_for_previews, values };
            if !changes.values.is_empty() {
                self.engine.client.apps().change_variables(project, &changes).await?;
            }
        }
        if theirs.logins != ours.logins {
            self.engine.client.apps().store_logins(project, &ours.logins).await?;
        }
        Ok(())
    }
}

impl<'a> Store<'a> {
    pub(crate) fn new(client: &'a Client, project: &'a str, namespace: &str) -> Self {
        let key = Key::new(namespace, &format!("{}--variables", object_name(project)));
        Self { client, project, key }
    }

    pub(super) async fn read(&self) -> Result<Document> {
        Ok(self.read_with_revision().await?.0)
    }

    /// Returns the document and its `resourceVersion`, which is empty if it is not stored.
    async fn read_with_revision(&self) -> Result<(Document, String)> {
        let found = match self.client.find(&Resource::SECRETS, &self.key).await {
            // A user who may not read Secrets can still deploy a project that needs none.
            Err(error) if error.code() == 403 => {
                warn_of_unread_variables(self.project);
                None
            }
            found => found.context("cannot read the project's variables")?,
        };
        let Some(secret) = found else { return Ok(Default::default()) };

        let secret = Secret::from_json(&secret)?;
        Ok((document::decode(&secret)?, secret.metadata.resource_version))
    }

    /// Changes the document, and returns it. Before the first deployment there is no namespace to
    /// store it in, and a user may lack the right to write Secrets. Either is an error only if
    /// `must_be_stored`.
    pub(super) async fn update(
        &self,
        must_be_stored: bool,
        change: impl Fn(&mut Document),
    ) -> Result<Document> {
        for _ in 0..WRITE_ATTEMPTS {
            let (before, revision) = self.read_with_revision().await?;
            let mut after = before.clone();
            change(&mut after);
            if after == before {
                return Ok(after);
            }

            let owner = label_value(self.project);
            let label = (OWNER_LABEL, owner.as_str());
            let slot = Slot { key: self.key.clone(), kind: TYPE, label, revision: &revision };
            let secret = document::encode(&slot, &after)?;
            let written = match revision.is_empty() {
                true => self.client.create(&Resource::SECRETS, &secret).await,
                false => self.client.update(&Resource::SECRETS, &secret).await,
            };
            match written {
                Err(error) if error.is_conflict() => {}
                Err(error) if !must_be_stored && matches!(error.code(), 403 | 404) => {
                    return Ok(after);
                }
                written => return written.map(|_| after).context("cannot store the variables"),
            }
        }
        bail!("cannot store the variables of {}: other commands keep changing them", self.project)
    }

    /// Brings the cluster and an engine to the same variables, and returns them.
    pub(crate) async fn synchronize(&self, peer: Option<&Peer>) -> Result<Document> {
        let inherited = match inherits_from(self.project) {
            Some(application) => {
                let parent = Store::new(self.client, application, &object_name(application));
                Some(parent.exchange(peer, None).await?.variables.previews)
            }
            None => None,
        };
        self.exchange(peer, inherited).await
    }

    /// Imports the peer's new values, and stores `inherited` if it is given. A node's engine then
    /// gets the result, while any other engine's differing values only cause a warning.
    async fn exchange(
        &self,
        peer: Option<&Peer>,
        inherited: Option<StoredVariables>,
    ) -> Result<Document> {
        let theirs = match peer {
            Some(peer) => peer.read(self.project).await?.map(|variables| (peer, variables)),
            None => None,
        };
        let document = self.update(false, |document| {
            if let Some((peer, theirs)) = &theirs {
                document.import(theirs, peer.is_node);
            }
            if let Some(inherited) = &inherited {
                document.inherited.clone_from(inherited);
            }
        });
        let document = document.await?;

        match theirs {
            Some((peer, theirs)) if peer.is_node => {
                peer.mirror(self.project, &theirs, &document.variables).await?;
            }
            Some((_, theirs)) => {
                let differs = |(name, own): &(&String, &Variable)| {
                    document.variables.own.get(*name).is_none_or(|it| it.value != own.value)
                };
                for (name, _) in theirs.own.iter().filter(differs) {
                    warn(format!(
                        "{name} has another value on this machine's engine, which is not used: \
                         `isopod env set --cluster` changes the cluster's"
                    ));
                }
            }
            None => {}
        }
        Ok(document)
    }
}

/// Warns once, although a command reads the variables several times.
fn warn_of_unread_variables(project: &str) {
    static WARNED: Once = Once::new();
    WARNED.call_once(|| {
        warn(format!(
            "you may not read the Secrets of {project}, so any stored variables are left out"
        ));
    });
}

/// Gives the cluster the variables that only this server's engine has, as after an upgrade from
/// an earlier isopod. The engine may start later than the server, or never.
pub(super) async fn migrate(client: &Client) {
    let attempt = async || {
        let engine = Engine::of(&Address::default())?;
        if !engine.try_reach()? {
            return anyhow::Ok(false);
        }

        let peer = Peer { engine, is_node: true };
        // One project that keeps failing must not hold back the others.
        let mut outcome = Ok(true);
        for record in peer.engine.client.apps().list_readable().await?.records {
            let Place::Cluster { namespace } = &record.place else { continue };
            let store = Store::new(client, &record.name, namespace);
            if let Err(error) = store.synchronize(Some(&peer)).await {
                outcome = Err(error.context(format!("project {}", record.name)));
            }
        }
        outcome
    };

    for number in 1..=MIGRATION_ATTEMPTS {
        match attempt().await {
            Ok(true) => return,
            Ok(false) => {}
            Err(error) if number == MIGRATION_ATTEMPTS => {
                tracing::warn!("cannot take the engine's variables: {error:#}");
            }
            Err(error) => tracing::debug!("cannot take the engine's variables yet: {error:#}"),
        }
        tokio::time::sleep(MIGRATION_PAUSE).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn variable(value: &str, second: u32) -> Variable {
        let time = format!("2026-01-01T00:00:{second:02}Z");
        Variable {
            value: value.to_owned(),
            revision: format!("r-{value}"),
            time,
            is_password: false,
        }
    }

    #[test]
    fn an_engine_adds_only_what_the_cluster_has_not_seen() {
        let engine = |value, second| Variables {
            own: [("KEY".to_owned(), variable(value, second))].into(),
            ..Variables::default()
        };
        let set = |value| VariableChanges {
            is_for_previews: false,
            values: [("KEY".to_owned(), value)].into(),
        };
        let key = |document: &Document| document.effective().get("KEY").map(|it| it.value.clone());

        let mut document = Document::default();
        document.import(&engine("first", 50), true);
        assert_eq!(key(&document).as_deref(), Some("first"));

        // The first engine's clock is ahead, and its value must not come back for that.
        document.change(set(Some(variable("second", 20))));
        document.import(&engine("first", 50), true);
        document.import(&engine("older", 10), true);
        document.import(&engine("laptop", 59), false);
        assert_eq!(key(&document).as_deref(), Some("second"));

        document.import(&engine("third", 30), true);
        assert_eq!(key(&document).as_deref(), Some("third"));
        document.change(set(None));
        document.import(&engine("third", 30), true);
        assert_eq!(key(&document), None);
    }
}
