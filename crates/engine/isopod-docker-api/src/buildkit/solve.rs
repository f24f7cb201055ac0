//! One build, from the client's request to the image.

use super::builds::{Build, Recipe};
use super::dockerfile::Definition;
use super::exporters::Outputs;
use super::layouts::Temporaries;
use super::options::Options;
use super::progress::Steps;
use super::report::Report;
use crate::api::Api;
use isopod_buildkit::Session;
use isopod_engine::{BuildProgress, BuildStream, Keychain, RegistryAuth};
use std::collections::HashMap;
use std::sync::Arc;
use tonic::Status;

/// The exporter's response about an image.
pub(super) type Response = HashMap<String, String>;

/// The response's key for the image ID.
pub(super) const IMAGE: &str = "containerimage.digest";

/// A build that is asked for.
pub(super) struct Solve<'a> {
    pub(super) api: &'a Arc<Api>,
    pub(super) build: &'a Build,
    /// The session's id; a build of an archive may do without.
    pub(super) session: &'a str,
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
        let session = match self.session {
            "" => None,
            id => Some(self.session(id).await?),
        };
        if let Some(session) = session.as_ref().filter(|it| it.checks_sources()) {
            if options.request.remote.is_empty() || session.has_source_policy().await {
                return Err(Status::unimplemented(
                    "source policies are not supported: build with --policy disabled=true to go without",
                ));
            }
            // buildx cannot read a policy that lies in such a context.
            options.extra.refuses_policy_file = true;
        }

        let mut temporaries = Temporaries::new(&self.api.engine);
        let solved =
            self.build_and_export(options, outputs, session.as_ref(), &mut temporaries).await;
        temporaries.remove().await;
        solved
    }

    async fn build_and_export(
        &self,
        mut options: Options,
        outputs: &Outputs,
        session: Option<&Session>,
        temporaries: &mut Temporaries,
    ) -> Result<Response, Status> {
        options.apply(outputs);
        options.request.keychain = session.cloned().map(keychain);
        Report(self.build).warn(std::mem::take(&mut options.extra.warnings)).await;
        if let Some(session) = session {
            self.receive_layouts(&mut options, session, temporaries).await?;
        }
        let caches = outputs.cache_images(temporaries);
        options.extra.export.caches.clone_from(&caches);

        let platforms = options.extra.platforms.clone();
        // Otherwise the build reports the digest of a manifest or an index.
        let reports_config = platforms.len() <= 1 && !options.extra.export.changes_image();
        let (file, mut client, mut stream) = self.begin(options, session).await?;
        let (image, names) = tokio::select! {
            // The end of a transfer is reported before the steps that follow it.
            biased;
            never = client.serve(Report(self.build)) => match never {},
            built = self.follow(&mut stream, &file, outputs) => built?,
        };
        drop(client);

        let mut response = Response::new();
        self.hand_over(&image, &names, &platforms, outputs, session, &mut response).await?;
        if outputs.stored {
            let digest = match outputs.is_pushed {
                true => self.push(&names, session).await?,
                false => image.clone(),
            };
            response.insert(IMAGE.into(), digest);
            if reports_config {
                response.insert("containerimage.config.digest".into(), image);
            }
        }
        if outputs.stored || !names.is_empty() {
            response.insert("image.name".into(), names.join(","));
        }
        self.export_caches(&outputs.caches, &caches, session, &mut response).await?;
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
