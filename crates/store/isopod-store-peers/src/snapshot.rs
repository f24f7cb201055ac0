//! Snapshot transfers. Each has a connection of its own, so that messages go on meanwhile. When the
//! connection breaks, another one resumes where it ended.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use isopod_store::{Incoming, Outgoing, StateId, Store};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::mpsc;

use crate::connection::{Purpose, Stream, answer, read_frame, reply, write_frame};
use crate::link::connect_for;
use crate::peers::Inner;
use crate::{PeerError, Refusal};

/// Blocks that wait between the disk or the memory and the network.
const BLOCKS: usize = 4;
/// Connections in a row that may bring nothing new before a state is given up.
const ATTEMPTS: u32 = 6;
/// The pause before the second attempt, which then doubles. The sum is longer than the receiver
/// takes to notice that a connection is dead.
const FIRST_PAUSE: Duration = Duration::from_millis(200);

/// Sends a snapshot, and reports the outcome to the store.
pub(crate) async fn send(inner: Arc<Inner>, to: u64, state: Outgoing) {
    let index = state.index();
    tracing::info!(peer = format!("{to:x}"), index, "sending a snapshot to a peer");
    let outcome = send_all(&inner, to, &state).await;
    if let Err(error) = &outcome {
        let error = isopod_base::chain(error).to_string();
        tracing::warn!(
            peer = format!("{to:x}"),
            index,
            error,
            "a peer did not accept the snapshot"
        );
    }
    let Some(store) = inner.store() else { return };
    let reported = tokio::task::spawn_blocking(move || store.snapshot_sent(to, outcome.is_ok()));
    // The task fails only when the runtime shuts down.
    let _ = reported.await;
}

/// Sends a state on as many connections as it needs.
async fn send_all(inner: &Inner, to: u64, state: &Outgoing) -> Result<(), PeerError> {
    let mut there = 0;
    let mut attempts = 0;
    loop {
        let before = there;
        let Err(error) = send_rest(inner, to, state, &mut there).await else { return Ok(()) };

        attempts = if there > before { 1 } else { attempts + 1 };
        let is_over = matches!(error, PeerError::Refused(refusal) if refusal != Refusal::Busy);
        if is_over || attempts == ATTEMPTS || inner.store().is_none() {
            return Err(error);
        }
        let cause = isopod_base::chain(&error).to_string();
        tracing::debug!(peer = format!("{to:x}"), blocks = there, "resuming a snapshot: {cause}");
        tokio::time::sleep(FIRST_PAUSE * (1 << (attempts - 1))).await;
    }
}

/// Sends what the other member lacks of a state. `there` is how many blocks it had at first.
async fn send_rest(
    inner: &Inner,
    to: u64,
    state: &Outgoing,
    there: &mut u64,
) -> Result<(), PeerError> {
    let mut stream = connect_for(inner, to, Purpose::State).await?;
    let StateId { term, number } = state.id();
    stream.write_u64_le(term).await?;
    stream.write_u64_le(number).await?;
    stream.flush().await?;
    answer(&mut stream).await?;
    *there = stream.read_u64_le().await?;

    let (sender, mut blocks) = mpsc::channel::<Bytes>(BLOCKS);
    let state = state.clone();
    let skipped = usize::try_from(*there).unwrap_or(usize::MAX);
    // Putting the blocks together is work that must not hold up the connections.
    tokio::task::spawn_blocking(move || {
        state.blocks().skip(skipped).try_for_each(|block| sender.blocking_send(block))
    });
    while let Some(block) = blocks.recv().await {
        write_frame(&mut stream, &block).await?;
    }

    write_frame(&mut stream, &[]).await?;
    stream.flush().await?;
    answer(&mut stream).await
}

/// Takes a state that a member sends, or the rest of it.
pub(crate) async fn receive(mut stream: Stream, store: &Store, from: u64) -> Result<(), PeerError> {
    let id = StateId { term: stream.read_u64_le().await?, number: stream.read_u64_le().await? };
    let Some(incoming) = store.receive_snapshot(from, id) else {
        return Ok(reply(&mut stream, Some(Refusal::Busy)).await?);
    };

    reply(&mut stream, None).await?;
    stream.write_u64_le(incoming.blocks()).await?;
    stream.flush().await?;
    receive_blocks(stream, incoming).await
}

/// The answer comes when the state is on the disk. What came before the connection breaks is kept.
async fn receive_blocks(mut stream: Stream, incoming: Incoming) -> Result<(), PeerError> {
    let (sender, mut blocks) = mpsc::channel::<Bytes>(BLOCKS);
    let writing = tokio::task::spawn_blocking(move || {
        let mut incoming = incoming;
        while let Some(block) = blocks.blocking_recv() {
            if block.is_empty() {
                return incoming.finish().map(|()| true);
            }
            incoming.push(block)?;
        }
        Ok::<_, isopod_store::checkpoint::CheckpointError>(false)
    });

    loop {
        let block = read_frame(&mut stream).await?;
        let is_last = block.is_empty();
        if sender.send(block).await.is_err() || is_last {
            break;
        }
    }
    drop(sender);

    let refusal = match writing.await {
        Ok(Ok(true)) => None,
        Ok(Err(error)) => {
            let error = isopod_base::chain(&error).to_string();
            tracing::warn!(error, "cannot apply the snapshot that a peer sent");
            Some(Refusal::Busy)
        }
        _ => Some(Refusal::Busy),
    };
    Ok(reply(&mut stream, refusal).await?)
}
