//! The connection of one command, and the objects that its operands name.

use std::io::Write;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use bytes::Bytes;
use http::Method;
use isopod_command::output::stdout;
use isopod_command::{Flag, Parsed, boolean, text};
use isopod_kube_client::{Discovery, Key, Object, Query, Resource};
use isopod_kube_inspect::Api;
use serde_json::Value;

pub(crate) use crate::connection::CONNECTION;
use crate::connection::connect;
use crate::manifests;

pub(crate) const SELECTION: &[Flag] = &[
    boolean("all-namespaces", 'A', "Cover all namespaces"),
    text("field-selector", ' ', "Field selector, such as status.phase=Running"),
    text("selector", 'l', "Label selector, such as app=web"),
];

pub(crate) struct Session {
    pub(crate) client: Api,
    pub(crate) discovery: Discovery,
    pub(crate) namespace: String,
    pub(crate) flags: Parsed,
}

/// One object, or those that the selectors match if the name is empty.
pub(crate) struct Target {
    pub(crate) resource: Resource,
    pub(crate) key: Key,
}

impl Target {
    pub(crate) fn path(&self) -> String {
        self.resource.path(&self.key)
    }

    /// Returns `deployment.apps`.
    pub(crate) fn kind(&self) -> String {
        format!("{}.{}", self.resource.kind.to_lowercase(), self.resource.group())
            .trim_end_matches('.')
            .into()
    }
}

impl std::fmt::Display for Target {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "{}/{}", self.kind(), self.key.name)
    }
}

impl Session {
    pub(crate) async fn open(flags: Parsed, user: Option<&str>) -> Result<Self> {
        let (client, namespace) = connect(&flags, user)?;
        // A raw path needs no discovery, and may be open to a user who is denied that.
        let discovery =
            if flags.given("raw") { Discovery::default() } else { client.discover().await? };
        Ok(Self { client, discovery, namespace, flags })
    }

    /// Resolves the name of a type.
    pub(crate) fn resource(&self, name: &str) -> Result<&Resource> {
        let found = self.discovery.resolve(name).map(|found| &found.resource);
        found.with_context(|| format!("the server doesn't have a resource type {name:?}"))
    }

    /// Asks the server again if a manifest's kind is unknown: an earlier one may have defined it.
    pub(crate) async fn discover_kind(&mut self, manifest: &Value) -> Result<()> {
        if self.discovery.of_kind(manifest["apiVersion"].text(), manifest["kind"].text()).is_none()
        {
            self.discovery = self.client.discover().await?;
        }
        Ok(())
    }

    pub(crate) fn target(&self, resource: &Resource, name: &str) -> Target {
        let namespace = if resource.namespaced { self.namespace.as_str() } else { "" };
        Target { resource: resource.clone(), key: Key::new(namespace, name) }
    }

    pub(crate) fn query(&self) -> Query {
        let namespace =
            if self.flags.on("all-namespaces") { String::new() } else { self.namespace.clone() };
        Query {
            namespace,
            labels: self.flags.text("selector"),
            fields: self.flags.text("field-selector"),
        }
    }

    /// Reads `-f`, `TYPE[,TYPE] [NAME...]` or `TYPE/NAME...`.
    pub(crate) fn targets(&self) -> Result<Vec<Target>> {
        if manifests::are_given(&self.flags) {
            let selects = ["selector", "field-selector"].iter().any(|flag| self.flags.given(flag));
            if selects || !self.flags.operands.is_empty() {
                bail!("-f cannot be combined with a selector or with named objects");
            }
            return self.manifests()?.iter().map(|manifest| self.target_of(manifest)).collect();
        }
        let [first, names @ ..] = &self.flags.operands[..] else {
            bail!("you must specify the type of resource")
        };
        let pairs: Vec<(&str, &str)> = if first.contains('/') {
            let pairs = self
                .flags
                .operands
                .iter()
                .map(|own| own.split_once('/').filter(|(_, name)| !name.is_empty()));
            pairs.collect::<Option<_>>().context("all arguments must have the form TYPE/NAME")?
        } else if names.iter().any(String::is_empty) {
            bail!("resource name may not be empty")
        } else if names.is_empty() {
            first.split(',').map(|kind| (kind, "")).collect()
        } else {
            first
                .split(',')
                .flat_map(|kind| names.iter().map(move |name| (kind, name.as_str())))
                .collect()
        };
        let mut targets = Vec::new();
        for (kind, name) in pairs {
            if !name.is_empty() && (self.flags.given("selector") || self.flags.on("all-namespaces"))
            {
                bail!("a name cannot be given with a selector or across all namespaces");
            }
            let members = self.discovery.resources.iter().filter(|own| {
                own.is_preferred && own.categories.iter().any(|category| category == kind)
            });
            let found: Vec<_> =
                self.discovery.resolve(kind).map_or_else(|| members.collect(), |one| vec![one]);
            if found.is_empty() {
                bail!("the server doesn't have a resource type {kind:?}");
            }
            targets.extend(found.into_iter().map(|own| self.target(&own.resource, name)));
        }
        Ok(targets)
    }

