//! The `http` backend: GET and POST for the state, LOCK and UNLOCK for its lock.

use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use isopod_aws::http::{Answer, Http};
use md5::{Digest, Md5};

use crate::settings::Settings;
use crate::{BackendError, DEFAULT_WORKSPACE, LockInfo, Storage};

struct HttpBackend {
    http: Http,
    address: String,
    update_method: String,
    lock: Option<(String, String)>,
    unlock: Option<(String, String)>,
    headers: Vec<(String, String)>,
    lock_id: Mutex<Option<String>>,
}

pub(crate) fn open(settings: &mut Settings) -> Result<Box<dyn Storage>, BackendError> {
    let address = settings.required("address", &["TF_HTTP_ADDRESS"])?;
    let insecure = settings.flag("skip_cert_verification", &[]);
    let mut headers = Vec::from_iter(settings.map("headers"));
    let retries = settings.number("retry_max", &["TF_HTTP_RETRY_MAX"])?;
    let min_wait = settings.number("retry_wait_min", &["TF_HTTP_RETRY_WAIT_MIN"])?;
    let max_wait = settings.number("retry_wait_max", &["TF_HTTP_RETRY_WAIT_MAX"])?;

    let mut text = |name: &str| settings.text(name, &[&format!("TF_HTTP_{}", name.to_uppercase())]);
    let password = text("password").unwrap_or_default();
    headers.extend(
        text("username").map(|user| {
            ("authorization".into(), isopod_http::basic_authorization(&user, &password))
        }),
    );
    let identity = crate::tls::identity(
        ("client_certificate_pem", text("client_certificate_pem")),
        ("client_private_key_pem", text("client_private_key_pem")),
    )?;
    let mut http = Http::new(text("client_ca_certificate_pem"), identity, insecure)?;
    let duration = |seconds: u32| Duration::from_secs(seconds.into());
    http.retries = retries.unwrap_or(http.retries);
    http.min_wait = min_wait.map_or(http.min_wait, duration);
    http.max_wait = max_wait.map_or(http.max_wait, duration);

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
        lock_id: Mutex::default(),
    }))
}

/// Removes `USER:PASSWORD@` from a URL, and returns the header that it stands for.
fn split_login(url: &str) -> Result<(String, Option<String>), BackendError> {
    let (url, login) = isopod_http::Url::parse_with_login(url)?;
    let plain = format!("{}://{}{}", url.scheme().as_str(), url.authority(), url.target());
    Ok((plain, login.map(|(user, password)| isopod_http::basic_authorization(&user, &password))))
}

impl HttpBackend {
    fn lock_id(&self) -> MutexGuard<'_, Option<String>> {
        isopod_base::lock(&self.lock_id)
    }

    fn send(
        &self,
        workspace: &str,
        method: &str,
        url: &str,
        body: &[u8],
    ) -> Result<Answer, BackendError> {
        if workspace != DEFAULT_WORKSPACE {
            return Err(BackendError::InvalidSetting(
                "the http backend does not support workspaces",
            ));
        }
        let (url, login) = split_login(url)?;
        let mut headers = self.headers.clone();
        if !headers.iter().any(|(name, _)| name.eq_ignore_ascii_case("authorization")) {
            headers.extend(login.map(|login| ("authorization".into(), login)));
        }
        if !body.is_empty() {
            headers.extend([
                ("content-type".into(), "application/json".into()),
                ("content-md5".into(), BASE64_STANDARD.encode(Md5::digest(body))),
            ]);
        }
        Ok(self.http.send(method, &url, &headers, body)?)
    }
}

impl Storage for HttpBackend {
    fn get(&self, workspace: &str) -> Result<Option<Vec<u8>>, BackendError> {
        Ok(self
            .send(workspace, "GET", &self.address, &[])?
            .optional()?
            .filter(|body| !body.is_empty()))
    }

    fn put(&self, workspace: &str, bytes: &[u8]) -> Result<(), BackendError> {
        let query = self
            .lock_id()
            .as_ref()
            .map(|id| format!("{}ID={id}", if self.address.contains('?') { '&' } else { '?' }))
            .unwrap_or_default();
        self.send(workspace, &self.update_method, &format!("{}{query}", self.address), bytes)?
            .success()?;
        Ok(())
    }

    fn delete(&self, workspace: &str) -> Result<(), BackendError> {
        self.send(workspace, "DELETE", &self.address, &[])?.success()?;
        Ok(())
    }

    fn workspaces(&self) -> Result<Vec<String>, BackendError> {
        Ok(Vec::new())
    }

    fn lock(&self, workspace: &str, info: &LockInfo) -> Result<Option<LockInfo>, BackendError> {
        let Some((method, url)) = &self.lock else { return Ok(None) };
        let answer = self.send(workspace, method, url, info.to_json().as_bytes())?;
        if !matches!(answer.status, 409 | 423) {
            answer.success()?;
        } else if let Some(holder) = LockInfo::parse(&answer.body).unless_same(info) {
            return Ok(Some(holder));
        }
        *self.lock_id() = Some(info.id.clone());
        Ok(None)
    }

    fn unlock(&self, workspace: &str, info: &LockInfo) -> Result<(), BackendError> {
        if let Some((method, url)) = &self.unlock {
            self.send(workspace, method, url, info.to_json().as_bytes())?.success()?;
        }
        *self.lock_id() = None;
        Ok(())
    }

    fn location(&self, _: &str) -> Option<String> {
        Some(format!("http {}", split_login(&self.address).ok()?.0))
    }
}
