//! The redirects that a release and `isopod status` follow to judge a site. It does no IO.

use http::header::{LOCATION, SET_COOKIE};
use http::{HeaderMap, StatusCode};
use isopod_http::{MAX_REDIRECTS, Url};

/// The URLs that one visit has requested.
#[derive(Debug)]
pub struct Redirects(Vec<Url>);

/// The step after a response.
#[derive(Debug)]
pub enum Redirect {
    /// The visit ends with that response.
    End,
    /// It goes on at this URL, which has the same host.
    To(Url),
    /// It has come back to an earlier URL.
    Loop,
}

impl Redirects {
    /// Begins a visit.
    #[must_use]
    pub fn new(first: Url) -> Self {
        Self(vec![first])
    }

    /// Takes the response to the last request.
    pub fn follow(&mut self, status: StatusCode, headers: &HeaderMap) -> Redirect {
        let Some(next) = self.location(status, headers) else { return Redirect::End };
        if self.0.iter().any(|it| it.same_origin(&next) && it.target() == next.target()) {
            return Redirect::Loop;
        }

        self.0.push(next.clone());
        Redirect::To(next)
    }

    fn location(&self, status: StatusCode, headers: &HeaderMap) -> Option<Url> {
        // A browser would send the cookie, and might get another answer.
        if !status.is_redirection() || headers.contains_key(SET_COOKIE) {
            return None;
        }

        if self.0.len() > MAX_REDIRECTS {
            return None;
        }

        let last = self.0.last()?;
        let next = last.join(headers.get(LOCATION)?.to_str().ok()?).ok()?;
        next.host().eq_ignore_ascii_case(last.host()).then_some(next)
    }
}
