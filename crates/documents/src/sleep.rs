//! The field `sleep` of tenants and the field `spares` of classes, and their conversion to and from the API's messages.

use std::borrow::Cow;
use std::fmt;

use roadstead_api::v1;
use roadstead_wire::sleep::{MAX_IDLE_TIME, MIN_IDLE_TIME};
use roadstead_wire::spares::MAX_SPARES;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::de::value::MapAccessDeserializer;
use serde::de::{self, Deserializer, MapAccess, Visitor};
use serde::{Deserialize, Serialize, Serializer};

use crate::findings::Findings;
use crate::quantity::{Span, duration_from_wire, duration_to_wire};

const NEVER: &str = "never";

/// When a tenant sleeps.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TenantSleep {
    /// The time without requests and connections after which the tenant sleeps, or `never`.
    pub after: IdleTime,
}

/// A duration, or `never`. As in the API, zero stands for `never`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct IdleTime(pub Span);

impl Serialize for IdleTime {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if self.0 == Span(0) { serializer.serialize_str(NEVER) } else { self.0.serialize(serializer) }
    }
}

impl<'de> Deserialize<'de> for IdleTime {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        match Span::parse(&text) {
            _ if text == NEVER => Ok(Self(Span(0))),
            Ok(Span(0)) => Err(de::Error::custom("must be longer than 0s; to keep the tenant awake, write `never`")),
            Ok(span) => Ok(Self(span)),
            Err(problem) => Err(de::Error::custom(format!("{problem}; to keep the tenant awake, write `never`"))),
        }
    }
}

impl JsonSchema for IdleTime {
    fn schema_name() -> Cow<'static, str> {
        "IdleTime".into()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        json_schema!({ "anyOf": [generator.subschema_for::<Span>(), { "const": NEVER }] })
    }
}

impl TenantSleep {
    pub(crate) fn check(self, findings: &mut Findings) {
        let (after, least, most) = (self.after.0, Span(MIN_IDLE_TIME.0), Span(MAX_IDLE_TIME.0));
        if after != Span(0) && !(least..=most).contains(&after) {
            findings.add("spec.sleep.after", format!("must be from {least} to {most}; to keep the tenant awake, write `never`"));
        }
    }
}

impl From<TenantSleep> for prost_types::Duration {
    fn from(doc: TenantSleep) -> Self {
        duration_to_wire(doc.after.0)
    }
}

impl From<&prost_types::Duration> for TenantSleep {
    fn from(wire: &prost_types::Duration) -> Self {
        Self { after: IdleTime(duration_from_wire(wire)) }
    }
}

/// How many spares a class has: a number for each pool, or a map that says what has its own spares.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, JsonSchema)]
#[serde(untagged)]
pub enum Spares {
    /// Number of spares in each pool.
    Count(u32),
    /// Number of spares in each pool or region.
    Each(SparesPer),
}

/// A number of spares in each pool or region.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SparesPer {
    /// Number of spares.
    pub count: u32,
    /// What has its own spares.
    #[serde(default)]
    pub per: Per,
}

/// What has its own spares.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Per {
    /// Each pool.
    #[default]
    Pool,
    /// Each region.
    Region,
}

/// Reads both forms of [`Spares`]. A derived reader would not say what is wrong in the map.
struct EitherForm;

impl<'de> Visitor<'de> for EitherForm {
    type Value = Spares;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a number of spares, or a map such as {count: 20, per: region}")
    }

    fn visit_u64<E: de::Error>(self, count: u64) -> Result<Spares, E> {
        // The check of the class refuses a count that is too large.
        Ok(Spares::Count(u32::try_from(count).unwrap_or(u32::MAX)))
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Spares, A::Error> {
        SparesPer::deserialize(MapAccessDeserializer::new(map)).map(Spares::Each)
    }
}

impl<'de> Deserialize<'de> for Spares {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(EitherForm)
    }
}

impl Spares {
    /// The API's message; `None` for no spares.
    pub(crate) fn to_wire(self) -> Option<v1::Spares> {
        let (count, per) = match self {
            Self::Count(count) | Self::Each(SparesPer { count, per: Per::Pool }) => (count, v1::spares::Per::Pool),
            Self::Each(SparesPer { count, per: Per::Region }) => (count, v1::spares::Per::Region),
        };
        (count > 0).then(|| v1::Spares { count, per: per.into() })
    }

    pub(crate) fn check(self, findings: &mut Findings) {
        if self.to_wire().is_some_and(|wire| wire.count > MAX_SPARES) {
            findings.add("spec.spares", format!("must be at most {MAX_SPARES}"));
        }
    }
}

impl From<&v1::Spares> for Spares {
    fn from(wire: &v1::Spares) -> Self {
        match wire.per() {
            v1::spares::Per::Unspecified | v1::spares::Per::Pool => Self::Count(wire.count),
            v1::spares::Per::Region => Self::Each(SparesPer { count: wire.count, per: Per::Region }),
        }
    }
}
