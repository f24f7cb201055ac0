//! Accepts the connections of other members.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use isopod_base::lock;
use isopod_store::Store;
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::task::AbortHandle;

use crate::connection::{self, Hello, Purpose, Stream, read_frame, reply, write_frame};
use crate::peers::Inner;
use crate::{PeerError, Refusal, snapshot};

/// The most connections that are in their handshake, or transfer a snapshot or the member list.
/// An established connection for messages does not count: [`Readers`] allows one for each member id.
const CONNECTIONS: usize = 256;
/// The pause after a failure to accept, which most often means a lack of descriptors.
const PAUSE: Duration = Duration::from_millis(50);

/// The task that reads messages, by member id. A member's new connection aborts its previous task.
type Readers = Arc<Mutex<BTreeMap<u64, AbortHandle>>>;

/// Accepts connections until the store is closed.
pub(crate) async fn run(inner: Arc<Inner>, listener: TcpListener, secure: bool) {
    let permits = Arc::new(Semaphore::new(CONNECTIONS));
    let readers = Readers::default();
    loop {
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            () = inner.closed() => return,
        };
        let (socket, address) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(error = %error, "failed to accept a peer connection");
                tokio::time::sleep(PAUSE).await;
                continue;
            }
        };

        let Ok(permit) = Arc::clone(&permits).try_acquire_owned() else {
            tracing::debug!(%address, limit = CONNECTIONS, "too many peer connections");
            continue;
        };
        let inner = Arc::clone(&inner);
        let readers = Arc::clone(&readers);
        tokio::spawn(async move {
            tokio::select! {
                served = serve(&inner, &readers, socket, secure) => {
                    if let Err(error) = served {
                        let error = isopod_base::chain(&error).to_string();
                        tracing::debug!(%address, error, "a peer connection ended");
                    }
                }
                () = inner.closed() => {}
            }
            drop(permit);
        });
    }
}

async fn serve(
    inner: &Arc<Inner>,
    readers: &Readers,
    socket: TcpStream,
    secure: bool,
) -> Result<(), PeerError> {
    let tls = if secure { inner.tls.server() } else { None };
    let caller = socket.peer_addr()?.ip();
    let (mut stream, hello) = connection::accept(socket, tls).await?;

    let Some(store) = inner.store() else {
        return Ok(reply(&mut stream, Some(Refusal::Starting)).await?);
    };
    if let Some(refusal) = refusal(inner, &store, hello) {
        tracing::warn!(
            peer = format!("{:x}", hello.from),
            peer_cluster = format!("{:x}", hello.cluster_id),
            own_cluster = format!("{:x}", inner.membership.borrow().cluster_id),
            reason = %refusal,
            "refused a member"
        );
        return Ok(reply(&mut stream, Some(refusal)).await?);
    }

    match hello.purpose {
        Purpose::Members => {
            reply(&mut stream, None).await?;
            let members = inner.membership.borrow().to_bytes();
            write_frame(&mut stream, &members).await?;
            Ok(stream.flush().await?)
        }
        Purpose::State => {
            reply(&mut stream, None).await?;
            snapshot::receive(stream, &store, hello.from).await
        }
        Purpose::Messages => {
            inner.note_caller(hello.from, caller);
            reply(&mut stream, None).await?;
            let reader = tokio::spawn(read_messages(Arc::clone(inner), stream, store, hello.from));
            let newest = reader.abort_handle();
            let mut readers = lock(readers);
            if let Some(older) = readers.insert(hello.from, newest) {
                older.abort();
            }
            Ok(())
        }
    }
}

/// Returns the reason to refuse a connection, if there is one.
fn refusal(inner: &Inner, store: &Store, hello: Hello) -> Option<Refusal> {
    let membership = inner.membership.borrow();
    if membership.members.is_empty() {
        return Some(Refusal::Starting);
    }
    if hello.purpose == Purpose::Members {
        // A member that joins asks for the list before it knows the ids of the cluster or its peer.
        None
    } else if hello.cluster_id != membership.cluster_id {
        Some(Refusal::OtherCluster)
    } else if hello.to != store.member_id() {
        Some(Refusal::OtherMember)
    } else if membership.removed.contains(&hello.from) {
        Some(Refusal::Removed)
    } else {
        None
    }
}

/// Passes a member's messages to the store until it hangs up or is removed.
async fn read_messages(inner: Arc<Inner>, stream: Stream, store: Store, from: u64) {
    let mut stream = tokio::io::BufReader::with_capacity(64 << 10, stream);
    let mut membership = inner.membership.subscribe();
    let reading = async {
        loop {
            let message = read_frame(&mut stream).await?;
            if store.receive(from, &message).is_err() {
                return Err::<(), _>(PeerError::Protocol("an unknown message"));
            }
        }
    };

    let ended = tokio::select! {
        ended = reading => ended,
        _ = membership.wait_for(|members| members.removed.contains(&from)) => return,
        () = inner.closed() => return,
    };
    if let Err(error) = ended {
        let error = isopod_base::chain(&error).to_string();
        tracing::info!(peer = format!("{from:x}"), error, "lost a peer connection");
    }
}
