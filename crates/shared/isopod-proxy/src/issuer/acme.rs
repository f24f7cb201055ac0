//! One order at an ACME CA (RFC 8555).

use std::net::IpAddr;
use std::time::Duration;

use instant_acme::{
    Account, AuthorizationStatus, CertificateIdentifier, ChallengeType, Error, Identifier,
    NewAccount, NewOrder, Order, OrderStatus, RetryPolicy,
};
use isopod_base::chain;
use rcgen::{CertificateParams, DistinguishedName, KeyPair};

use super::dns::{DnsError, DnsProvider, Record};
use super::options::RouteChoice;
use super::shared::{Providers, Shared};
use super::state::{self, Penalty, PendingOrder};
use super::transport::Transport;
use super::{AcmeOptions, Issued, Store};
use crate::{Cause, Certificate, Challenge, lock};

const POLLING: RetryPolicy = RetryPolicy::new().backoff(1.5).timeout(Duration::from_secs(120));
const NO_DOMAIN: &str = "only domain names get certificates; use one, such as app.localhost";
const ACCOUNT_IS_UNKNOWN: &str = "urn:ietf:params:acme:error:accountDoesNotExist";
const RATE_LIMITED: &str = "urn:ietf:params:acme:error:rateLimited";
const BAD_NONCE: &str = "urn:ietf:params:acme:error:badNonce";
const ORDER_NOT_READY: &str = "urn:ietf:params:acme:error:orderNotReady";
/// Let's Encrypt's orders last a week.
const ORDER_LIFE_S: i64 = 7 * 24 * 3600;

/// An order that gave no certificate.
pub(super) struct Failed {
    pub(super) penalty: Penalty,
    pub(super) message: String,
}

/// An account at a CA that answers.
pub(super) struct Session {
    account: Account,
    transport: Transport,
}

/// A host that an ACME CA looks after.
pub(super) struct Job<'a> {
    pub(super) host: &'a str,
    pub(super) options: &'a AcmeOptions,
    pub(super) dns: Option<DnsProvider>,
    /// Its certificate from that CA, or from the fallback.
    pub(super) current: Option<Issued>,
    /// The key under which the state counts its failures.
    pub(super) failure_key: String,
}

/// The way in which control of a name is proven.
pub(super) enum Method<'a> {
    Port(ChallengeType),
    Dns(&'a DnsProvider),
}

/// A [`Method`] in use.
pub(super) enum Proof {
    /// By the proxy, with the challenge in this slot of the store.
    Port(ChallengeType, usize),
    /// By a record, which is kept here once it may exist.
    Dns(DnsProvider, Option<Record>),
}

impl<'a> Job<'a> {
    /// Finds a host's DNS provider, or the reason why the host is not worth an order.
    pub(super) fn new(
        host: &'a str,
        options: &'a AcmeOptions,
        current: Option<Issued>,
        providers: &Providers,
    ) -> Result<Self, String> {
        // A company's own CA may certify a single label.
        if !host.contains('.') && options.route_choice != RouteChoice::Authority {
            return Err(NO_DOMAIN.into());
        }
        let mut job = Self { host, options, dns: None, current, failure_key: host.to_owned() };
        let needs_dns = job.port_method(0).is_none();
        if job.is_address() {
            if needs_dns {
                return Err("an IP address needs the HTTP-01 challenge".into());
            }
            return Ok(job);
        }

        job.dns = match providers {
            Ok(all) if options.uses_dns || needs_dns => DnsProvider::for_host(host, all)?,
            Err(reason) if needs_dns => return Err(reason.clone()),
            _ => None,
        };
        if needs_dns && job.dns.is_none() {
            return Err("it needs the DNS-01 challenge, and its zone has no DNS provider; see \
                        `isopod proxy dns --help`"
                .into());
        }
        Ok(job)
    }

