//! Reading, writing, transactions, compaction.

use std::time::Duration;

use bytes::Bytes;
use isopod_etcd_client::proto::etcdserverpb::{
    CompactionRequest, CompactionResponse, DeleteRangeRequest, DeleteRangeResponse, PutRequest,
    PutResponse, RangeRequest, TxnRequest, TxnResponse,
};
use isopod_mvcc as mvcc;
use isopod_mvcc::{Command, Request, Response, State};

use crate::convert;
use crate::error::{INTERNAL_MISMATCH, NOT_SUPPORTED_FOR_LEARNER};
use crate::grpc::{Code, Status, encode};
use crate::method::Call;

/// The interval of checks whether a physical compaction has freed its space, and their limit.
const CLEANING_PAUSE: Duration = Duration::from_millis(5);
const CLEANING_LIMIT: Duration = Duration::from_secs(60);

/// Keys that may be read on a thread that serves clients; others wait meanwhile.
const BRIEF_KEYS: i64 = 100;

pub(crate) async fn range(call: Call, request: RangeRequest) -> Result<Bytes, Status> {
    read_range(call, request, State::range).await
}

/// A function that answers a range request from the state.
type Reading = fn(&State, &mvcc::RangeRequest) -> Result<mvcc::RangeResponse, mvcc::Error>;

pub(super) async fn read_range(
    call: Call,
    request: RangeRequest,
    reading: Reading,
) -> Result<Bytes, Status> {
    let serializable = request.serializable;
    let request = convert::range_request(request)?;
    if !serializable {
        if call.api.store.status().learner {
            return Err(NOT_SUPPORTED_FOR_LEARNER);
        }
        call.linearize().await?;
    }

    let is_brief = request.range.is_single() || (1..=BRIEF_KEYS).contains(&request.limit);
    let read = move || {
        let response = call.read(|state, actor| {
            state.check_range(actor, &request.range)?;
            reading(state, &request)
        })?;
        Ok(encode(&convert::range_response(call.header(response.revision), response)))
    };

    if is_brief {
        return read();
    }
    let cut_short = |_| Status::new(Code::Internal, "the range read was interrupted");
    tokio::task::spawn_blocking(read).await.map_err(cut_short)?
}

pub(crate) async fn put(call: Call, request: PutRequest) -> Result<PutResponse, Status> {
    let request = convert::put_request(request)?;
    match call.propose(Request::Put(request)).await?.response {
        Response::Put(response) => {
            Ok(convert::put_response(call.header(response.revision), response))
        }
        _ => Err(INTERNAL_MISMATCH),
    }
}

pub(crate) async fn delete_range(
    call: Call,
    request: DeleteRangeRequest,
) -> Result<DeleteRangeResponse, Status> {
    let request = convert::delete_request(request)?;
    match call.propose(Request::Delete(request)).await?.response {
        Response::Delete(response) => {
            Ok(convert::delete_response(call.header(response.revision), response))
        }
        _ => Err(INTERNAL_MISMATCH),
    }
}

pub(crate) async fn txn(call: Call, request: TxnRequest) -> Result<TxnResponse, Status> {
    let request = convert::txn_request(request)?;
    request.validate(call.api.limits.max_txn_ops)?;

    // A transaction that only reads needs no entry in the log.
    let only_reads = !request.writes();
    let response = if only_reads {
        call.linearize().await?;
        call.read(|state, actor| {
            let command = Command { actor: actor.cloned(), request: Request::Txn(request) };
            state.check_command(&command)?;
            let Request::Txn(request) = &command.request else { return Ok(None) };
            state.read_txn(request).transpose()
        })?
        .ok_or(INTERNAL_MISMATCH)?
    } else {
        match call.propose(Request::Txn(request)).await?.response {
            Response::Txn(response) => response,
            _ => return Err(INTERNAL_MISMATCH),
        }
    };
    Ok(convert::txn_response(call.header(response.revision), response))
}

pub(crate) async fn compact(
    call: Call,
    request: CompactionRequest,
) -> Result<CompactionResponse, Status> {
    call.require_admin()?;
    let done = call.propose(Request::Compact(request.revision)).await?;

    if request.physical {
        let cleaned = async {
            while !call.api.store.with_state(State::is_cleaned) {
                tokio::time::sleep(CLEANING_PAUSE).await;
            }
        };
        // A reader of an old revision holds it up. The compaction is in force either way.
        tokio::time::timeout(CLEANING_LIMIT, cleaned).await.ok();
    }
    Ok(CompactionResponse { header: Some(call.header(done.revision)) })
}
