//! Pushes a built image, for `--push` and the exporter attribute `push=true`.

use super::report::Report;
use super::solve::{Solve, keychain};
use isopod_buildkit::Session;
use isopod_engine::{PushImage, RegistryAuth};
use tonic::Status;

impl Solve<'_> {
    /// Pushes each name, and returns the digest that the registry has the image under.
    pub(super) async fn push(
        &self,
        names: &[String],
        session: Option<&Session>,
    ) -> Result<String, Status> {
        let report = Report(self.build);
        let mut digest = Err(Status::invalid_argument("tag is needed when pushing to registry"));
        for name in names {
            let step = report.begin(&format!("pushing {name}")).await;
            let auth = credentials(session, name).await;
            let pushed = self.push_one(name, auth).await.map_err(|error| error.full_message());
            report.end(step, pushed.as_ref().err().map(String::as_str)).await;
            digest = Ok(pushed.map_err(Status::unknown)?);
        }
        digest
    }

    async fn push_one(
        &self,
        name: &str,
        auth: Option<RegistryAuth>,
    ) -> Result<String, isopod_engine::Error> {
        let request = PushImage { reference: name.to_owned(), platform: None, auth };
        let mut progress = self.api.engine.images.push_image(request).await?;
        let mut digest = String::new();
        while let Some(step) = progress.recv().await {
            if let Some((_, pushed, _)) = step?.pushed {
                digest = pushed;
            }
        }
        Ok(digest)
    }
}

/// Asks the client for the credentials of an image's registry.
pub(super) async fn credentials(session: Option<&Session>, name: &str) -> Option<RegistryAuth> {
    keychain(session?.clone()).ask(registry(name).to_owned()).await
}

/// Returns the registry of a name in its familiar form.
fn registry(name: &str) -> &str {
    match name.split_once('/') {
        Some((host, _)) if host.contains(['.', ':']) || host == "localhost" => host,
        _ => "docker.io",
    }
}
