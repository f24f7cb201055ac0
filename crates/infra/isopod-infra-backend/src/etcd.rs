//! The `etcdv3` backend, for etcd and `isopod store`. A workspace is one key below a prefix.

use std::sync::atomic::{AtomicBool, Ordering};

use isopod_etcd_client::proto::etcdserverpb::compare::{CompareTarget, TargetUnion};
use isopod_etcd_client::proto::etcdserverpb::{
    Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest, request_op,
};
use isopod_etcd_client::{Client, Error, Options, TlsOptions};
use isopod_http::{Retries, RetryPolicy, Setback};
use tonic::Code;

use crate::settings::Settings;
use crate::{BackendError, LockInfo, Storage, tls};

/// The suffix of the key that holds a workspace's lock.
const LOCK_SUFFIX: &str = ".lockinfo";

struct Etcd {
    client: Client,
    /// The client is asynchronous, and [`Storage`] is not.
    runtime: tokio::runtime::Runtime,
    /// The sorted endpoints, which identify the cluster in [`Storage::location`].
    endpoints: Vec<String>,
    prefix: String,
    locking: bool,
    has_answered: AtomicBool,
}

/// Validates the backend's settings, and connects to the cluster.
pub(crate) fn open(settings: &mut Settings) -> Result<Box<dyn Storage>, BackendError> {
    let endpoints = settings.take("endpoints");
    let mut options = Options::new(
        endpoints.children().chain([&endpoints]).filter_map(|endpoint| endpoint.as_str()),
    );
    if options.endpoints.is_empty() {
        return Err(BackendError::MissingArgument("endpoints"));
    }

    let mut endpoints: Vec<String> = options.endpoints.iter().map(ToString::to_string).collect();
    endpoints.sort();

    // Half of a login or of a client certificate must not connect as somebody else.
    options.user = tls::identity(
        ("username", settings.text("username", &["ETCDV3_USERNAME"])),
        ("password", settings.text("password", &["ETCDV3_PASSWORD"])),
    )?;
    let identity = tls::identity(
        ("cert_path", settings.text("cert_path", &[])),
        ("key_path", settings.text("key_path", &[])),
    )?;
    let identity = identity.map(|(certificate, key)| (certificate.into(), key.into()));
    let authorities = settings.text("cacert_path", &[]).map(Into::into);
    if authorities.is_some() || identity.is_some() {
        options.tls = Some(TlsOptions { authorities, identity, ..TlsOptions::default() });
    }

    let prefix = settings.text("prefix", &[]).unwrap_or_default();
    let locking = settings.text("lock", &[]).is_none_or(|lock| lock != "false");
    settings.done();

    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    let client = runtime.block_on(Client::connect(options))?;
    Ok(Box::new(Etcd { client, runtime, endpoints, prefix, locking, has_answered: false.into() }))
}

impl Etcd {
    fn key(&self, workspace: &str, suffix: &str) -> Vec<u8> {
        format!("{}{workspace}{suffix}", self.prefix).into_bytes()
    }

    /// Makes a call, and again after a failure that may pass. It must be safe to repeat.
    fn call<T>(&self, call: impl AsyncFn(&Client) -> Result<T, Error>) -> Result<T, BackendError> {
        let mut retries = Retries::new(&RetryPolicy::USUAL);
        loop {
            let result = self.runtime.block_on(call(&self.client));
            let has_answered = self.has_answered.fetch_or(result.is_ok(), Ordering::Relaxed);
            let Err(error) = &result else { return Ok(result?) };

            // gRPC reports a broken connection with any of these codes.
            let is_transient = matches!(
                error.code(),
                Some(Code::Unavailable | Code::Unknown | Code::Cancelled | Code::Internal)
            );
            let setback = if has_answered { Setback::Failure } else { Setback::Unreached };
            match retries.next_wait(setback).filter(|_| is_transient) {
                Some(wait) => std::thread::sleep(wait),
                None => return Ok(result?),
            }
        }
    }

    fn value(&self, key: Vec<u8>) -> Result<Option<Vec<u8>>, BackendError> {
        let request = RangeRequest { key: key.into(), ..Default::default() };
        let mut response = self.call(async |client| client.range(request.clone()).await)?;
        Ok(response.kvs.pop().map(|pair| pair.value.to_vec()))
    }

