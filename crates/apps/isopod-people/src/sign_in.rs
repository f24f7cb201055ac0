//! The ceremonies that end in a session or in a client's token.
//!
//! A ceremony lives in the memory of the server that has begun it. Its ID is a secret of the page that has
//! asked for it, which ties a provider's answer to that browser without a cookie.

use std::collections::VecDeque;
use std::sync::Mutex;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use isopod_app_api::sign_in::{
    ApproveClient, BeginSignIn, Challenge, FinishSignIn, Proof, SignInMethod,
};
use isopod_app_api::{ACCOUNT_NAME_RULE, Caller, Code, Problem, TokenKind, is_account_name};
use isopod_base::times::Timestamp;
use isopod_base::{Digest, lock};
use url::Url;
use webauthn_rs::prelude::{DiscoverableAuthentication, Passkey, PasskeyRegistration, Uuid};

use crate::accounts::{Account, Accounts};
use crate::passkeys::RelyingParty;
use crate::provider::{Authorization, Subject};
use crate::tokens::{DAY, Grant, Owner, unique_name};
use crate::{People, invalid, unauthorized};

const CEREMONIES_MAX: usize = 4096;
const CEREMONY_LIFETIME: Duration = Duration::from_secs(300);
const SESSION_LIFETIME: Duration = Duration::from_secs(12 * 3600);
/// The age up to which a session approves a client.
const RECENT: Duration = Duration::from_secs(15 * 60);
const CLIENT_LIFETIME: Duration = DAY.saturating_mul(90);
/// The provider does not report a disabled account, so only the next sign-in notices that.
const PROVIDER_CLIENT_LIFETIME: Duration = DAY.saturating_mul(7);

/// The result of a sign-in.
pub struct SignedIn {
    /// The person's name.
    pub person: String,
    /// The way in which they have signed in, for the audit log.
    pub action: &'static str,
    /// The secret of the new session or token.
    pub secret: String,
}

/// The ceremonies that wait, the oldest first.
#[derive(Default)]
pub(crate) struct Ceremonies(Mutex<VecDeque<Waiting>>);

struct Waiting {
    /// The digest of its ID.
    digest: Digest,
    began: Timestamp,
    ceremony: Ceremony,
}

enum Ceremony {
    Registration { invitation: String, state: PasskeyRegistration },
    Authentication(DiscoverableAuthentication),
    Provider { invitation: Option<String>, authorization: Authorization },
    Client { session: String, approval: ApproveClient },
}

impl Ceremonies {
    fn add(&self, ceremony: Ceremony, now: Timestamp) -> String {
        let id = isopod_base::id::full();
        let mut all = lock(&self.0);
        all.retain(|it| it.is_current(now));
        if all.len() >= CEREMONIES_MAX {
            all.pop_front();
        }
        all.push_back(Waiting { digest: Digest::sha256(id.as_bytes()), began: now, ceremony });
        id
    }

    fn take(&self, id: &str, now: Timestamp) -> Result<Ceremony, Problem> {
        let digest = Digest::sha256(id.as_bytes());
        let mut all = lock(&self.0);
        let index = all.iter().position(|it| it.digest == digest && it.is_current(now));
        let waiting = index.and_then(|index| all.remove(index));
        Ok(waiting.ok_or_else(|| unauthorized("this sign-in has ended: try again"))?.ceremony)
    }
}

impl Waiting {
    fn is_current(&self, now: Timestamp) -> bool {
        self.began <= now && self.began.elapsed_at(now) < CEREMONY_LIFETIME
    }
}

