//! The `etcdv3` backend, for etcd and `isopod store`. A workspace is one key below a prefix.

use isopod_etcd_client::proto::etcdserverpb::compare::{CompareTarget, TargetUnion};
use isopod_etcd_client::proto::etcdserverpb::{
    Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest, request_op,
};
use isopod_etcd_client::{Client, Options, TlsOptions};

use crate::settings::Settings;
use crate::{BackendError, LockInfo, Storage, tls};

const LOCK_SUFFIX: &str = ".lockinfo";

struct Etcd {
    client: Client,
    runtime: tokio::runtime::Runtime,
    endpoints: Vec<String>,
    prefix: String,
    locking: bool,
}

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

    let (prefix, locking) = (
        settings.text("prefix", &[]).unwrap_or_default(),
        settings.text("lock", &[]).is_none_or(|lock| lock != "false"),
    );
    settings.done();
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    Ok(Box::new(Etcd {
        client: runtime.block_on(Client::connect(options))?,
        runtime,
        endpoints,
        prefix,
        locking,
    }))
}

impl Etcd {
    fn key(&self, workspace: &str, suffix: &str) -> Vec<u8> {
        format!("{}{workspace}{suffix}", self.prefix).into_bytes()
    }

    fn value(&self, key: Vec<u8>) -> Result<Option<Vec<u8>>, BackendError> {
        Ok(self
            .runtime
            .block_on(self.client.range(RangeRequest { key: key.into(), ..Default::default() }))?
            .kvs
            .pop()
            .map(|pair| pair.value.to_vec()))
    }

    fn remove(&self, key: Vec<u8>) -> Result<(), BackendError> {
        Ok(self
            .runtime
            .block_on(
                self.client
                    .delete_range(DeleteRangeRequest { key: key.into(), ..Default::default() }),
            )
            .map(drop)?)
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
        Ok(self
            .runtime
            .block_on(self.client.put(PutRequest {
                key: self.key(workspace, "").into(),
                value: bytes.to_vec().into(),
                ..Default::default()
            }))
            .map(drop)?)
    }

    fn delete(&self, workspace: &str) -> Result<(), BackendError> {
        self.remove(self.key(workspace, ""))
    }

    fn workspaces(&self) -> Result<Vec<String>, BackendError> {
        let request = RangeRequest {
            key: self.key("", "\0").into(),
            range_end: self.key("", "\x7f").into(),
            keys_only: true,
            ..Default::default()
        };
        let keys = self.runtime.block_on(self.client.range(request))?.kvs;
        Ok(keys
            .iter()
            .map(|pair| String::from_utf8_lossy(&pair.key[self.prefix.len()..]).into_owned())
            .filter(|name| !name.ends_with(LOCK_SUFFIX) && !name.contains('/'))
            .collect())
    }

    fn lock(&self, workspace: &str, info: &LockInfo) -> Result<Option<LockInfo>, BackendError> {
        let key = self.key(workspace, LOCK_SUFFIX);
        let absent = Compare {
            key: key.clone().into(),
            target: CompareTarget::Create.into(),
            target_union: Some(TargetUnion::CreateRevision(0)),
            ..Default::default()
        };
        let put = RequestOp {
            request: Some(request_op::Request::RequestPut(PutRequest {
                key: key.clone().into(),
                value: info.to_json().into(),
                ..Default::default()
            })),
        };
        if !self.locking {
            return Ok(None);
        }

        let take = TxnRequest { compare: vec![absent], success: vec![put], failure: Vec::new() };
        if self.runtime.block_on(self.client.txn(take))?.succeeded {
            return Ok(None);
        }
        Ok(Some(LockInfo::parse(&self.value(key)?.unwrap_or_default())))
    }

    fn unlock(&self, workspace: &str, info: &LockInfo) -> Result<(), BackendError> {
        let Some(holder) = self.value(self.key(workspace, LOCK_SUFFIX))?.filter(|_| self.locking)
        else {
            return Ok(());
        };
        info.check_holder(&LockInfo::parse(&holder))?;
        self.remove(self.key(workspace, LOCK_SUFFIX))
    }
}