    pub(crate) fn target_of(&self, manifest: &Value) -> Result<Target> {
        if manifest.name().is_empty() {
            bail!(
                "resource name may not be empty in a manifest of kind {}",
                manifest["kind"].text()
            );
        }
        self.place_of(manifest)
    }

    /// Returns the target of a manifest that may leave its name to the server.
    pub(crate) fn place_of(&self, manifest: &Value) -> Result<Target> {
        let (version, kind, own) =
            (manifest["apiVersion"].text(), manifest["kind"].text(), manifest.namespace());
        let found = self.discovery.of_kind(version, kind).with_context(|| format!("no matches for kind {kind:?} in version {version:?}; ensure CRDs are installed first"))?;
        let mut target = self.target(&found.resource, manifest.name());
        if found.resource.namespaced && !own.is_empty() {
            if self.flags.get("namespace").is_some_and(|given| given != own) {
                bail!(
                    "the namespace from the provided object {own:?} does not match the namespace {:?}",
                    self.namespace
                );
            }
            target.key.namespace = own.into();
        }
        Ok(target)
    }

    /// Reads the objects of a target.
    pub(crate) async fn fetch(&self, target: &Target) -> Result<Vec<(Target, Value)>> {
        let objects = match target.key.name.as_str() {
            "" => self.client.list(&target.resource, &self.query()).await?,
            _ => vec![self.client.get(&target.resource, &target.key).await?],
        };
        Ok(objects
            .into_iter()
            .map(|object| (Target { resource: target.resource.clone(), key: object.key() }, object))
            .collect())
    }

    pub(crate) async fn objects(&self) -> Result<Vec<(Target, Value)>> {
        let mut objects = Vec::new();
        for target in self.targets()? {
            objects.extend(self.fetch(&target).await?);
        }
        Ok(objects)
    }

    /// Sends a request, and prints the answer as it arrives.
    pub(crate) async fn print_response(
        &self,
        method: Method,
        path: &str,
        body: Bytes,
    ) -> Result<()> {
        let mut body = self.client.open(method, path, body).await?;
        while let Some(chunk) = body.chunk().await? {
            stdout().write_all(&chunk)?;
        }
        Ok(())
    }

    /// Refuses a change of a whole collection unless the user asked for that.
    pub(crate) fn require_names(&self) -> Result<()> {
        // Manifests always have names, and standard input can be read only once.
        let is_selected = manifests::are_given(&self.flags)
            || self.flags.on("all")
            || !self.flags.text("selector").is_empty()
            || !self.flags.text("field-selector").is_empty();
        if !is_selected && self.targets()?.iter().any(|target| target.key.name.is_empty()) {
            bail!("resource(s) were provided, but no name was specified");
        }
        Ok(())
    }

    /// Follows an object until `is_done` accepts it. It is null while it does not exist.
    pub(crate) async fn wait(
        &self,
        target: &Target,
        mut is_done: impl FnMut(&Value) -> Result<bool>,
    ) -> Result<()> {
        let query = Query::named(&target.key);
        loop {
            let (listed, version) = self.client.list_with_version(&target.resource, &query).await?;
            if is_done(listed.first().unwrap_or(&Value::Null))? {
                return Ok(());
            }
            let mut watch = self.client.watch(&target.resource, &query, &version).await?;
            while let Ok(Some(change)) = watch.next().await {
                if is_done(if change.is_deleted { &Value::Null } else { &change.object })? {
                    return Ok(());
                }
            }
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    }

    /// Limits work to `--timeout`, where zero means no limit.
    pub(crate) async fn timed(&self, work: impl Future<Output = Result<()>>) -> Result<()> {
        match self
            .flags
            .get("timeout")
            .map(isopod_base::units::parse_duration)
            .transpose()?
            .filter(|limit| !limit.is_zero())
        {
            Some(limit) => tokio::time::timeout(limit, work)
                .await
                .map_err(|_| anyhow!("timed out waiting for the condition"))?,
            None => work.await,
        }
    }
}
