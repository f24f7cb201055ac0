//! Redirects (RFC 9110, section 15.4).

use http::header::{AUTHORIZATION, COOKIE, HOST, LOCATION};

use crate::error::{Error, RequestError};
use crate::message::{Request, Response};
use crate::transport::Client;
use crate::url::{Scheme, Url};

/// The most redirects that one request follows.
pub const MAX_REDIRECTS: usize = 10;
/// The most of a redirect's body that is read so that its connection can be reused.
const DISCARD_BYTES: usize = 64 << 10;

/// Policy for a redirect from `https` to `http`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Downgrade {
    /// Fail the request.
    #[default]
    Refuse,
    /// Follow it, without credentials. For content that is verified by other means.
    Allow,
}

impl Client {
    /// Sends a request and follows redirects. Credentials do not follow to another server.
    pub async fn fetch(
        &self,
        mut request: Request,
        downgrade: Downgrade,
    ) -> Result<Response, Error> {
        for _ in 0..=MAX_REDIRECTS {
            let fail = |source| Error::request(&request.method, &request.url, source);
            let mut response = self.send(&request).await.map_err(fail)?;
            let redirects = matches!(response.status.as_u16(), 301..=303 | 307 | 308);
            let Some(location) = response.header(LOCATION.as_str()).filter(|_| redirects) else {
                return Ok(response);
            };
            let next = request.url.join(location)?;
            let drops_tls = request.url.scheme() == Scheme::Https && next.scheme() == Scheme::Http;
            if drops_tls && downgrade == Downgrade::Refuse {
                let target = next.without_query();
                let reason = format!("refused to follow a redirect from TLS to {target}");
                return Err(fail(RequestError::Redirect(reason)));
            }
            // Browsers and Go's client would go on with a GET, whose success would pass for that of
            // the write.
            let status = response.status.as_u16();
            if matches!(status, 301..=303) && !request.method.is_safe() {
                let reason = format!(
                    "the server redirects to {} with status {status}, which would turn the request \
                     into a GET; use the new address",
                    next.without_query()
                );
                return Err(fail(RequestError::Redirect(reason)));
            }
            response.body.read_beginning(DISCARD_BYTES).await;
            redirect(&mut request, next);
        }
        let source = RequestError::Redirect(format!("stopped after {MAX_REDIRECTS} redirects"));
        Err(Error::request(&request.method, &request.url, source))
    }
}

/// Points the request at `next`.
fn redirect(request: &mut Request, next: Url) {
    if !keeps_credentials(&request.url, &next) {
        request.headers.remove(AUTHORIZATION);
        request.headers.remove(COOKIE);
    }
    // A `Host` header names a site on the first server only.
    if !request.url.same_origin(&next) {
        request.headers.remove(HOST);
    }
    // Leniency towards one host does not extend to wherever it redirects.
    request.trust.insecure &=
        request.url.host() == next.host() || request.trust.on_behalf_of.is_some();
    request.url = next;
}

/// Credentials stay within an origin, and follow a host's upgrade from port 80 to TLS on 443.
fn keeps_credentials(from: &Url, to: &Url) -> bool {
    let upgrade = (from.scheme(), from.port(), to.scheme(), to.port())
        == (Scheme::Http, 80, Scheme::Https, 443);
    from.same_origin(to) || (upgrade && from.host() == to.host())
}
