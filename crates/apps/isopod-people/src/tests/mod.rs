//! Sign-in against a software authenticator and a stand-in provider.

mod authenticator;
mod provider;

use std::sync::Arc;

use isopod_app_api::sign_in::{
    ApproveClient, BeginSignIn, Challenge, FinishSignIn, Proof, SignInMethod,
};
use isopod_app_api::{AppRole, Caller, KeyTerms, NewToken, Role};
use isopod_base::{Digest, lock};
use url::Url;

use self::authenticator::Authenticator;
use super::*;

const ORIGIN: &str = "https://isopod.example.com";
const HOUR_S: u64 = 3600;

#[derive(Clone, Default)]
struct Memory(Arc<Mutex<BTreeMap<Document, Value>>>);

impl Storage for Memory {
    fn read(&self, document: Document) -> Result<Value> {
        Ok(lock(&self.0).get(&document).cloned().unwrap_or_default())
    }

    fn update(
        &self,
        document: Document,
        edit: &mut dyn FnMut(Value) -> Result<Value>,
    ) -> Result<()> {
        // Every write loses one race, so an edit must bear being repeated.
        edit(self.read(document)?)?;
        let value = edit(self.read(document)?)?;
        lock(&self.0).insert(document, value);
        Ok(())
    }
}

struct Site {
    people: People,
    memory: Memory,
    now: Timestamp,
}

impl Site {
    fn with_anna() -> Self {
        let memory = Memory::default();
        let site = Self { people: People::new(memory.clone()), memory, now: Timestamp::now() };
        site.set("anna", None, deployer()).unwrap();
        site
    }

    fn set(&self, name: &str, base: Option<Role>, role: Role) -> Result<Role> {
        let terms = isopod_app_api::PersonRole { role, base };
        Ok(self.people.set(name, &terms, self.now)?.role)
    }

    fn wait(&mut self, seconds: u64) {
        self.now = after(self.now, Duration::from_secs(seconds));
    }

    fn invite(&self, name: &str) -> String {
        self.people.invite(name, self.now).unwrap().0
    }

    fn begin(&self, method: SignInMethod, invitation: Option<&str>) -> Result<Challenge> {
        let request = BeginSignIn { method, invitation: invitation.map(str::to_owned) };
        self.people.begin(&origin(), request, self.now)
    }

    fn finish(&self, ceremony: &str, proof: Proof) -> Result<String> {
        let request = FinishSignIn { ceremony: ceremony.to_owned(), proof };
        Ok(self.people.finish(&origin(), request, self.now)?.secret)
    }

    fn register(&self, invitation: &str, device: &mut Authenticator) -> Result<String> {
        let challenge = self.begin(SignInMethod::Passkey, Some(invitation))?;
        self.finish(&challenge.ceremony, device.create(&challenge))
    }

    fn sign_in(&self, device: &mut Authenticator) -> Result<String> {
        let challenge = self.begin(SignInMethod::Passkey, None)?;
        self.finish(&challenge.ceremony, device.get(&challenge))
    }

    fn who(&self, secret: &str) -> Option<String> {
        self.people.identify(secret, self.now).ok()?.name
    }
}

fn origin() -> Url {
    ORIGIN.parse().unwrap()
}

fn deployer() -> Role {
    Role::Member([("shop".to_owned(), AppRole::Deployer)].into())
}

#[track_caller]
fn assert_refused<T>(result: Result<T>, expected: &str) {
    let error = result.err().expect("a refusal");
    assert!(error.is::<Problem>() && error.to_string().contains(expected), "{error:#}");
}

#[test]
fn an_invitation_adds_one_passkey_which_then_signs_in() {
    let mut site = Site::with_anna();
    let (mut phone, mut thief) = (Authenticator::new(ORIGIN), Authenticator::new(ORIGIN));
    let invitation = site.invite("anna");
    assert_eq!(site.who(&invitation), None);

    let late = site.begin(SignInMethod::Passkey, Some(&invitation)).unwrap();
    let first = site.register(&invitation, &mut phone).unwrap();
    assert_refused(site.finish(&late.ceremony, thief.create(&late)), "invitation was used");
    assert_refused(site.sign_in(&mut thief), "not accepted");

    for _ in 0..11 {
        site.wait(HOUR_S);
        assert!(site.who(&first).is_some());
    }
    let second = site.sign_in(&mut phone).unwrap();
    assert_eq!(site.people.identify(&first, site.now).unwrap().role, deployer());
    site.wait(HOUR_S);
    assert_eq!((site.who(&first), site.who(&second)), (None, Some("anna".to_owned())));

    let stored = serde_json::to_string(&Vec::from_iter(lock(&site.memory.0).values())).unwrap();
    assert!(!stored.contains(second.trim_start_matches("isopod_")));
}

