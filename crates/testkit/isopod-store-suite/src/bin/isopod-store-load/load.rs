//! The calls of a load: what is sent, and what must come back.

use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use bytes::{BufMut, Bytes, BytesMut};
use isopod_etcd_client::proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use isopod_etcd_client::proto::etcdserverpb::request_op::Request;
use isopod_etcd_client::proto::etcdserverpb::{
    Compare, PutRequest, RangeRequest, RangeResponse, RequestOp, TxnRequest, TxnResponse,
};
use prost::Message;

/// The keys of all loads begin so.
pub const PREFIX: &str = "/registry/load/";
/// Keys that one transaction of [`Kind::Fill`] writes.
const KEYS_PER_TXN: u64 = 100;
/// A prime above any number of keys in use: its multiples reach every key once, in no order.
const STRIDE: u64 = 4_294_967_311;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Put,
    Create,
    Range,
    Empty,
    Fill,
}

/// The call to make, and the load's size.
#[derive(Debug, Clone)]
pub struct Load {
    pub kind: Kind,
    pub keys: u64,
    pub value_bytes: usize,
}

impl Load {
    /// The method, as gRPC names it.
    pub fn path(&self) -> &'static str {
        match self.kind {
            Kind::Put => "/etcdserverpb.KV/Put",
            Kind::Create | Kind::Fill => "/etcdserverpb.KV/Txn",
            Kind::Range => "/etcdserverpb.KV/Range",
            Kind::Empty => "/grpc.health.v1.Health/Check",
        }
    }

    /// The number of calls to make, if it is finite.
    pub fn calls(&self) -> Option<u64> {
        (self.kind == Kind::Fill).then(|| self.keys.div_ceil(KEYS_PER_TXN))
    }

    /// Returns the generator of requests. Each run creates keys of its own.
    pub fn requests(&self) -> Requests {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let value = Bytes::from(vec![b'v'; self.value_bytes]);
        Requests { load: self.clone(), run: now.as_nanos(), value }
    }
}

/// Makes requests by their number.
pub struct Requests {
    load: Load,
    run: u128,
    value: Bytes,
}

impl Requests {
    /// The encoded request of a call, with gRPC's prefix.
    pub fn request(&self, number: u64) -> Bytes {
        match self.load.kind {
            Kind::Put => frame(&self.put(self.key(number))),
            Kind::Create => {
                let key = Bytes::from(format!("{PREFIX}{}/{number:08}", self.run));
                let absent = Compare {
                    key: key.clone(),
                    result: CompareResult::Equal.into(),
                    target: CompareTarget::Create.into(),
                    target_union: Some(TargetUnion::CreateRevision(0)),
                    ..Compare::default()
                };
                let success = vec![operation(self.put(key))];
                frame(&TxnRequest { compare: vec![absent], success, failure: Vec::new() })
            }
            Kind::Range => {
                frame(&RangeRequest { key: self.key(number), ..RangeRequest::default() })
            }
            // A request without a service is empty.
            Kind::Empty => frame(&()),
            Kind::Fill => {
                let first = number * KEYS_PER_TXN;
                let keys = first..(first + KEYS_PER_TXN).min(self.load.keys);
                let success = keys.map(|key| operation(self.put(self.key(key)))).collect();
                frame(&TxnRequest { success, ..TxnRequest::default() })
            }
        }
    }

    /// Checks that the call did what the load is about.
    pub fn check(&self, reply: Bytes) -> Result<()> {
        match self.load.kind {
            Kind::Put | Kind::Empty => {}
            Kind::Create | Kind::Fill => {
                let reply = TxnResponse::decode(reply).context("a transaction's answer")?;
                ensure!(reply.succeeded, "a key that a transaction creates was there before");
            }
            Kind::Range => {
                let reply = RangeResponse::decode(reply).context("a range's answer")?;
                ensure!(reply.count == 1, "a key is missing: run `fill` first");
            }
        }
        Ok(())
    }

    fn key(&self, number: u64) -> Bytes {
        let keys = self.load.keys;
        format!("{PREFIX}{:08}", (number % keys) * (STRIDE % keys) % keys).into()
    }

    fn put(&self, key: Bytes) -> PutRequest {
        PutRequest { key, value: self.value.clone(), ..PutRequest::default() }
    }
}

fn operation(put: PutRequest) -> RequestOp {
    RequestOp { request: Some(Request::RequestPut(put)) }
}

/// A message as it goes over the wire: not compressed, its length, itself.
pub fn frame(message: &impl Message) -> Bytes {
    let length = message.encoded_len();
    let mut frame = BytesMut::with_capacity(5 + length);
    frame.put_u8(0);
    frame.put_u32(u32::try_from(length).expect("requests are below 4 GiB"));
    message.encode_raw(&mut frame);
    frame.freeze()
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    #[test]
    fn every_key_is_written_once_in_a_round() {
        for keys in [1, 2, 1000, 65_536] {
            let requests = Load { kind: Kind::Put, keys, value_bytes: 1 }.requests();
            let found: HashSet<Bytes> = (0..keys).map(|number| requests.key(number)).collect();
            assert_eq!(found.len() as u64, keys);
            assert_eq!(requests.key(keys), requests.key(0));
        }
    }

    #[test]
    fn a_fill_ends_with_the_last_key() {
        let load = Load { kind: Kind::Fill, keys: 250, value_bytes: 1 };
        assert_eq!(load.calls(), Some(3));
        let last = load.requests().request(2);
        assert_eq!(TxnRequest::decode(&last[5..]).unwrap().success.len(), 50);
    }
}
