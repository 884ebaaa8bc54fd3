//! Pages of a listing: their size, and the state that all pages of one listing are read from.

use std::sync::Arc;
use std::time::Instant;

use prost::Message;
use roadstead_core::state::State;
use roadstead_wire::errors::ApiError;
use roadstead_wire::request_id::fingerprint;

use super::context::Context;
use crate::auth::Access;
use crate::pages::Continued;

/// The number of items on a page if the caller sets no size.
pub const DEFAULT_PAGE: usize = 500;
/// The most items on a page.
pub const MAX_PAGE: u32 = 5000;
/// The size in bytes at which a page ends early: half of what clients accept by default.
pub(super) const MAX_PAGE_BYTES: usize = 2 << 20;

/// One page that a caller requests.
pub(super) struct PageRequest {
    /// The most items on this page.
    pub(super) size: usize,
    /// The state that the first page was read from.
    pub(super) state: Arc<State>,
    /// The last name of the previous page.
    pub(super) after: Option<String>,
    query: u64,
    continued: Option<Continued>,
}

impl PageRequest {
    /// Checks the page size and the page token. `query` is the request without these two fields: the rest must be the same for all pages of a
    /// listing.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` for a wrong size or token, `OUT_OF_RANGE` for an expired token, `UNAVAILABLE`.
    pub(super) async fn begin(
        context: &Context,
        access: &Access,
        size: u32,
        token: &str,
        consistency: i32,
        query: &impl Message,
    ) -> Result<Self, ApiError> {
        let size = page_size(size)?;
        let query = fingerprint(access.caller().principal.as_str(), query);
        let continued = match token {
            "" => None,
            token => Some(context.pins.resume(token, query, Instant::now())?),
        };
        let state = match &continued {
            Some(continued) => Arc::clone(&continued.state),
            None => context.read(consistency).await?,
        };
        let after = continued.as_ref().map(|continued| continued.after.clone());
        Ok(Self { size, state, after, query, continued })
    }

    /// The token of the next page. `last` is the last name on this page, or `None` if no items follow. The token is then empty.
    pub(super) fn next_token(&self, context: &Context, last: Option<&str>) -> String {
        let token = |last| context.pins.token(&self.state, self.continued.as_ref(), self.query, last, Instant::now());
        last.map(token).unwrap_or_default()
    }
}

fn page_size(wanted: u32) -> Result<usize, ApiError> {
    match wanted {
        0 => Ok(DEFAULT_PAGE),
        size if size <= MAX_PAGE => Ok(size as usize),
        size => Err(ApiError::invalid("page_size", format!("is {size}; the maximum is {MAX_PAGE}, and 0 means {DEFAULT_PAGE}"))),
    }
}
