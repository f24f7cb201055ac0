//! The site's API for a limited key: serves `/v1` on the standard streams, and nothing else of the engine.

use std::sync::Arc;

use anyhow::Result;
use bytes::Bytes;
use http::{HeaderValue, Request, Response, StatusCode, header};
use http_body_util::{Either, Full};
use hyper::body::Incoming;
use isopod_app_api::{CALLER_HEADER, Caller};
use isopod_client::Client;
use isopod_http::http1;
use isopod_http::server::Http;

type Answer = Response<Either<Incoming, Full<Bytes>>>;

const REFUSAL: &str = "this is a limited key: use it with the small client, with `git push`, or with \
                       `ssh SERVER isopod COMMAND`";

/// Relays requests until the client hangs up. The server judges each by the caller's role.
pub(super) async fn serve(engine: &Client, caller: &Caller) -> Result<i32> {
    let caller = HeaderValue::from_bytes(&serde_json::to_vec(caller)?)?;
    let engine = Arc::new(engine.duplicate());
    let streams = tokio::io::join(tokio::io::stdin(), tokio::io::stdout());

    let handler = move |request| answer(Arc::clone(&engine), caller.clone(), request);
    Http::new().serve(streams, handler).await;
    Ok(0)
}

async fn answer(engine: Arc<Client>, caller: HeaderValue, request: Request<Incoming>) -> Answer {
    let Some(request) = narrow(request, caller) else {
        // On 403 and 404, the full program would take this for an engine without records.
        return refusal(StatusCode::UNAUTHORIZED, REFUSAL);
    };
    let forwarded = async { anyhow::Ok(http1::exchange(engine.dial().await?, request).await?) };
    match forwarded.await {
        Ok(response) => response.map(Either::Left),
        Err(error) => refusal(StatusCode::BAD_GATEWAY, &format!("{error:#}")),
    }
}

/// Returns a request of the site's API with only the headers that it needs, and with the caller.
fn narrow<B>(request: Request<B>, caller: HeaderValue) -> Option<Request<B>> {
    let (parts, body) = request.into_parts();
    let target = parts.uri.path_and_query()?;
    if target.path() != "/v1" && !target.path().starts_with("/v1/") {
        return None;
    }

    let narrowed = Request::builder().method(parts.method).uri(target.clone());
    narrowed.header(header::HOST, "isopod").header(CALLER_HEADER, caller).body(body).ok()
}

/// Returns an error in the engine's form.
fn refusal(status: StatusCode, message: &str) -> Answer {
    let body = serde_json::json!({"message": message}).to_string();
    let mut response = Response::new(Either::Right(body.into()));
    *response.status_mut() = status;
    response
        .headers_mut()
        .insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_sites_routes_pass_and_only_with_the_keys_role() {
        let pass = |target: &str| {
            let request =
                Request::get(target).header(CALLER_HEADER, "admin").header("upgrade", "tcp");
            narrow(request.body(()).unwrap(), HeaderValue::from_static("deployer"))
        };
        for target in [
            "/containers/json",
            "/v1.47/containers/json",
            "/isopod/apps/shop",
            "//v1/apps",
            "/?/v1/",
        ] {
            assert!(pass(target).is_none(), "{target}");
        }

        let passed = pass("http://other/v1/apps?cluster=true").unwrap();
        assert_eq!(passed.uri(), "/v1/apps?cluster=true");
        assert_eq!(
            format!("{:?}", passed.headers()),
            r#"{"host": "isopod", "isopod-caller": "deployer"}"#
        );
    }
}
