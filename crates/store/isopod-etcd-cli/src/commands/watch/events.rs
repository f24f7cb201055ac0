//! A watch that goes on where it was when its connection is lost.

use std::time::Duration;

use isopod_etcd_client::Client;
use isopod_etcd_client::proto::etcdserverpb::watch_request::RequestUnion;
use isopod_etcd_client::proto::etcdserverpb::{
    WatchCreateRequest, WatchProgressRequest, WatchRequest, WatchResponse,
};
use tokio::sync::mpsc;
use tokio::time::sleep;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Streaming};

use crate::failure::Failure;

/// Between attempts to reach a cluster that does not answer.
const PAUSE: Duration = Duration::from_millis(100);

/// The answers of one watch.
pub(in crate::commands) struct Events {
    client: Client,
    /// The request that resumes the watch after a reconnection.
    request: WatchCreateRequest,
    open: Option<Open>,
}

struct Open {
    requests: mpsc::Sender<WatchRequest>,
    answers: Streaming<WatchResponse>,
}

impl Events {
    pub(in crate::commands) fn new(client: Client, request: WatchCreateRequest) -> Self {
        Self { client, request, open: None }
    }

    /// The next answer.
    ///
    /// Safe to cancel: what has come is kept.
    pub(in crate::commands) async fn next(&mut self) -> Result<WatchResponse, Failure> {
        loop {
            let open = match &mut self.open {
                Some(open) => open,
                None => match connect(self.client.clone(), self.request.clone()).await {
                    Ok(open) => self.open.insert(open),
                    Err(error)
                        if error.is_unreachable() || error.code() == Some(Code::Unavailable) =>
                    {
                        sleep(PAUSE).await;
                        continue;
                    }
                    Err(error) => return Err(error.into()),
                },
            };
            match open.answers.message().await {
                Ok(Some(answer)) => {
                    self.note(&answer);
                    return Ok(answer);
                }
                Err(status) if !matches!(status.code(), Code::Unavailable | Code::Unknown) => {
                    return Err(status.into());
                }
                Ok(None) | Err(_) => {
                    self.open = None;
                    sleep(PAUSE).await;
                }
            }
        }
    }

    /// Remembers how far the watch has come.
    fn note(&mut self, answer: &WatchResponse) {
        let last = answer.events.last().and_then(|event| event.kv.as_ref());
        let header = answer.header.as_ref().map_or(0, |header| header.revision);
        if let Some(kv) = last {
            self.request.start_revision = kv.mod_revision + 1;
        } else if self.request.start_revision == 0 && header > 0 {
            self.request.start_revision = header + 1;
        }
    }

    /// Asks how far the watch has come; the answer comes as one without events.
    pub(in crate::commands) async fn ask_progress(&mut self) {
        if let Some(open) = &mut self.open {
            let request = RequestUnion::ProgressRequest(WatchProgressRequest {});
            // Reading the stream reports that it has broken.
            open.requests.send(WatchRequest { request_union: Some(request) }).await.ok();
        }
    }
}

async fn connect(
    client: Client,
    request: WatchCreateRequest,
) -> Result<Open, isopod_etcd_client::Error> {
    let (requests, sent) = mpsc::channel(4);
    let create = RequestUnion::CreateRequest(request);
    // The queue is empty, and its other end is here.
    requests.try_send(WatchRequest { request_union: Some(create) }).ok();
    let answers = client.watch(ReceiverStream::new(sent)).await?;
    Ok(Open { requests, answers })
}
