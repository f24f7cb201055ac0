//! A provider whose authorization code is the ID token that it will hand out.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;

use isopod_app_api::sign_in::Provider;
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair};
use serde_json::json;

use super::authenticator::{encode, generate};
use super::*;

struct StandIn {
    issuer: String,
    key: EcdsaKeyPair,
}

impl StandIn {
    fn start(site: &Site) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let issuer = format!("http://{}", listener.local_addr().unwrap());
        let key = generate(&ECDSA_P256_SHA256_FIXED_SIGNING);
        let (x, y) = key.public_key().as_ref()[1..].split_at(32);
        // One document serves as the configuration and as the set of keys.
        let document = json!({
            "issuer": issuer, "jwks_uri": format!("{issuer}/keys"),
            "authorization_endpoint": format!("{issuer}/a"), "token_endpoint": format!("{issuer}/t"),
            "response_types_supported": ["code"], "subject_types_supported": ["public"],
            "id_token_signing_alg_values_supported": ["ES256"],
            "keys": [{"kty": "EC", "crv": "P-256", "x": encode(x), "y": encode(y)}],
        });
        std::thread::spawn(move || serve(&listener, &document));

        site.people.set_provider(Some(&registration(&issuer))).unwrap();
        Self { issuer, key }
    }

    /// Signs in with the usual claims, changed by `claims`. Its `state` replaces the request's.
    fn sign_in(&self, site: &Site, invitation: Option<&str>, claims: &Value) -> Result<String> {
        let challenge = site.begin(SignInMethod::Provider, invitation)?;
        let url = Url::parse(challenge.url.as_ref().unwrap()).unwrap();
        let query = BTreeMap::from_iter(url.query_pairs().into_owned());
        assert_eq!(
            (&*query["redirect_uri"], &*query["code_challenge_method"]),
            (origin().as_str(), "S256")
        );

        let now_s = Timestamp::now().seconds();
        let mut all = json!({"iss": self.issuer, "aud": "isopod", "sub": "1", "nonce": query["nonce"],
            "iat": now_s, "exp": now_s + 3600, "state": query["state"]});
        all.as_object_mut().unwrap().extend(claims.as_object().unwrap().clone());
        let message = format!("{}.{}", encode(r#"{"alg":"ES256"}"#), encode(all.to_string()));
        let signature = self.key.sign(&SystemRandom::new(), message.as_bytes()).unwrap();

        let code = format!("{message}.{}", encode(signature));
        let state = all["state"].as_str().unwrap().to_owned();
        site.finish(&challenge.ceremony, Proof::Provider { code, state })
    }
}

fn registration(issuer: &str) -> Provider {
    Provider { issuer: issuer.into(), client_id: "isopod".into(), client_secret: "secret".into() }
}

fn serve(listener: &TcpListener, document: &Value) {
    for stream in listener.incoming() {
        let mut stream = BufReader::new(stream.unwrap());
        let head = stream.by_ref().lines().map(|it| it.unwrap().to_lowercase());
        let head = Vec::from_iter(head.take_while(|line| !line.is_empty()));
        let length = head.iter().find_map(|line| line.strip_prefix("content-length: "));
        let mut form = vec![0; length.map_or(0, |it| it.parse().unwrap())];
        stream.read_exact(&mut form).unwrap();

        let code = url::form_urlencoded::parse(&form).find(|(name, _)| name == "code");
        let tokens = code
            .map(|(_, it)| json!({"access_token": "a", "token_type": "Bearer", "id_token": it}));
        let body = tokens.as_ref().unwrap_or(document).to_string();
        let head = "HTTP/1.1 200 OK\r\ncontent-type: application/json\r\nconnection: close";
        write!(stream.get_mut(), "{head}\r\ncontent-length: {}\r\n\r\n{body}", body.len()).unwrap();
    }
}

#[test]
fn only_an_invitation_links_an_account_and_only_to_one_person() {
    let site = Site::with_anna();
    let provider = StandIn::start(&site);
    let annas = json!({"email": "anna", "email_verified": true});
    assert_refused(provider.sign_in(&site, None, &annas), "no person here");

    provider.sign_in(&site, Some(&site.invite("anna")), &annas).unwrap();
    assert_eq!(site.who(&provider.sign_in(&site, None, &annas).unwrap()).unwrap(), "anna");

    site.set("bob", None, Role::Admin).unwrap();
    let invitation = site.invite("bob");
    assert_refused(provider.sign_in(&site, Some(&invitation), &annas), "another person");
    let bobs = provider.sign_in(&site, Some(&invitation), &json!({"sub": "2"})).unwrap();
    assert_eq!(site.who(&bobs).unwrap(), "bob");

    // Another provider may give the same subject to anybody.
    assert_refused(StandIn::start(&site).sign_in(&site, None, &annas), "no person here");
}

#[test]
fn a_client_must_ask_the_provider_again_after_a_week() {
    let mut site = Site::with_anna();
    let provider = StandIn::start(&site);
    let session = provider.sign_in(&site, Some(&site.invite("anna")), &json!({})).unwrap();

    let caller = site.people.identify(&session, site.now).unwrap();
    let challenge = Digest::sha256(b"verifier").hex().to_owned();
    let approval = ApproveClient { challenge, name: "laptop".into() };
    let ceremony = site.people.approve(&caller, approval, site.now).unwrap();
    let token = site.finish(&ceremony, Proof::Client { verifier: "verifier".into() }).unwrap();

    site.wait(7 * 24 * HOUR_S - 1);
    assert!(site.who(&token).is_some());
    site.wait(1);
    assert_eq!(site.who(&token), None);
}

#[test]
fn a_token_for_another_client_sign_in_or_time_is_refused() {
    let site = Site::with_anna();
    let mut provider = StandIn::start(&site);
    provider.sign_in(&site, Some(&site.invite("anna")), &json!({})).unwrap();

    for claims in [
        json!({"aud": "other"}),
        json!({"iss": "https://other.example"}),
        json!({"nonce": "other"}),
        json!({"exp": 1}),
    ] {
        assert_refused(provider.sign_in(&site, None, &claims), "has not confirmed");
    }
    assert_refused(provider.sign_in(&site, None, &json!({"state": "x"})), "another sign-in");

    provider.key = generate(&ECDSA_P256_SHA256_FIXED_SIGNING);
    assert_refused(provider.sign_in(&site, None, &json!({})), "has not confirmed");
}

#[test]
fn a_provider_needs_tls_and_must_be_the_issuer_that_it_states() {
    let site = Site::with_anna();
    let issuer = StandIn::start(&site).issuer;
    let set = |issuer: &str| site.people.set_provider(Some(&registration(issuer)));
    assert_refused(set(&issuer.replace("127.0.0.1", "localhost")), "needs https://");
    assert_refused(set(&format!("{issuer}/other")), "unexpected issuer");
    assert_eq!(site.people.methods().unwrap().provider.unwrap(), "127.0.0.1");
}
