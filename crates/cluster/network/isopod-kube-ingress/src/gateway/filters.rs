//! From an HTTPRoute's filters to the proxy's middlewares.

use http::header::{CONNECTION, CONTENT_LENGTH, HOST, TRANSFER_ENCODING, UPGRADE};
use http::uri::Authority;
use http::{HeaderName, HeaderValue};
use isopod_proxy::{Location, Middleware, PathChange, PathMatch};

use super::matches::header_name;
use super::types::{
    Filter, FilterType, Header, HeaderFilter, PathModifier, RedirectFilter, RewriteFilter,
};
use super::verdict::{Objection, require_known};

/// The headers that frame a message. The proxy writes them itself.
const FRAMING: [HeaderName; 4] = [CONNECTION, CONTENT_LENGTH, TRANSFER_ENCODING, UPGRADE];

/// A change to one header.
enum Edit {
    Set(HeaderName, String),
    Add(HeaderName, String),
    Remove(HeaderName),
}

/// Returns the steps of filters, for the requests that `path` has matched.
pub(super) fn middlewares<'a>(
    filters: impl IntoIterator<Item = &'a Filter>,
    path: &PathMatch,
) -> Result<Vec<Middleware>, Objection> {
    let mut on_request = Vec::new();
    let mut on_response = Vec::new();
    let mut changes_url = false;
    for filter in filters {
        match step(filter)? {
            Step::RequestHeaders(filter) => {
                on_request.extend(
                    edits(filter)?.into_iter().map(request_step).collect::<Result<Vec<_>, _>>()?,
                );
            }
            Step::ResponseHeaders(filter) => {
                on_response.extend(edits(filter)?.into_iter().map(response_step));
            }
            Step::Redirect(_) | Step::Rewrite(_) if std::mem::replace(&mut changes_url, true) => {
                let message = "A request can pass only one RequestRedirect or URLRewrite";
                return Err(Objection::new("IncompatibleFilters", message));
            }
            Step::Redirect(filter) => on_request.push(redirect(filter, path)?),
            Step::Rewrite(filter) => on_request.extend(rewrite(filter, path)?),
        }
    }

    // The proxy takes a response through a route's steps from the last to the first.
    on_request.extend(on_response.into_iter().rev());
    Ok(on_request)
}

