//! The meaning of a request's method and URL, as authorization and routing see it.

use std::borrow::Cow;

use http::Method;
use isopod_kube_auth::Attributes;
use isopod_kube_schema::FieldSelector;

use crate::{ApiError, Result};

/// The query parameters.
#[derive(Debug, Clone, Default)]
pub(crate) struct Query(Vec<(String, String)>);

impl Query {
    /// Returns a parameter's first value, or an empty one.
    pub(crate) fn get(&self, name: &str) -> &str {
        self.all(name).first().copied().unwrap_or_default()
    }

    pub(crate) fn all(&self, name: &str) -> Vec<&str> {
        self.0.iter().filter(|(key, _)| key == name).map(|(_, value)| value.as_str()).collect()
    }

    /// Reads a boolean. As upstream, everything but `0` and `false` is true.
    pub(crate) fn boolean(&self, name: &str) -> Option<bool> {
        self.all(name).first().map(|text| *text != "0" && !text.eq_ignore_ascii_case("false"))
    }

    pub(crate) fn integer(&self, name: &str) -> Result<Option<i64>> {
        match self.get(name) {
            "" => Ok(None),
            text => text.parse().map(Some).map_err(|_| {
                ApiError::bad_request(format!("strconv.ParseInt: parsing {text:?}: invalid syntax"))
            }),
        }
    }
}

/// The attributes of a request. For a non-resource URL, `resource` is empty and `verb` is the
/// method in lower case.
#[derive(Debug, Clone, Default)]
pub(crate) struct RequestInfo {
    /// The decoded path.
    pub(crate) path: String,
    pub(crate) verb: &'static str,
    pub(crate) group: String,
    pub(crate) version: String,
    /// As upstream, it is a Namespace's own name in a request for that Namespace.
    pub(crate) namespace: String,
    pub(crate) resource: String,
    /// For a list or a watch, the name that the field selector fixes.
    pub(crate) name: String,
    pub(crate) subresource: String,
    /// Whether the path goes on after the subresource.
    pub(crate) has_suffix: bool,
    /// The node to which the field selector of a request for a collection restricts it.
    pub(crate) selected_node: String,
    pub(crate) query: Query,
}

impl RequestInfo {
    pub(crate) fn parse(method: &Method, uri: &http::Uri) -> Self {
        let query = url::form_urlencoded::parse(uri.query().unwrap_or_default().as_bytes());
        let path = percent_decode(uri.path()).into_owned();
        let mut info = Self {
            path: path.clone(),
            query: Query(query.into_owned().collect()),
            ..Self::default()
        };

        let parts: Vec<&str> = path.trim_matches('/').split('/').collect();
        let (group, version, mut rest) = match &parts[..] {
            ["api", version, rest @ ..] if !rest.is_empty() => ("", *version, rest),
            ["apis", group, version, rest @ ..] if !rest.is_empty() && !group.is_empty() => {
                (*group, *version, rest)
            }
            _ => ("", "", &[][..]),
        };

        let is_watch_path = rest.len() > 1 && rest[0] == "watch";
        if is_watch_path {
            rest = &rest[1..];
        }
        // An empty segment must not pass for "all namespaces" or "no name".
        if rest.is_empty() || rest.contains(&"") {
            info.verb = non_resource_verb(method);
            return info;
        }

        if let ["namespaces", namespace, below @ ..] = rest {
            info.namespace = (*namespace).into();
            if !matches!(below, [] | ["status" | "finalize", ..]) {
                rest = below;
            }
        }

        let part = |index: usize| rest.get(index).copied().unwrap_or_default().to_owned();
        info.group = group.into();
        info.version = version.into();
        info.resource = part(0);
        info.name = part(1);
        info.subresource = part(2);
        info.has_suffix = rest.len() > 3;
        let is_collection = info.name.is_empty();
        info.verb = match non_resource_verb(method) {
            "get" | "head" if is_watch_path => "watch",
            "get" | "head" if is_collection && info.query.boolean("watch") == Some(true) => "watch",
            "get" | "head" if is_collection => "list",
            "get" | "head" => "get",
            "post" => "create",
            "put" => "update",
            "delete" if is_collection => "deletecollection",
            verb @ ("patch" | "delete") => verb,
            _ => "",
        };

        if is_collection && matches!(info.verb, "list" | "watch" | "deletecollection") {
            let selector: FieldSelector =
                info.query.get("fieldSelector").parse().unwrap_or_default();
            info.selected_node = selector.exact("spec.nodeName").unwrap_or_default().to_owned();
            if info.verb != "deletecollection" {
                info.name = selector.exact("metadata.name").unwrap_or_default().to_owned();
            }
        }
        info
    }

    pub(crate) fn attributes(&self) -> Attributes<'_> {
        Attributes {
            verb: self.verb,
            namespace: &self.namespace,
            group: &self.group,
            resource: &self.resource,
            subresource: &self.subresource,
            name: &self.name,
            path: (!self.is_resource()).then_some(&self.path),
            selected_node: &self.selected_node,
        }
    }

    pub(crate) fn is_resource(&self) -> bool {
        !self.resource.is_empty()
    }
}

fn non_resource_verb(method: &Method) -> &'static str {
    let known = ["get", "head", "post", "put", "patch", "delete", "options"];
    known.into_iter().find(|verb| method.as_str().eq_ignore_ascii_case(verb)).unwrap_or_default()
}

pub(crate) fn percent_decode(path: &str) -> Cow<'_, str> {
    percent_encoding::percent_decode_str(path).decode_utf8_lossy()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_give_upstreams_attributes() {
        for (request, expected) in [
            ("GET /api/v1/pods", "list|||pods||"),
            ("GET /api/v1/namespaces/a", "get||a|namespaces|a|"),
            ("PUT /api/v1/namespaces/a/finalize", "update||a|namespaces|a|finalize"),
            (
                "PATCH /apis/apps/v1/namespaces/a/deployments/b/scale",
                "patch|apps|a|deployments|b|scale",
            ),
            ("DELETE /api/v1/namespaces/a/pods/", "deletecollection||a|pods||"),
            ("GET /api/v1/nodes?watch=1&fieldSelector=metadata.name%3Dn", "watch|||nodes|n|"),
            ("GET /api/v1/watch/namespaces/a/pods/b", "watch||a|pods|b|"),
            ("GET /apis/r/v1/roles/system%3Aa+b", "get|r||roles|system:a+b|"),
            ("GET /api/v1/namespaces//secrets", "get|||||"),
            ("POST /apis/apps/v1", "post|||||"),
        ] {
            let (method, uri) = request.split_once(' ').expect("a method");
            let i = RequestInfo::parse(
                &method.parse().expect("a method"),
                &uri.parse().expect("a URI"),
            );
            assert_eq!(
                [i.verb, &i.group, &i.namespace, &i.resource, &i.name, &i.subresource].join("|"),
                expected
            );
        }
    }
}