impl People {
    /// Begins a sign-in. `origin` is the site's own address, which no request may choose.
    pub fn begin(&self, origin: &Url, request: BeginSignIn, now: Timestamp) -> Result<Challenge> {
        let BeginSignIn { method, invitation } = request;
        let invited = invitation.as_ref().map(|secret| self.invited(secret, now)).transpose()?;
        let mut challenge = Challenge {
            person: invited.as_ref().map(|it| it.name.clone()),
            ..Challenge::default()
        };

        let ceremony = match (method, invitation.clone().zip(invited)) {
            (SignInMethod::Passkey, Some((invitation, owner))) => {
                let (options, state) = RelyingParty::at(origin)?.begin_registration(&owner)?;
                challenge.options = Some(options);
                Ceremony::Registration { invitation, state }
            }
            (SignInMethod::Passkey, None) => {
                let (options, state) = RelyingParty::at(origin)?.begin_authentication()?;
                challenge.options = Some(options);
                Ceremony::Authentication(state)
            }
            (SignInMethod::Provider, _) => {
                let provider = self.read::<Accounts>()?.provider;
                let provider = provider.ok_or_else(|| invalid("this site has no provider"))?;
                let (url, authorization) = Authorization::begin(provider, origin)?;
                challenge.url = Some(url.into());
                Ceremony::Provider { invitation, authorization }
            }
        };
        Ok(Challenge { ceremony: self.ceremonies.add(ceremony, now), ..challenge })
    }

    /// Begins the sign-in of a client that a person has approved, and returns the ceremony's ID.
    pub fn approve(
        &self,
        caller: &Caller,
        approval: ApproveClient,
        now: Timestamp,
    ) -> Result<String> {
        let rule = format!("a client's name {ACCOUNT_NAME_RULE}");
        ensure!(is_account_name(&approval.name), invalid(rule));
        ensure!(approval.challenge.len() == 64, invalid("the challenge is no SHA-256"));

        // A token that could make another would never expire.
        let session = caller.token.clone().unwrap_or_default();
        let refusal = Problem::new(Code::Forbidden, "only a person in a browser signs a client in");
        ensure!(self.owner_of_session(&session, SESSION_LIFETIME, now)?.is_some(), refusal);

        // The token outlasts the session, so a stolen session must not suffice.
        if self.owner_of_session(&session, RECENT, now)?.is_none() {
            self.remove_token(&session, None)?;
            bail!(unauthorized("sign in again to approve a client"));
        }
        Ok(self.ceremonies.add(Ceremony::Client { session, approval }, now))
    }

    /// Ends a ceremony, and grants its secret if the proof holds.
    pub fn finish(&self, origin: &Url, request: FinishSignIn, now: Timestamp) -> Result<SignedIn> {
        let ceremony = self.ceremonies.take(&request.ceremony, now)?;
        let (action, account) = match (ceremony, request.proof) {
            (Ceremony::Registration { invitation, state }, Proof::Passkey(credential)) => {
                let passkey = RelyingParty::at(origin)?.finish_registration(&state, credential)?;
                let id = self.redeem(&invitation, now)?.id;
                let added = self.enter(now, |accounts| add_passkey(accounts, id, &passkey))?;
                ("accept an invitation with a passkey", added)
            }
            (Ceremony::Authentication(state), Proof::Passkey(credential)) => {
                let party = RelyingParty::at(origin)?;
                let verified = self.enter(now, |accounts| {
                    party.finish_authentication(state.clone(), credential.clone(), accounts)
                })?;
                ("sign in with a passkey", verified)
            }
            (Ceremony::Provider { invitation, authorization }, Proof::Provider { code, state }) => {
                let subject = authorization.finish(origin, code, &state)?;
                self.enter_as(&subject, invitation.as_deref(), now)?
            }
            (Ceremony::Client { session, approval }, Proof::Client { verifier }) => {
                return self.finish_client(&session, &approval, &verifier, now);
            }
            _ => bail!(unauthorized("this proof belongs to another way to sign in")),
        };

        let grant = Grant {
            name: unique_name("session"),
            kind: TokenKind::Session,
            owner: Owner::Person(account.id),
            lifetime: SESSION_LIFETIME,
        };
        Ok(SignedIn { person: account.name, action, secret: self.grant(grant, now)? })
    }