    /// Returns the reason why a host without a CA gets no certificate.
    pub(super) fn without_authority(host: &str) -> String {
        let advice = "no CA is set; choose one with --acme-server letsencrypt";
        if host.contains('.') { advice } else { NO_DOMAIN }.to_owned()
    }

    /// Returns the method for the attempt after some failures. One failed challenge ends an order,
    /// so the others get their turn with the next: DNS-01, HTTP-01, DNS-01, TLS-ALPN-01. DNS-01 has
    /// every second attempt, since a site with a provider may keep its ports closed.
    pub(super) fn method(&self, failures: u32) -> Method<'_> {
        let Some(provider) = &self.dns else {
            return self.port_method(failures).expect("a job without a provider has a port");
        };
        if failures.is_multiple_of(2) {
            return Method::Dns(provider);
        }
        self.port_method(failures / 2).unwrap_or(Method::Dns(provider))
    }

    /// Returns one of the challenges that the proxy itself may answer for the host, in turn.
    pub(super) fn port_method(&self, turn: u32) -> Option<Method<'_>> {
        let uses_tls_alpn = self.options.uses_tls_alpn && !self.is_address();
        let kind = match (self.options.uses_http, uses_tls_alpn) {
            _ if self.host.starts_with("*.") => return None,
            (false, false) => return None,
            (true, false) => ChallengeType::Http01,
            (true, true) if turn.is_multiple_of(2) => ChallengeType::Http01,
            (_, true) => ChallengeType::TlsAlpn01,
        };
        Some(Method::Port(kind))
    }

    fn is_address(&self) -> bool {
        self.host.parse::<IpAddr>().is_ok()
    }
}

/// Loads or creates the account. A failure concerns every host of the CA, and so is an outage.
pub(super) async fn sign_in<S: Store>(
    shared: &Shared<'_, S>,
    options: &AcmeOptions,
) -> Result<Session, Failed> {
    let outage = |asked, error: Cause| Failed {
        penalty: Penalty::Outage(asked),
        message: format!("cannot use the CA {}: {}", options.directory, chain(&*error)),
    };
    let transport = Transport::new(options).map_err(|error| outage(None, error))?;
    match account(shared, options, &transport).await {
        Ok(account) => Ok(Session { account, transport }),
        Err(error) => Err(outage(transport.penalty().and_then(Penalty::asked_wait), error)),
    }
}

/// Returns the stored account, or creates one. A new account or contact address is saved.
async fn account<S: Store>(
    shared: &Shared<'_, S>,
    options: &AcmeOptions,
    transport: &Transport,
) -> Result<Account, Cause> {
    let contact = options.email.as_ref().map(|email| format!("mailto:{email}"));
    let contact = Vec::from_iter(contact.as_deref());

    let stored = lock(&shared.state).accounts.get(&options.directory).cloned();
    let (account, credentials) = match stored {
        Some(stored) => {
            let credentials = serde_json::from_value(stored.credentials.clone())?;
            let builder = Account::builder_with_http(Box::new(transport.clone()));
            let account = builder.from_credentials(credentials).await?;
            // Hosts without a contact address share the account of those with one.
            if stored.email == options.email || contact.is_empty() {
                return Ok(account);
            }
            if let Err(error) = account.update_contacts(&contact).await {
                tracing::warn!("cannot change the ACME account's address: {}", chain(&error));
                return Ok(account);
            }
            (account, stored.credentials)
        }
        None => create_account(options, transport, &contact).await?,
    };

    let stored = state::Account { email: options.email.clone(), credentials };
    lock(&shared.state).accounts.insert(options.directory.clone(), stored);
    shared.save_state().await?;
    Ok(account)
}

/// Registers an account, and returns it with the credentials to store.
async fn create_account(
    options: &AcmeOptions,
    transport: &Transport,
    contact: &[&str],
) -> Result<(Account, serde_json::Value), Cause> {
    let request =
        NewAccount { contact, terms_of_service_agreed: true, only_return_existing: false };
    let binding = options.external_account.as_ref().map(|it| it.to_key());

    let builder = Account::builder_with_http(Box::new(transport.clone()));
    let (account, credentials) =
        builder.create(&request, options.directory.clone(), binding.as_ref()).await?;
    Ok((account, serde_json::to_value(credentials)?))
}

