//! The tokens that a cluster accepts.
//!
//! They are stored in a collection that the Kubernetes API does not serve, so no permission on
//! Secrets reveals or plants one. A record holds only digests: the key is that of the joiner's proof.

use std::time::Duration;

use isopod_base::times::Timestamp;
use isopod_kube_apiserver::ApiError;
use isopod_kube_storage::{Key, Object, Revision, Storage, StorageError, Write};
use serde_json::{Value, json};

use crate::protocol::{NewToken, Role};
use crate::token::{ID_LENGTH, Side};
use crate::{Token, sha256_hex};

/// No resource can have this name: a custom one has a dot in it.
const COLLECTION: &str = "isopod-tokens";
pub(crate) const CLUSTER_COLLECTION: &str = "isopod-cluster";
pub(crate) const WRITER: &str = "system:apiserver";
/// An expired token is kept this long, so that its holder can be told why it fails.
const KEPT_S: i64 = 7 * 24 * 3600;
/// Slows down guessing.
const WRONG_TOKEN_DELAY: Duration = Duration::from_millis(500);

/// Returns the certificate of the CA that a datastore's cluster has, once a server has run on it.
pub fn stored_ca(storage: &Storage) -> Option<String> {
    let record = storage.get(&ca_key())?;
    record.value()["certificate"].as_str().map(str::to_owned)
}

/// Records the CA unless one is recorded.
pub(crate) async fn store_ca(storage: &Storage, ca: &str) -> Result<(), StorageError> {
    if stored_ca(storage).is_some() {
        return Ok(());
    }
    match put_ca(storage, ca, 0).await {
        Err(StorageError::Conflict) => storage.sync().await,
        written => written,
    }
}

/// Records another CA, if one is recorded.
pub(crate) async fn replace_stored_ca(storage: &Storage, ca: &str) -> Result<(), StorageError> {
    match storage.get(&ca_key()) {
        Some(stored) => put_ca(storage, ca, stored.revision).await,
        None => Ok(()),
    }
}

async fn put_ca(storage: &Storage, ca: &str, expected: Revision) -> Result<(), StorageError> {
    let record = json!({"metadata": {"name": "ca"}, "certificate": ca});
    storage.put(Write::new(&ca_key(), expected, WRITER), &record).await.map(drop)
}

fn ca_key() -> Key {
    Key::new(CLUSTER_COLLECTION, "", "ca")
}

pub(crate) struct TokenRecords<'a> {
    pub(crate) storage: &'a Storage,
    pub(crate) ca: &'a str,
}