    /// Runs an operation in one transaction with its condition. Returns whether that held.
    fn run_if(&self, condition: Compare, then: request_op::Request) -> Result<bool, BackendError> {
        let success = vec![RequestOp { request: Some(then) }];
        let request = TxnRequest { compare: vec![condition], success, failure: Vec::new() };
        Ok(self.call(async |client| client.txn(request.clone()).await)?.succeeded)
    }

    /// Creates a key, unless it exists. Returns whether it was created.
    fn create(&self, key: &[u8], value: Vec<u8>) -> Result<bool, BackendError> {
        // A key that does not exist has the creation revision 0.
        let is_absent = Compare {
            key: key.to_vec().into(),
            target: CompareTarget::Create.into(),
            target_union: Some(TargetUnion::CreateRevision(0)),
            ..Default::default()
        };
        let put =
            PutRequest { key: key.to_vec().into(), value: value.into(), ..Default::default() };
        self.run_if(is_absent, request_op::Request::RequestPut(put))
    }

    /// Removes a key if it has this value. A repeated request may meet the lock of the next run.
    fn remove_if(&self, key: Vec<u8>, value: Vec<u8>) -> Result<(), BackendError> {
        let is_unchanged = Compare {
            key: key.clone().into(),
            target: CompareTarget::Value.into(),
            target_union: Some(TargetUnion::Value(value.into())),
            ..Default::default()
        };
        let delete = DeleteRangeRequest { key: key.into(), ..Default::default() };
        self.run_if(is_unchanged, request_op::Request::RequestDeleteRange(delete)).map(drop)
    }
}

impl Storage for Etcd {
    fn location(&self, workspace: &str) -> Option<String> {
        Some(format!("etcdv3 {} {}{workspace}", self.endpoints.join(","), self.prefix))
    }

    fn get(&self, workspace: &str) -> Result<Option<Vec<u8>>, BackendError> {
        self.value(self.key(workspace, ""))
    }

    fn put(&self, workspace: &str, bytes: &[u8]) -> Result<(), BackendError> {
        let request = PutRequest {
            key: self.key(workspace, "").into(),
            value: bytes.to_vec().into(),
            ..Default::default()
        };
        self.call(async |client| client.put(request.clone()).await).map(drop)
    }

    fn delete(&self, workspace: &str) -> Result<(), BackendError> {
        let request =
            DeleteRangeRequest { key: self.key(workspace, "").into(), ..Default::default() };
        self.call(async |client| client.delete_range(request.clone()).await).map(drop)
    }

    fn workspaces(&self) -> Result<Vec<String>, BackendError> {
        // The range holds every name after the prefix that starts with an ASCII character.
        let request = RangeRequest {
            key: self.key("", "\0").into(),
            range_end: self.key("", "\x7f").into(),
            keys_only: true,
            ..Default::default()
        };
        let keys = self.call(async |client| client.range(request.clone()).await)?.kvs;

        // A name with a slash belongs to a longer prefix.
        Ok(keys
            .iter()
            .map(|pair| String::from_utf8_lossy(&pair.key[self.prefix.len()..]).into_owned())
            .filter(|name| !name.ends_with(LOCK_SUFFIX) && !name.contains('/'))
            .collect())
    }

    fn lock(&self, workspace: &str, info: &LockInfo) -> Result<Option<LockInfo>, BackendError> {
        if !self.locking {
            return Ok(None);
        }

        let key = self.key(workspace, LOCK_SUFFIX);
        let is_acquired = self.create(&key, info.to_json().into())?;
        if is_acquired {
            return Ok(None);
        }

        // If the holder has released the lock meanwhile, its details are empty.
        let holder = self.value(key)?.unwrap_or_default();
        Ok(LockInfo::parse(&holder).unless_same(info))
    }

    fn unlock(&self, workspace: &str, info: &LockInfo) -> Result<(), BackendError> {
        let key = self.key(workspace, LOCK_SUFFIX);
        let holder = self.value(key.clone())?;
        let Some(holder) = holder.filter(|_| self.locking) else { return Ok(()) };

        info.check_holder(&LockInfo::parse(&holder))?;
        self.remove_if(key, holder)
    }
}
