//! The two ceremonies of WebAuthn. Both require that the authenticator verifies its user.

use anyhow::{Context, Result, ensure};
use isopod_app_api::{Code, Problem};
use serde_json::Value;
use url::Url;
use webauthn_rs::prelude::{
    DiscoverableAuthentication, Passkey, PasskeyRegistration, PublicKeyCredential, Uuid, Webauthn,
    WebauthnBuilder,
};

use crate::accounts::{Account, Accounts};
use crate::unauthorized;

const PASSKEYS_MAX: usize = 8;

/// The site as a relying party. It accepts exactly one origin, and so no sibling domain.
pub(crate) struct RelyingParty(Webauthn);

impl RelyingParty {
    pub(crate) fn at(origin: &Url) -> Result<Self> {
        let domain = origin.domain().context("passkeys need a domain")?;
        Ok(Self(WebauthnBuilder::new(domain, origin)?.rp_name("isopod").build()?))
    }

    pub(crate) fn begin_registration(
        &self,
        owner: &Account,
    ) -> Result<(Value, PasskeyRegistration)> {
        let message = format!("a person has at most {PASSKEYS_MAX} passkeys: ask for a reset");
        ensure!(owner.passkeys.len() < PASSKEYS_MAX, Problem::new(Code::TooLarge, message));

        let present = owner.passkeys.iter().map(|it| it.cred_id().clone()).collect();
        let (options, state) =
            self.0.start_passkey_registration(owner.id, &owner.name, &owner.name, Some(present))?;

        // Nobody types a name to sign in, so the authenticator must store the credential. The library
        // leaves that to the authenticator, and the choice has no effect on its checks.
        let mut options = serde_json::to_value(options)?;
        let selection = &mut options["publicKey"]["authenticatorSelection"];
        selection["residentKey"] = "required".into();
        selection["requireResidentKey"] = true.into();
        Ok((options, state))
    }

    pub(crate) fn finish_registration(
        &self,
        state: &PasskeyRegistration,
        credential: Value,
    ) -> Result<Passkey, Problem> {
        let credential = serde_json::from_value(credential).map_err(refused)?;
        self.0.finish_passkey_registration(&credential, state).map_err(refused)
    }

    pub(crate) fn begin_authentication(&self) -> Result<(Value, DiscoverableAuthentication)> {
        let (mut options, state) = self.0.start_discoverable_authentication()?;
        // The page has a button, and no field that the browser could fill in.
        options.mediation = None;
        Ok((serde_json::to_value(options)?, state))
    }

    /// Verifies an assertion, advances its passkey's counter, and returns the ID of its owner.
    pub(crate) fn finish_authentication(
        &self,
        state: DiscoverableAuthentication,
        credential: Value,
        accounts: &mut Accounts,
    ) -> Result<Uuid, Problem> {
        let credential: PublicKeyCredential =
            serde_json::from_value(credential).map_err(refused)?;
        let (owner_id, passkey_id) =
            self.0.identify_discoverable_authentication(&credential).map_err(refused)?;

        let owners = accounts.people.iter_mut().filter(|it| it.id == owner_id);
        let passkey = owners.flat_map(|it| &mut it.passkeys).find(|it| it.cred_id() == passkey_id);
        let passkey = passkey.ok_or_else(|| refused("it is unknown"))?;

        let verified = self.0.finish_discoverable_authentication_v2(&credential, state, &*passkey);
        passkey.update_credential(&verified.map_err(refused)?);
        Ok(owner_id)
    }
}

/// Only the log gets the cause, so that a stranger cannot learn which passkeys exist.
fn refused(cause: impl std::fmt::Display) -> Problem {
    tracing::debug!("a passkey was refused: {cause}");
    unauthorized("this passkey is not accepted here: use another, or ask for an invitation")
}
