//! The registry logins of a project, with which every node pulls its private images.
//!
//! They are one Secret, which the namespace's default account names. So they are part of no pod
//! template: a new password restarts nothing, and a rollback uses the present one.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;

use anyhow::{Context, Result};
use isopod_app::Loss;
use isopod_app_service::logins;
use isopod_client::image_path;
use isopod_command::output::stdout;
use isopod_kube_client::{Client, Error, Key};
use isopod_kube_compose::Application;
use isopod_kube_operations::objects;
use isopod_kube_types::core::{LocalObjectReference, PullPolicy, Secret, ServiceAccount};
use isopod_kube_types::meta::ObjectMeta;
use isopod_kube_types::{Bytes, Kind};
use isopod_kube_workload::object_name;
use isopod_registry::AuthConfig;
use serde::{Deserialize, Serialize};

use super::digests::is_made_on_a_node;
use crate::compose::{rollout, status_of, warn};
use crate::engine::Engine;
use crate::lifecycle::{Controller, view};
use crate::server::Connection;

const FIELD: &str = ".dockerconfigjson";
const ATTEMPTS_MAX: u32 = 5;

/// Logins by repository, in the form of Docker's `config.json`. A node tries nothing else where it
/// has a login, so an expired login for a whole registry would break its public images too.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Logins {
    auths: BTreeMap<String, AuthConfig>,
    /// The repositories whose logins are the user's, and not stored with the application.
    #[serde(skip)]
    own: BTreeSet<String>,
}

impl Logins {
    /// Returns the logins that an application's images need: the stored ones, and else the user's.
    pub(crate) async fn needed(
        engine: &Engine,
        connection: &Connection,
        project: &str,
        application: &Application,
    ) -> Self {
        let mut all = Self::default();
        for image in pulled_images(application) {
            let Some(repository) = logins::repository_of(&image) else { continue };
            if all.auths.contains_key(&repository) {
                continue;
            }

            if let Err(error) = all.add(engine, connection, project, &image, repository).await {
                warn(format!("the nodes get no login for {image}: {error:#}"));
            }
        }
        all
    }

    /// Adds the login that the nodes need for an image, if any.
    async fn add(
        &mut self,
        engine: &Engine,
        connection: &Connection,
        project: &str,
        image: &str,
        repository: String,
    ) -> Result<()> {
        // The engine of a machine that is no node has nothing of this application.
        if connection.node.is_some()
            && let Some(stored) = engine.stored_logins(project).await?.get(&repository)
        {
            // The parser's message may quote the password.
            let login = serde_json::from_str(&stored.value).ok();
            self.auths.insert(repository, login.context("the stored one is damaged")?);
        } else if let Some(login) = logins::own(&repository).await
            && is_private(engine, connection, image).await?
        {
            self.own.insert(repository.clone());
            self.auths.insert(repository, login);
        }
        Ok(())
    }

    /// Returns the losses of [`Self::store`]: the user's logins, unless they only renew that user's.
    pub(crate) async fn disclosures(
        &self,
        client: &Client,
        project: &str,
        namespace: &str,
    ) -> Result<BTreeSet<Loss>> {
        if self.own.is_empty() {
            return Ok(BTreeSet::new());
        }
        let stored = match objects::find(client, &key_of(project, namespace)).await {
            Err(error) if error.code() == 403 => Self::default(),
            found => found?.as_ref().map(Self::decode).transpose()?.unwrap_or_default(),
        };

        let is_new = |repository: &&String| {
            let former = stored.auths.get(*repository);
            former.is_none_or(|it| it.username != self.auths[*repository].username)
        };
        Ok(self.own.iter().filter(is_new).map(|it| logins::disclosure(it)).collect())
    }

    /// Returns the consents that storing the user's logins implies.
    pub(crate) fn consents(&self) -> BTreeSet<String> {
        self.own.iter().map(|repository| logins::disclosure(repository).id).collect()
    }

    fn decode(secret: &Secret) -> Result<Self> {
        let Some(text) = secret.data.get(FIELD) else { return Ok(Self::default()) };
        let name = &secret.metadata.name;
        serde_json::from_slice(&text.0)
            .with_context(|| format!("the Secret {name} is damaged; delete it"))
    }