impl Session {
    /// Returns a chain and its key, in PEM. `replaced` identifies the certificate that it renews.
    pub(super) async fn order<S: Store>(
        &self,
        shared: &Shared<'_, S>,
        job: &Job<'_>,
        mut proof: Proof,
        replaced: Option<String>,
    ) -> Result<(String, String), Failed> {
        let result = self.obtain(shared, job, &mut proof, replaced).await;
        match proof {
            // A challenge that stays is harmless, and the next one replaces it.
            Proof::Port(_, slot) => {
                if let Err(error) = shared.withdraw(slot).await {
                    tracing::debug!(
                        host = job.host,
                        "cannot withdraw a challenge: {}",
                        chain(&*error)
                    );
                }
            }
            Proof::Dns(provider, Some(record)) => provider.withdraw(record).await,
            Proof::Dns(_, None) => {}
        }

        result.map_err(|error| self.handle_failure(shared, job, &error))
    }

    /// Chooses the penalty for a failed order. An account that the CA does not know is forgotten,
    /// so that the next attempt creates one.
    fn handle_failure<S: Store>(
        &self,
        shared: &Shared<'_, S>,
        job: &Job<'_>,
        error: &Cause,
    ) -> Failed {
        let problem = error.downcast_ref().and_then(problem_type);
        let is_pending = lock(&shared.state).orders.contains_key(&job.failure_key);
        let penalty = match (self.transport.penalty(), problem) {
            // The CA has just answered for the account, so it may fail for this name alone.
            (Some(Penalty::Outage(asked)), _) => Penalty::Transient(asked),
            (Some(penalty), _) => penalty,
            (None, Some(RATE_LIMITED)) => Penalty::RateLimit(None),
            (None, Some(ACCOUNT_IS_UNKNOWN)) => {
                lock(&shared.state).accounts.remove(&job.options.directory);
                Penalty::Outage(None)
            }
            // The next attempt only asks for the same order again.
            (None, _) if is_pending => Penalty::Transient(None),
            // The CA has validated nothing, so no failure counts against its limits.
            (None, _) if error.is::<DnsError>() => Penalty::Transient(None),
            (None, _) => Penalty::Order,
        };
        Failed { penalty, message: chain(&**error).to_string() }
    }

    async fn obtain<S: Store>(
        &self,
        shared: &Shared<'_, S>,
        job: &Job<'_>,
        proof: &mut Proof,
        replaced: Option<String>,
    ) -> Result<(String, String), Cause> {
        if let Some((mut order, key)) = self.resume(shared, job).await? {
            return self.complete(shared, job, &mut order, &key).await;
        }

        let mut order = self.new_order(job, replaced).await?;
        answer_challenge(shared, &self.transport, &mut order, job.host, proof).await?;

        let status = order.poll_ready(&POLLING).await;
        if !matches!(status, Ok(OrderStatus::Ready)) {
            // The challenge has the reason, such as the address at which the CA found nobody.
            return Err(match (challenge_error(&mut order).await, status) {
                (Some(error), _) | (None, Err(error)) => error.into(),
                (None, Ok(_)) => "the CA rejected the order".into(),
            });
        }

        let key = KeyPair::generate()?;
        let pending = PendingOrder {
            directory: job.options.directory.clone(),
            url: order.url().to_owned(),
            key: key.serialize_pem(),
            expires_s: shared.now_s() + ORDER_LIFE_S,
        };
        // From here on the CA may issue, and the certificate is useless without its key.
        lock(&shared.state).orders.insert(job.failure_key.clone(), pending);
        shared.save_state().await?;
        self.complete(shared, job, &mut order, &key).await
    }

