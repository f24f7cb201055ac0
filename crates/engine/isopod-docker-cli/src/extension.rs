//! The services that commands of other crates get from this one.

use anyhow::Result;
use isopod_cli_extension::{Host, Task};
use isopod_client::Client;
use serde_json::Value;

use crate::output::{Lookup, print_found};
use crate::session::{Raw, Session};
use crate::{container, image, system};

impl Host for Session {
    fn program(&self) -> &str {
        &self.program
    }

    fn client(&self) -> &Client {
        &self.client
    }

    fn registry_auth<'a>(&'a self, image: &'a str) -> Task<'a, String> {
        let is_host = |first: &&str| first.contains(['.', ':']) || *first == "localhost";
        let registry = image.split_once('/').map(|(first, _)| first).filter(is_host);
        Box::pin(image::auth_header(self, registry.unwrap_or_default()))
    }

    fn mount(&self, text: &str) -> Result<Value> {
        Ok(serde_json::to_value(container::mount(text).map_err(anyhow::Error::msg)?)?)
    }

    fn environment(&self, files: &[String], arguments: &[String]) -> Result<Vec<String>> {
        container::environment(files, arguments)
    }

    fn timestamp(&self, text: Option<&str>, flag: &str) -> Result<String> {
        system::timestamp_query(text, flag)
    }

    fn print_inspected(
        &self,
        documents: Vec<Raw>,
        problems: Vec<String>,
        format: Option<&str>,
    ) -> Result<i32> {
        print_found(&Lookup { documents, problems }, format)
    }
}
