//! The `http` backend: GET and POST for the state, LOCK and UNLOCK for its lock.

use std::sync::OnceLock;

use base64::prelude::{BASE64_STANDARD, Engine};
use md5::{Digest, Md5};

use crate::settings::{Answer, Http, Settings};
use crate::{Backend, DEFAULT_WORKSPACE, Failure, LockInfo};

struct HttpBackend {
    http: Http,
    address: String,
    update_method: String,
    lock: Option<(String, String)>,
    unlock: Option<(String, String)>,
    headers: Vec<(String, String)>,
    lock_id: OnceLock<String>,
}

pub(crate) fn open(settings: &mut Settings) -> Result<Box<dyn Backend>, Failure> {
    let address = settings.required("address", &["TF_HTTP_ADDRESS"])?;
    let (insecure, headers) =
        (settings.flag("skip_cert_verification", &[]), settings.take("headers"));
    let mut headers: Vec<(String, String)> = headers
        .attributes()
        .into_iter()
        .flatten()
        .map(|(name, value)| (name.to_string(), value.as_str().unwrap_or_default().into()))
        .collect();
    let mut text = |name: &str| settings.text(name, &[&format!("TF_HTTP_{}", name.to_uppercase())]);
    let password = text("password").unwrap_or_default();
    headers.extend(
        text("username").map(|user| {
            ("authorization".into(), isopod_http::basic_authorization(&user, &password))
        }),
    );
    let mut http = Http::new(
        text("client_ca_certificate_pem"),
        text("client_certificate_pem").zip(text("client_private_key_pem")),
        insecure,
    )?;
    http.retries = text("retry_max").map_or(Ok(http.retries), |count| count.parse())?;
    // The waits between attempts are fixed.
    drop((text("retry_wait_min"), text("retry_wait_max")));
    let lock = Some(text("lock_method").unwrap_or("LOCK".into())).zip(text("lock_address"));
    let unlock = Some(text("unlock_method").unwrap_or("UNLOCK".into())).zip(text("unlock_address"));
    let update_method = text("update_method").unwrap_or("POST".into());
    settings.done();
    Ok(Box::new(HttpBackend {
        http,
        address,
        update_method,
        lock,
        unlock,
        headers,
        lock_id: OnceLock::new(),
    }))
}

impl HttpBackend {
    fn send(
        &self,
        workspace: &str,
        method: &str,
        url: &str,
        body: &[u8],
    ) -> Result<Answer, Failure> {
        if workspace != DEFAULT_WORKSPACE {
            return Err("the http backend does not support workspaces".into());
        }
        let mut headers = self.headers.clone();
        if !body.is_empty() {
            headers.extend([
                ("content-type".into(), "application/json".into()),
                ("content-md5".into(), BASE64_STANDARD.encode(Md5::digest(body))),
            ]);
        }
        self.http.send(method, url, &headers, body)
    }
}

impl Backend for HttpBackend {
    fn get(&self, workspace: &str) -> Result<Option<Vec<u8>>, Failure> {
        Ok(self
            .send(workspace, "GET", &self.address, &[])?
            .optional()?
            .filter(|body| !body.is_empty()))
    }

    fn put(&self, workspace: &str, bytes: &[u8]) -> Result<(), Failure> {
        let query = self
            .lock_id
            .get()
            .map(|id| format!("{}ID={id}", if self.address.contains('?') { '&' } else { '?' }))
            .unwrap_or_default();
        self.send(workspace, &self.update_method, &format!("{}{query}", self.address), bytes)?
            .success()
            .map(drop)
    }

    fn delete(&self, workspace: &str) -> Result<(), Failure> {
        self.send(workspace, "DELETE", &self.address, &[])?.success().map(drop)
    }

    fn workspaces(&self) -> Result<Vec<String>, Failure> {
        Ok(Vec::new())
    }

    fn lock(&self, workspace: &str, info: &LockInfo) -> Result<Option<LockInfo>, Failure> {
        let Some((method, url)) = &self.lock else { return Ok(None) };
        let answer = self.send(workspace, method, url, info.to_json().as_bytes())?;
        if matches!(answer.status, 409 | 423) {
            return Ok(Some(LockInfo::parse(&answer.body)));
        }
        answer.success()?;
        self.lock_id.set(info.id.clone()).ok();
        Ok(None)
    }

    fn unlock(&self, workspace: &str, info: &LockInfo) -> Result<(), Failure> {
        self.unlock.iter().try_for_each(|(method, url)| {
            self.send(workspace, method, url, info.to_json().as_bytes())?.success().map(drop)
        })
    }
}