impl TokenRecords<'_> {
    /// Checks a joiner's proof, and returns the cluster's.
    pub(crate) async fn verify(&self, proof: Option<&str>, role: Role) -> Result<String, ApiError> {
        let refuse = |message: String| Err(ApiError::new(401, "Unauthorized", message));
        let Some(proof) = proof else {
            return refuse("this machine has no valid certificate; start it with --token".into());
        };
        let (file, command) = if role == Role::Server {
            ("server/token", "isopod cluster token create --role server")
        } else {
            ("server/agent-token", "isopod cluster token create")
        };

        self.storage.sync().await?;
        let Some(record) = self.storage.get(&key(proof)) else {
            tokio::time::sleep(WRONG_TOKEN_DELAY).await;
            return refuse(format!(
                "the token is wrong; copy {file} from a server's data directory, or run: {command}"
            ));
        };
        let (id, advice) = (text(&record, "id"), format!("get another with: {command}"));
        if record.value()["revoked"] == true {
            return refuse(format!("the token {id} was revoked; {advice}"));
        }
        if has_expired(&record, 0) {
            return refuse(format!(
                "the token {id} expired at {}; {advice}",
                text(&record, "expires")
            ));
        }
        if role == Role::Server && text(&record, "role") != "server" {
            let message = format!(
                "the token {id} joins only agents; a server needs {file}, or one from: {command}"
            );
            return Err(ApiError::new(403, "Forbidden", message));
        }
        Ok(text(&record, "proof").to_owned())
    }

    /// Stores a token. Returns its entry in the list, or `None` if the token is known, even as revoked.
    pub(crate) async fn add(
        &self,
        token: &Token,
        new: &NewToken,
        is_revoked: bool,
    ) -> Result<Option<Value>, StorageError> {
        let key = key(&token.proof(Side::Joiner, self.ca));
        if self.storage.get(&key).is_some() {
            return Ok(None);
        }
        let (digest, now_s) = (&key.path[1..], Timestamp::now().seconds());
        let time =
            |seconds: i64| Timestamp::from_nanos(i128::from(seconds) * 1_000_000_000).rfc3339();
        let record = json!({"metadata": {"name": digest},
            "id": token.id().unwrap_or(&digest[..ID_LENGTH]), "role": new.role,
            "proof": token.proof(Side::Cluster, self.ca), "description": new.description,
            "created": time(now_s), "ca": sha256_hex(self.ca), "revoked": is_revoked,
            "expires": (new.ttl_s > 0).then(|| time(now_s + i64::from(new.ttl_s)))});
        match self.storage.put(Write::new(&key, 0, WRITER), &record).await {
            Err(StorageError::Conflict) => Ok(None),
            stored => Ok(Some(entry(&*stored?))),
        }
    }

    /// Returns the tokens that are valid, the oldest first.
    pub(crate) fn list(&self) -> Vec<Value> {
        let mut records = self.storage.all(COLLECTION, "");
        records.retain(|record| record.value()["revoked"] != true && !has_expired(record, 0));
        records.sort_by_key(|record| record.revision);
        records.iter().map(|record| entry(record)).collect()
    }

    /// Revokes the tokens with an ID, and returns whether there was one.
    pub(crate) async fn revoke_id(&self, id: &str) -> Result<bool, StorageError> {
        let mut records = self.storage.all(COLLECTION, "");
        records.retain(|record| text(record, "id") == id && record.value()["revoked"] != true);
        for record in &records {
            self.mark_revoked(record).await?;
        }
        Ok(!records.is_empty())
    }

    pub(crate) fn is_revoked(&self, token: &Token) -> bool {
        let record = self.storage.get(&key(&token.proof(Side::Joiner, self.ca)));
        record.is_some_and(|record| record.value()["revoked"] == true)
    }

    /// Revokes the tokens of other CAs. No proof matches them, but they would still be listed.
    pub(crate) async fn revoke_foreign(&self) -> Result<(), StorageError> {
        let own = sha256_hex(self.ca);
        let mut records = self.storage.all(COLLECTION, "");
        records.retain(|record| text(record, "ca") != own && record.value()["revoked"] != true);
        for record in &records {
            self.mark_revoked(record).await?;
        }
        Ok(())
    }

    pub(crate) async fn revoke(&self, token: &Token) -> Result<(), StorageError> {
        match self.storage.get(&key(&token.proof(Side::Joiner, self.ca))) {
            Some(record) => self.mark_revoked(&record).await,
            None => Ok(()),
        }
    }

    /// The record stays, so that a server with the token in its file does not add it again.
    async fn mark_revoked(&self, stored: &Object) -> Result<(), StorageError> {
        let (mut record, key) = (stored.parse(), Key::new(COLLECTION, "", stored.name()));
        record["revoked"] = true.into();
        self.storage.put(Write::new(&key, stored.revision, WRITER), &record).await.map(drop)
    }

    /// Deletes the records of tokens that expired long ago.
    pub(crate) async fn prune(&self) {
        for record in self.storage.all(COLLECTION, "").iter().filter(|it| has_expired(it, KEPT_S)) {
            let key = Key::new(COLLECTION, "", record.name());
            // An expired record admits nobody, so one that stays does no harm.
            self.storage.delete(Write::new(&key, record.revision, WRITER)).await.ok();
        }
    }
}

fn key(proof: &str) -> Key {
    Key::new(COLLECTION, "", &sha256_hex(proof))
}

fn text<'a>(record: &'a Object, field: &str) -> &'a str {
    record.value()[field].as_str().unwrap_or_default()
}

fn has_expired(record: &Object, for_s: i64) -> bool {
    let end = Timestamp::parse(text(record, "expires"));
    end.is_ok_and(|end| end.seconds() + for_s <= Timestamp::now().seconds())
}

fn entry(record: &Object) -> Value {
    let fields = ["id", "role", "created", "expires", "description"];
    fields.into_iter().map(|field| (field, record.value()[field].clone())).collect()
}
