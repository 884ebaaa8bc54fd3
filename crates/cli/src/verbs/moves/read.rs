//! `get migrations` and `describe migration`.

use roadstead_api::v1;
use roadstead_client::{Client, send};
use roadstead_documents::document::{API_VERSION, LIST_KIND};

use super::document::{HEADINGS, MORE_HEADINGS, MigrationDocument, cells, describe};
use crate::failure::{Exit, Failure, joined};
use crate::output::{Format, Table, colour, json, out, yaml};

/// Words that `get` and `describe` accept for migrations, in addition to the kinds of documents.
const WORDS: [&str; 3] = ["migration", "migrations", "mig"];

/// Returns the tenants' names if the arguments ask for migrations: `migrations`, `migration NAME...` or `migration/NAME...`. An empty list means all
/// migrations.
#[must_use]
pub fn asked_for(words: &[String]) -> Option<Vec<String>> {
    let is_word = |word: &str| WORDS.contains(&word.to_ascii_lowercase().as_str());
    let [first, rest @ ..] = words else { return None };
    if is_word(first) {
        return Some(rest.to_vec());
    }
    let name =
        |word: &String| word.split_once('/').filter(|(kind, name)| is_word(kind) && !name.is_empty()).map(|(_, name)| name.to_owned());
    words.iter().map(name).collect()
}

/// The migration of one tenant.
///
/// # Errors
/// The tenant does not move, or the call fails.
pub async fn read(client: &Client, name: &str) -> Result<v1::Migration, Failure> {
    let request = v1::GetMigrationRequest { name: name.to_owned() };
    let answer = send!(client, &format!("read the migration of tenant/{name}"), migration, get_migration, request)?;
    Ok(answer.migration.unwrap_or_default())
}

/// Prints the migrations of these tenants, or all migrations if `names` is empty.
///
/// # Errors
/// A tenant does not move, or a call fails.
pub async fn get(client: &Client, names: &[String], cluster: &str, stale: bool, format: Format, headings: bool) -> Result<(), Failure> {
    let (mut found, mut missing) = (Vec::new(), Vec::new());
    if names.is_empty() {
        found = client.migrations(cluster, stale).await?;
    }
    for name in names {
        match read(client, name).await {
            Ok(migration) => found.push(migration),
            Err(failure) if failure.exit == Exit::NotFound => missing.push(failure),
            Err(failure) => return Err(failure),
        }
    }
    if found.is_empty() && missing.is_empty() && matches!(format, Format::Table | Format::Wide) {
        eprintln!("none");
    } else if !found.is_empty() || missing.is_empty() {
        out(&render(&found, format, headings)?);
    }
    missing.into_iter().reduce(joined).map_or(Ok(()), Err)
}

fn render(migrations: &[v1::Migration], format: Format, headings: bool) -> Result<String, Failure> {
    let documents: Vec<MigrationDocument> = migrations.iter().map(Into::into).collect();
    match (format, &documents[..]) {
        (Format::Name, _) => Ok(migrations.iter().map(|migration| format!("migration/{}\n", migration.tenant)).collect()),
        (Format::Yaml, documents) => yaml(documents),
        (Format::Json, [one]) => json(one),
        (Format::Json, documents) => json(&serde_json::json!({ "apiVersion": API_VERSION, "kind": LIST_KIND, "items": documents })),
        (Format::Table | Format::Wide, _) => {
            let wide = format == Format::Wide;
            let all: Vec<_> = HEADINGS.into_iter().chain(MORE_HEADINGS.into_iter().filter(|_| wide)).collect();
            let mut table = Table::new(&all).without_headings(!headings);
            migrations.iter().for_each(|migration| table.row(cells(migration, wide)));
            Ok(table.render(colour()))
        }
    }
}

/// Prints the migrations of these tenants with everything that is known about them, and with next steps.
///
/// # Errors
/// No tenant is named, a tenant does not move, or a call fails.
pub async fn describe_all(client: &Client, names: &[String]) -> Result<(), Failure> {
    if names.is_empty() {
        return Err(Failure::usage("name the tenant, as in `migration/NAME`").hint("`roadstead get migrations` lists tenants that move"));
    }
    for name in names {
        let migration = read(client, name).await?;
        out(&describe(&migration));
        out(&next_step(&migration));
    }
    Ok(())
}

/// What an operator can do about a migration that waits for a decision; empty for any other migration.
fn next_step(migration: &v1::Migration) -> String {
    let (name, is_held) = (&migration.tenant, migration.options.as_ref().is_some_and(|options| options.hold));
    let next = match migration.stage() {
        v1::MigrationStage::PreCopy if migration.paused => format!("roadstead migration resume {name}"),
        v1::MigrationStage::PreCopy if !migration.troubles.is_empty() => format!(
            "remove the cause of the trouble, or run one of these:\n  \
             roadstead migration pause {name}    # keeps the copy, however long the repair takes\n  \
             roadstead migration abort {name}    # deletes the copy"
        ),
        v1::MigrationStage::PreCopy if is_held && migration.verified_round.is_some() => format!("roadstead migration switch {name}"),
        // In trouble, either command may be refused. The reason for the wait names the command that helps.
        v1::MigrationStage::Soak if !migration.in_trouble => format!(
            "wait for the end of the soak time, or run one of these:\n  \
             roadstead migration finish {name}    # deletes them now\n  \
             roadstead migration back {name}      # returns the tenant with its new data"
        ),
        v1::MigrationStage::Unspecified
        | v1::MigrationStage::Queued
        | v1::MigrationStage::Reserve
        | v1::MigrationStage::PreCopy
        | v1::MigrationStage::Quiesce
        | v1::MigrationStage::FinalCopy
        | v1::MigrationStage::Activate
        | v1::MigrationStage::Soak
        | v1::MigrationStage::Cleanup
        | v1::MigrationStage::RollBack => return String::new(),
    };
    format!("\nNext: {next}\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn migrations_are_named_like_other_objects() {
        let asked = |words: &[&str]| asked_for(&words.iter().map(|word| (*word).to_owned()).collect::<Vec<_>>());
        assert_eq!(asked(&["migrations"]), Some(Vec::new()));
        assert_eq!(asked(&["migration", "a", "b"]).expect("names"), ["a", "b"]);
        assert_eq!(asked(&["migration/a", "mig/b"]).expect("names"), ["a", "b"]);
        assert_eq!(asked(&["tenants"]), None);
        assert_eq!(asked(&["migration/a", "tenant/b"]), None);
        assert_eq!(asked(&["migration/"]), None);
    }
}
