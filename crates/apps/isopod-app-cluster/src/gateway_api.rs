//! Lists the objects of the Gateway API in all namespaces.
//!
//! There are none if the cluster lacks their definitions, or the user may not list them.

use isopod_kube_addons::{Gateway, HttpRoute};
use isopod_kube_client::{Client, Error, Query, Resource};
use isopod_kube_operations::objects;
use isopod_kube_types::Kind;

pub(crate) async fn gateways(client: &Client) -> Result<Vec<Gateway>, Error> {
    list(client, "gateways").await
}

pub(crate) async fn http_routes(client: &Client) -> Result<Vec<HttpRoute>, Error> {
    list(client, "httproutes").await
}

async fn list<K: Kind>(client: &Client, plural: &'static str) -> Result<Vec<K>, Error> {
    let resource = Resource::fixed(K::API_VERSION, K::KIND, plural, true);
    match client.list(&resource, &Query::default()).await {
        Err(error) if [403, 404].contains(&error.code()) => Ok(Vec::new()),
        listed => listed?.iter().map(objects::decode).collect(),
    }
}
