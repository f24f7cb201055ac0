//! Keys as they were: at compacted revisions and at times, as far as isopod's store keeps history.
//! etcd keeps none, and says that it does not know such calls.

use isopod_base::times::Timestamp;
use isopod_base::units::parse_duration;
use isopod_etcd_client::proto::etcdserverpb::{RangeRequest, RangeResponse};
use isopod_etcd_client::proto::isopodpb::HistoryFindRequest;
use isopod_etcd_client::{Client, Error};
use tonic::Code;

use crate::context::Context;
use crate::failure::{ERROR, Failure};

/// Reads keys; at a compacted revision from the history, if there is one.
pub(super) async fn read(
    context: &Context,
    client: &Client,
    request: &RangeRequest,
) -> Result<RangeResponse, Failure> {
    let read = || async {
        let answer = client.range(request.clone()).await;
        match answer {
            Err(error) if request.revision > 0 && error.code() == Some(Code::OutOfRange) => {
                let answer = client.history_range(request.clone()).await;
                answer.map_err(|other| if is_unknown(&other) { error } else { other })
            }
            answer => answer,
        }
    };
    context.call(read).await
}

/// Whether the server has no such call.
pub(super) fn is_unknown(error: &Error) -> bool {
    error.code() == Some(Code::Unimplemented)
}

/// The revision that was current at a time: RFC 3339, or an age such as `-5m`.
pub(super) async fn revision_at(
    context: &Context,
    client: &Client,
    text: &str,
) -> Result<i64, Failure> {
    let request = HistoryFindRequest { time: seconds(text, Timestamp::now())? };
    let find = || async {
        match client.history_find(request).await {
            Err(error) if is_unknown(&error) => Ok(None),
            answer => answer.map(Some),
        }
    };
    let found = context.call(find).await?;
    found.map(|found| found.revision).ok_or_else(|| {
        Failure::new(ERROR, "the server does not support reads by time: only isopod store does")
    })
}

/// Whole seconds since 1970.
fn seconds(text: &str, now: Timestamp) -> Result<i64, Failure> {
    let invalid = || {
        let expected = "expected RFC 3339, such as 2026-05-01T12:00:00Z, or an age, such as -5m";
        Failure::arguments(format!("invalid time {text:?}: {expected}"))
    };
    let time = match text.strip_prefix('-') {
        Some(age) => {
            let age = parse_duration(age).map_err(|_| invalid())?;
            Timestamp::from_nanos(now.nanos() - age.as_nanos().cast_signed())
        }
        None => Timestamp::parse(text).map_err(|_| invalid())?,
    };
    if time > now {
        return Err(Failure::arguments(format!("{text} is in the future")));
    }
    Ok(time.seconds())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_and_ages() {
        let now = Timestamp::parse("2026-05-01T12:00:00.5Z").expect("valid");
        let at = |text| seconds(text, now).map_err(|failure| failure.message.unwrap_or_default());
        assert_eq!(at("-1h30m"), at("2026-05-01T12:30:00+02:00"));
        assert_eq!(at("-0s"), Ok(now.seconds()));
        assert_eq!(
            at("2026-05-01T12:00:01Z").unwrap_err(),
            "2026-05-01T12:00:01Z is in the future"
        );
        for wrong in ["", "5m", "-", "-5", "--5m", "yesterday", "2026-05-01", "-5d"] {
            let error = at(wrong).unwrap_err();
            assert!(error.starts_with(&format!("invalid time {wrong:?}: expected")), "{error}");
        }
    }
}