#[test]
fn a_session_ends_after_two_hours_without_a_use() {
    let mut site = Site::with_anna();
    let mut phone = Authenticator::new(ORIGIN);
    let used = site.register(&site.invite("anna"), &mut phone).unwrap();
    let unused = site.sign_in(&mut phone).unwrap();

    site.wait(2 * HOUR_S - 1);
    assert!(site.who(&used).is_some());
    site.wait(1);
    assert_eq!((site.who(&used).is_some(), site.who(&unused)), (true, None));
    site.wait(2 * HOUR_S);
    assert_eq!(site.who(&used), None);
}

#[test]
fn a_role_is_only_replaced_by_a_caller_who_has_seen_it() {
    let site = Site::with_anna();
    let nothing = || Role::Member(BTreeMap::new());
    assert_refused(site.set("anna", None, Role::Admin), "exists already");
    assert_eq!(site.set("anna", Some(deployer()), nothing()).unwrap(), nothing());
    assert_refused(site.set("anna", Some(deployer()), Role::Admin), "just changed");

    site.people.remove("anna").unwrap();
    assert_refused(site.set("anna", Some(nothing()), Role::Admin), "just changed or removed");
    assert_eq!(site.people.list().unwrap(), []);
}

#[test]
fn an_invitation_ends_with_time_or_with_the_next_one() {
    let mut site = Site::with_anna();
    let (replaced, expired) = (site.invite("anna"), site.invite("anna"));
    assert_refused(site.begin(SignInMethod::Passkey, Some(&replaced)), "invitation");
    site.wait(72 * HOUR_S - 1);
    assert!(site.begin(SignInMethod::Passkey, Some(&expired)).is_ok());
    site.wait(1);
    assert_refused(site.begin(SignInMethod::Passkey, Some(&expired)), "invitation");

    // A session is no invitation.
    let session = site.register(&site.invite("anna"), &mut Authenticator::new(ORIGIN)).unwrap();
    assert_refused(site.begin(SignInMethod::Passkey, Some(&session)), "invitation");
}

#[test]
fn an_assertion_holds_only_once_here_now_and_with_a_verified_user() {
    let mut site = Site::with_anna();
    let mut phone = Authenticator::new(ORIGIN);
    site.register(&site.invite("anna"), &mut phone).unwrap();
    let begin = |site: &Site| site.begin(SignInMethod::Passkey, None).unwrap();

    let challenge = begin(&site);
    let proof = phone.get(&challenge);
    site.finish(&challenge.ceremony, proof.clone()).unwrap();
    assert_refused(site.finish(&challenge.ceremony, proof.clone()), "has ended");
    assert_refused(site.finish(&begin(&site).ceremony, proof), "not accepted");

    let challenge = begin(&site);
    site.wait(300);
    assert_refused(site.finish(&challenge.ceremony, phone.get(&challenge)), "has ended");

    for other in [
        "https://shop.example.com",
        "https://a.isopod.example.com",
        "https://isopod.example.com:8443",
    ] {
        phone.origin = other.to_owned();
        assert_refused(site.sign_in(&mut phone), "not accepted");
    }
    phone.origin = ORIGIN.to_owned();

    phone.verifies_user = false;
    assert_refused(site.sign_in(&mut phone), "not accepted");
    phone.verifies_user = true;
    site.sign_in(&mut phone).unwrap();

    // A clone of the authenticator repeats a count.
    phone.count -= 1;
    assert_refused(site.sign_in(&mut phone), "not accepted");
}

#[test]
fn a_removal_or_a_reset_ends_every_credential_also_for_a_namesake() {
    for is_reset in [false, true] {
        let mut site = Site::with_anna();
        let mut phone = Authenticator::new(ORIGIN);
        let session = site.register(&site.invite("anna"), &mut phone).unwrap();
        let token = NewToken { name: "t".into(), role: None, person: Some("anna".into()), days: 9 };
        let token = site.people.add_token(token, site.now).unwrap();
        let invitation = site.invite("anna");
        let key: KeyTerms = format!("F,person=anna,issued={}", site.now.seconds()).parse().unwrap();
        let names = || vec!["shop".to_owned(), "bank".to_owned()];
        assert_eq!(site.people.key_applications(&key, names(), site.now).unwrap(), ["shop"]);

        site.wait(1);
        let tokens = site.memory.read(Document::Tokens).unwrap();
        if is_reset {
            site.people.reset("anna", site.now).unwrap();
        } else {
            assert_eq!(site.people.remove("anna").unwrap(), deployer());
            site.set("anna", None, Role::Admin).unwrap();
        }
        // As after a crash between the two writes.
        lock(&site.memory.0).insert(Document::Tokens, tokens);

        assert_eq!((site.who(&session), site.who(&token)), (None, None));
        assert_refused(site.sign_in(&mut phone), "not accepted");
        assert_refused(site.begin(SignInMethod::Passkey, Some(&invitation)), "invitation");
        assert_refused(site.people.key_applications(&key, names(), site.now), "has ended");
        assert_eq!(site.people.tokens(site.now).unwrap(), []);
    }
}

