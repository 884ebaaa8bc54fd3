//! The filter language of `ListTenants`: terms joined by AND. Errors contain the position in the filter.
//!
//! The terms are `cluster = "c"`, `shard = 3`, `owner = "o"`, `class = "shop"`, `version = "1.0.0"`, `phase = PENDING`, `misplaced = true`,
//! `trouble = true`, `trouble = Blocked,VolumeLost`, `asleep = true`, `spare = true`, `hostname = "h"`, `label.KEY = "v"`,
//! `name : "prefix*"` and `name > "acme"`. Values without spaces need no quotation marks.

use std::collections::BTreeMap;

use roadstead_core::model::{ClusterId, Labels, Owner, Phase, Tenant, TroubleKind};
use roadstead_wire::check::excerpt;
use roadstead_wire::explain::trouble_name;

/// The longest filter in bytes.
pub const MAX_FILTER_BYTES: usize = 4096;

const FIELDS: [&str; 13] =
    ["cluster", "shard", "owner", "class", "version", "phase", "misplaced", "trouble", "asleep", "spare", "hostname", "label.KEY", "name"];
/// The beginning of a field that names a label.
const LABEL: &str = "label.";
/// The kinds of troubles, as a tenant's status names them.
const TROUBLES: [&str; 6] = ["Waits", "Blocked", "VolumeLost", "SecretLost", "HeldBack", "Warning"];

/// A parsed filter. A tenant matches if all fields that are set match.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Filter {
    /// The name of the cluster that the tenant is bound to.
    pub cluster: Option<String>,
    /// The number of the tenant's shard.
    pub shard: Option<u16>,
    /// The tenant's owner.
    pub owner: Option<Owner>,
    /// The name of the tenant's class.
    pub class: Option<String>,
    /// The version of the tenant's class.
    pub version: Option<String>,
    /// The tenant's phase.
    pub phase: Option<PhaseFilter>,
    /// Whether the tenant is misplaced.
    pub misplaced: Option<bool>,
    /// The kinds of which the tenant's trouble is one. An empty list selects tenants without a trouble.
    pub troubles: Option<Vec<&'static str>>,
    /// Whether the tenant sleeps.
    pub asleep: Option<bool>,
    /// Whether the tenant is a spare that no caller has taken. Without this term, spares do not match.
    pub spare: Option<bool>,
    /// One of the tenant's hostnames, in lower case. A wildcard matches only itself.
    pub hostname: Option<String>,
    /// Labels that the tenant has.
    pub labels: BTreeMap<String, String>,
    /// The beginning of the tenant's name.
    pub prefix: Option<String>,
    /// A name that sorts before the tenant's name. Unlike a page token, this position does not expire.
    pub after: Option<String>,
}

/// A phase in a filter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PhaseFilter {
    /// Accepted, but no cluster has room.
    Pending,
    /// Bound to a cluster, but not reported as running yet.
    Placed,
    /// Reported as running.
    Running,
    /// Deleted, but not stopped yet.
    Releasing,
    /// Deleted and stopped; the volumes are kept.
    Retained,
    /// Deleted; the volumes are being deleted too.
    Purging,
}

/// An error in a filter.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("at byte {position}: {problem}")]
pub struct FilterError {
    /// The position in bytes from the start of the text.
    pub position: usize,
    /// The error, and what is allowed instead.
    pub problem: String,
}

impl Filter {
    /// Parses a filter. An empty filter matches all tenants except spares.
    ///
    /// # Errors
    /// The first error in the text.
    pub fn parse(text: &str) -> Result<Self, FilterError> {
        if text.len() > MAX_FILTER_BYTES {
            let problem = format!("the filter has {} bytes; the maximum is {MAX_FILTER_BYTES}", text.len());
            return Err(FilterError { position: MAX_FILTER_BYTES, problem });
        }
        let mut parser = Parser { text, position: 0 };
        let mut filter = Self::default();
        parser.skip_spaces();
        while parser.position < text.len() {
            parser.term(&mut filter)?;
            parser.skip_spaces();
            if parser.position == text.len() {
                break;
            }
            parser.and()?;
        }
        Ok(filter)
    }

