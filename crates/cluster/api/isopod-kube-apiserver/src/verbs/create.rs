//! Create.

use std::sync::Arc;
use std::time::Duration;

use isopod_base::id::random_bytes;
use isopod_base::uuid;
use isopod_kube_storage::Object;
use serde_json::Value;

use super::Writer;
use super::owners::{self, Stage};
use crate::admission::Operation;
use crate::call::Call;
use crate::decode::{metadata_text, set_metadata};
use crate::{ApiError, Result};

/// Metadata that only the server sets.
const SYSTEM_METADATA: [&str; 5] =
    ["uid", "creationTimestamp", "deletionTimestamp", "deletionGracePeriodSeconds", "selfLink"];
/// The longest prefix of a generated name, which leaves five of a DNS label's 63 characters.
const PREFIX_LENGTH_MAX: usize = 58;
/// The most attempts to store an object. A Service may need many, since its allocation starts
/// again whenever another server writes any Service.
const ATTEMPTS_MAX: u64 = 64;

impl Writer {
    /// Creates a decoded and defaulted object.
    pub(crate) async fn create(&self, call: &Call, mut object: Value) -> Result<Arc<Object>> {
        clear_system_metadata(&mut object);
        owners::drop_duplicates(call, &mut object, Stage::Received);
        self.converter.record_ownership(call, &call.empty_object(), &mut object).await;
        self.create_owned(call, object).await
    }

    /// Creates an object whose `managedFields` are set.
    pub(super) async fn create_owned(&self, call: &Call, mut object: Value) -> Result<Arc<Object>> {
        self.admission.mutate(call, Operation::Create, &mut object, None).await?;
        owners::drop_duplicates(call, &mut object, Stage::Mutated);
        call.check_identity(&mut object)?;
        crate::skew::check_creation(&self.objects, call, metadata_text(&object, "name"))?;
        set_system_fields(call, &mut object);

        for warning in call.served.builtin.iter().flat_map(|own| own.early_warnings(&object)) {
            call.warnings.add(warning);
        }

        let generates_name = metadata_text(&object, "name").is_empty()
            && !metadata_text(&object, "generateName").is_empty();
        let mut name = metadata_text(&object, "name").to_owned();
        for attempt in 0..ATTEMPTS_MAX {
            let mut candidate = object.clone();
            if generates_name {
                name = generate_name(metadata_text(&object, "generateName"));
                set_metadata(&mut candidate, "name", name.as_str());
                // A Namespace's default label holds its name.
                if call.served.is("Namespace") {
                    call.served.strategy.set_defaults(&mut candidate);
                }
            }
            call.served.strategy.prepare_create(&mut candidate, &call.now);
            if let Some(stored) = self.finish(call, candidate, None).await? {
                return Ok(stored);
            }

            // Another write came first. A generated name is drawn again, so only a given one conflicts.
            self.objects.storage.sync().await?;
            if !generates_name {
                self.check_name_is_free(call, &name)?;
            }
            // Random pauses keep servers from colliding again.
            let pause_ms = u64::from(random_bytes::<1>()[0]) % (attempt + 1);
            tokio::time::sleep(Duration::from_millis(pause_ms)).await;
        }

        Err(ApiError::conflict(
            &call.served.group,
            &call.served.plural,
            &name,
            "too many concurrent writes; try again",
        ))
    }

    fn check_name_is_free(&self, call: &Call, name: &str) -> Result<()> {
        let key = call.served.key(&call.namespace, name);
        let Some(existing) = self.objects.storage.get(&key) else { return Ok(()) };

        let mut error = ApiError::already_exists(&call.served, name);
        if !metadata_text(&existing.parse(), "deletionTimestamp").is_empty() {
            error.message.insert_str(0, "object is being deleted: ");
        }
        Err(error)
    }
}

fn clear_system_metadata(object: &mut Value) {
    for name in SYSTEM_METADATA {
        set_metadata(object, name, Value::Null);
    }
}

/// Sets the fields that only the server may set, whatever mutating admission has put there.
fn set_system_fields(call: &Call, object: &mut Value) {
    clear_system_metadata(object);
    set_metadata(object, "uid", uuid::random());
    set_metadata(object, "creationTimestamp", call.now.as_str());

    let is_unnamed = metadata_text(object, "name").is_empty()
        && metadata_text(object, "generateName").is_empty();
    if is_unnamed && call.served.is("LimitRange") {
        set_metadata(object, "name", uuid::random());
    }
    if call.served.is("CertificateSigningRequest") {
        set_requester(call, object);
    }
}

/// Names the authenticated user in a CertificateSigningRequest. Approvers trust these fields, so
/// the client's own values are discarded.
fn set_requester(call: &Call, request: &mut Value) {
    let spec = &mut request["spec"];
    let user = &call.user;
    spec["username"] = user.name.as_str().into();
    spec["uid"] = user.uid.as_str().into();
    spec["groups"] = user.groups.clone().into();
    spec["extra"] = serde_json::json!(user.extra);
}

pub(crate) fn generate_name(prefix: &str) -> String {
    // Without vowels and look-alike digits, a suffix cannot spell a word.
    const ALPHABET: &[u8] = b"bcdfghjklmnpqrstvwxz2456789";
    let suffix =
        random_bytes::<5>().map(|byte| char::from(ALPHABET[usize::from(byte) % ALPHABET.len()]));
    prefix.chars().take(PREFIX_LENGTH_MAX).chain(suffix).collect()
}
