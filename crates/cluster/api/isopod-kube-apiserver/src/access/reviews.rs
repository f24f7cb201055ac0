//! The resources that are created but not stored, and answer questions about access.

use isopod_kube_auth::{Attributes, Rbac, User};
use isopod_kube_schema::{FieldError, FieldPath};
use serde_json::{Value, json};

use super::{items, string, strings};
use crate::call::Call;
use crate::{ApiError, Result, Server};

impl Server {
    /// Answers a review or a TokenRequest. `object` is decoded and defaulted.
    pub(crate) async fn review(&self, call: &Call, mut object: Value) -> Result<Value> {
        object["status"] = match call.served.body_kind(&call.subresource).1 {
            "SelfSubjectReview" => json!({"userInfo": call.user.info()}),
            "SelfSubjectRulesReview" => self.review_rules(call, &object["spec"])?,
            "SelfSubjectAccessReview" | "SubjectAccessReview" | "LocalSubjectAccessReview" => {
                self.review_access(call, &object["spec"])?
            }
            "TokenReview" => self.review_token(&object["spec"]).await?,
            "TokenRequest" => self.issue_token(call, &mut object).await?,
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
                name: string(&spec["user"]).into(),
                groups: strings(&spec["groups"]),
                ..User::default()
            },
        };
        Ok(self.answer_access(&user, spec))
    }

    /// Returns the status of an access review's spec.
    pub(crate) fn answer_access(&self, user: &User, spec: &Value) -> Value {
        let (url, resource) = (spec.get("nonResourceAttributes"), &spec["resourceAttributes"]);
        let requirements = items(&resource["fieldSelector"]["requirements"]);
        let node = requirements.iter().find(|term| {
            term["key"] == "spec.nodeName"
                && term["operator"] == "In"
                && items(&term["values"]).len() == 1
        });
        let action = Attributes {
            selected_node: node.map_or("", |term| string(&term["values"][0])),
            verb: string(&url.unwrap_or(resource)["verb"]),
            namespace: string(&resource["namespace"]),
            group: string(&resource["group"]),
            resource: string(&resource["resource"]),
            subresource: string(&resource["subresource"]),
            name: string(&resource["name"]),
            path: url.map(|url| string(&url["path"])),
        };
        if self.is_deleted_node(user) {
            return json!({"allowed": false, "reason": "the node was deleted"});
        }
        let decision = self.decide(user, &action);
        json!({"allowed": decision.allowed, "reason": decision.reason})
    }

    fn review_rules(&self, call: &Call, spec: &Value) -> Result<Value> {
        let Some(namespace) = spec["namespace"].as_str() else {
            return Err(ApiError::bad_request("no namespace on request"));
        };
        let (mut rules, errors) = if self.access.uses_rbac {
            Rbac::new(self, &call.user).rules(namespace)
        } else {
            Default::default()
        };
        if self.access.allows_all {
            rules.push(json!({"verbs": ["*"], "apiGroups": ["*"], "resources": ["*"], "nonResourceURLs": ["*"]}));
        }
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
        Ok(match self.authenticate_token(token, &strings(&spec["audiences"])).await {
            Ok((user, audiences)) => {
                json!({"authenticated": true, "user": user.info(), "audiences": audiences})
            }
            Err(error) => json!({"error": error}),
        })
    }
}

fn access_errors(call: &Call, spec: &Value) -> Vec<FieldError> {
    let (resource, url) = (&spec["resourceAttributes"], &spec["nonResourceAttributes"]);
    let is_local = call.served.is("LocalSubjectAccessReview");
    let has_subject = call.served.is("SelfSubjectAccessReview")
        || !spec["user"].is_null()
        || !spec["groups"].is_null();
    let namespace = Value::from(string(&resource["namespace"]));
    let checks = [
        (
            !resource.is_null() && !url.is_null(),
            "nonResourceAttributes",
            url,
            "cannot be specified in combination with resourceAttributes",
        ),
        (
            resource.is_null() && url.is_null(),
            "resourceAttributes",
            resource,
            "exactly one of nonResourceAttributes or resourceAttributes must be specified",
        ),
        (!has_subject, "user", &Value::from(""), "at least one of user or group must be specified"),
        (
            is_local && !resource.is_null() && namespace != call.namespace,
            "resourceAttributes.namespace",
            &namespace,
            "must match metadata.namespace",
        ),
        (
            is_local && !url.is_null(),
            "nonResourceAttributes",
            url,
            "disallowed on this kind of request",
        ),
    ];
    let failed = checks.into_iter().filter(|(fails, ..)| *fails);
    failed
        .map(|(_, field, value, detail)| {
            FieldPath::new("spec").child(field).invalid(value.clone(), detail)
        })
        .collect()
}