    pub(crate) fn repositories(&self) -> impl Iterator<Item = &String> {
        self.auths.keys()
    }

    /// Adds these logins to the project's Secret. The namespace must exist.
    pub(crate) async fn store(
        &self,
        client: &Client,
        project: &str,
        namespace: &str,
    ) -> Result<()> {
        if self.auths.is_empty() {
            return Ok(());
        }
        let key = key_of(project, namespace);

        let mut attempts = 0;
        loop {
            attempts += 1;
            let Err(error) = self.write(client, &key).await else { return Ok(()) };
            match status_of(&error) {
                // A controller creates a new namespace's account at the same time.
                Some(409) if attempts < ATTEMPTS_MAX => {}
                Some(403) => {
                    warn(format!("the nodes do not get your registry login: {error:#}"));
                    return Ok(());
                }
                _ => return Err(error.context("cannot store the project's registry logins")),
            }
        }
    }

    async fn write(&self, client: &Client, key: &Key) -> Result<()> {
        let mut secret = objects::find(client, key).await?.unwrap_or_else(|| Secret {
            metadata: ObjectMeta::named(&key.namespace, &key.name),
            r#type: "kubernetes.io/dockerconfigjson".into(),
            ..Secret::default()
        });
        let mut all = Self::decode(&secret)?;
        if self.auths.iter().any(|(name, login)| all.auths.get(name) != Some(login)) {
            all.auths.extend(self.auths.clone());
            secret.data.insert(FIELD, Bytes(serde_json::to_vec(&all)?));
            save(client, &secret).await?;
            let names = Vec::from_iter(self.repositories().cloned()).join(", ");
            writeln!(stdout(), "secret/{} has your login for {names}", key.name)?;
        }

        add_to_default_account(client, key).await
    }
}

fn key_of(project: &str, namespace: &str) -> Key {
    Key::new(namespace, &format!("{}--logins", object_name(project)))
}

/// Adds a Secret to the `imagePullSecrets` of its namespace's default ServiceAccount.
async fn add_to_default_account(client: &Client, key: &Key) -> Result<()> {
    let found = objects::find(client, &Key::new(&key.namespace, "default")).await?;
    let metadata = ObjectMeta::named(&key.namespace, "default");
    let mut account = found.unwrap_or(ServiceAccount { metadata, ..ServiceAccount::default() });
    let reference = LocalObjectReference { name: key.name.clone(), ..Default::default() };
    if !account.image_pull_secrets.contains(&reference) {
        account.image_pull_secrets.push(reference);
        save(client, &account).await?;
    }
    Ok(())
}

/// Creates an object, or replaces the version that was read.
async fn save<K: Kind>(client: &Client, object: &K) -> Result<(), Error> {
    let resource = objects::resource::<K>();
    match object.meta().resource_version.is_empty() {
        true => client.create(&resource, &object.to_json()).await.map(drop),
        false => client.update(&resource, &object.to_json()).await.map(drop),
    }
}

fn pulled_images(application: &Application) -> BTreeSet<String> {
    let mut images = BTreeSet::new();
    for component in &application.services {
        let controller: Controller = view(rollout::controller(component));
        let all = controller.pod().init_containers.iter().chain(&controller.pod().containers);
        let pulled = all.filter(|it| it.image_pull_policy != Some(PullPolicy::Never));
        images.extend(pulled.map(|container| container.image.clone()));
    }
    images
}

/// Reports whether the nodes need a login for an image: they cannot copy it from each other, and its
/// registry refuses an anonymous request.
async fn is_private(engine: &Engine, connection: &Connection, image: &str) -> Result<bool> {
    if !image.contains('@') && is_made_on_a_node(connection, image).await {
        return Ok(false);
    }
    if logins::is_public_here(image).await {
        return Ok(false);
    }

    let path = format!("/distribution/{}/json", image_path(image));
    match engine.client.get::<serde_json::Value>(&path).await {
        Ok(_) => Ok(false),
        Err(error) if matches!(error.status(), Some(401 | 403 | 404)) => Ok(true),
        // Like dockerd, the engine answers 500 for a registry that asks for a password.
        Err(error)
            if isopod_base::chain(&error).to_string().contains("no basic auth credentials") =>
        {
            Ok(true)
        }
        Err(error) => Err(error).context("cannot tell whether it needs one"),
    }
}