/// A filter whose settings fit its type.
enum Step<'a> {
    RequestHeaders(&'a HeaderFilter),
    ResponseHeaders(&'a HeaderFilter),
    Redirect(&'a RedirectFilter),
    Rewrite(&'a RewriteFilter),
}

fn step(filter: &Filter) -> Result<Step<'_>, Objection> {
    let Filter {
        r#type,
        request_header_modifier: request,
        response_header_modifier: response,
        request_redirect: redirect,
        url_rewrite: rewrite,
        other,
    } = filter;
    let step = match (r#type, request, response, redirect, rewrite) {
        (Some(FilterType::RequestHeaderModifier), Some(it), None, None, None) => {
            Step::RequestHeaders(it)
        }
        (Some(FilterType::ResponseHeaderModifier), None, Some(it), None, None) => {
            Step::ResponseHeaders(it)
        }
        (Some(FilterType::RequestRedirect), None, None, Some(it), None) => Step::Redirect(it),
        (Some(FilterType::UrlRewrite), None, None, None, Some(it)) => Step::Rewrite(it),
        (Some(FilterType::Other(name)), ..) => {
            return Err(Objection::unsupported(format!("The filter {name}")));
        }
        _ => return Err(Objection::unsupported("A filter whose settings do not fit its type")),
    };
    require_known("filters", other)?;
    Ok(step)
}

fn edits(filter: &HeaderFilter) -> Result<Vec<Edit>, Objection> {
    let HeaderFilter { set, add, remove, other } = filter;
    require_known("headerModifier", other)?;

    let own_name = |name: &str| match header_name(name)? {
        name if FRAMING.contains(&name) => {
            Err(Objection::unsupported(format!("A change of {name}")))
        }
        name => Ok(name),
    };
    let field = |Header { name, value, other }: &Header| {
        require_known(name, other)?;
        // The value may be a secret, so it is not repeated.
        if value.is_empty() || HeaderValue::try_from(value).is_err() {
            return Err(Objection::unsupported(format!("The value of the header {name}")));
        }
        Ok((own_name(name)?, value.clone()))
    };

    let set = set.iter().map(|header| field(header).map(|(name, value)| Edit::Set(name, value)));
    let add = add.iter().map(|header| field(header).map(|(name, value)| Edit::Add(name, value)));
    let remove = remove.iter().map(|name| own_name(name).map(Edit::Remove));
    set.chain(add).chain(remove).collect()
}

fn request_step(edit: Edit) -> Result<Middleware, Objection> {
    Ok(match edit {
        Edit::Set(name, value) if name == HOST => Middleware::ReplaceHost(host(&value)?),
        Edit::Add(name, _) | Edit::Remove(name) if name == HOST => {
            return Err(Objection::unsupported("A request without exactly one Host"));
        }
        Edit::Set(name, value) => Middleware::RequestHeader(name.to_string(), value),
        Edit::Add(name, value) => Middleware::AddRequestHeader(name.to_string(), value),
        Edit::Remove(name) => Middleware::RequestHeader(name.to_string(), String::new()),
    })
}

fn response_step(edit: Edit) -> Middleware {
    match edit {
        Edit::Set(name, value) => Middleware::ResponseHeader(name.to_string(), value),
        Edit::Add(name, value) => Middleware::AddResponseHeader(name.to_string(), value),
        Edit::Remove(name) => Middleware::ResponseHeader(name.to_string(), String::new()),
    }
}

fn redirect(filter: &RedirectFilter, matched: &PathMatch) -> Result<Middleware, Objection> {
    let RedirectFilter { scheme, hostname, path, port, status_code, other } = filter;
    require_known("requestRedirect", other)?;

    let status = match status_code.unwrap_or(302) {
        code @ (301..=303 | 307 | 308) => code as u16,
        code => return Err(Objection::unsupported(format!("The status code {code}"))),
    };
    let is_tls = match scheme.as_deref() {
        None => None,
        Some("http") => Some(false),
        Some("https") => Some(true),
        Some(other) => return Err(Objection::unsupported(format!("The scheme {other}"))),
    };
    let port = port
        .map(|it| u16::try_from(it).map_err(|_| Objection::unsupported(format!("The port {it}"))));
    let location = Location {
        is_tls,
        host: hostname.as_deref().map(host).transpose()?,
        port: port.transpose()?,
        path: path.as_ref().map(|path| path_change(path, matched)).transpose()?,
    };
    Ok(Middleware::Relocate { status, location })
}

fn rewrite(filter: &RewriteFilter, matched: &PathMatch) -> Result<Vec<Middleware>, Objection> {
    let RewriteFilter { hostname, path, other } = filter;
    require_known("urlRewrite", other)?;

    let host = hostname.as_deref().map(|name| host(name).map(Middleware::ReplaceHost));
    let path = path.as_ref().map(|path| path_change(path, matched).map(Middleware::ReplacePath));
    host.into_iter().chain(path).collect()
}

fn path_change(modifier: &PathModifier, matched: &PathMatch) -> Result<PathChange, Objection> {
    let PathModifier { r#type, replace_full_path, replace_prefix_match, other } = modifier;
    require_known("path", other)?;

    match (r#type.as_str(), replace_full_path, replace_prefix_match, matched) {
        ("ReplaceFullPath", Some(new), None, _) => Ok(PathChange::Full(new.clone())),
        ("ReplacePrefixMatch", None, Some(new), PathMatch::Prefix(old)) => {
            Ok(PathChange::Prefix { old: old.clone(), new: new.clone() })
        }
        ("ReplacePrefixMatch", None, Some(_), _) => {
            Err(Objection::unsupported("ReplacePrefixMatch without a match of the type PathPrefix"))
        }
        _ => Err(Objection::unsupported(format!("This path of the type {}", r#type))),
    }
}

fn host(name: &str) -> Result<String, Objection> {
    let is_valid = Authority::try_from(name).is_ok() && !name.contains('@');
    is_valid
        .then(|| name.to_owned())
        .ok_or_else(|| Objection::unsupported(format!("The host {name:?}")))
}
