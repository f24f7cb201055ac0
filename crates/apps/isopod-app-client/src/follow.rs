//! Submits an operation, and follows its events through lost connections.

use std::time::Duration;

use bytes::Bytes;
use http::{Method, StatusCode};
use http_body_util::BodyExt;
use isopod_app_api::{Code, Event, Problem, Request, Verdict};

use crate::{Client, Error, read};

/// The attempts to reach the server again since its last event.
const RECONNECTIONS: u32 = 30;
const RECONNECTION_PAUSE: Duration = Duration::from_secs(1);
/// The server sends an empty line every 15 seconds.
const SILENCE_MAX: Duration = Duration::from_secs(60);

/// The client's place in an operation.
struct Cursor {
    path: String,
    body: Bytes,
    /// Whether the server has answered that it has the operation.
    is_stored: bool,
    /// The number of the last event that was passed on.
    last: u64,
    failures: u32,
}

impl Client<'_> {
    /// Submits a change, passes its events on, and returns its verdict.
    ///
    /// # Errors
    /// The server has refused the request, or cannot be reached any more. A failed change is a verdict.
    pub async fn change(
        &self,
        request: &Request,
        mut on_event: impl FnMut(&Event),
    ) -> Result<Verdict, Error> {
        let path = format!("/v1/operations/{}", isopod_base::id::full());
        let body = serde_json::to_vec(request)?.into();
        let mut cursor = Cursor { path, body, is_stored: false, last: 0, failures: 0 };
        // A server that cannot be reached at all has not got the request.
        let connection = self.connection().await?;
        self.idle.replace(Some(connection));

        loop {
            let error = match self.resume(&mut cursor, &mut on_event).await {
                Ok(verdict) => return Ok(verdict),
                Err(error) => error,
            };
            match &error {
                Error::Connection(_) if cursor.failures < RECONNECTIONS => {}
                // The server has rebooted. Only for a release does it still know what it has done.
                Error::Refused(Problem { code: Code::NotFound, .. })
                    if cursor.is_stored && request.change.is_release() =>
                {
                    cursor.is_stored = false;
                }
                Error::Refused(_) | Error::NoApi if !cursor.is_stored => return Err(error),
                _ => return Err(Error::Lost(error.into())),
            }

            if cursor.failures == 0 {
                (self.on_warning)("the connection was lost: waiting for the server to finish");
            }
            cursor.failures += 1;
            tokio::time::sleep(RECONNECTION_PAUSE).await;
        }
    }

    async fn resume(
        &self,
        cursor: &mut Cursor,
        on_event: &mut impl FnMut(&Event),
    ) -> Result<Verdict, Error> {
        if !cursor.is_stored {
            let response = self.send(Method::PUT, &cursor.path, cursor.body.clone()).await?;
            cursor.is_stored = true;
            if response.status() == StatusCode::ACCEPTED {
                cursor.last = 0;
            }
            read(response).await?;
        }

        let path = format!("{}/events?after={}", cursor.path, cursor.last);
        let mut body = self.send(Method::GET, &path, Bytes::new()).await?.into_body();
        // The connection is busy for as long as the body is open.
        self.idle.take();
        let mut unread = Vec::new();
        loop {
            let frame = tokio::time::timeout(SILENCE_MAX, body.frame()).await;
            let frame = frame.map_err(|_| Error::connection("the server is silent"))?;
            let frame = frame.ok_or_else(|| Error::connection("the server has hung up"))?;
            unread.extend(frame.map_err(Error::connection)?.into_data().unwrap_or_default());
            cursor.failures = 0;

            let complete = unread.iter().rposition(|byte| *byte == b'\n').map_or(0, |end| end + 1);
            for event in serde_json::Deserializer::from_slice(&unread[..complete]).into_iter() {
                let event: Event = event?;
                cursor.last = event.number;
                on_event(&event);
                if let Some(verdict) = event.verdict {
                    return Ok(verdict);
                }
            }
            unread.drain(..complete);
        }
    }
}
