//! The resources that are created but not stored, and answer questions about access.

use std::sync::Arc;

use isopod_kube_auth::User;
use isopod_kube_schema::{FieldError, FieldPath};
use isopod_yaml::lenient::{items, text};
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
        let errors = access_errors(call, spec);
        if !errors.is_empty() {
            return Err(ApiError::invalid(&call.served.group, &call.served.kind, "", &errors));
        }
        let user = match call.served.is("SelfSubjectAccessReview") {
            true => call.user.clone(),
            false => User {
                name: text(&spec["user"]).into(),
                groups: strings(&spec["groups"]),
                ..User::default()
            },
        };
        Ok(self.authorizer.answer_access(&user, spec))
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
        Ok(
            json!({"resourceRules": having("resources"), "nonResourceRules": having("nonResourceURLs"),
            "incomplete": false, "evaluationError": errors}),
        )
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

fn access_errors(call: &Call, spec: &Value) -> Vec<FieldError> {
    let resource = &spec["resourceAttributes"];
    let url = &spec["nonResourceAttributes"];
    let is_local = call.served.is("LocalSubjectAccessReview");
    let has_subject = call.served.is("SelfSubjectAccessReview")
        || !spec["user"].is_null()
        || !spec["groups"].is_null();
    let namespace = Value::from(text(&resource["namespace"]));
    let checks = [
        (
            resource.is_null() == url.is_null(),
            "spec",
            url,
            "exactly one of nonResourceAttributes or resourceAttributes must be specified",
        ),
        (
            !has_subject,
            "spec.user",
            &Value::from(""),
            "at least one of user or group must be specified",
        ),
        (
            is_local && !resource.is_null() && namespace != call.namespace,
            "spec.resourceAttributes.namespace",
            &namespace,
            "must match metadata.namespace",
        ),
        (
            is_local && !url.is_null(),
            "spec.nonResourceAttributes",
            url,
            "disallowed on this kind of request",
        ),
    ];
    let failed = checks.into_iter().filter(|(fails, ..)| *fails);
    failed
        .map(|(_, field, value, detail)| FieldPath::new(field).invalid(value.clone(), detail))
        .collect()
}
