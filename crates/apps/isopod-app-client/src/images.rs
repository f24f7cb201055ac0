//! Lists an application's images, and passes one from server to server.

use bytes::Bytes;
use http::Method;
use http_body_util::Either;
use isopod_app_api::{ImageList, Scope};
use isopod_base::percent;

use crate::{Client, Error, path, read};

impl Client<'_> {
    /// Lists the images that an application runs.
    pub async fn images(&self, name: &str, scope: &Scope) -> Result<ImageList, Error> {
        self.get(&path(name, "/images", scope)).await
    }

    /// Sends an image of this server's application `name` to another server, for its application `to`. The
    /// lowest `omitted_layers` are left out. It passes through this process, since the two servers may have
    /// no login for each other.
    pub async fn send_image(
        &self,
        name: &str,
        id: &str,
        omitted_layers: usize,
        (receiver, to): (&Client<'_>, &str),
    ) -> Result<(), Error> {
        let route = |name: &str| format!("/v1/apps/{}/images", percent::encode(name, b""));
        let id = percent::encode(id, b":");
        let export = format!("{}/{id}?omitted_layers={omitted_layers}", route(name));
        let archive = self.send(Method::GET, &export, Bytes::new()).await?.into_body();

        read(receiver.send_body(Method::POST, &route(to), Either::Right(archive)).await?).await?;
        Ok(())
    }
}