    /// Signs in the person who has a provider's subject. Only an invitation gives a person one.
    fn enter_as(
        &self,
        subject: &Subject,
        invitation: Option<&str>,
        now: Timestamp,
    ) -> Result<(&'static str, Account)> {
        let Some(invitation) = invitation else {
            let stranger =
                || unauthorized("this account has no person here: ask for an invitation");
            let account = self.enter(now, |all| owner_of(all, subject)?.ok_or_else(stranger))?;
            return Ok(("sign in through the provider", account));
        };

        // Somebody who is signed in to the wrong account keeps the invitation.
        let id = self.invited(invitation, now)?.id;
        link(&mut self.read()?, id, subject)?;
        self.redeem(invitation, now)?;
        let account = self.enter(now, |accounts| link(accounts, id, subject))?;
        Ok(("accept an invitation through the provider", account))
    }

    fn finish_client(
        &self,
        session: &str,
        approval: &ApproveClient,
        verifier: &str,
        now: Timestamp,
    ) -> Result<SignedIn> {
        let is_proven = Digest::sha256(verifier.as_bytes()).hex() == approval.challenge;
        ensure!(is_proven, unauthorized("this approval is for another client"));
        let account = self.owner_of_session(session, SESSION_LIFETIME, now)?;
        let account = account.ok_or_else(|| unauthorized("the approving session has ended"))?;

        let has_provider = account.subject.is_some();
        let grant = Grant {
            name: unique_name(&approval.name),
            kind: TokenKind::Token,
            owner: Owner::Person(account.id),
            lifetime: if has_provider { PROVIDER_CLIENT_LIFETIME } else { CLIENT_LIFETIME },
        };
        let secret = self.grant(grant, now)?;
        Ok(SignedIn { person: account.name, action: "sign a client in", secret })
    }

    /// Notes the sign-in of the person whom `verify` finds, in one write with its other changes.
    fn enter(
        &self,
        now: Timestamp,
        verify: impl Fn(&mut Accounts) -> Result<Uuid, Problem>,
    ) -> Result<Account> {
        self.change(|accounts: &mut Accounts| {
            let id = verify(accounts)?;
            let account = present(accounts, id)?;
            account.last_seen = Some(now.rfc3339());
            Ok(account.clone())
        })
    }
}

fn present(accounts: &mut Accounts, id: Uuid) -> Result<&mut Account, Problem> {
    let found = accounts.people.iter_mut().find(|it| it.id == id);
    found.ok_or_else(|| unauthorized("this person was removed"))
}

fn add_passkey(accounts: &mut Accounts, id: Uuid, passkey: &Passkey) -> Result<Uuid, Problem> {
    // WebAuthn, section 7.1: no two people have the same credential.
    let mut all = accounts.people.iter().flat_map(|it| &it.passkeys);
    if all.any(|it| it.cred_id() == passkey.cred_id()) {
        return Err(unauthorized("this passkey is in use already"));
    }
    present(accounts, id)?.passkeys.push(passkey.clone());
    Ok(id)
}

/// Returns the person who has a subject. It fails if the site's provider has changed during the ceremony.
fn owner_of(accounts: &Accounts, subject: &Subject) -> Result<Option<Uuid>, Problem> {
    if accounts.provider.as_ref().is_none_or(|it| it.issuer != subject.issuer) {
        return Err(unauthorized("the site no longer has this provider"));
    }
    Ok(accounts.people.iter().find(|it| it.subject.as_ref() == Some(subject)).map(|it| it.id))
}

fn link(accounts: &mut Accounts, id: Uuid, subject: &Subject) -> Result<Uuid, Problem> {
    if owner_of(accounts, subject)?.is_some_and(|owner| owner != id) {
        return Err(unauthorized("this account at the provider belongs to another person here"));
    }
    present(accounts, id)?.subject = Some(subject.clone());
    Ok(id)
}