    /// Whether a tenant with a trouble of this kind matches [`Self::troubles`].
    #[must_use]
    pub fn matches_trouble(&self, kind: Option<TroubleKind>) -> bool {
        self.troubles.as_ref().is_none_or(|wanted| kind.map_or(wanted.is_empty(), |kind| wanted.contains(&trouble_name(kind))))
    }

    /// Whether a tenant's record matches. `cluster` is the id of the cluster that [`Self::cluster`] names, if that cluster exists.
    #[must_use]
    pub fn matches(&self, tenant: &Tenant, cluster: Option<ClusterId>) -> bool {
        let binding = tenant.phase.binding();
        let spec = &tenant.spec;
        (self.cluster.is_none() || (cluster.is_some() && binding.map(|binding| binding.cluster) == cluster))
            && self.shard.is_none_or(|shard| binding.is_some_and(|binding| binding.shard.0 == shard))
            && self.owner.as_ref().is_none_or(|owner| spec.owner == *owner)
            && self.class.as_ref().is_none_or(|class| spec.class.as_str() == class)
            && self.version.as_ref().is_none_or(|version| spec.version == *version)
            && self.phase.is_none_or(|phase| phase.matches(&tenant.phase))
            && self.misplaced.is_none_or(|misplaced| tenant.misplaced == misplaced)
            && self.spare.unwrap_or(false) == spec.is_spare()
            && self.hostname.as_ref().is_none_or(|hostname| spec.hostnames.contains(hostname))
            && self.labels.iter().all(|(key, value)| spec.labels.get(key) == Some(value.as_str()))
            && self.prefix.as_ref().is_none_or(|prefix| spec.name.as_str().starts_with(prefix.as_str()))
            && self.after.as_ref().is_none_or(|after| spec.name.as_str() > after.as_str())
    }
}

impl PhaseFilter {
    const NAMES: [(&'static str, Self); 6] = [
        ("PENDING", Self::Pending),
        ("PLACED", Self::Placed),
        ("RUNNING", Self::Running),
        ("RELEASING", Self::Releasing),
        ("RETAINED", Self::Retained),
        ("PURGING", Self::Purging),
    ];

    fn matches(self, phase: &Phase) -> bool {
        match phase {
            Phase::Pending { .. } => self == Self::Pending,
            Phase::Bound { running, .. } => self == if *running { Self::Running } else { Self::Placed },
            Phase::Moving(moving) => match moving.deletion {
                None => self == if moving.is_running() { Self::Running } else { Self::Placed },
                Some(deletion) => self == if moving.is_stopped() && !deletion.purge { Self::Retained } else { Self::Releasing },
            },
            Phase::Releasing { .. } => self == Self::Releasing,
            Phase::Retained { .. } => self == Self::Retained,
            Phase::Purging { .. } => self == Self::Purging,
        }
    }
}

struct Parser<'t> {
    text: &'t str,
    position: usize,
}

