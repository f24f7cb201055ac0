//! TLS settings for clients and for peers, from the store's settings.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, Result};
use isopod_http::listener::ServerTls;
use isopod_store_peers::{PeerTls, TlsFiles, TlsOptions};
use isopod_tls::{ClientAuthorities, Identity, Policy, TlsError};
use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::{RootCertStore, ServerConfig};

use crate::settings::url::Url;
use crate::settings::{Certificates, Settings};

/// Returns the settings for client connections, if there is a certificate.
pub(crate) fn for_clients(settings: &Settings) -> Result<Option<ServerTls>> {
    let policy = policy(settings, &settings.clients);
    // As in etcd, naming a CA requires client certificates even without --client-cert-auth.
    let Certificates { certificate, key, authorities, revoked, auto, .. } =
        settings.clients.clone();
    if let (Some(certificate), Some(key)) = (certificate, key) {
        let files = [Some(&certificate), Some(&key), authorities.as_ref(), revoked.as_ref()];
        let files = files.into_iter().flatten().cloned().collect();
        let read = move || {
            let identity = isopod_tls::read_identity(&certificate, &key)?;
            server(identity, authorities.as_deref(), revoked.as_deref(), &policy)
        };
        return Ok(Some(ServerTls::reloading(files, read)?));
    }
    if !auto {
        return Ok(None);
    }
    let identity =
        self_signed(settings.client_listen_urls().chain(&settings.advertise_client_urls))?;
    let config = server(identity, authorities.as_deref(), revoked.as_deref(), &policy)?;
    Ok(Some(ServerTls::fixed(Arc::new(config))))
}

/// Returns the settings for connections between members.
pub(crate) fn for_peers(settings: &Settings) -> Result<PeerTls> {
    let policy = policy(settings, &settings.peers);
    let peers = settings.peers.clone();
    Ok(match (peers.certificate, peers.key) {
        (Some(certificate), Some(key)) => {
            let required = peers.required || peers.authorities.is_some();
            let authorities = peers.authorities;
            let revoked = peers.revoked;
            let client_certificate = peers.client_certificate.zip(peers.client_key);
            PeerTls::by_files(
                TlsFiles { certificate, key, authorities, required, revoked },
                TlsOptions {
                    policy,
                    client_certificate,
                    verifies_client_san: !peers.skips_client_san,
                },
            )?
        }
        _ if peers.auto => {
            PeerTls::unverified(self_signed(settings.listen_peer_urls.iter())?, &policy)?
        }
        _ => PeerTls::without_certificate()?,
    })
}

fn policy(settings: &Settings, side: &Certificates) -> Policy {
    Policy {
        allowed_common_names: side.allowed_common_names.clone(),
        allowed_hostnames: side.allowed_hostnames.clone(),
        ..settings.tls.clone()
    }
}

fn server(
    identity: Identity,
    authorities: Option<&Path>,
    revoked: Option<&Path>,
    policy: &Policy,
) -> Result<ServerConfig, TlsError> {
    let clients = match authorities {
        Some(path) => {
            let mut roots = RootCertStore::empty();
            isopod_tls::add_authorities(&mut roots, path)?;
            let revoked = revoked.map(isopod_tls::read_revocations).transpose()?;
            Some(ClientAuthorities { roots, revoked: revoked.unwrap_or_default() })
        }
        None => None,
    };
    let mut config = isopod_tls::server_with(identity, clients, policy)?;
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    Ok(config)
}

/// Generates a self-signed certificate. It encrypts, and authenticates nobody.
fn self_signed<'a>(urls: impl Iterator<Item = &'a Url>) -> Result<Identity> {
    let names: BTreeSet<_> = urls.map(|url| url.host().to_owned()).collect();
    let made = rcgen::generate_simple_self_signed(names.into_iter().collect::<Vec<_>>())
        .context("generate a self-signed certificate")?;
    let key = PrivatePkcs8KeyDer::from(made.signing_key.serialize_der());
    Ok(Identity { chain: vec![made.cert.der().clone()], key: key.into() })
}
