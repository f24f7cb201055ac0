//! A repository in an S3 bucket, addressed by path. An object appears only once it is complete.

use std::io::{self, ErrorKind};
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use isopod_aws::http::Answer;
use isopod_aws::{Arguments, Aws, Bucket, Call};
use isopod_http::encode;
use serde::Deserialize;

use super::Store;
use crate::location::Variables;

/// The region that servers without regions expect in a signature.
const DEFAULT_REGION: &str = "us-east-1";
/// About five minutes of retries, once the server has been reached.
const RETRIES: u32 = 20;
/// A request that fails after this time has used up its retries.
const OUTAGE: Duration = Duration::from_secs(120);

pub(crate) struct S3 {
    bucket: Bucket,
    /// Set after an outage, so that the requests of the clean-up do not each wait as long again.
    is_down: AtomicBool,
}

/// The `AWS_*` variables, and the region that the endpoint's name implies.
struct Environment<'a> {
    variables: &'a Variables,
    region: String,
    retries: Option<u32>,
}

impl Arguments for Environment<'_> {
    fn text(&mut self, name: &str, variables: &[&str]) -> Option<String> {
        variables.iter().find_map(|name| self.variables.get(name)).or_else(|| match name {
            "region" => Some(self.region.clone()),
            "max_retries" => self.retries.map(|count| count.to_string()),
            _ => None,
        })
    }
}

/// Returns the region in a name such as `s3.eu-west-1.amazonaws.com`.
fn region_of(endpoint: &str) -> &str {
    let host = endpoint.split_once("://").map_or(endpoint, |(_, host)| host);
    match host.split('.').collect::<Vec<_>>()[..] {
        ["s3", "dualstack", region, _, _, ..] | ["s3", region, _, _, ..] => region,
        _ => DEFAULT_REGION,
    }
}

/// Returns the region that a refusal names as the bucket's.
fn region_in(answer: &Answer) -> Option<String> {
    #[derive(Deserialize)]
    #[serde(rename_all = "PascalCase")]
    struct Refusal {
        region: Option<String>,
    }

    let named = answer.header("x-amz-bucket-region").map(str::to_owned);
    let region =
        named.or_else(|| quick_xml::de::from_reader::<_, Refusal>(&answer.body[..]).ok()?.region);
    // It may become a part of a host's name.
    let is_plain = |name: &String| name.bytes().all(|it| it.is_ascii_alphanumeric() || it == b'-');
    region.filter(|name| [301, 400].contains(&answer.status) && !name.is_empty() && is_plain(name))
}

impl S3 {
    pub(super) fn new(
        endpoint: &str,
        bucket: &str,
        prefix: &str,
        variables: &Variables,
    ) -> io::Result<Self> {
        let connect = |retries| {
            let mut environment =
                Environment { variables, region: region_of(endpoint).to_owned(), retries };
            Aws::new(&mut environment).map_err(io::Error::other)
        };
        let bucket = encode(bucket);

        // The region is a guess. A server that cares names the right one when it refuses.
        let url = format!("{endpoint}/{bucket}?list-type=2&max-keys=1&prefix=config");
        let probe = Call { service: "s3", method: "GET", url: &url, headers: &[], body: &[] };
        let answer = connect(None)?.send(probe).map_err(io::Error::other)?;

        let mut aws = connect(Some(RETRIES))?;
        let mut endpoint = endpoint.to_owned();
        if let Some(region) = region_in(&answer) {
            let is_public_aws = endpoint == "https://s3.amazonaws.com"
                || endpoint == format!("https://s3.{}.amazonaws.com", region_of(&endpoint));
            if is_public_aws {
                endpoint = format!("https://s3.{region}.amazonaws.com");
            }
            aws.services.region = region;
        }
        Ok(Self::of_bucket(Bucket::new(aws, format!("{endpoint}/{bucket}"), prefix)))
    }

    pub(crate) fn of_bucket(bucket: Bucket) -> Self {
        Self { bucket, is_down: AtomicBool::new(false) }
    }

    fn request<T>(&self, request: impl FnOnce(&Bucket) -> io::Result<T>) -> io::Result<T> {
        if self.is_down.load(Ordering::Relaxed) {
            return Err(io::Error::other("the server has been failing for minutes"));
        }
        let began = Instant::now();
        request(&self.bucket).inspect_err(|error| {
            let is_outage = error.kind() != ErrorKind::NotFound && began.elapsed() > OUTAGE;
            self.is_down.fetch_or(is_outage, Ordering::Relaxed);
        })
    }
}

impl Store for S3 {
    fn create(&self) -> io::Result<()> {
        Ok(())
    }

    fn list(&self, directory: &str) -> io::Result<Vec<(String, u64)>> {
        self.request(|bucket| bucket.list(&format!("{directory}/")))
    }

    fn read(&self, path: &str, range: Option<Range<u64>>) -> io::Result<Bytes> {
        self.request(|bucket| bucket.read(path, range)).map(Bytes::from)
    }

    fn write(&self, path: &str, content: &[Bytes]) -> io::Result<()> {
        self.request(|bucket| match content {
            [whole] => bucket.write(path, whole),
            pieces => bucket.write(path, &pieces.concat()),
        })
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        self.request(|bucket| bucket.remove(path))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_corrects_the_region() {
        for (status, body, expected) in [
            (400, "<Error><Region>eu-west-1</Region></Error>", Some("eu-west-1")),
            (400, "<Error><Region>example.org/</Region></Error>", None),
            (403, "<Error><Region>eu-west-1</Region></Error>", None),
            (400, "<Error></Error>", None),
        ] {
            let answer = Answer { status, headers: Default::default(), body: body.into() };
            assert_eq!(region_in(&answer).as_deref(), expected, "{status} {body}");
        }
    }

    #[test]
    fn regions() {
        for (endpoint, region) in [
            ("https://s3.eu-west-1.amazonaws.com", "eu-west-1"),
            ("https://s3.dualstack.eu-west-1.amazonaws.com", "eu-west-1"),
            ("https://s3.amazonaws.com", DEFAULT_REGION),
            ("http://127.0.0.1:9000", DEFAULT_REGION),
        ] {
            assert_eq!(region_of(endpoint), region);
        }
    }
}