impl<'t> Parser<'t> {
    fn rest(&self) -> &'t str {
        &self.text[self.position..]
    }

    fn skip_spaces(&mut self) {
        self.position += self.rest().len() - self.rest().trim_start().len();
    }

    fn error<T>(position: usize, problem: impl Into<String>) -> Result<T, FilterError> {
        Err(FilterError { position, problem: problem.into() })
    }

    fn and(&mut self) -> Result<(), FilterError> {
        let start = self.position;
        let found = self.unquoted();
        if !found.eq_ignore_ascii_case("and") {
            return Self::error(start, format!("expected AND, found {:?}", excerpt(self.text[start..].trim_end())));
        }
        self.skip_spaces();
        if self.position == self.text.len() {
            return Self::error(self.position, "expected a term after AND");
        }
        Ok(())
    }

    fn term(&mut self, filter: &mut Filter) -> Result<(), FilterError> {
        let start = self.position;
        let field = self.unquoted();
        self.skip_spaces();
        let operator_at = self.position;
        let operator = self.rest().chars().next().unwrap_or(' ');
        let wanted = if field == "name" { ':' } else { '=' };
        if !FIELDS.contains(&field) && !field.starts_with(LABEL) {
            let known = FIELDS.join(", ");
            return Self::error(start, format!("unknown field {:?}; the fields are {known}", excerpt(field)));
        }
        let is_position = field == "name" && operator == '>';
        if operator != wanted && !is_position {
            let example = if wanted == ':' { "name : \"prefix*\"" } else { "field = value" };
            return Self::error(operator_at, format!("expected {wanted:?} after {field}, as in {example}"));
        }
        self.position += 1;
        self.skip_spaces();
        let value_at = self.position;
        let value = self.value()?;
        let is_first = if is_position {
            filter.after.replace(value).is_none()
        } else {
            set(filter, field, &value).map_err(|problem| FilterError { position: value_at, problem })?
        };
        if is_first { Ok(()) } else { Self::error(start, format!("the field {field} occurs twice, but all terms must match: use it once")) }
    }

    fn unquoted(&mut self) -> &'t str {
        let rest = self.rest();
        let end = rest.find(|c: char| c.is_whitespace() || matches!(c, '=' | ':' | '>' | '"')).unwrap_or(rest.len());
        self.position += end;
        &rest[..end]
    }

    fn value(&mut self) -> Result<String, FilterError> {
        let start = self.position;
        let rest = self.rest();
        if let Some(quoted) = rest.strip_prefix('"') {
            let Some(end) = quoted.find('"') else { return Self::error(start, "the closing quotation mark is missing") };
            self.position += end + 2;
            return Ok(quoted[..end].to_owned());
        }
        let end = rest.find(char::is_whitespace).unwrap_or(rest.len());
        if end == 0 {
            return Self::error(start, "expected a value");
        }
        self.position += end;
        Ok(rest[..end].to_owned())
    }
}

/// Sets a field of the filter. Returns `false` if the field was set already.
fn set(filter: &mut Filter, field: &str, value: &str) -> Result<bool, String> {
    fn once<T>(slot: &mut Option<T>, value: T) -> bool {
        slot.replace(value).is_none()
    }
    if let Some(key) = field.strip_prefix(LABEL) {
        Labels::check(key, value)?;
        return Ok(filter.labels.insert(key.to_owned(), value.to_owned()).is_none());
    }
    let flag = || value.parse::<bool>().map_err(|_| format!("{value:?} must be true or false"));
    Ok(match field {
        "cluster" => once(&mut filter.cluster, value.to_owned()),
        "shard" => {
            once(&mut filter.shard, value.parse().map_err(|_| format!("{value:?} is not a shard, which is a number from 0 to 65535"))?)
        }
        "owner" => once(&mut filter.owner, Owner::new(value).map_err(|error| format!("{value:?} is not an owner: {error}"))?),
        "hostname" => once(&mut filter.hostname, value.to_ascii_lowercase()),
        "class" => once(&mut filter.class, value.to_owned()),
        "version" => once(&mut filter.version, value.to_owned()),
        "phase" => once(&mut filter.phase, phase(value)?),
        "misplaced" => once(&mut filter.misplaced, flag()?),
        "asleep" => once(&mut filter.asleep, flag()?),
        "spare" => once(&mut filter.spare, flag()?),
        "trouble" => once(&mut filter.troubles, troubles(value)?),
        _ => match value.strip_suffix('*') {
            Some(prefix) if !prefix.contains('*') => once(&mut filter.prefix, prefix.to_owned()),
            Some(_) | None => return Err(format!("{value:?} must be a prefix that ends in '*', as in \"shop-*\"")),
        },
    })
}

