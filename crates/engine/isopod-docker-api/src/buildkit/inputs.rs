//! Where a build's files come from: directories of the client, or one archive.

use super::agents::Agents;
use super::context::Directories;
use super::dockerfile::Definition;
use super::options::Options;
use super::outputs::no_session;
use super::progress::Steps;
use super::report::Report;
use super::solve::Solve;
use isopod_buildkit::{Selection, Session, SessionError};
use isopod_engine::{BuildStream, ByteStream, ClientContexts};
use std::collections::BTreeMap;
use std::convert::Infallible;
use tokio::sync::mpsc;
use tokio_stream::StreamExt;
use tonic::Status;

/// The largest secret, as BuildKit has it.
const SECRET_BYTES: usize = 500 << 10;

/// Pieces on their way to the engine.
const PIECES: usize = 16;

/// URL prefix that a client puts before the name of its archive.
const UPLOAD: &str = "http://buildkit-session/";

/// The services of the client that a build uses while it runs.
#[derive(Default)]
pub(super) struct Client {
    _agents: Option<Agents>,
    directories: Option<Directories>,
}

impl Client {
    /// Serves the engine's requests for files.
    pub(super) async fn serve(&mut self, report: Report<'_>) -> Infallible {
        if let Some(directories) = &mut self.directories {
            directories.serve(report).await;
        }
        std::future::pending().await
    }
}

impl Solve<'_> {
    /// Gives the engine the Dockerfile, and has it begin.
    pub(super) async fn begin(
        &self,
        mut options: Options,
        session: Option<&Session>,
    ) -> Result<(Definition, Client, BuildStream), Status> {
        let archive = options.archive.take();
        let begun = match (archive, session) {
            (Some(archive), _) => self.build_archive(options, archive).await?,
            (None, session) if !options.request.remote.is_empty() => {
                self.build_remote(options, session).await?
            }
            (None, Some(session)) => return self.build_directories(options, session).await,
            (None, None) => return Err(no_session()),
        };
        Ok((begun.0, Client::default(), begun.1))
    }

    /// An archive that has the Dockerfile, too.
    async fn build_archive(
        &self,
        options: Options,
        archive: ByteStream,
    ) -> Result<(Definition, BuildStream), Status> {
        if options.sends_dockerfile {
            return Err(Status::unimplemented(
                "a local Dockerfile cannot be used with a remote context",
            ));
        }
        let mut request = options.request;
        let file = Definition { name: options.filename, ..Definition::default() };
        file.name.clone_into(&mut request.dockerfile);
        match self.api.engine.builds.build_image(request, options.extra, archive).await {
            Ok(stream) => Ok((file, stream)),
            Err(error) => Err(Steps::default().fail(&error, &file).1),
        }
    }

    /// Such an archive behind a URL, which may be the client's.
    async fn build_remote(
        &self,
        mut options: Options,
        session: Option<&Session>,
    ) -> Result<(Definition, BuildStream), Status> {
        let (sender, body) = mpsc::channel(PIECES);
        let Some(name) = options.request.remote.strip_prefix(UPLOAD).map(str::to_owned) else {
            drop(sender);
            return self.build_archive(options, body).await;
        };
        options.request.remote.clear();
        let session = session.ok_or_else(no_session)?;
        let sent = async move {
            let mut pieces = session.upload(&name).await?;
            while let Some(piece) = pieces.next().await {
                if sender.send(piece.map_err(std::io::Error::other)).await.is_err() {
                    break;
                }
            }
            Ok::<_, SessionError>(())
        };
        let (begun, sent) = tokio::join!(self.build_archive(options, body), sent);
        sent.map_err(|error| failed(&error))?;
        begun
    }

    /// The session that has a directory.
    async fn owner(
        &self,
        options: &Options,
        directory: &str,
        own: &Session,
    ) -> Result<Session, Status> {
        match options.sessions.get(directory) {
            Some(id) => self.session(id).await,
            None => Ok(own.clone()),
        }
    }

    /// Begins a build of files that the client has.
    async fn build_directories(
        &self,
        mut options: Options,
        session: &Session,
    ) -> Result<(Definition, Client, BuildStream), Status> {
        let report = Report(self.build);
        let files = self.owner(&options, &options.dockerfile_directory, session).await?;
        let context = self.owner(&options, &options.context_directory, session).await?;
        let mut file = Definition::fetch(&options, &files, &context, &report).await?;
        options.extra.excluded.clone_from(&file.exclude);
        options.request.dockerfile.clone_from(&file.name);
        if !options.extra.remote_contexts.is_empty() {
            // Git may need it.
            file.agents.insert("default".to_owned());
        }
        let agents = self.agents(&file, session).await?;
        if let Some(agents) = &agents {
            options.request.build.agents.clone_from(&agents.sockets);
        }
        for id in &file.secrets {
            let secret = session.secret(id).await.map_err(|error| failed(&error))?;
            let Some(secret) = secret else { continue };
            if secret.len() > SECRET_BYTES {
                return Err(Status::invalid_argument(format!(
                    "secret {id} is larger than {SECRET_BYTES} bytes"
                )));
            }
            options.request.build.secrets.insert(id.clone(), secret.into());
        }

        let key = format!("buildkit {} {}", context.shared_key(), options.context_directory);
        let main = Selection {
            exclude: file.exclude.clone(),
            ..Selection::of(&options.context_directory)
        };
        let mut contexts = BTreeMap::from([(None, (context, main))]);
        for (name, directory) in &options.contexts {
            let owner = self.owner(&options, directory, session).await?;
            contexts.insert(Some(name.clone()), (owner, Selection::of(directory)));
        }
        let (sender, transfers) = mpsc::channel(1);
        let names = options.contexts.into_keys().collect();
        options.extra.client_contexts = Some(ClientContexts { names, key, transfers: sender });

        options.request.bundle = true;
        options.request.filtered = true;
        let client =
            Client { _agents: agents, directories: Some(Directories { contexts, transfers }) };
        match self
            .api
            .engine
            .builds
            .build_image(options.request, options.extra, bundle(&file.text))
            .await
        {
            Ok(stream) => Ok((file, client, stream)),
            Err(error) => Err(Steps::default().fail(&error, &file).1),
        }
    }

    /// The ssh agents that steps ask for.
    async fn agents(&self, file: &Definition, session: &Session) -> Result<Option<Agents>, Status> {
        if file.agents.is_empty() {
            return Ok(None);
        }
        let offered =
            Agents::offer(session, &file.agents, self.api.engine.builds.build_scratch()).await;
        offered.map(Some).map_err(|error| Status::internal(format!("forward SSH agents: {error}")))
    }
}

/// Returns a bundle with nothing but a Dockerfile.
fn bundle(dockerfile: &str) -> ByteStream {
    let mut bytes = Vec::new();
    let written = isopod_tar::Writer::new(&mut bytes).file("dockerfile", 0, dockerfile.as_bytes());
    written.expect("the format has words for a plain file");
    bytes.extend([0; 2 * isopod_tar::BLOCK]);

    let (sender, body) = mpsc::channel(1);
    sender.try_send(Ok(bytes.into())).expect("the channel has room for one piece");
    body
}

fn failed(error: &SessionError) -> Status {
    Status::unknown(error.to_string())
}
