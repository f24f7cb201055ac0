//! The namespace, label selector and field selector of a list or a watch.

use std::sync::Arc;

use isopod_kube_schema::{FieldSelector, FieldTerm, LabelSelector};
use isopod_kube_storage::{Object, Pairs};

use crate::call::Call;
use crate::registry::Served;
use crate::request::Query;
use crate::{ApiError, Result};

const NAME: &str = "metadata.name";
const NAMESPACE: &str = "metadata.namespace";

pub(crate) struct Filter {
    served: Arc<Served>,
    namespace: String,
    labels: LabelSelector,
    /// Terms on the name and the namespace, which need no parsing of the object.
    identity: FieldSelector,
    fields: FieldSelector,
}

impl Filter {
    pub(crate) fn new(call: &Call, query: &Query) -> Result<Self> {
        // Each replica of a sharded controller would otherwise act on every object.
        if !query.get("shardSelector").is_empty() {
            let message =
                "shardSelector is not supported (feature gate ShardedListAndWatch is disabled)";
            return Err(ApiError::bad_request(message));
        }

        let labels = query.get("labelSelector").parse().map_err(ApiError::bad_request)?;
        let FieldSelector(terms) =
            query.get("fieldSelector").parse().map_err(ApiError::bad_request)?;
        let (mut identity, mut fields): (Vec<_>, Vec<_>) =
            terms.into_iter().partition(|term| term.field == NAME || term.field == NAMESPACE);

        for term in &mut fields {
            let unsupported =
                || ApiError::bad_request(format!("field label not supported: {}", term.field));
            term.field =
                call.served.strategy.selectable_name(&term.field).ok_or_else(unsupported)?;
        }

        if !call.name.is_empty() {
            identity.push(FieldTerm {
                field: NAME.into(),
                value: call.name.clone(),
                negated: false,
            });
        }

        Ok(Self {
            served: Arc::clone(&call.served),
            namespace: call.namespace.clone(),
            labels,
            identity: FieldSelector(identity),
            fields: FieldSelector(fields),
        })
    }

    pub(crate) fn has_selectors(&self) -> bool {
        !(self.labels.is_empty() && self.identity.0.is_empty() && self.fields.0.is_empty())
    }

    /// Returns whether objects must be in the served version before [`Self::matches`] sees them.
    pub(crate) fn needs_conversion(&self) -> bool {
        self.served.conversion.is_some() && !self.fields.0.is_empty()
    }

    pub(crate) fn matches(&self, object: &Object) -> bool {
        (self.namespace.is_empty() || object.namespace() == self.namespace)
            && self.identity.matches(|field| {
                Some(if field == NAME { object.name() } else { object.namespace() })
            })
            && self.labels.matches(|key| object.label(key))
            && (self.fields.0.is_empty() || self.matches_fields(object))
    }

    fn matches_fields(&self, object: &Object) -> bool {
        let read = || self.served.strategy.selectable_fields(&object.parse());
        // A CRD's selectable fields can change, so only those of built-in kinds are kept.
        if self.served.builtin.is_some() {
            let values = object.selectable_fields(read);
            return self.fields.matches(|field| values.get(field));
        }

        let values: Pairs = read().into_iter().collect();
        self.fields.matches(|field| values.get(field))
    }
}