fn troubles(value: &str) -> Result<Vec<&'static str>, String> {
    let kind = |text: &str| {
        // The names of the API, such as `KIND_VOLUME_LOST`, are accepted too.
        let plain = text.trim().trim_start_matches("KIND_").replace('_', "");
        let known = TROUBLES.into_iter().find(|name| name.eq_ignore_ascii_case(&plain));
        known.ok_or_else(|| format!("{text:?} is not a kind of trouble; use true, false, or some of {}", TROUBLES.join(",")))
    };
    match value {
        "true" => Ok(TROUBLES.to_vec()),
        "false" => Ok(Vec::new()),
        kinds => kinds.split(',').map(kind).collect(),
    }
}

fn phase(value: &str) -> Result<PhaseFilter, String> {
    let known = PhaseFilter::NAMES.iter().find(|(name, _)| value.eq_ignore_ascii_case(name) || value.strip_prefix("PHASE_") == Some(name));
    known
        .map(|(_, phase)| *phase)
        .ok_or_else(|| format!("{value:?} is not a phase; the phases are PENDING, PLACED, RUNNING, RELEASING, RETAINED and PURGING"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_of_term_is_parsed() {
        let filter =
            Filter::parse(r#" cluster = "eu-1" AND shard=3 and owner = acme AND phase = PENDING AND misplaced = true AND name : "shop-*""#)
                .unwrap();
        assert_eq!(filter.cluster.as_deref(), Some("eu-1"));
        assert_eq!(filter.shard, Some(3));
        assert_eq!(filter.owner.unwrap().as_str(), "acme");
        assert_eq!(filter.phase, Some(PhaseFilter::Pending));
        assert_eq!(filter.misplaced, Some(true));
        assert_eq!(filter.prefix.as_deref(), Some("shop-"));
        assert_eq!(Filter::parse("name : a* AND name>acme").unwrap().after.as_deref(), Some("acme"));
        assert_eq!(Filter::parse("  ").unwrap(), Filter::default());
    }

    #[test]
    fn troubles_are_selected_by_presence_or_kind() {
        let kinds = [None, Some(TroubleKind::Blocked), Some(TroubleKind::VolumeDeleting), Some(TroubleKind::Waits)];
        for (text, expected) in [
            ("", [true; 4]),
            ("trouble = true", [false, true, true, true]),
            ("trouble = false", [true, false, false, false]),
            ("trouble = blocked,KIND_VOLUME_LOST", [false, true, true, false]),
        ] {
            let filter = Filter::parse(text).unwrap();
            assert_eq!(kinds.map(|kind| filter.matches_trouble(kind)), expected, "{text}");
        }
    }

    #[test]
    fn errors_contain_their_position() {
        for (text, position, problem) in [
            ("colour = red", 0, "unknown field"),
            ("cluster eu-1", 8, "expected '='"),
            ("cluster = ", 10, "expected a value"),
            ("cluster = \"eu", 10, "closing quotation mark is missing"),
            ("cluster = a OR shard = 1", 12, "expected AND"),
            ("cluster = a AND", 15, "after AND"),
            ("shard = many", 8, "is not a shard"),
            ("phase = GONE", 8, "is not a phase"),
            ("trouble = ill", 10, "is not a kind of trouble"),
            ("name : shop", 7, "ends in '*'"),
            ("name = \"shop*\"", 5, "expected ':'"),
            ("shard = 1 AND shard = 2", 14, "twice"),
            ("label. = a", 9, "a key has"),
            ("label.a = 1 AND label.a = 2", 16, "twice"),
            ("é = 1", 0, "unknown field"),
        ] {
            let error = Filter::parse(text).unwrap_err();
            assert_eq!(error.position, position, "{text}: {error}");
            assert!(error.problem.contains(problem), "{text}: {error}");
        }
    }
}
