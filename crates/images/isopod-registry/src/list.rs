//! Lists a repository's tags, and follows the pages of a list.

use std::sync::atomic::AtomicBool;

use http::{Method, StatusCode};
use isopod_http::Url;
use serde::Deserialize;

use crate::answer::Answer;
use crate::call::{Call, Reply, Target};
use crate::client::{Repository, Shared};
use crate::endpoint::Endpoint;
use crate::error::Error;

/// Most entries that a list may have, and most pages that are followed.
const MAX_ENTRIES: usize = 1_000_000;
const MAX_PAGES: usize = 10_000;
const MAX_PAGE_BYTES: usize = 16 << 20;
const PAGE_ENTRIES: usize = 1000;

impl Repository {
    /// The repository's tags, in the registry's order: those of the first mirror that has the
    /// repository, or of the registry itself.
    pub async fn tags(&self) -> Result<Vec<String>, Error> {
        for mirror in self.mirrors() {
            if let Ok(Ok(tags)) = self.tags_at(mirror).await {
                return Ok(tags);
            }
        }
        self.tags_at(self.origin()).await?.map_err(|source| Error::RepositoryNotFound {
            repository: self.reference().familiar_name(),
            source,
        })
    }

    async fn tags_at(&self, endpoint: &Endpoint) -> Result<Result<Vec<String>, Answer>, Error> {
        #[derive(Deserialize)]
        struct Page {
            #[serde(default)]
            tags: Option<Vec<String>>,
        }
        let path = self.path(&format!("tags/list?n={PAGE_ENTRIES}"));
        // Instead of a mirror again, the next one is asked.
        let retry = !endpoint.mirror;
        let call = Call { retry, ..Call::new(Method::GET, path, self.pull_scope()) };
        let mut tags = Vec::new();
        let known = follow_pages(self.shared(), endpoint, call, MAX_PAGE_BYTES, |url, body| {
            tags.extend(parse::<Page>(url, body)?.tags.unwrap_or_default());
            Ok(tags.len() < MAX_ENTRIES)
        })
        .await?;
        Ok(known.map(|()| tags))
    }
}

/// Fetches a page and those that its `Link` headers lead to, until `take` has enough. The inner
/// error is what a server says that does not know the list.
pub(crate) async fn follow_pages(
    shared: &Shared,
    endpoint: &Endpoint,
    call: Call,
    limit_bytes: usize,
    mut take: impl FnMut(&str, &[u8]) -> Result<bool, Error>,
) -> Result<Result<(), Answer>, Error> {
    let mut call = call.reading("list", limit_bytes);
    let has_answered = AtomicBool::new(false);
    for page in 0..MAX_PAGES {
        let mut reply = shared.call(endpoint, &call, &has_answered).await?;
        if page == 0 && reply.response.status == StatusCode::NOT_FOUND {
            return Ok(Err(reply.refusal().await));
        }
        let reply = reply.expect(&[StatusCode::OK]).await?;
        let more = take(&reply.url.to_string(), &reply.document)?;
        match next_page(&reply)? {
            Some(next) if more => call.target = Target::Url(next),
            _ => break,
        }
    }
    Ok(Ok(()))
}

fn parse<'a, T: Deserialize<'a>>(url: &str, body: &'a [u8]) -> Result<T, Error> {
    serde_json::from_slice(body)
        .map_err(|error| Error::Protocol { url: url.to_owned(), reason: error.to_string() })
}

fn next_page(reply: &Reply) -> Result<Option<Url>, Error> {
    let Some(link) = reply.response.header("link").and_then(next_link) else { return Ok(None) };
    let next = reply.url.join(link)?;
    if !next.same_origin(&reply.url) {
        return Err(reply.broke_protocol(format!("the next page is on another server, {next}")));
    }
    Ok(Some(next))
}

/// The target of `<target>; rel="next"` (RFC 8288).
fn next_link(header: &str) -> Option<&str> {
    let mut rest = header;
    loop {
        let (_, after) = rest.split_once('<')?;
        let (target, after) = after.split_once('>')?;
        let parameters = after.split('<').next().unwrap_or_default();
        let next = |parameter: &str| {
            let parameter = parameter.trim().trim_end_matches(',').to_ascii_lowercase();
            parameter == "rel=\"next\"" || parameter == "rel=next"
        };
        if parameters.split(';').any(next) {
            return Some(target);
        }
        rest = after;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_the_next_page() {
        assert_eq!(
            next_link(r#"</v2/_catalog?last=b&n=2>; rel="next""#),
            Some("/v2/_catalog?last=b&n=2")
        );
        assert_eq!(next_link(r#"<a>; rel="prev", <b>; title="x"; rel=next"#), Some("b"));
        for header in ["", "<a", "<a>", r#"<a>; rel="prev""#] {
            assert_eq!(next_link(header), None, "{header}");
        }
    }
}
