//! The objects in a folder of an S3 bucket.

use std::io::{self, ErrorKind};
use std::ops::Range;

use base64::prelude::{BASE64_STANDARD, Engine};
use isopod_http::encode;
use md5::{Digest, Md5};

use crate::http::Answer;
use crate::{Aws, Call, xml_texts};

/// A folder of a bucket. Paths are relative to it.
pub struct Bucket {
    aws: Aws,
    url: String,
    /// Empty, or ends with a slash.
    prefix: String,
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
            let page = String::from_utf8_lossy(&self.send("GET", &url, &[], &[])?).into_owned();
            let next = read_page(&page, &self.prefix, &mut files)?;

            let Some(token) = next else { return Ok(files) };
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

/// Adds the objects of a `ListObjectsV2` answer to `files`, and returns the next page's token.
///
/// A listing that is taken for complete by mistake would let a prune delete data in use.
fn read_page(
    page: &str,
    prefix: &str,
    files: &mut Vec<(String, u64)>,
) -> io::Result<Option<String>> {
    let invalid =
        || io::Error::other("the server's listing is not a complete ListObjectsV2 answer");
    let keys = xml_texts(page, "Key");
    let sizes = xml_texts(page, "Size");
    if !page.contains("</ListBucketResult>") || keys.len() != sizes.len() {
        return Err(invalid());
    }

    for (key, size) in keys.iter().zip(sizes) {
        let path = key.strip_prefix(prefix).ok_or_else(invalid)?;
        files.push((path.to_owned(), size.parse().map_err(|_| invalid())?));
    }

    if xml_texts(page, "IsTruncated") == ["true"] {
        xml_texts(page, "NextContinuationToken").pop().map(Some).ok_or_else(invalid)
    } else {
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listing_is_complete_or_an_error() {
        let object = "<Contents><Key>a&amp;b/keys/1</Key><Size>7</Size></Contents>";
        let more = "<IsTruncated>true</IsTruncated>";
        let token = "<NextContinuationToken>t</NextContinuationToken>";
        let read = |inner: &str| {
            let mut files = Vec::new();
            let page = format!("<ListBucketResult>{inner}</ListBucketResult>");
            read_page(&page, "a&b/", &mut files).ok().map(|next| (files, next))
        };

        let files = vec![("keys/1".to_owned(), 7)];
        assert_eq!(read(object), Some((files.clone(), None)));
        assert_eq!(read(&format!("{more}{token}{object}")), Some((files, Some("t".into()))));
        assert_eq!(read(&format!("{more}{object}")), None);
        assert_eq!(read("<Key>other/keys/1</Key><Size>7</Size>"), None);
        assert!(read_page("<html>Sign in</html>", "", &mut Vec::new()).is_err());
    }
}
