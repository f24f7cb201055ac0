//! The servers that take part in a rotation, and calls to them.

use std::time::Duration;

use http::Method;
use isopod_base::chain;
use isopod_kube_client::{Client, Config, Error};
use isopod_kube_storage::Storage;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Result, Rotations, failed};
use crate::routes::{LEASES, PREFIX, refusal};
use crate::status::{self, Role, Server};

const CALL_TIMEOUT: Duration = Duration::from_secs(20);

impl Rotations {
    /// Returns all servers, this one included. A witness holds none of the keys.
    pub async fn key_holders(&self, storage: &Storage) -> Result<Vec<Server>> {
        storage.sync().await?;
        let leases: Vec<_> =
            storage.all(LEASES, "kube-system").iter().map(|lease| lease.parse()).collect();
        let mut servers =
            status::servers(&self.name, self.store.as_ref(), &leases, &(self.access)()).await;
        if !servers.iter().any(|server| server.name == self.name) {
            return Err(refusal(503, format!("server {} has not registered yet", self.name)));
        }
        servers.retain(|server| server.role != Role::Witness);
        Ok(servers)
    }

    /// Posts to the route `ROUTE/server` of another server.
    pub async fn call<T: DeserializeOwned>(
        &self,
        server: &Server,
        route: &str,
        body: &impl Serialize,
    ) -> Result<T> {
        let name = &server.name;
        let down = || {
            let advice = format!("start it, or if it is gone, run: isopod cluster remove {name}");
            refusal(409, format!("server {name} is down; {advice}"))
        };
        if !server.healthy {
            return Err(down());
        }

        let config = Config { server: server.address.clone(), ..(self.access)() };
        let client = Client::new(&config, "isopod-rotation").map_err(failed)?;
        let path = format!("{PREFIX}{route}/server");
        let body = serde_json::to_value(body).map_err(failed)?;
        let answer = tokio::time::timeout(CALL_TIMEOUT, client.send(Method::POST, &path, &body));
        match answer.await {
            Ok(Ok(answer)) => serde_json::from_value(answer).map_err(failed),
            Err(_) | Ok(Err(Error::Transport { .. })) => Err(down()),
            Ok(Err(error)) if error.is_not_found() => Err(refusal(
                409,
                format!("server {name} runs an isopod that is too old for this; upgrade it"),
            )),
            Ok(Err(error)) => {
                let code = if error.code() == 503 { 503 } else { 409 };
                Err(refusal(code, format!("server {name}: {}", chain(&error))))
            }
        }
    }

    /// Refuses an order for another server, which arrives if two advertise the same address.
    pub fn check_addressee(&self, name: &str) -> Result<()> {
        if name == self.name {
            return Ok(());
        }
        let advice = "give each server an --advertise-address of its own";
        Err(refusal(409, format!("its address leads to {}; {advice}", self.name)))
    }
}
