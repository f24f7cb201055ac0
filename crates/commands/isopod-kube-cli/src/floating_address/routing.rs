//! `--floating-provider`: the holder of the floating address has a cloud route it here.

use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow};
use isopod_app_cluster::visitors::FLOATING_PROBLEM;
use isopod_command::Parsed;
use isopod_kube_types::Meta;
use isopod_kube_types::coordination::Lease;
use isopod_proxy::issuer::FloatingProvider;
use tokio::task::JoinHandle;

use super::Standing;
use crate::host;

/// The time between a holder's checks. A former holder's slow request may arrive after its own.
const CHECK_INTERVAL: Duration = Duration::from_secs(30);

/// A server's calls of its provider. They run beside the renewals of the Lease, which must not wait.
pub(super) struct Routing {
    provider: Arc<FloatingProvider>,
    call: Option<JoinHandle<Result<(), String>>>,
    /// The end and the result of the last call. A success is forgotten with the Lease.
    last: Option<(Instant, Result<(), String>)>,
}

impl Routing {
    pub(super) fn from_flags(flags: &Parsed) -> Result<Option<Self>> {
        let Some(path) = flags.get("floating-provider") else { return Ok(None) };
        let invalid = || format!("invalid --floating-provider {path}");
        let text = isopod_base::text::read(Path::new(path)).with_context(invalid)?;
        let provider = FloatingProvider::parse(&text).map_err(|why| anyhow!(why));
        Ok(Some(Self { provider: provider.with_context(invalid)?.into(), call: None, last: None }))
    }

    /// Collects a call's result, and starts the next one if it is due. `standing` is unknown without the API.
    pub(super) async fn step(&mut self, standing: Option<Standing>, addresses: &[IpAddr]) {
        if let Some(call) = self.call.take_if(|call| call.is_finished()) {
            let result = call.await.unwrap_or_else(|panic| Err(panic.to_string()));
            if let Err(problem) = &result {
                tracing::warn!("{problem}");
            }
            self.last = Some((Instant::now(), result));
        }

        let is_due = self.last.as_ref().is_none_or(|(end, _)| end.elapsed() >= CHECK_INTERVAL);
        match standing {
            Some(Standing::Holder) if is_due && self.call.is_none() && host::is_production() => {
                self.start(addresses);
            }
            Some(Standing::Follower) if !self.has_just_failed() => self.last = None,
            _ => {}
        }
    }

    /// Reports whether another server should try first.
    pub(super) fn has_just_failed(&self) -> bool {
        matches!(&self.last, Some((end, Err(_))) if end.elapsed() < CHECK_INTERVAL)
    }

    /// Notes the last result in the Lease, for `status`. Returns whether that has changed it.
    pub(super) fn report(&self, lease: &mut Lease) -> bool {
        let Some((_, result)) = &self.last else { return false };
        let problem = result.as_ref().err().map(String::as_str);
        let is_new = lease.annotation(FLOATING_PROBLEM) != problem;
        match problem {
            Some(problem) => lease.metadata.annotations.insert(FLOATING_PROBLEM, problem),
            None => drop(lease.metadata.annotations.remove(FLOATING_PROBLEM)),
        }
        is_new
    }

    fn start(&mut self, addresses: &[IpAddr]) {
        let provider = Arc::clone(&self.provider);
        let addresses = addresses.to_vec();
        let assign = move |address| {
            provider.assign(address).map_err(|error| {
                let cause = isopod_base::chain(&*error);
                format!("the provider does not route the floating address {address}: {cause}")
            })
        };
        self.call =
            Some(tokio::task::spawn_blocking(|| addresses.into_iter().try_for_each(assign)));
    }
}
