//! The connection of one command, and the objects that its operands name.

use std::io::Write;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use bytes::Bytes;
use http::{HeaderMap, Method};
use isopod_command::output::stdout;
use isopod_command::{Flag, Parsed, boolean, text};
use isopod_kube_client::{Client, Config, Discovery, Event, Key, Object, Query, Resource};
use serde_json::Value;

pub(crate) const CONNECTION: &[Flag] = &[
    text("context", ' ', "Context of the kubeconfig to use"),
    text("kubeconfig", ' ', "Path of the kubeconfig"),
    text("namespace", 'n', "Namespace (default: that of the context)"),
];

pub(crate) const SELECTION: &[Flag] = &[
    boolean("all-namespaces", 'A', "Cover all namespaces"),
    text("field-selector", ' ', "Field selector, such as status.phase=Running"),
    text("selector", 'l', "Label selector, such as app=web"),
];

pub(crate) struct Session {
    pub(crate) client: Client,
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
    pub(crate) async fn open(flags: Parsed) -> Result<Self> {
        let config = Config::load(flags.get("kubeconfig").map(Path::new), flags.get("context"))?;
        let client = Client::new(&config, "kubectl")?;
        let namespace = flags.get("namespace").unwrap_or(&config.namespace).to_owned();
        Ok(Self { discovery: Discovery::fetch(&client).await?, client, namespace, flags })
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
        if self.flags.given("filename") {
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
        let (version, kind, own) =
            (manifest["apiVersion"].text(), manifest["kind"].text(), manifest.namespace());
        let found = self.discovery.of_kind(version, kind).with_context(|| format!("no matches for kind {kind:?} in version {version:?}; ensure CRDs are installed first"))?;
        let mut target = self.target(&found.resource, manifest.name());
        if manifest.name().is_empty() {
            bail!("resource name may not be empty in a manifest of kind {kind}");
        }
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

    /// Prints the server's answer for a path as it arrives.
    pub(crate) async fn copy_to_stdout(&self, path: &str) -> Result<()> {
        let request = self.client.request(Method::GET, path, HeaderMap::new(), Bytes::new());
        let mut body = request.await?.into_body();
        while let Some(chunk) = body.chunk().await? {
            stdout().write_all(&chunk)?;
        }
        Ok(())
    }

    /// Refuses a change of a whole collection unless the user asked for that.
    pub(crate) fn require_names(&self) -> Result<()> {
        // Manifests always have names, and standard input can be read only once.
        let is_selected = self.flags.given("filename")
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
            while let Ok(Some(event)) = watch.next().await {
                match event {
                    Event::Applied(object) if is_done(&object)? => return Ok(()),
                    Event::Deleted(_) if is_done(&Value::Null)? => return Ok(()),
                    _ => {}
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
