//! An application's registry logins, with which a push, a colleague and `env set` pull its images.
//!
//! They are stored with its variables, and so follow those. A login counts for one repository only:
//! a limited key must not reach the registry's other images with it.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE;
use http::Method;
use isopod_app::{Logins, Variable, parent_of};
use isopod_base::times::Timestamp;
use isopod_client::{Client, ClientError, Payload, image_path};
use isopod_compose::Project;
use isopod_registry::{AuthConfig, Credentials, DockerConfig, Reference};

/// A release of images that the server has must not wait long for their registry.
const REGISTRY_TIMEOUT: Duration = Duration::from_secs(10);
/// The JSON of `X-Registry-Auth` without credentials.
const ANONYMOUS: &str = "{}";

/// The result of [`pull`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pull {
    /// The engine has the image.
    Done,
    /// The application has no login for it.
    NoLogin,
}

/// Pulls an image with an application's login.
///
/// # Errors
/// The engine was lost, or the pull has failed.
pub async fn pull(
    engine: &Client,
    application: &str,
    image: &str,
    platform: &str,
) -> Result<Pull, ClientError> {
    let all = stored(engine, application).await?;
    let Some(login) = repository_of(image).and_then(|name| all.get(&name)) else {
        return Ok(Pull::NoLogin);
    };
    let progress = engine.images().pull(image, platform, &URL_SAFE.encode(&login.value)).await?;
    progress.finish().await?;
    Ok(Pull::Done)
}

/// Returns the logins of an application, or of a preview and its application.
///
/// # Errors
/// The engine was lost.
pub async fn stored(engine: &Client, application: &str) -> Result<Logins, ClientError> {
    let mut all = Logins::new();
    for name in parent_of(application).into_iter().chain([application]) {
        all.extend(engine.apps().variables(name).await?.unwrap_or_default().logins);
    }
    Ok(all)
}

/// Stores those of the user's logins that a project's images need. Returns their repositories.
///
/// # Errors
/// The engine was lost.
pub async fn remember(engine: &Client, project: &Project) -> Result<Vec<String>, ClientError> {
    let known = stored(engine, &project.name).await?;
    let mut new = Logins::new();
    for service in project.services.values().filter(|service| service.at("build").is_none()) {
        let image = project.image_of(service);
        let Some(repository) = repository_of(&image) else { continue };
        let Some(login) = own(&repository).await else { continue };
        let value = serde_json::to_string(&login).expect("plain data");
        if new.get(&repository).or(known.get(&repository)).is_some_and(|it| it.value == value) {
            continue;
        }

        // Only a private image needs a login, and an expired one must not replace one that works.
        let is_public = is_readable(engine, &image, ANONYMOUS).await;
        if !is_public && is_readable(engine, &image, &value).await {
            let time = Timestamp::now().rfc3339();
            let revision = isopod_base::id::full()[..16].to_owned();
            new.insert(repository, Variable { value, revision, time, is_password: false });
        }
    }

    let is_stored = engine.apps().store_logins(&project.name, &new).await?;
    Ok(if is_stored { new.into_keys().collect() } else { Vec::new() })
}

/// Returns `REGISTRY/PATH`, unless the image is an official one, or its name is invalid.
#[must_use]
pub fn repository_of(image: &str) -> Option<String> {
    let reference = Reference::parse(image).ok()?;
    let repository = format!("{}/{}", reference.domain(), reference.path());
    (!repository.starts_with("docker.io/library/")).then_some(repository)
}

/// Returns the user's login for a repository. If that cannot be read, the user's pull says why.
pub async fn own(repository: &str) -> Option<AuthConfig> {
    let (registry, _) = repository.split_once('/')?;
    let credentials = DockerConfig::load_default().ok()?.credentials(registry).await.ok()??;

    let blank = AuthConfig::default();
    Some(match credentials {
        Credentials::Basic { username, password } => AuthConfig { username, password, ..blank },
        Credentials::IdentityToken { username, token } => {
            AuthConfig { username, identitytoken: token, ..blank }
        }
        Credentials::RegistryToken(token) => AuthConfig { registrytoken: token, ..blank },
    })
}

async fn is_readable(engine: &Client, image: &str, login: &str) -> bool {
    let path = format!("/distribution/{}/json", image_path(image));
    let headers = [("X-Registry-Auth", URL_SAFE.encode(login))];
    let request = engine.stream(Method::GET, &path, &headers, Payload::Empty);
    matches!(tokio::time::timeout(REGISTRY_TIMEOUT, request).await, Ok(Ok(_)))
}
