//! Sends a server the files of a source that it lacks.

use std::collections::BTreeSet;

use http::Method;
use isopod_app_api::upload::Missing;
use isopod_base::percent;

use crate::{BoxError, Client, Error, read};

/// A request takes further blobs until it has this size.
const BATCH_BYTES: usize = 16 << 20;
/// The manifest and its files take a round each. The third only confirms them.
const ROUNDS_MAX: usize = 3;

impl Client<'_> {
    /// Completes a source on the server, and returns the number of bytes that were sent. `content`
    /// returns the manifest or a file by its digest.
    pub async fn upload(
        &self,
        name: &str,
        source: &str,
        content: impl Fn(&str) -> Result<Vec<u8>, BoxError>,
    ) -> Result<usize, Error> {
        let application = format!("/v1/apps/{}", percent::encode(name, b""));
        let mut sent = 0;
        for _ in 0..ROUNDS_MAX {
            let Missing { blobs } = self.get(&format!("{application}/sources/{source}")).await?;
            sent += self.send_blobs(&format!("{application}/blobs"), &blobs, &content).await?;
            if !blobs.contains(source) {
                return Ok(sent);
            }
        }
        Err(Error::connection("the server does not keep the files that it gets"))
    }

    async fn send_blobs(
        &self,
        path: &str,
        digests: &BTreeSet<String>,
        content: &impl Fn(&str) -> Result<Vec<u8>, BoxError>,
    ) -> Result<usize, Error> {
        let mut sent = 0;
        let mut batch = Vec::new();
        for (index, digest) in digests.iter().enumerate() {
            let bytes = content(digest).map_err(Error::Connection)?;
            batch.extend(format!("{digest} {}\n", bytes.len()).bytes());
            batch.extend(bytes);

            if batch.len() >= BATCH_BYTES || index + 1 == digests.len() {
                sent += batch.len();
                read(self.send(Method::POST, path, std::mem::take(&mut batch).into()).await?)
                    .await?;
            }
        }
        Ok(sent)
    }
}
