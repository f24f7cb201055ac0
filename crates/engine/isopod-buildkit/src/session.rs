//! One session: calls to the client that asked for a build.

use crate::proto::policy::CheckPolicyRequest;
use crate::proto::policy::policy_verifier_client::PolicyVerifierClient;
use crate::proto::secrets::GetSecretRequest;
use crate::proto::secrets::secrets_client::SecretsClient;
use crate::proto::session::CredentialsRequest;
use crate::proto::session::auth_client::AuthClient;
use crate::proto::session::file_sync_client::FileSyncClient;
use crate::proto::ssh::CheckAgentRequest;
use crate::proto::ssh::ssh_client::SshClient;
use crate::proto::upload::upload_client::UploadClient;
use crate::{Caller, Files, MESSAGE_BYTES, SessionError, tunnel};
use bytes::Bytes;
use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tokio_stream::{Stream, StreamExt};
use tonic::metadata::{MetadataKey, MetadataMap, MetadataValue};
use tonic::{Code, Status};

/// The timeout for a client's response, which may involve prompting its user.
pub(crate) const ANSWER: Duration = Duration::from_secs(120);

/// Requests for files that wait to be sent.
const REQUESTS: usize = 16;

/// A session with a client.
#[derive(Clone, Debug)]
pub struct Session {
    pub(crate) caller: Caller,
    methods: Arc<HashSet<String>>,
    shared_key: Arc<str>,
}

/// A selection of a directory's files. Patterns are those of `.dockerignore`.
#[derive(Debug, Clone, Default)]
pub struct Selection {
    /// The directory, by the name that the client gave it.
    pub directory: String,
    /// Only what matches one of these, if there are any.
    pub include: Vec<String>,
    /// Not what matches these.
    pub exclude: Vec<String>,
    /// Only these paths and what symbolic links in them lead to, if there are any.
    pub follow: Vec<String>,
}

impl Selection {
    /// Everything in a directory.
    #[must_use]
    pub fn of(directory: &str) -> Self {
        Self { directory: directory.to_owned(), ..Self::default() }
    }
}

impl Session {
    pub(crate) fn new(caller: Caller, methods: HashSet<String>, shared_key: &str) -> Self {
        Self { caller, methods: Arc::new(methods), shared_key: shared_key.into() }
    }

    /// Returns the name that the client gives to all sessions of one directory.
    pub fn shared_key(&self) -> &str {
        &self.shared_key
    }

    /// Lists files, and makes ready to fetch them.
    pub async fn files(&self, selection: &Selection) -> Result<Files, SessionError> {
        if !self.offers("/moby.filesync.v1.FileSync/DiffCopy") {
            return Err(SessionError::Unsupported("files: the build has no local directories"));
        }
        let (requests, receiver) = mpsc::channel(REQUESTS);
        let mut request = tonic::Request::new(ReceiverStream::new(receiver));
        let metadata = request.metadata_mut();
        add(metadata, "dir-name", std::slice::from_ref(&selection.directory));
        add(metadata, "include-patterns", &selection.include);
        add(metadata, "exclude-patterns", &selection.exclude);
        add(metadata, "followpaths", &selection.follow);
        let mut client = FileSyncClient::with_origin(self.caller.clone(), Caller::origin())
            .max_decoding_message_size(MESSAGE_BYTES);
        let packets = client.diff_copy(request).await?.into_inner();
        Files::list(Box::pin(packets), requests).await
    }

    /// The user's name and password for a registry; a token has no name.
    pub async fn credentials(&self, host: &str) -> Result<Option<(String, String)>, SessionError> {
        if !self.offers("/moby.filesync.v1.Auth/Credentials") {
            return Ok(None);
        }
        let mut client = AuthClient::with_origin(self.caller.clone(), Caller::origin());
        let request = CredentialsRequest { host: host.to_owned() };
        let answer = in_time(client.credentials(request)).await?;
        Ok(answer
            .map(|answer| (answer.username, answer.secret))
            .filter(|(username, secret)| !username.is_empty() || !secret.is_empty()))
    }