    /// Returns the stored order and its key, unless it can no longer give a new certificate.
    async fn resume<S: Store>(
        &self,
        shared: &Shared<'_, S>,
        job: &Job<'_>,
    ) -> Result<Option<(Order, KeyPair)>, Cause> {
        let pending = lock(&shared.state).orders.get(&job.failure_key).cloned();
        let Some(PendingOrder { directory, url, key, expires_s }) = pending else {
            return Ok(None);
        };

        // A crash may have come between storing the certificate and forgetting its order.
        let is_stored = job.current.as_ref().is_some_and(|it| it.certificate.key == key);
        if !is_stored && directory == job.options.directory && expires_s > shared.now_s() {
            match self.account.order(url).await {
                Ok(mut order) => match order.state().status {
                    OrderStatus::Ready | OrderStatus::Processing | OrderStatus::Valid => {
                        tracing::debug!(host = job.host, "resuming an order");
                        return Ok(Some((order, KeyPair::from_pem(&key)?)));
                    }
                    OrderStatus::Pending | OrderStatus::Invalid => {}
                },
                Err(error) if self.may_pass(&error) => return Err(error.into()),
                Err(error) => tracing::debug!(host = job.host, "an order is gone: {error}"),
            }
        }
        lock(&shared.state).orders.remove(&job.failure_key);
        Ok(None)
    }

    /// Gets the certificate of the stored order. The order is forgotten if the CA refuses it.
    async fn complete<S: Store>(
        &self,
        shared: &Shared<'_, S>,
        job: &Job<'_>,
        order: &mut Order,
        key: &KeyPair,
    ) -> Result<(String, String), Cause> {
        let refusal: Cause = match fetch_chain(order, job.host, key).await {
            Ok(chain) => {
                let certificate = Certificate::new(Vec::new(), chain, key.serialize_pem());
                match certificate.check().map(drop) {
                    Ok(()) => return Ok((certificate.chain, certificate.key)),
                    Err(error) => format!("the CA's certificate is unusable: {error}").into(),
                }
            }
            Err(Error::Timeout(_)) => return Err("the CA is still issuing the certificate".into()),
            Err(error) if self.may_pass(&error) => return Err(error.into()),
            Err(error) => error.into(),
        };
        lock(&shared.state).orders.remove(&job.failure_key);
        Err(refusal)
    }

    /// Returns whether the last request's error says nothing about the order itself.
    fn may_pass(&self, error: &Error) -> bool {
        self.transport.penalty().is_some() || problem_type(error) == Some(BAD_NONCE)
    }

    async fn new_order(&self, job: &Job<'_>, replaced: Option<String>) -> Result<Order, Error> {
        let identifiers = [match job.host.parse() {
            // RFC 8738.
            Ok(address) => Identifier::Ip(address),
            Err(_) => Identifier::Dns(job.host.to_owned()),
        }];
        let plain = || match &job.options.profile {
            Some(profile) => NewOrder::new(&identifiers).profile(profile),
            None => NewOrder::new(&identifiers),
        };

        if let Some((key_id, serial)) = replaced.as_ref().and_then(|id| id.split_once('.')) {
            let id = CertificateIdentifier {
                authority_key_identifier: key_id.into(),
                serial: serial.into(),
            };
            match self.account.new_order(&plain().replaces(id)).await {
                // A CA refuses to replace a certificate twice, or one of another account.
                Err(error) if self.transport.penalty().is_none() => {
                    tracing::debug!("ordering {} as no replacement: {error}", job.host);
                }
                result => return result,
            }
        }
        self.account.new_order(&plain()).await
    }
}

