//! The `etcdv3` backend, for etcd and `isopod store`. A workspace is one key below a prefix.

use isopod_etcd_client::proto::etcdserverpb::compare::{CompareTarget, TargetUnion};
use isopod_etcd_client::proto::etcdserverpb::{
    Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest, request_op,
};
use isopod_etcd_client::{Client, Options, TlsOptions};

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
    Ok(Box::new(Etcd { client, runtime, endpoints, prefix, locking }))
}

impl Etcd {
    fn key(&self, workspace: &str, suffix: &str) -> Vec<u8> {
        format!("{}{workspace}{suffix}", self.prefix).into_bytes()
    }

    fn value(&self, key: Vec<u8>) -> Result<Option<Vec<u8>>, BackendError> {
        let request = RangeRequest { key: key.into(), ..Default::default() };
        let mut response = self.runtime.block_on(self.client.range(request))?;
        Ok(response.kvs.pop().map(|pair| pair.value.to_vec()))
    }

    fn remove(&self, key: Vec<u8>) -> Result<(), BackendError> {
        let request = DeleteRangeRequest { key: key.into(), ..Default::default() };
        self.runtime.block_on(self.client.delete_range(request))?;
        Ok(())
    }

    /// Creates a key in one transaction, unless it exists. Returns whether it was created.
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
        let put = RequestOp { request: Some(request_op::Request::RequestPut(put)) };

        let request =
            TxnRequest { compare: vec![is_absent], success: vec![put], failure: Vec::new() };
        Ok(self.runtime.block_on(self.client.txn(request))?.succeeded)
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
        self.runtime.block_on(self.client.put(request))?;
        Ok(())
    }

    fn delete(&self, workspace: &str) -> Result<(), BackendError> {
        self.remove(self.key(workspace, ""))
    }

    fn workspaces(&self) -> Result<Vec<String>, BackendError> {
        // The range holds every name after the prefix that starts with an ASCII character.
        let request = RangeRequest {
            key: self.key("", "\0").into(),
            range_end: self.key("", "\x7f").into(),
            keys_only: true,
            ..Default::default()
        };
        let keys = self.runtime.block_on(self.client.range(request))?.kvs;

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
        Ok(Some(LockInfo::parse(&holder)))
    }

    fn unlock(&self, workspace: &str, info: &LockInfo) -> Result<(), BackendError> {
        let key = self.key(workspace, LOCK_SUFFIX);
        let holder = self.value(key.clone())?;
        let Some(holder) = holder.filter(|_| self.locking) else { return Ok(()) };

        info.check_holder(&LockInfo::parse(&holder))?;
        self.remove(key)
    }
}
