//! The resources that are created but not stored, and answer questions about access.

use std::sync::Arc;

use isopod_kube_auth::User;
use isopod_kube_schema::{FieldError, FieldPath};
use isopod_kube_types::Json;
use isopod_kube_types::authorization::SubjectAccessReviewSpec;
use isopod_yaml::lenient::items;
use serde_json::{Value, json};

use super::{Authenticator, Authorizer, TokenIssuer, strings};
use crate::call::Call;
use crate::{ApiError, Result};

/// Answers the reviews, and TokenRequests.
pub(crate) struct Reviewer {
    pub(crate) authenticator: Arc<Authenticator>,
    pub(crate) authorizer: Arc<Authorizer>,
    pub(crate) tokens: Arc<TokenIssuer>,
}

impl Reviewer {
    /// Answers a review or a TokenRequest. `object` is decoded and defaulted.
    pub(crate) async fn review(&self, call: &Call, mut object: Value) -> Result<Value> {
        object["status"] = match call.served.body_kind(&call.subresource).1 {
            "SelfSubjectReview" => json!({"userInfo": call.user.info()}),
            "SelfSubjectRulesReview" => self.review_rules(call, &object["spec"])?,
            "SelfSubjectAccessReview" | "SubjectAccessReview" | "LocalSubjectAccessReview" => {
                self.review_access(call, &object["spec"])?
            }
            "TokenReview" => self.review_token(&object["spec"]).await?,
            "TokenRequest" => self.tokens.issue_token(call, &mut object).await?,
            kind => return Err(ApiError::not_implemented(kind)),
        };
        call.canonicalize(&mut object).map_err(ApiError::internal)?;
        Ok(object)
    }

    fn review_access(&self, call: &Call, spec: &Value) -> Result<Value> {
        let spec = SubjectAccessReviewSpec::from_json(spec).map_err(ApiError::bad_request)?;
        let errors = validate_access_review(call, &spec);
        if !errors.is_empty() {
            return Err(ApiError::invalid(&call.served.group, &call.served.kind, "", &errors));
        }

        let user = if call.served.is("SelfSubjectAccessReview") {
            call.user.clone()
        } else {
            User { name: spec.user.clone(), groups: spec.groups.clone(), ..User::default() }
        };
        Ok(self.authorizer.answer_access(&user, &spec))
    }

    fn review_rules(&self, call: &Call, spec: &Value) -> Result<Value> {
        let Some(namespace) = spec["namespace"].as_str() else {
            return Err(ApiError::bad_request("no namespace on request"));
        };
        let (rules, errors) = self.authorizer.rules(&call.user, namespace);

        // Normalization drops the fields that belong to the other kind of rule.
        let having = |field: &str| {
            rules.iter().filter(|rule| !items(&rule[field]).is_empty()).cloned().collect::<Value>()
        };
        Ok(json!({
            "resourceRules": having("resources"),
            "nonResourceRules": having("nonResourceURLs"),
            "incomplete": false,
            "evaluationError": errors,
        }))
    }

    async fn review_token(&self, spec: &Value) -> Result<Value> {
        let Some(token) = spec["token"].as_str() else {
            return Err(ApiError::bad_request(
                "token is required for TokenReview in authentication",
            ));
        };
        Ok(match self.authenticator.authenticate_token(token, &strings(&spec["audiences"])).await {
            Ok((user, audiences)) => {
                json!({"authenticated": true, "user": user.info(), "audiences": audiences})
            }
            Err(error) => json!({"error": error.to_string()}),
        })
    }
}

/// Validates the spec of any of the three kinds of access review.
fn validate_access_review(call: &Call, spec: &SubjectAccessReviewSpec) -> Vec<FieldError> {
    let resource = &spec.resource_attributes;
    let url = &spec.non_resource_attributes;
    let mut errors = Vec::new();

    if resource.is_some() == url.is_some() {
        let detail = "exactly one of nonResourceAttributes or resourceAttributes must be specified";
        errors.push(FieldPath::new("spec").invalid(url.to_json(), detail));
    }

    let names_subject = !spec.user.is_empty() || !spec.groups.is_empty();
    if !names_subject && !call.served.is("SelfSubjectAccessReview") {
        let detail = "at least one of user or group must be specified";
        errors.push(FieldPath::new("spec.user").invalid("", detail));
    }

    // The right to a local review covers only its own namespace.
    if call.served.is("LocalSubjectAccessReview") {
        if let Some(resource) = resource
            && resource.namespace != call.namespace
        {
            let path = FieldPath::new("spec.resourceAttributes.namespace");
            errors.push(path.invalid(resource.namespace.as_str(), "must match metadata.namespace"));
        }
        if url.is_some() {
            let path = FieldPath::new("spec.nonResourceAttributes");
            errors.push(path.invalid(url.to_json(), "disallowed on this kind of request"));
        }
    }
    errors
}