    /// A secret, if the client has it.
    pub async fn secret(&self, id: &str) -> Result<Option<Bytes>, SessionError> {
        if !self.offers("/moby.buildkit.secrets.v1.Secrets/GetSecret") {
            return Ok(None);
        }
        let mut client = SecretsClient::with_origin(self.caller.clone(), Caller::origin());
        let request = GetSecretRequest { id: id.to_owned() };
        Ok(in_time(client.get_secret(request)).await?.map(|answer| answer.data))
    }

    /// An archive that the client sends, by the last part of its URL.
    pub async fn upload(
        &self,
        name: &str,
    ) -> Result<impl Stream<Item = Result<Bytes, SessionError>> + Send + use<>, SessionError> {
        if !self.offers("/moby.upload.v1.Upload/Pull") {
            return Err(SessionError::Unsupported("archives"));
        }
        let mut request = tonic::Request::new(tokio_stream::empty());
        add(request.metadata_mut(), "urlpath", &[name.to_owned()]);
        let mut client = UploadClient::with_origin(self.caller.clone(), Caller::origin())
            .max_decoding_message_size(MESSAGE_BYTES);
        let pieces = client.pull(request).await?.into_inner();
        Ok(pieces.map(|piece| piece.map(|piece| piece.data).map_err(SessionError::from)))
    }

    /// Whether the client lends an ssh agent of that name.
    pub async fn has_agent(&self, id: &str) -> bool {
        if !self.offers("/moby.sshforward.v1.SSH/ForwardAgent") {
            return false;
        }
        let mut client = SshClient::with_origin(self.caller.clone(), Caller::origin());
        let request = CheckAgentRequest { id: id.to_owned() };
        in_time(client.check_agent(request)).await.is_ok_and(|answer| answer.is_some())
    }

    /// Connects a stream to one of the client's ssh agents, until either side ends.
    pub async fn forward_agent(
        &self,
        id: &str,
        stream: impl AsyncRead + AsyncWrite,
    ) -> Result<(), SessionError> {
        let (from, to) = tokio::io::split(stream);
        let (sender, pieces) = mpsc::channel(1);
        let mut request = tonic::Request::new(ReceiverStream::new(pieces));
        add(request.metadata_mut(), "buildkit.ssh.id", &[id.to_owned()]);
        let mut client = SshClient::with_origin(self.caller.clone(), Caller::origin());
        let answered = async {
            tunnel::write(client.forward_agent(request).await?.into_inner(), to).await;
            Ok(())
        };
        // The agent speaks only after it was spoken to.
        let asked = async {
            tunnel::read(from, sender).await;
            Ok(())
        };
        tokio::try_join!(answered, asked).map(drop)
    }

    /// Reports whether the client offers to approve each source of the build.
    pub fn checks_sources(&self) -> bool {
        self.methods.iter().any(|method| method.ends_with(".policyverifier/checkpolicy"))
    }

    /// Reports whether it has a policy for that. For a remote context or an archive, some releases of
    /// buildx make the offer without one. They then allow even a request without a source, which any
    /// policy refuses.
    pub async fn has_source_policy(&self) -> bool {
        let mut client = PolicyVerifierClient::with_origin(self.caller.clone(), Caller::origin());
        !matches!(in_time(client.check_policy(CheckPolicyRequest {})).await, Ok(Some(_)))
    }

    pub(crate) fn offers(&self, method: &str) -> bool {
        self.methods.contains(&method.to_ascii_lowercase())
    }
}

/// The answer to a call; none if what is asked for does not exist.
async fn in_time<T>(
    call: impl Future<Output = Result<tonic::Response<T>, Status>>,
) -> Result<Option<T>, SessionError> {
    match tokio::time::timeout(ANSWER, call).await {
        Ok(Ok(answer)) => Ok(Some(answer.into_inner())),
        Ok(Err(status)) if status.code() == Code::NotFound => Ok(None),
        Ok(Err(status)) => Err(status.into()),
        Err(_) => Err(SessionError::Late(ANSWER.as_secs())),
    }
}