async fn answer_challenge<S: Store>(
    shared: &Shared<'_, S>,
    transport: &Transport,
    order: &mut Order,
    host: &str,
    proof: &mut Proof,
) -> Result<(), Cause> {
    // The order has one name, and so one authorization.
    let mut authorizations = order.authorizations();
    let Some(mut authorization) = authorizations.next().await.transpose()? else { return Ok(()) };
    if authorization.status != AuthorizationStatus::Pending {
        tracing::debug!(host, status = ?authorization.status, "the CA asks for no challenge");
        return Ok(());
    }

    let kind = match proof {
        Proof::Port(kind, _) => kind.clone(),
        Proof::Dns(..) => ChallengeType::Dns01,
    };
    tracing::debug!(host, ?kind, "answering a challenge");
    let challenge = authorization.challenge(kind);
    let mut challenge =
        challenge.ok_or("the CA does not offer the challenge; see --acme-challenge")?;
    match proof {
        Proof::Port(_, slot) => {
            let answer = Challenge {
                host: host.to_owned(),
                token: challenge.token.clone(),
                key_authorization: challenge.key_authorization().as_str().to_owned(),
            };
            shared.present(*slot, answer).await?;
        }
        Proof::Dns(provider, published) => {
            let record = Record::new(host, challenge.key_authorization().dns_value());
            provider.find_zone(record.name()).await?;
            *published = Some(record.clone());
            provider.publish(record).await?;
        }
    }

    // If the answer to this request was lost, the CA may refuse the repetition. The order tells.
    let repetitions = transport.repetitions();
    match challenge.set_ready().await {
        Err(Error::Api(_)) if transport.repetitions() > repetitions => Ok(()),
        result => Ok(result?),
    }
}

/// Finalizes an order unless that has been done, and returns its chain.
async fn fetch_chain(order: &mut Order, host: &str, key: &KeyPair) -> Result<String, Error> {
    if order.state().status == OrderStatus::Ready {
        let request = CertificateParams::new([host.to_owned()]).and_then(|mut parameters| {
            parameters.distinguished_name = DistinguishedName::new();
            parameters.serialize_request(key)
        });
        let request = request.map_err(|error| Error::Other(error.into()))?;

        match order.finalize_csr(request.der()).await {
            // The CA has acted on a request whose answer was lost.
            Err(error) if problem_type(&error) == Some(ORDER_NOT_READY) => {}
            result => result?,
        }
    }
    order.poll_certificate(&POLLING).await
}

fn problem_type(error: &Error) -> Option<&str> {
    let Error::Api(problem) = error else { return None };
    problem.r#type.as_deref()
}

/// Returns the CA's reason for a failed challenge. If that cannot be fetched, the caller reports
/// the order's own failure instead.
async fn challenge_error(order: &mut Order) -> Option<Error> {
    let mut authorizations = order.authorizations();
    let mut authorization = authorizations.next().await?.ok()?;
    let challenges = &authorization.refresh().await.ok()?.challenges;
    challenges.iter().find_map(|challenge| challenge.error.clone()).map(Error::Api)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::issuer::options::ChallengeChoice;

    #[test]
    fn the_challenges_take_turns() {
        let settings = "provider=command\ncommand=/bin/true".to_owned();
        let providers = Ok([("x.org".to_owned(), settings)].into());
        for (host, only, expected) in [
            ("a.x.org", None, "Dns Http01 Dns TlsAlpn01"),
            ("a.y.org", None, "Http01 TlsAlpn01 Http01 TlsAlpn01"),
            ("*.x.org", None, "Dns Dns Dns Dns"),
            ("192.0.2.1", None, "Http01 Http01 Http01 Http01"),
            ("a.x.org", Some(ChallengeChoice::Dns), "Dns Dns Dns Dns"),
            ("a.x.org", Some(ChallengeChoice::Http), "Http01 Http01 Http01 Http01"),
        ] {
            let mut options = AcmeOptions::new("https://ca");
            only.into_iter().for_each(|choice| options.restrict_to(choice));
            let job = Job::new(host, &options, None, &providers).unwrap();

            let names = [0, 1, 2, 3].map(|failures| match job.method(failures) {
                Method::Port(kind) => format!("{kind:?}"),
                Method::Dns(_) => "Dns".to_owned(),
            });
            assert_eq!(names.join(" "), expected, "{host}");
        }
    }
}
