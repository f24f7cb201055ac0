//! A repository on a server of restic's REST protocol, version 2, such as `rest-server`.

use std::io::{self, ErrorKind};
use std::ops::Range;

use bytes::Bytes;
use isopod_aws::http::{Answer, Http};
use isopod_http::{Options, basic_authorization};
use serde::Deserialize;

use super::Store;
use crate::location::{Login, Variables};

const MEDIA_TYPE: &str = "application/vnd.x.restic.rest.v2";
const RETRIES: u32 = 6;

pub(crate) struct Rest {
    pub(crate) http: Http,
    /// Ends with a slash.
    url: String,
    authorization: Option<String>,
}

#[derive(Deserialize)]
struct Listed {
    name: String,
    size: u64,
}

impl Rest {
    /// Reads restic's variables for the login and the CA.
    pub(crate) fn new(url: &str, login: Option<&Login>, variables: &Variables) -> io::Result<Self> {
        let mut options = Options::from_environment();
        options.authority_files.extend(variables.get("RESTIC_CACERT").map(Into::into));
        let mut http = Http::with_options(options, None, None, false).map_err(io::Error::other)?;
        http.retries = RETRIES;

        let from_environment = || {
            let password = variables.get("RESTIC_REST_PASSWORD").unwrap_or_default();
            variables.get("RESTIC_REST_USERNAME").map(|user| basic_authorization(&user, &password))
        };
        let given = login.map(|login| basic_authorization(&login.user, &login.password));
        Ok(Self { http, url: url.to_owned(), authorization: given.or_else(from_environment) })
    }

    fn send(
        &self,
        method: &str,
        path: &str,
        range: Option<&Range<u64>>,
        body: &[u8],
    ) -> io::Result<Answer> {
        // The protocol has no directories below `data`.
        let path = match path.split('/').collect::<Vec<_>>()[..] {
            ["data", _, name] => format!("data/{name}"),
            _ => path.to_owned(),
        };
        let mut headers = vec![("accept".to_owned(), MEDIA_TYPE.to_owned())];
        headers.extend(self.authorization.clone().map(|it| ("authorization".to_owned(), it)));
        headers
            .extend(range.map(|it| ("range".into(), format!("bytes={}-{}", it.start, it.end - 1))));

        let url = format!("{}{path}", self.url);
        self.http.send(method, &url, &headers, body).map_err(io::Error::other)
    }
}

fn body_of(answer: Answer) -> io::Result<Vec<u8>> {
    answer.optional().map_err(io::Error::other)?.ok_or_else(|| ErrorKind::NotFound.into())
}

impl Store for Rest {
    fn create(&self) -> io::Result<()> {
        body_of(self.send("POST", "?create=true", None, &[])?).map(drop)
    }

    fn list(&self, directory: &str) -> io::Result<Vec<(String, u64)>> {
        let json = match body_of(self.send("GET", &format!("{directory}/"), None, &[])?) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
            json => json?,
        };
        let files: Option<Vec<Listed>> = serde_json::from_slice(&json).map_err(|_| {
            io::Error::other("the answer is no listing of restic's REST protocol 2")
        })?;

        let path = |name: &str| match name.get(..2) {
            Some(start) if directory == "data" => format!("data/{start}/{name}"),
            _ => format!("{directory}/{name}"),
        };
        Ok(files.into_iter().flatten().map(|file| (path(&file.name), file.size)).collect())
    }

    fn read(&self, path: &str, range: Option<Range<u64>>) -> io::Result<Bytes> {
        if range.as_ref().is_some_and(Range::is_empty) {
            return Ok(Bytes::new());
        }
        let content = body_of(self.send("GET", path, range.as_ref(), &[])?)?;
        if range.is_some_and(|range| content.len() as u64 != range.end - range.start) {
            return Err(io::Error::other("the server did not send the requested range"));
        }
        Ok(content.into())
    }

    fn write(&self, path: &str, content: &[Bytes]) -> io::Result<()> {
        let content = content.concat();
        let answer = self.send("POST", path, None, &content)?;

        // The server refuses to overwrite, also when a request is repeated after a lost answer.
        if answer.status == 403 && self.read(path, None).is_ok_and(|stored| stored == content) {
            return Ok(());
        }
        answer.success().map(drop).map_err(io::Error::other)
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        self.send("DELETE", path, None, &[])?.optional().map(drop).map_err(io::Error::other)
    }

    /// Such a server refuses a deletion before it looks for the file. No file has this hash.
    fn is_append_only(&self) -> io::Result<bool> {
        let path = format!("snapshots/{}", "0".repeat(64));
        Ok(self.send("DELETE", &path, None, &[])?.status == 403)
    }
}
