//! Converts the number of a class's spares, and the mark of a tenant that began as a spare.

use roadstead_api::v1;
use roadstead_api::v1::spares::Per as WirePer;
pub use roadstead_core::model::spare::MAX_SPARES;
use roadstead_core::model::spare::{Per, Spare, Spares, Stock};
use roadstead_core::model::{ClassVersion, Name};

use crate::check::{At, Check};
use crate::errors::Unknown;

/// The spares that a class version wants.
pub fn spares(check: &mut Check, at: At<'_>, wire: &v1::Spares) -> Option<Spares> {
    let count = check.within(at.field("count"), wire.count, 1, MAX_SPARES);
    let per = match check.known(at.field("per"), wire.per)? {
        WirePer::Unspecified | WirePer::Pool => Per::Pool,
        WirePer::Region => Per::Region,
    };
    Some(Spares { count: count?, per })
}

/// Like [`spares`], for a message that is checked elsewhere; `None` if it is not valid.
#[must_use]
pub fn spares_unchecked(wire: &v1::Spares) -> Option<Spares> {
    spares(&mut Check::default(), At::Top("spares"), wire)
}

pub(crate) fn wire_spares(spares: Spares) -> v1::Spares {
    let per = match spares.per {
        Per::Pool => WirePer::Pool,
        Per::Region => WirePer::Region,
    };
    v1::Spares { count: spares.count, per: per.into() }
}

/// Those of `stocks` that belong to a class version.
#[must_use]
pub fn wire_stocks(stocks: &[Stock], class: &ClassVersion) -> Vec<v1::SpareStock> {
    let own = stocks.iter().filter(|stock| stock.class == class.name && stock.version == class.version);
    own.map(|it| v1::SpareStock { scope: it.scope.clone(), wanted: it.wanted, ready: it.ready, starting: it.starting }).collect()
}

pub(crate) fn spare(wire: &v1::SpareIntent) -> Result<Spare, Unknown> {
    let spare = wire.spare.as_ref().ok_or(Unknown("spare"))?;
    Ok(Spare { first_name: Name::new(&spare.first_name).map_err(|_| Unknown("spare.first_name"))?, is_taken: spare.taken })
}

pub(crate) fn wire_spare(spare: &Spare) -> v1::Spare {
    v1::Spare { first_name: spare.first_name.to_string(), taken: spare.is_taken }
}
