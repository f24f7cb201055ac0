//! A repository in an S3 bucket, addressed by path. An object appears only once it is complete.

use std::io;
use std::ops::Range;

use bytes::Bytes;
use isopod_aws::{Arguments, Aws, Bucket, variable};
use isopod_http::encode;

use super::Store;

/// The region that servers without regions expect in a signature.
const DEFAULT_REGION: &str = "us-east-1";

pub(super) struct S3(Bucket);

/// The `AWS_*` variables, and the region that the endpoint's name implies.
struct Environment {
    region: String,
}

impl Arguments for Environment {
    fn text(&mut self, name: &str, variables: &[&str]) -> Option<String> {
        let set = variables.iter().find_map(|name| variable(name));
        set.or_else(|| (name == "region").then(|| self.region.clone()))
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

impl S3 {
    pub(super) fn new(endpoint: &str, bucket: &str, prefix: &str) -> io::Result<Self> {
        let mut environment = Environment { region: region_of(endpoint).to_owned() };
        let aws = Aws::new(&mut environment).map_err(io::Error::other)?;
        Ok(Self(Bucket::new(aws, format!("{endpoint}/{}", encode(bucket)), prefix)))
    }
}

impl Store for S3 {
    fn create(&self) -> io::Result<()> {
        Ok(())
    }

    fn list(&self, directory: &str) -> io::Result<Vec<(String, u64)>> {
        self.0.list(&format!("{directory}/"))
    }

    fn read(&self, path: &str, range: Option<Range<u64>>) -> io::Result<Bytes> {
        self.0.read(path, range).map(Bytes::from)
    }

    fn write(&self, path: &str, content: &[Bytes]) -> io::Result<()> {
        self.0.write(path, &content.concat())
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        self.0.remove(path)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
