//! Files at any address, for builds: redirects are followed, and broken connections resumed.

use std::net::IpAddr;

use bytes::Bytes;
use http::StatusCode;
use isopod_http::{Downgrade, Request};

use crate::client::Client;
use crate::error::Error;

/// A file on its way.
#[derive(Debug)]
pub struct Download {
    transfer: isopod_http::Download,
    client: Client,
    /// Name that the server suggests.
    pub name: Option<String>,
    /// The last modification time, as the server writes it (RFC 9110).
    pub modified: Option<String>,
}

impl Client {
    /// Begins to fetch a file, from any address but the `closed` ones.
    pub async fn download(&self, url: &str, closed: &'static [IpAddr]) -> Result<Download, Error> {
        let mut request = Request::get(url)?;
        request.trust.closed_addresses = closed;
        request.trust.insecure = self.shared().config.is_insecure(&request.url.authority());
        let shared = self.shared();
        let transfer =
            shared.transport.download(request, Downgrade::Allow, &shared.config.retry).await?;

        let response = &transfer.response;
        let status = response.status;
        let url = response.url.clone();
        if status == StatusCode::NOT_FOUND {
            return Err(Error::NoFile { url: url.to_string() });
        }
        if status != StatusCode::OK {
            let reason = format!("unexpected status {status}, expected 200 OK");
            return Err(Error::Protocol { url: url.to_string(), reason });
        }
        let name = response.header("content-disposition").and_then(file_name);
        let modified = response.header("last-modified").map(str::to_owned);
        Ok(Download { transfer, client: self.clone(), name, modified })
    }
}

impl Download {
    /// The next bytes; nothing at the end.
    pub async fn chunk(&mut self) -> Result<Option<Bytes>, Error> {
        Ok(self.transfer.chunk(&self.client.shared().transport).await?)
    }
}

/// The name in `attachment; filename="x"`, if it is a plain one.
fn file_name(header: &str) -> Option<String> {
    let name = header.split(';').find_map(|part| part.trim().strip_prefix("filename="))?;
    let name = name.trim_matches('"').rsplit('/').next().unwrap_or_default();
    (!name.is_empty() && name != "." && name != "..").then(|| name.to_owned())
}

#[cfg(test)]
mod tests {
    #[test]
    fn names_are_plain() {
        for (header, name) in [
            ("attachment; filename=\"a.tar\"", Some("a.tar")),
            ("attachment; filename=../../b", Some("b")),
            ("inline", None),
            ("attachment; filename=\"..\"", None),
        ] {
            assert_eq!(super::file_name(header).as_deref(), name, "{header}");
        }
    }
}
