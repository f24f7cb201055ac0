//! Builds the components, and gives each the others that it needs.
//!
//! They are built from the bottom up, so none can refer to a later one: objects, conversion and
//! authorization, the store, admission, the verbs, and last the pipeline and the controllers.

use std::sync::Arc;

use isopod_kube_admission::Chain;
use isopod_kube_storage::Storage;

use crate::access::{Authenticator, Authorizer, NodeEpochs, Reviewer, TokenIssuer};
use crate::admission::Admission;
use crate::aggregation::{Aggregator, Extensions};
use crate::client_ca::ClientCa;
use crate::connect::Connector;
use crate::controllers::{
    ApiServiceController, Compactor, Controllers, DefinitionController, IpAddressController,
    Maintenance, RoleController, ServerList, SystemObjects,
};
use crate::custom::Definitions;
use crate::discovery::Discovery;
use crate::event_limits::EventLimiter;
use crate::flow_control::FlowControl;
use crate::health::Health;
use crate::history::HistoryEndpoint;
use crate::metrics::Metrics;
use crate::objects::Objects;
use crate::openapi::OpenApi;
use crate::outbound::{ClientIdentity, ServiceResolver};
use crate::parsed::Parsed;
use crate::paths::Paths;
use crate::pipeline::Pipeline;
use crate::policies::Policies;
use crate::routes::AddedRoutes;
use crate::services::ServiceAllocator;
use crate::shutdown::Shutdown;
use crate::store::Store;
use crate::verbs::{Reader, Verbs, Writer};
use crate::versions::Converter;
use crate::webhooks::{Matcher, Webhooks};
use crate::{ApiError, Config, Hardening, Result};

/// The components that several others share. It exists only while a server starts.
pub(crate) struct Wiring {
    config: Config,
    hardening: Hardening,
    client_ca: ClientCa,
    pub(crate) shutdown: Shutdown,
    pub(crate) objects: Objects,
    pub(crate) epochs: NodeEpochs,
    metrics: Arc<Metrics>,
    extensions: Arc<Extensions>,
    resolver: ServiceResolver,
    definitions: Arc<Definitions>,
    converter: Arc<Converter>,
    authorizer: Arc<Authorizer>,
    store: Arc<Store>,
    aggregator: Arc<Aggregator>,
}

impl Wiring {
    pub(crate) fn new(config: Config, hardening: Hardening, storage: Storage) -> Result<Self> {
        let objects = Objects::new(storage);
        let metrics = Arc::<Metrics>::default();
        let epochs = NodeEpochs::new(objects.clone());
        let authorizer =
            Authorizer::new(&config.authorization_modes, objects.clone(), epochs.clone())?;

        let resolver = ServiceResolver::new(objects.clone(), config.advertise_address);
        let definitions = Arc::new(Definitions::new(objects.clone()));
        let converter = Arc::new(Converter {
            registry: Arc::clone(&objects.registry),
            definitions: Arc::clone(&definitions),
            resolver: resolver.clone(),
        });

        let store = Store {
            objects: objects.clone(),
            converter: Arc::clone(&converter),
            epochs: epochs.clone(),
            metrics: Arc::clone(&metrics),
        };

        let aggregator = Aggregator {
            objects: objects.clone(),
            resolver: resolver.clone(),
            client: ClientIdentity::new(config.proxy_client.clone()),
            front_proxy: config.front_proxy.clone(),
        };

        Ok(Self {
            client_ca: ClientCa::new(config.client_ca.clone()),
            config,
            hardening,
            shutdown: Shutdown::default(),
            objects,
            epochs,
            metrics,
            extensions: Arc::default(),
            resolver,
            definitions,
            converter,
            authorizer: Arc::new(authorizer),
            store: Arc::new(store),
            aggregator: Arc::new(aggregator),
        })
    }

    pub(crate) fn writer(&self) -> Result<Arc<Writer>> {
        Ok(Arc::new(Writer {
            objects: self.objects.clone(),
            store: Arc::clone(&self.store),
            converter: Arc::clone(&self.converter),
            admission: Arc::new(self.admission()?),
            authorizer: Arc::clone(&self.authorizer),
            allocator: ServiceAllocator::new(&self.config, self.objects.clone()),
            definitions: Arc::clone(&self.definitions),
        }))
    }

