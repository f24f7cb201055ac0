//! Executes the queries and writes of one run.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use futures_util::future::join_all;
use http::Method;
use isopod_kube_client::{Client, Error, Patch};
use isopod_kube_reconcile::{Answer, Failure, Query, Verb, Write};
use isopod_kube_types::Json;
use serde_json::Value;
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::signer::{SignError, Signer};

/// The most requests that one task has under way.
const BATCH_MAX: usize = 16;
/// The requests that all controllers together may have under way, besides their reserved ones. The
/// server gives a user 64 seats, of which the scheduler takes up to 32.
const SHARED_SEATS: usize = 16;
/// The requests that each controller can always make, even while a hanging webhook makes others
/// hold all shared seats. That is also how the webhook's own Service recovers.
const RESERVED_SEATS: usize = 2;

pub(crate) struct Executor {
    pub(crate) client: Client,
    signer: Option<Arc<Signer>>,
    shared_seats: Semaphore,
    reserved_seats: Mutex<HashMap<&'static str, Arc<Semaphore>>>,
}

/// The executor, as one controller uses it.
pub(crate) struct Lane {
    executor: Arc<Executor>,
    reserved_seats: Arc<Semaphore>,
}

impl Executor {
    pub(crate) fn new(client: Client, signer: Option<Arc<Signer>>) -> Self {
        let shared_seats = Semaphore::new(SHARED_SEATS);
        Self { client, signer, shared_seats, reserved_seats: Mutex::default() }
    }

    pub(crate) fn lane(self: &Arc<Self>, controller: &'static str) -> Lane {
        let mut all = isopod_base::lock(&self.reserved_seats);
        let own = all.entry(controller).or_insert_with(|| Semaphore::new(RESERVED_SEATS).into());
        Lane { executor: Arc::clone(self), reserved_seats: Arc::clone(own) }
    }
}

impl Lane {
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
        let mut results = Vec::new();
        let mut size = 1;
        let mut has_failed = false;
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

    async fn seat(&self) -> Option<SemaphorePermit<'_>> {
        tokio::select! {
            biased;
            seat = self.reserved_seats.acquire() => seat.ok(),
            seat = self.executor.shared_seats.acquire() => seat.ok(),
        }
    }

    async fn answer(&self, query: &Query) -> Answer {
        let _seat = self.seat().await;
        match query {
            Query::Get(path) => {
                self.executor.client.send(Method::GET, path, &Value::Null).await.map_err(failure)
            }
            Query::Post(path, body) => {
                self.executor.client.send(Method::POST, path, body).await.map_err(failure)
            }
            Query::Sign(spec) => {
                let signer = self.executor.signer.as_ref().ok_or(SignError::NoAuthority);
                match signer.and_then(|signer| signer.sign(&Json::from_json(spec)?)) {
                    Ok(certificate) => Ok(certificate.to_json()),
                    Err(error) => Err(Failure { code: 422, message: error.to_string() }),
                }
            }
        }
    }

    async fn send(&self, write: &Write) -> Answer {
        let _seat = self.seat().await;
        let Write { path, body, .. } = write;
        let result = match write.verb {
            Verb::Create => self.executor.client.send(Method::POST, path, body).await,
            Verb::Update => self.executor.client.send(Method::PUT, path, body).await,
            Verb::Patch => self.executor.client.patch(path, Patch::Merge, body).await,
            Verb::Delete => self.executor.client.send(Method::DELETE, path, body).await,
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
