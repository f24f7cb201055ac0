//! One build, from the client's request to the image.

use super::builds::{Build, Recipe};
use super::dockerfile::Definition;
use super::options::Options;
use super::outputs::Outputs;
use super::progress::Steps;
use crate::api::Api;
use isopod_buildkit::Session;
use isopod_engine::{BuildProgress, BuildStream, Keychain, RegistryAuth};
use std::collections::HashMap;
use std::sync::Arc;
use tonic::Status;

/// What the client learns of an image.
pub(super) type Response = HashMap<String, String>;

/// What an answer has the image's id under.
pub(super) const IMAGE: &str = "containerimage.digest";

/// A build that is asked for.
pub(super) struct Solve<'a> {
    pub(super) api: &'a Arc<Api>,
    pub(super) build: &'a Build,
    /// The session's id; a build of an archive may do without.
    pub(super) session: &'a str,
    /// Whether the image tells which steps made its layers.
    pub(super) inline_cache: bool,
    /// Whether other targets use the image, so that it must outlive this build.
    pub(super) is_linked: bool,
}

impl Solve<'_> {
    /// Builds what a recipe says. If this is dropped, the build is given up.
    pub(super) async fn run(&self, recipe: &Recipe, outputs: &Outputs) -> Result<Response, Status> {
        let options =
            Options::read(recipe).map_err(|error| Status::invalid_argument(error.message))?;
        self.carry_out(options, outputs).await
    }

    /// Builds an image, and puts it where it is wanted.
    pub(super) async fn carry_out(
        &self,
        mut options: Options,
        outputs: &Outputs,
    ) -> Result<Response, Status> {
        options.request.tags.clone_from(&outputs.names);
        options.request.build.inline_cache |= self.inline_cache;
        let session = match self.session {
            "" => None,
            id => Some(self.session(id).await?),
        };
        options.request.keychain = session.clone().map(keychain);
        let platforms = options.extra.platforms.clone();
        let (file, agents, mut stream) = self.begin(options, session.as_ref()).await?;
        let (image, names) = self.follow(&mut stream, &file, outputs).await?;
        drop(agents);
        self.hand_over(&image, &names, &platforms, outputs, session.as_ref()).await?;
        let mut response = Response::new();
        if outputs.stored {
            let digest = match outputs.is_pushed {
                true => self.push(&names, session.as_ref()).await?,
                false => image.clone(),
            };
            response.insert(IMAGE.into(), digest);
            // An index has no configuration.
            if platforms.len() <= 1 {
                response.insert("containerimage.config.digest".into(), image);
            }
            response.insert("image.name".into(), names.join(","));
        }
        Ok(response)
    }

    pub(super) async fn session(&self, id: &str) -> Result<Session, Status> {
        let session = self.api.buildkit.sessions.find(id).await;
        session.map_err(|error| Status::failed_precondition(error.to_string()))
    }

    /// Tells what happens until there is an image. Gives its id and its names.
    async fn follow(
        &self,
        stream: &mut BuildStream,
        file: &Definition,
        outputs: &Outputs,
    ) -> Result<(String, Vec<String>), Status> {
        let mut steps = Steps::default();
        let mut image = (String::new(), Vec::new());
        while let Some(progress) = stream.recv().await {
            let progress = match progress {
                Ok(progress) => progress,
                Err(error) => {
                    let (update, status) = steps.fail(&error, file);
                    if let Some(update) = update {
                        self.build.tell(update).await;
                    }
                    return Err(status);
                }
            };
            if let BuildProgress::Built(id, names) = &progress {
                image = (id.clone(), names.clone());
                if !outputs.stored {
                    continue;
                }
            }
            if let Some(update) = steps.tell(progress) {
                self.build.tell(update).await;
            }
        }
        Ok(image)
    }
}

/// Asks the client for passwords.
pub(super) fn keychain(session: Session) -> Keychain {
    Keychain::new(move |registry| {
        let session = session.clone();
        async move {
            let host = if registry == "docker.io" { "registry-1.docker.io" } else { &registry };
            let (username, secret) = match session.credentials(host).await {
                Ok(credentials) => credentials?,
                Err(error) => {
                    tracing::warn!(registry, %error, "cannot get credentials from the client");
                    return None;
                }
            };
            let token = username.is_empty();
            let (password, identity_token) =
                if token { (String::new(), secret) } else { (secret, String::new()) };
            Some(RegistryAuth { username, password, identity_token, ..RegistryAuth::default() })
        }
    })
}
