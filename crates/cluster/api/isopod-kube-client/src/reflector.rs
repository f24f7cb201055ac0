//! The list and watch of one resource as a stream of updates, for callers with their own cache.

use std::time::{Duration, Instant};

use isopod_base::Backoff;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::page::Unmanaged;
use crate::{Client, Error, Event, Object, Query, Resource};

const RETRY_MIN: Duration = Duration::from_millis(50);
const RETRY_MAX: Duration = Duration::from_secs(2);
const REFUSED_RETRY_MAX: Duration = Duration::from_secs(30);

/// News about a resource. Use a [`PackedList`](crate::PackedList) for `L` if lists can be long.
#[derive(Debug)]
pub enum Update<L = Vec<Value>> {
    /// All objects at a revision. They replace what was known.
    Listed(L, u64),
    /// An event after that.
    Watched(Event),
}

/// Lists and then watches for ever, and lists again whenever the watch cannot resume. `trim` sees
/// each object first, and removes what the caller does not need.
pub async fn reflect<L: Default + Extend<Value> + Send>(
    client: Client,
    resource: Resource,
    query: Query,
    trim: fn(&mut Value),
    sink: impl FnMut(Update<L>) + Send,
) {
    reflect_as::<L, Value>(client, resource, query, trim, sink).await;
}

/// Like [`reflect`] for all objects, for a caller that does not read `managedFields`. Listed objects
/// lack them.
pub async fn reflect_unmanaged<L: Default + Extend<Value> + Send>(
    client: Client,
    resource: Resource,
    sink: impl FnMut(Update<L>) + Send,
) {
    reflect_as::<L, Unmanaged>(client, resource, Query::default(), |_| {}, sink).await;
}

/// `T` is the type as which a listed object is parsed.
async fn reflect_as<L: Default + Extend<Value> + Send, T: DeserializeOwned + Into<Value>>(
    client: Client,
    resource: Resource,
    query: Query,
    trim: fn(&mut Value),
    mut sink: impl FnMut(Update<L>) + Send,
) {
    let mut version = None;
    let mut pause = RETRY_MIN;
    loop {
        let began = Instant::now();
        let result =
            list_and_watch::<L, T>(&client, &resource, &query, trim, &mut sink, &mut version).await;
        if began.elapsed() > RETRY_MAX {
            pause = RETRY_MIN;
        }
        let mut limit = RETRY_MAX;
        match result {
            Ok(()) => {}
            Err(Error::Transport { source, .. }) => {
                tracing::debug!(resource = %resource.plural, "watch lost: {source}")
            }
            Err(error) => {
                // 410 and 504 say that the server no longer has, or never had, the version.
                if ![410, 504].contains(&error.code()) {
                    tracing::warn!(resource = %resource.plural, "cannot watch: {error}");
                    limit = REFUSED_RETRY_MAX;
                }
                version = None;
            }
        }
        tokio::time::sleep(pause).await;
        // The ceiling depends on the failure.
        pause = Backoff::doubled(pause, limit, 1);
    }
}

async fn list_and_watch<L: Default + Extend<Value> + Send, T: DeserializeOwned + Into<Value>>(
    client: &Client,
    resource: &Resource,
    query: &Query,
    trim: fn(&mut Value),
    sink: &mut (dyn FnMut(Update<L>) + Send),
    version: &mut Option<String>,
) -> Result<(), Error> {
    let version = match version {
        Some(version) => version,
        None => {
            let (objects, listed) = client.list_trimmed::<L, T>(resource, query, trim).await?;
            sink(Update::Listed(objects, listed.parse().unwrap_or_default()));
            version.insert(listed)
        }
    };
    let mut watch = client.watch(resource, query, version).await?;
    while let Some(mut event) = watch.next().await? {
        let (Event::Applied(object) | Event::Deleted(object) | Event::Bookmark(object)) =
            &mut event;
        object["metadata"]["resourceVersion"].text().clone_into(version);
        trim(object);
        sink(Update::Watched(event));
    }
    Ok(())
}
