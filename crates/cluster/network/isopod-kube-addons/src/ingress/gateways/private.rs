//! The proxies of private Gateways. Each has a worker of its own, which gets only that Gateway's
//! routes and keys.

use std::collections::BTreeMap;
use std::fs::File;
use std::net::SocketAddr;
use std::os::fd::AsFd;

use isopod_base::chain;
use isopod_kube_ingress::gateway::{Gateway, Plan};
use isopod_kube_types::{Kind, Meta};
use isopod_proxy::parent::{Overview, RouteOverview};
use isopod_proxy::{Config, Port, Route, Supervisor};

use super::slots::Slot;
use crate::EdgeOptions;
use crate::context::Context;
use crate::error::{Error, Result};
use crate::ingress::ports::Ports;

/// The proxies of this node, by their Gateways' UIDs.
#[derive(Default)]
pub(in crate::ingress) struct PrivateProxies(BTreeMap<String, PrivateProxy>);

struct PrivateProxy {
    /// The addresses for HTTP and for HTTPS.
    sockets: [SocketAddr; 2],
    supervisor: Supervisor,
    ports: Ports,
    routes: Vec<Route>,
}

impl PrivateProxies {
    /// Runs a proxy for each private Gateway that has a Service. One failure does not stop the others.
    ///
    /// `complete` adds the settings that all proxies of this node share.
    pub(in crate::ingress) async fn update(
        &mut self,
        context: &Context,
        edge: &EdgeOptions,
        plan: &Plan,
        complete: impl Fn(&mut Config),
    ) -> Result<()> {
        let slots = Slot::all(context);
        let node = context.node();
        let mut earlier = std::mem::take(&mut self.0);
        let mut result = Ok(());
        for (gateway, mut config) in plan.private_configs() {
            let Some(sockets) = Slot::of(&slots, gateway).and_then(|slot| slot.sockets(&node))
            else {
                continue;
            };
            let kept = earlier.remove(gateway.uid()).filter(|proxy| proxy.sockets == sockets);
            let mut proxy = kept.unwrap_or_else(|| PrivateProxy {
                sockets,
                supervisor: Supervisor::new(edge.launch(&["kube-ingress"])),
                ports: Ports::default(),
                routes: Vec::new(),
            });

            complete(&mut config);
            result = result.and(proxy.serve(context, gateway, config).await);
            self.0.insert(gateway.uid().to_owned(), proxy);
        }
        result
    }

    pub(in crate::ingress) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the UIDs of the Gateways that this node takes requests for.
    pub(in crate::ingress) fn listening(&self) -> Vec<String> {
        let open = self.0.iter().filter(|(_, proxy)| proxy.supervisor.is_listening(Port::Https));
        open.map(|(uid, _)| uid.clone()).collect()
    }

    /// Returns the health of all routes, and gives each worker the access log. A worker that does not
    /// answer is stopped, and `on_crash` must then bring an update.
    pub(in crate::ingress) async fn check_health(
        &mut self,
        access_log: Option<&File>,
        on_crash: impl Fn(),
    ) -> Vec<RouteOverview> {
        let mut routes = Vec::new();
        for proxy in self.0.values_mut().filter(|proxy| proxy.supervisor.is_listening(Port::Http)) {
            if let Some(file) = access_log
                && let Err(error) = proxy.supervisor.share_access_log(file).await
            {
                tracing::debug!("the proxy of a private Gateway has no access log: {error}");
            }
            match proxy.supervisor.health().await {
                Ok(health) => routes.extend(Overview::new(&proxy.routes, &health, 0).routes),
                Err(error) => {
                    tracing::warn!("starting the proxy of a private Gateway again: {error}");
                    proxy.supervisor.stop();
                    on_crash();
                }
            }
        }
        routes
    }
}

impl PrivateProxy {
    async fn serve(&mut self, context: &Context, gateway: &Gateway, config: Config) -> Result<()> {
        self.routes.clone_from(&config.routes);
        self.supervisor.configure(Config { is_behind_service: true, ..config }).await?;

        for (port, address) in [Port::Http, Port::Https].into_iter().zip(self.sockets) {
            let socket = self.ports.open(port, address).map_err(|source| {
                let node = context.node_name().to_owned();
                let error = Error::PortUnavailable { port: address.to_string(), node, source };
                let message = chain(&error).to_string();
                context.events.warning(&gateway.reference(), "PortUnavailable", &message);
                error
            })?;
            self.supervisor.share(port, socket.as_fd()).await?;
        }
        Ok(())
    }
}