    fn admission(&self) -> Result<Admission> {
        let Config { enabled_admission_plugins, disabled_admission_plugins, .. } = &self.config;
        let chain = Chain::new(enabled_admission_plugins, disabled_admission_plugins);

        let matcher =
            Matcher { objects: self.objects.clone(), converter: Arc::clone(&self.converter) };
        let policies = Policies::new(matcher.clone(), Arc::clone(&self.authorizer));

        let webhooks = Webhooks {
            objects: self.objects.clone(),
            matcher,
            converter: Arc::clone(&self.converter),
            resolver: self.resolver.clone(),
            parsed: Parsed::default(),
            authorizer: Arc::clone(&self.authorizer),
            metrics: Arc::clone(&self.metrics),
        };

        Ok(Admission {
            chain: chain.map_err(ApiError::bad_setting)?,
            pod_security: self.hardening.pod_security.clone(),
            tolerations_s: [
                self.hardening.not_ready_toleration_s,
                self.hardening.unreachable_toleration_s,
            ],
            event_limiter: EventLimiter::new(&self.hardening.event_limits),
            policies,
            webhooks,
            objects: self.objects.clone(),
            authorizer: Arc::clone(&self.authorizer),
            store: Arc::clone(&self.store),
        })
    }

    pub(crate) fn pipeline(&self, writer: &Arc<Writer>) -> Result<Pipeline> {
        let Self { config, hardening, objects, .. } = self;
        let admission = &writer.admission;
        let tokens = TokenIssuer::new(config, hardening, objects.clone(), Arc::clone(admission))?;
        let tokens = Arc::new(tokens);
        let authenticator = Arc::new(Authenticator::new(
            config,
            hardening,
            objects.clone(),
            self.epochs.clone(),
            Arc::clone(&self.authorizer),
            Arc::clone(&tokens.issuer),
        ));

        let reader = Reader {
            objects: objects.clone(),
            converter: Arc::clone(&self.converter),
            epochs: self.epochs.clone(),
            metrics: Arc::clone(&self.metrics),
            shutdown: self.shutdown.clone(),
        };

        let reviewer = Reviewer {
            authenticator: Arc::clone(&authenticator),
            authorizer: Arc::clone(&self.authorizer),
            tokens: Arc::clone(&tokens),
        };

        let kubelet_ca = config.kubelet_ca.clone().map(|pem| {
            if pem == config.client_ca { self.client_ca.clone() } else { ClientCa::new(pem) }
        });
        let connector = Connector {
            objects: objects.clone(),
            admission: Arc::clone(admission),
            resolver: self.resolver.clone(),
            kubelet_client: ClientIdentity::new(config.kubelet_client.clone()),
            kubelet_ca,
            front_proxy: config.front_proxy.clone(),
        };

        Ok(Pipeline {
            authenticator,
            audit: config.audit.clone(),
            flow_control: FlowControl::new(config.seats_per_user),
            authorizer: Arc::clone(&self.authorizer),
            metrics: Arc::clone(&self.metrics),
            objects: objects.clone(),
            definitions: Arc::clone(&self.definitions),
            added_routes: AddedRoutes::default(),
            aggregator: Arc::clone(&self.aggregator),
            connector,
            verbs: Verbs { reader: Arc::new(reader), writer: Arc::clone(writer), reviewer },
            paths: self.paths(tokens),
        })
    }

    fn paths(&self, tokens: Arc<TokenIssuer>) -> Paths {
        let Objects { storage, registry } = &self.objects;
        Paths {
            discovery: Discovery {
                registry: Arc::clone(registry),
                extensions: Arc::clone(&self.extensions),
                address: self.config.address(),
            },
            openapi: OpenApi::new(Arc::clone(registry), Arc::clone(&self.extensions)),
            health: Health { storage: Arc::clone(storage), shutdown: self.shutdown.clone() },
            history: HistoryEndpoint {
                objects: self.objects.clone(),
                converter: Arc::clone(&self.converter),
                authorizer: Arc::clone(&self.authorizer),
            },
            tokens,
            metrics: Arc::clone(&self.metrics),
            client_ca: self.client_ca.clone(),
        }
    }

    pub(crate) fn controllers(&self, writer: &Arc<Writer>) -> Controllers {
        let objects = || self.objects.clone();
        let writer = || Arc::clone(writer);
        let store = || Arc::clone(&self.store);

        Controllers {
            roles: RoleController { objects: objects(), writer: writer(), store: store() },
            uses_rbac: self.authorizer.uses_rbac,
            definitions: DefinitionController {
                objects: objects(),
                definitions: Arc::clone(&self.definitions),
                writer: writer(),
            },
            api_services: ApiServiceController {
                objects: objects(),
                aggregator: Arc::clone(&self.aggregator),
                extensions: Arc::clone(&self.extensions),
                writer: writer(),
                store: store(),
                metrics: Arc::clone(&self.metrics),
            },
            ip_addresses: IpAddressController { objects: objects(), writer: writer() },
            servers: Arc::new(ServerList::new(&self.config, objects(), writer())),
            maintenance: Maintenance {
                objects: objects(),
                system_objects: Arc::new(SystemObjects {
                    config: self.config.clone(),
                    client_ca: self.client_ca.clone(),
                    objects: objects(),
                    writer: writer(),
                    store: store(),
                }),
                event_ttl: self.config.event_ttl,
            },
            compactor: Compactor {
                storage: Arc::clone(&self.objects.storage),
                interval: self.config.compaction_interval,
            },
        }
    }
}
