//! `get spares`: the tenants that the service has started in advance, and that no caller has taken.

use roadstead_client::Client;
use roadstead_documents::object::Object;

use crate::failure::Failure;
use crate::output::listing::{Found, Listing, Style};
use crate::output::objects::render;
use crate::output::{colour, sleep};

/// Lists spares like tenants. The notes say how many spares each class wants.
pub(super) async fn list(client: &Client, names: &[String], stale: bool, style: Style) -> Result<Listing, Failure> {
    let (spares, classes) = tokio::try_join!(client.tenants("spare = true", stale, usize::MAX), client.classes(stale))?;
    let mut listing = Found::among(spares, "spare", names, |spare| &spare.name).listing(style, |spares| {
        let objects: Vec<Object> = spares.iter().map(|spare| Object::Tenant(Box::new(spare.clone()))).collect();
        render(&objects, style.format, style.headings, colour())
    })?;
    if names.is_empty() && style.format.is_for_people() {
        listing.notes.extend(classes.iter().flat_map(sleep::stock_notes));
    }
    Ok(listing)
}
