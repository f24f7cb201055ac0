//! An application's registry logins, with which a push, a colleague and `env set` pull its images.
//!
//! The logins are stored with the application's variables, and so go wherever the variables go. A
//! login applies to one repository only, so that a limited key cannot use it to pull the
//! registry's other images.

use std::collections::BTreeSet;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE;
use http::Method;
use isopod_app::{Logins, Loss, LossClass, Variable, inherits_from};
use isopod_base::times::Timestamp;
use isopod_client::{Client, ClientError, Payload, image_path};
use isopod_compose::Project;
use isopod_registry::{AuthConfig, Config, Credentials, DockerConfig, Reference};

/// A release of images that the server has must not wait long for their registry.
const REGISTRY_TIMEOUT: Duration = Duration::from_secs(10);
/// The JSON of `X-Registry-Auth` without credentials.
const ANONYMOUS: &str = "{}";
/// The number of hexadecimal digits in the revision of a stored login.
const REVISION_LENGTH: usize = 16;

/// The result of [`pull`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pull {
    /// The engine has the image.
    Done,
    /// The application has no login for it.
    NoLogin,
}

/// The result of [`remember`].
#[derive(Default)]
pub struct Remembered {
    /// The repositories whose logins were stored.
    pub stored: Vec<String>,
    /// The consents for the logins that the application lacks.
    pub withheld: BTreeSet<Loss>,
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
    for name in inherits_from(application).into_iter().chain([application]) {
        all.extend(engine.apps().variables(name).await?.unwrap_or_default().logins);
    }
    Ok(all)
}

/// Stores those of the user's logins that a project's images need, as far as they are `accepted`. An
/// expired login of the same user is renewed without that.
///
/// # Errors
/// The engine was lost.
pub async fn remember(
    engine: &Client,
    project: &Project,
    accepted: &BTreeSet<String>,
) -> Result<Remembered, ClientError> {
    let mut withheld = BTreeSet::new();
    let known = stored(engine, &project.name).await?;
    let mut new = Logins::new();
    for service in project.services.values().filter(|service| service.at("build").is_none()) {
        let image = project.image_of(service);
        let Some(repository) = repository_of(&image) else { continue };
        let Some(login) = own(&repository).await else { continue };
        let value = serde_json::to_string(&login).expect("plain data");
        let present = new.get(&repository).or(known.get(&repository));
        if present.is_some_and(|it| it.value == value) {
            continue;
        }

        // Only a private image needs a login, and an expired one must not replace one that works.
        let is_public =
            is_public_here(&image).await || is_readable(engine, &image, ANONYMOUS).await;
        if is_public || !is_readable(engine, &image, &value).await {
            continue;
        }

        let loss = disclosure(&repository);
        if !loss.is_accepted(accepted) {
            // A token that can only read must not give way to one that may do more.
            if let Some(present) = present
                && is_readable(engine, &image, &present.value).await
            {
                continue;
            }
            let former = present.and_then(|it| serde_json::from_str::<AuthConfig>(&it.value).ok());
            if former.is_none_or(|it| it.username != login.username) {
                withheld.insert(loss);
                continue;
            }
        }

        let time = Timestamp::now().rfc3339();
        let revision = isopod_base::id::full()[..REVISION_LENGTH].to_owned();
        new.insert(repository, Variable { value, revision, time, is_password: false });
    }

    let is_stored = engine.apps().store_logins(&project.name, &new).await?;
    Ok(Remembered { stored: new.into_keys().filter(|_| is_stored).collect(), withheld })
}

/// Returns the loss of storing the user's login for a repository.
#[must_use]
pub fn disclosure(repository: &str) -> Loss {
    let text = format!(
        "your login for {repository} would be stored where the application's administrators can \
         read it: log in with a token that can only read"
    );
    Loss::new(LossClass::Expose, repository, text)
}

/// Returns `REGISTRY/PATH`, unless the image is an official one, or its name is invalid.
#[must_use]
pub fn repository_of(image: &str) -> Option<String> {
    let reference = Reference::parse(image).ok()?;
    let repository = format!("{}/{}", reference.domain(), reference.path());
    (!repository.starts_with("docker.io/library/")).then_some(repository)
}

/// Returns the user's login for a repository.
///
/// A Docker configuration or a credential helper that fails counts as no login. A public image
/// needs none, and the user's own pull of a private image reports the same error.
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

/// Reports whether this machine can read an image without a login.
///
/// The engine's answer would cost a pull of Docker Hub's quota at every `up`, and this costs none.
/// A failure decides nothing, since the registry may be known only to the engine.
pub async fn is_public_here(image: &str) -> bool {
    let request = async {
        let mut config = Config::from_environment().ok()?;
        config.retry.attempts = 1;
        let reference = Reference::parse(image).ok()?;
        let repository = isopod_registry::Client::new(config).ok()?.repository(&reference, None);
        repository.can_read(&reference).await.ok()
    };
    tokio::time::timeout(REGISTRY_TIMEOUT / 2, request).await == Ok(Some(true))
}

/// Reports whether the registry confirms that `login` can read an image.
///
/// A failure or a timeout counts as a refusal, because the release must go on without the registry.
/// At worst a working login is stored for a public image, or a new login is not stored until the
/// next `up`. A stored login is never replaced by one that was not confirmed.
async fn is_readable(engine: &Client, image: &str, login: &str) -> bool {
    let path = format!("/distribution/{}/json", image_path(image));
    let headers = [("X-Registry-Auth", URL_SAFE.encode(login))];
    let request = engine.stream(Method::GET, &path, &headers, Payload::Empty);

    let cause = match tokio::time::timeout(REGISTRY_TIMEOUT, request).await {
        Ok(Ok(_)) => return true,
        Ok(Err(error)) => error.to_string(),
        Err(elapsed) => elapsed.to_string(),
    };
    let is_anonymous = login == ANONYMOUS;
    tracing::debug!(image, is_anonymous, "cannot read the image in its registry: {cause}");
    false
}
