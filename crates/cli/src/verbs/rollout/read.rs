//! Reads and prints roll-outs, for `get`, `describe`, `rollout list` and `rollout status`.

use roadstead_api::v1;
use roadstead_client::calls::consistency;
use roadstead_client::{Client, send};

use super::document::{RolloutDocument, describe};
use crate::failure::Failure;
use crate::output::listing::{Found, Listing, Row, Style};
use crate::output::{Format, colour, out};

/// The latest roll-out of a class.
pub(in crate::verbs) async fn read(client: &Client, class: &str) -> Result<v1::Rollout, Failure> {
    let request = v1::GetRolloutRequest { class: class.to_owned(), ..v1::GetRolloutRequest::default() };
    Ok(send!(client, &format!("read rollout/{class}"), rollout, get_rollout, request)?.rollout.unwrap_or_default())
}

/// The latest roll-out of every class, without its problems.
pub(in crate::verbs) async fn read_all(client: &Client, stale: bool) -> Result<Vec<v1::Rollout>, Failure> {
    let request = v1::ListRolloutsRequest { consistency: consistency(stale) };
    Ok(send!(client, "list the roll-outs", rollout, list_rollouts, request)?.rollouts)
}

/// The latest roll-outs of these classes, or of all classes if `classes` is empty.
pub(in crate::verbs) async fn list(client: &Client, classes: &[String], stale: bool, style: Style) -> Result<Listing, Failure> {
    let found = match classes {
        [] => Found::all(read_all(client, stale).await?),
        _ => Found::each(classes, async |class| read(client, class).await).await?,
    };
    found.listing(style, |rollouts| style.documents(rollouts, |rollout| RolloutDocument::from(rollout), classes.len() == 1))
}

pub(in crate::verbs) async fn described(client: &Client, class: &str) -> Result<String, Failure> {
    Ok(describe(&read(client, class).await?, colour()))
}

pub(super) fn print(rollout: &v1::Rollout, format: Format) -> Result<(), Failure> {
    let text = || if format == Format::Name { rollout.identity() + "\n" } else { describe(rollout, colour()) };
    out(&format.render(&RolloutDocument::from(rollout), text)?);
    Ok(())
}
