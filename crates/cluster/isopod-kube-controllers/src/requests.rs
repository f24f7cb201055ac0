//! Executes the queries and writes of one run.

use futures_util::future::join_all;
use http::Method;
use isopod_kube_client::{Client, Error, Patch};
use isopod_kube_reconcile::{Answer, Failure, Query, Verb, Write};
use serde_json::Value;
use tokio::sync::Semaphore;

use crate::signer::Signer;

/// The most requests that one task has under way.
const BATCH_MAX: usize = 16;
/// The most requests under way. The server gives a user 64 seats. The scheduler takes up to 32, and
/// the renewals of the Leases must not wait for one.
const REQUESTS_MAX: usize = 24;

pub(crate) struct Executor {
    pub(crate) client: Client,
    signer: Option<Signer>,
    seats: Semaphore,
}

impl Executor {
    pub(crate) fn new(client: Client, signer: Option<Signer>) -> Self {
        Self { client, signer, seats: Semaphore::new(REQUESTS_MAX) }
    }

    pub(crate) async fn ask(&self, queries: Vec<Query>) -> Vec<(Query, Answer)> {
        let mut answers = Vec::new();
        for batch in queries.chunks(BATCH_MAX) {
            answers.extend(join_all(batch.iter().map(|query| self.answer(query))).await);
        }
        queries.into_iter().zip(answers).collect()
    }

    /// Makes the writes in order. Those of pods go in batches that start at one and double, so
    /// that a template which the server refuses costs one request.
    pub(crate) async fn write(&self, writes: Vec<Write>) -> Vec<(Write, Answer)> {
        let (mut results, mut size, mut has_failed) = (Vec::new(), 1, false);
        let mut writes = writes.into_iter().peekable();
        while let Some(first) = writes.next() {
            if has_failed && first.needs_success {
                continue;
            }
            let mut batch = vec![first];
            while batch.len() < size
                && let Some(next) = writes.next_if(|next| next.is_batched_with(&batch[0]))
            {
                batch.push(next);
            }
            let answers = join_all(batch.iter().map(|write| self.send(write))).await;
            has_failed |= answers.iter().any(Result::is_err);
            results.extend(batch.into_iter().zip(answers));
            size = (size * 2).min(BATCH_MAX);
        }
        results
    }

    async fn answer(&self, query: &Query) -> Answer {
        let _seat = self.seats.acquire().await;
        match query {
            Query::Get(path) => {
                self.client.send(Method::GET, path, &Value::Null).await.map_err(failure)
            }
            Query::Post(path, body) => {
                self.client.send(Method::POST, path, body).await.map_err(failure)
            }
            Query::Sign(spec) => {
                let signed = self
                    .signer
                    .as_ref()
                    .ok_or("no CA is configured".into())
                    .and_then(|signer| signer.sign(spec));
                signed.map(Value::from).map_err(|message| Failure { code: 422, message })
            }
        }
    }

    async fn send(&self, write: &Write) -> Answer {
        let _seat = self.seats.acquire().await;
        let (path, body) = (&write.path, &write.body);
        let result = match write.verb {
            Verb::Create => self.client.send(Method::POST, path, body).await,
            Verb::Update => self.client.send(Method::PUT, path, body).await,
            Verb::Patch => self.client.patch(path, Patch::Merge, body).await,
            Verb::Delete => self.client.send(Method::DELETE, path, body).await,
        };
        match &result {
            Err(error) if !error.is_conflict() && !error.is_not_found() => {
                tracing::warn!(verb = ?write.verb, path, "write failed: {error}")
            }
            _ => tracing::debug!(verb = ?write.verb, path, is_ok = result.is_ok(), "write"),
        }
        result.map_err(failure)
    }
}

fn failure(error: Error) -> Failure {
    Failure { code: error.code().try_into().unwrap_or_default(), message: error.to_string() }
}