#[test]
fn only_a_session_approves_a_client_and_only_that_client_gets_the_token() {
    let site = Site::with_anna();
    let session = site.register(&site.invite("anna"), &mut Authenticator::new(ORIGIN)).unwrap();
    let approve = |secret: &str| {
        let challenge = Digest::sha256(b"verifier").hex().to_owned();
        let caller = site.people.identify(secret, site.now).unwrap();
        site.people.approve(&caller, ApproveClient { challenge, name: "laptop".into() }, site.now)
    };
    let proof = |verifier: &str| Proof::Client { verifier: verifier.to_owned() };

    assert_refused(site.finish(&approve(&session).unwrap(), proof("guess")), "another client");
    let anybodys = site.begin(SignInMethod::Passkey, None).unwrap().ceremony;
    assert_refused(site.finish(&anybodys, proof("verifier")), "another way");

    let token = site.finish(&approve(&session).unwrap(), proof("verifier")).unwrap();
    assert!(site.who(&token).unwrap().starts_with("anna (token laptop-"));
    assert_refused(approve(&token), "only a person in a browser");

    let code = approve(&session).unwrap();
    let name = site.people.identify(&session, site.now).unwrap().token.unwrap();
    assert_refused(site.people.remove_token(&name, Some("bob")), "no token");
    site.people.remove_token(&name, Some("anna")).unwrap();
    assert_refused(site.finish(&code, proof("verifier")), "session has ended");
}

#[test]
fn only_a_recent_sign_in_approves_a_client() {
    let mut site = Site::with_anna();
    let session = site.register(&site.invite("anna"), &mut Authenticator::new(ORIGIN)).unwrap();
    let caller = site.people.identify(&session, site.now).unwrap();
    let approval = || ApproveClient { challenge: "0".repeat(64), name: "laptop".into() };

    site.wait(14 * 60);
    site.people.approve(&caller, approval(), site.now).unwrap();
    site.wait(60);
    assert_refused(site.people.approve(&caller, approval(), site.now), "sign in again");
    assert_eq!(site.who(&session), None);
}

#[test]
fn a_token_works_from_its_creation_to_its_expiry_and_notes_its_use() {
    let mut site = Site::with_anna();
    let new =
        |name: &str| NewToken { name: name.into(), role: Some(deployer()), person: None, days: 2 };
    let [used, _] = ["ci", "other"].map(|name| site.people.add_token(new(name), site.now).unwrap());
    assert_refused(site.people.add_token(new("ci"), site.now), "already");
    let both = NewToken { person: Some("anna".into()), ..new("both") };
    assert_refused(site.people.add_token(both, site.now), "either");

    site.wait(24 * HOUR_S);
    assert_eq!(site.who(&used).unwrap(), "token ci");
    let uses =
        Vec::from_iter(site.people.tokens(site.now).unwrap().into_iter().map(|it| it.last_used));
    assert_eq!(uses, [Some(site.now.rfc3339()), None]);
    for wrong in ["", "isopod_", &Digest::sha256(used.as_bytes()).to_string(), &used[1..]] {
        assert_eq!(site.who(wrong), None, "{wrong}");
    }
    site.wait(24 * HOUR_S);
    assert_refused(site.people.identify(&used, site.now), "expired");
}

#[test]
fn a_key_ends_at_its_expiry_and_is_never_more_than_a_deployer() {
    let mut site = Site::with_anna();
    let key = format!("F,expires={}", site.now.seconds() + 10).parse().ok();
    let caller = Caller { role: Role::Deployer(vec!["bank".into()]), key, ..Caller::default() };
    assert_eq!(site.people.admit_key(caller.clone(), site.now).unwrap().role, caller.role);
    assert_eq!(site.people.key_uses().unwrap()["F"], site.now.rfc3339());

    let admin = Caller { role: Role::Admin, ..caller.clone() };
    assert_refused(site.people.admit_key(admin, site.now), "is a deployer");
    site.wait(10);
    assert_refused(site.people.admit_key(caller, site.now), "expired");
}

#[test]
fn sessions_are_bounded_and_the_oldest_gives_way() {
    let site = Site::with_anna();
    let mut phone = Authenticator::new(ORIGIN);
    let oldest = site.register(&site.invite("anna"), &mut phone).unwrap();
    let later = Vec::from_iter((0..10).map(|_| site.sign_in(&mut phone).unwrap()));
    assert_eq!(site.who(&oldest), None);
    assert!(later.iter().all(|secret| site.who(secret).is_some()));
}

#[test]
fn one_subscriber_has_thirty_attempts_in_a_minute() {
    let (throttle, now) = (Throttle::default(), Timestamp::default());
    let admit = |address: &str, now| throttle.admit(address.parse().ok(), now).is_ok();
    assert!((0..30).all(|host| admit(&format!("2001:db8::{host}"), now)));
    assert!(!admit("2001:db8::ffff", now));
    assert!(admit("2001:db8:0:1::1", now) && admit("192.0.2.1", now));
    assert!(admit("2001:db8::1", after(now, Duration::from_secs(60))));
}
