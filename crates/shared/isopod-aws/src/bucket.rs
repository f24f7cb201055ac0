//! The objects in a folder of an S3 bucket.

use std::io::{self, ErrorKind};
use std::ops::Range;

use base64::prelude::{BASE64_STANDARD, Engine};
use isopod_http::encode;
use md5::{Digest, Md5};
use serde::Deserialize;

use crate::http::Answer;
use crate::{Aws, Call, Failure};

/// A folder of a bucket. Paths are relative to it.
pub struct Bucket {
    aws: Aws,
    url: String,
    /// Empty, or ends with a slash.
    prefix: String,
}

/// One answer to `ListObjectsV2`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Page {
    /// The objects.
    #[serde(default)]
    pub contents: Vec<Object>,
    #[serde(default)]
    is_truncated: bool,
    /// The token of the next page, if there is one.
    pub next_continuation_token: Option<String>,
}

/// An entry of a listing.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Object {
    /// The whole key.
    pub key: String,
    /// The size in bytes.
    pub size: u64,
}

impl Page {
    /// Decodes an answer. A listing that is taken for complete by mistake would let a prune delete
    /// data in use, so any other document is an error.
    pub fn read(answer: Answer) -> Result<Self, Failure> {
        #[derive(Deserialize)]
        enum Document {
            ListBucketResult(Page),
        }
        let Document::ListBucketResult(mut page) = answer.xml()?;

        page.next_continuation_token.take_if(|token| token.is_empty());
        if page.is_truncated && page.next_continuation_token.is_none() {
            return Err("the server's listing is truncated, but names no next page".into());
        }
        page.next_continuation_token.take_if(|_| !page.is_truncated);
        Ok(page)
    }
}

impl Bucket {
    /// Creates the handle. `url` is `https://HOST/BUCKET` or `https://BUCKET.HOST/`.
    pub fn new(aws: Aws, url: String, folder: &str) -> Self {
        let prefix = if folder.is_empty() { String::new() } else { format!("{folder}/") };
        Self { aws, url, prefix }
    }

    /// Returns the path and size of each object whose path has a start, at any depth.
    pub fn list(&self, start: &str) -> io::Result<Vec<(String, u64)>> {
        self.list_pages(start, "")
    }

    /// Like [`Self::list`], without the objects in folders further down.
    pub fn list_shallow(&self, start: &str) -> io::Result<Vec<(String, u64)>> {
        self.list_pages(start, "delimiter=%2F&")
    }

    fn list_pages(&self, start: &str, delimiter: &str) -> io::Result<Vec<(String, u64)>> {
        let prefix = encode(&format!("{}{start}", self.prefix));
        let mut files = Vec::new();
        let mut continuation = String::new();
        loop {
            let url = format!("{}?{continuation}{delimiter}list-type=2&prefix={prefix}", self.url);
            let call = Call { service: "s3", method: "GET", url: &url, headers: &[], body: &[] };
            let page = self.aws.send(call).and_then(Page::read).map_err(io::Error::other)?;
            for Object { key, size } in page.contents {
                let stray = || io::Error::other(format!("the server lists the stray key {key}"));
                files.push((key.strip_prefix(&self.prefix).ok_or_else(stray)?.to_owned(), size));
            }

            let Some(token) = page.next_continuation_token else { return Ok(files) };
            let following = format!("continuation-token={}&", encode(&token));
            if following == continuation {
                return Err(io::Error::other("the server repeats a page of its listing"));
            }
            continuation = following;
        }
    }

    /// Reads an object, or exactly a range of it. A missing one is [`ErrorKind::NotFound`].
    pub fn read(&self, path: &str, range: Option<Range<u64>>) -> io::Result<Vec<u8>> {
        let url = self.object_url(path);
        let Some(range) = range else { return self.send("GET", &url, &[], &[]) };
        if range.is_empty() {
            return Ok(Vec::new());
        }

        let header = ("range", format!("bytes={}-{}", range.start, range.end - 1));
        let bytes = self.send("GET", &url, &[header], &[])?;
        if bytes.len() as u64 != range.end - range.start {
            return Err(io::Error::other("the server did not send the requested range"));
        }
        Ok(bytes)
    }

    /// Creates or replaces an object, which appears only once it is complete.
    pub fn write(&self, path: &str, body: &[u8]) -> io::Result<()> {
        // Buckets with Object Lock demand this header.
        let checksum = ("content-md5", BASE64_STANDARD.encode(Md5::digest(body)));
        self.send("PUT", &self.object_url(path), &[checksum], body).map(drop)
    }

    /// Removes an object, which need not exist.
    pub fn remove(&self, path: &str) -> io::Result<()> {
        match self.send("DELETE", &self.object_url(path), &[], &[]) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }

    fn object_url(&self, path: &str) -> String {
        let key = format!("{}{path}", self.prefix);
        let segments: Vec<_> = key.split('/').map(encode).collect();
        format!("{}/{}", self.url.trim_end_matches('/'), segments.join("/"))
    }

    fn send(
        &self,
        method: &str,
        url: &str,
        headers: &[(&str, String)],
        body: &[u8],
    ) -> io::Result<Vec<u8>> {
        let call = Call { service: "s3", method, url, headers, body };
        let answer: Answer = self.aws.send(call).map_err(io::Error::other)?;
        if answer.status == 404 && !answer.mentions("NoSuchBucket") {
            return Err(ErrorKind::NotFound.into());
        }
        answer.success().map_err(io::Error::other)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the keys with their sizes, and the token.
    fn read(document: &str) -> Option<String> {
        let answer = Answer { status: 200, headers: Default::default(), body: document.into() };
        let page = Page::read(answer).ok()?;
        let objects = page.contents.iter().map(|it| format!("{}={} ", it.key, it.size));
        Some(String::from_iter(objects.chain(page.next_continuation_token)))
    }

    #[test]
    fn a_listing_is_complete_or_an_error() {
        let object = "<Contents><Key>a&amp;b</Key><Size>7</Size></Contents>";
        let more = "<IsTruncated>true</IsTruncated>";
        let token = "<NextContinuationToken>t</NextContinuationToken>";
        for (inner, expected) in [
            ("", Some("")),
            (object, Some("a&b=7 ")),
            (&format!("{more}{token}{object}"), Some("a&b=7 t")),
            (&format!("{more}{object}"), None),
            ("<Contents><Key><![CDATA[<]]> &#34;</Key><Size>1</Size></Contents>", Some("< \"=1 ")),
            ("<Contents><Key>a</Key></Contents>", None),
        ] {
            let start = r#"<?xml version="1.0"?><ListBucketResult xmlns="http://s3.test/doc/">"#;
            let page = format!("{start}<Name>bucket</Name>{inner}</ListBucketResult>");
            assert_eq!(read(&page).as_deref(), expected, "{inner}");
        }
        for other in ["", "<html>Sign in</html>", &format!("<ListBucketResult>{object}")] {
            assert_eq!(read(other), None, "{other}");
        }
    }
}
