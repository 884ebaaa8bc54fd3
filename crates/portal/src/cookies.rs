//! The portal's cookies, and the check that a request with a session comes from the portal's own page.
//!
//! With the prefix `__Host-`, browsers accept a cookie only from this host and over TLS. So a tenant on a sibling domain cannot plant one.

use hyper::HeaderMap;
use hyper::header::{COOKIE, HeaderValue, ORIGIN};
use roadstead_wire::errors::ApiError;
use tonic::Code;

pub(crate) struct Cookie {
    name: &'static str,
    same_site: &'static str,
    life_s: u32,
}

/// The secret of a login's token. The token expires first.
pub(crate) const SESSION: Cookie = Cookie { name: "__Host-roadstead", same_site: "Strict", life_s: 24 * 3600 };
/// A copy of [`SESSION`], with which the browser's next login ends this login. Browsers do not send a `Strict` cookie when they return from
/// the provider's site. The copy authorises no call.
pub(crate) const LAST_SESSION: Cookie = Cookie { name: "__Host-roadstead-last", same_site: "Lax", ..SESSION };
/// The secret from which the seeds of a browser's logins follow. The browser must send it when it returns from the provider's site.
pub(crate) const SEED: Cookie = Cookie { name: "__Host-roadstead-login", same_site: "Lax", life_s: 15 * 60 };

impl Cookie {
    /// The value of `Set-Cookie` for a secret that the portal has generated.
    pub(crate) fn set(&self, secret: &str) -> HeaderValue {
        self.header(secret, self.life_s)
    }

    pub(crate) fn remove(&self) -> HeaderValue {
        self.header("", 0)
    }

    pub(crate) fn find<'a>(&self, headers: &'a HeaderMap) -> Option<&'a str> {
        // Other cookies of the domain need not be text.
        let pairs = headers.get_all(COOKIE).iter().flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
        pairs.filter_map(|pair| std::str::from_utf8(pair).ok()).find_map(|pair| pair.trim().strip_prefix(self.name)?.strip_prefix('='))
    }

    fn header(&self, value: &str, life_s: u32) -> HeaderValue {
        let Self { name, same_site, .. } = self;
        format!("{name}={value}; Max-Age={life_s}; Path=/; Secure; HttpOnly; SameSite={same_site}").parse().expect("a secret is ASCII")
    }
}

/// The secret in the session's cookie. `SameSite` does not suffice: the pages of tenants may be on the same site as the portal.
pub(crate) fn session_secret<'a>(headers: &'a HeaderMap, origin: &str) -> Result<&'a str, ApiError> {
    let secret = SESSION.find(headers).ok_or_else(|| ApiError::new(Code::Unauthenticated, "NO_TOKEN", "this browser is not signed in"))?;
    if headers.get(ORIGIN).is_none_or(|sender| sender != origin) {
        let message = format!("the request does not come from the page at {origin}, which is the portal's setting `url`");
        return Err(ApiError::new(Code::PermissionDenied, "FOREIGN_ORIGIN", message));
    }
    Ok(secret)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cookie_is_found_by_its_whole_name_among_others() {
        let line = HeaderValue::from_bytes(b"a=\xff; x__Host-roadstead=1; __Host-roadstead-login=2; __Host-roadstead=3").unwrap();
        let headers = HeaderMap::from_iter([(COOKIE, line)]);
        assert_eq!([SEED.find(&headers), SESSION.find(&headers)], [Some("2"), Some("3")]);
    }
}
