//! Keys as they were at a time, also before the compaction: the one service that etcd does not have.

use bytes::Bytes;
use isopod_base::times::Timestamp;
use isopod_etcd_client::proto::etcdserverpb::RangeRequest;
use isopod_etcd_client::proto::isopodpb::{
    HistoryChangesRequest, HistoryChangesResponse, HistoryFindRequest, HistoryFindResponse,
};
use isopod_mvcc::{self as mvcc, KeyRange, Revision, State};

use super::kv;
use crate::convert;
use crate::grpc::{Code, Status};
use crate::method::Call;

pub(crate) async fn find(
    call: Call,
    request: HistoryFindRequest,
) -> Result<HistoryFindResponse, Status> {
    call.linearize().await?;
    call.require_user()?;
    let now = Timestamp::now().seconds();
    let (found, newest) = call.api.store.with_state(|state| {
        let found = if request.time >= now {
            Ok(state.revision())
        } else {
            let moment = state.timeline().at(request.time.max(0).cast_unsigned());
            moment.map(|moment| moment.revision).ok_or_else(|| unknown_time(state))
        };
        (found, state.revision())
    });
    Ok(HistoryFindResponse { header: Some(call.header(newest)), revision: found? })
}

pub(crate) async fn range(call: Call, request: RangeRequest) -> Result<Bytes, Status> {
    let answer = kv::read_range(call.clone(), request, State::range_of_history).await;
    answer.map_err(|status| explain(&call, status))
}

pub(crate) async fn changes(
    call: Call,
    request: HistoryChangesRequest,
) -> Result<HistoryChangesResponse, Status> {
    call.linearize().await?;
    let read = |state: &State, actor: Option<&mvcc::Actor>| {
        let events = state.changes(request.revision)?;
        let mut keys = events.iter().map(|event| KeyRange::single(event.kv.key.clone()));
        keys.try_for_each(|key| state.check_range(actor, &key))?;
        Ok((events, state.revision()))
    };
    let (events, newest) = call.read(read).map_err(|status| explain(&call, status))?;
    let events = events.iter().map(convert::event).collect();
    Ok(HistoryChangesResponse { header: Some(call.header(newest)), events })
}

/// The oldest point of history, as far as it is known: a revision and a time.
fn horizon(state: &State) -> Option<(Revision, String)> {
    let (first, _) = state.timeline().bounds()?;
    let time = Timestamp::from_nanos(i128::from(first.time_s) * 1_000_000_000);
    Some((state.retained_revision().max(1), time.rfc3339()))
}

fn unknown_time(state: &State) -> Status {
    match horizon(state) {
        Some((revision, time)) => {
            let text = format!("etcdserver: history goes back to {time}, revision {revision}");
            Status::new(Code::OutOfRange, text)
        }
        None => Status::fixed(
            Code::FailedPrecondition,
            "etcdserver: times of revisions are not kept: start all members with --history-bytes",
        ),
    }
}

/// Says how far back history goes where something is compacted.
fn explain(call: &Call, status: Status) -> Status {
    let compacted = mvcc::Error::Compacted { compact_revision: 0 };
    match call.api.store.with_state(horizon) {
        Some((revision, time)) if status == Status::from(compacted) => {
            let text =
                format!("{}; history goes back to revision {revision}, {time}", status.message);
            Status::new(status.code, text)
        }
        _ => status,
    }
}