/// Adds a list of words. Those that are not plain text go percent-encoded, which another field
/// tells.
pub(crate) fn add(metadata: &mut MetadataMap, key: &'static str, values: &[String]) {
    let plain = values.iter().all(|value| value.bytes().all(|byte| matches!(byte, b' '..=b'~')));
    for value in values {
        let text = if plain { value.clone() } else { isopod_base::percent::encode(value, b"") };
        let text = MetadataValue::try_from(text).expect("printable ASCII");
        metadata.append(key, text);
    }
    if !plain {
        let key = format!("{key}-encoded");
        let key = MetadataKey::from_bytes(key.as_bytes()).expect("a plain name");
        metadata.insert(key, MetadataValue::from_static("1"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::common::Piece;
    use crate::proto::ssh::CheckAgentResponse;
    use crate::proto::ssh::ssh_server::{Ssh, SshServer};
    use crate::{Offer, Sessions};
    use hyper::server::conn::http2;
    use hyper::service::service_fn;
    use hyper_util::rt::{TokioExecutor, TokioIo};
    use std::pin::Pin;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tonic::codegen::Service;
    use tonic::{Request, Response, Streaming};

    /// A client whose agent says everything back.
    #[derive(Clone)]
    struct Echo;

    #[tonic::async_trait]
    impl Ssh for Echo {
        type ForwardAgentStream = Pin<Box<dyn Stream<Item = Result<Piece, Status>> + Send>>;

        async fn check_agent(
            &self,
            request: Request<CheckAgentRequest>,
        ) -> Result<Response<CheckAgentResponse>, Status> {
            match request.into_inner().id.as_str() {
                "ours" => Ok(Response::new(CheckAgentResponse {})),
                other => Err(Status::unknown(format!("unset ssh forward key {other}"))),
            }
        }

        async fn forward_agent(
            &self,
            request: Request<Streaming<Piece>>,
        ) -> Result<Response<Self::ForwardAgentStream>, Status> {
            assert_eq!(request.metadata().get("buildkit.ssh.id").expect("it is sent"), "ours");
            Ok(Response::new(Box::pin(request.into_inner())))
        }
    }

    #[tokio::test]
    async fn an_agent_is_lent() {
        let sessions = Sessions::default();
        let methods = vec!["/moby.sshforward.v1.SSH/ForwardAgent".to_owned()];
        let place = sessions.reserve(Offer { id: "s".into(), methods }).expect("there is room");
        let (engine, client) = tokio::io::duplex(1 << 16);
        tokio::spawn(place.hold(engine));
        let service = service_fn(|request| SshServer::new(Echo).call(request));
        let connection = http2::Builder::new(TokioExecutor::new());
        tokio::spawn(connection.serve_connection(TokioIo::new(client), service));

        let session = sessions.find("s").await.expect("it is open");
        assert!(session.has_agent("ours").await && !session.has_agent("another").await);
        let (mut program, agent) = tokio::io::duplex(1 << 16);
        let forwarded = tokio::spawn(async move { session.forward_agent("ours", agent).await });
        let mut answer = String::new();
        program.write_all(b"sign this").await.expect("the agent listens");
        program.shutdown().await.expect("it is ours");
        program.read_to_string(&mut answer).await.expect("the agent answers");
        assert_eq!(answer, "sign this");
        forwarded.await.expect("no panic").expect("it ended well");
    }

    #[test]
    fn words_that_are_no_plain_text_are_encoded_together() {
        let mut metadata = MetadataMap::new();
        add(&mut metadata, "followpaths", &["a b".to_owned(), "ü".to_owned()]);
        let values: Vec<_> = metadata.get_all("followpaths").iter().collect();
        assert_eq!(values, ["a%20b", "%C3%BC"]);
        assert_eq!(metadata.get("followpaths-encoded").expect("it is sent"), "1");
        add(&mut metadata, "dir-name", &["a b".to_owned()]);
        assert_eq!(metadata.get("dir-name").expect("it is there"), "a b");
        assert!(metadata.get("dir-name-encoded").is_none());
    }
}
