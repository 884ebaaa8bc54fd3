//! Quantities in the notation of Kubernetes, durations, prices and names. All numbers are exact integers, never floats.
//!
//! `Cpu` is a number of millicores (`2500m`, `2`, `2.5`), `Bytes` a number of bytes (`3Gi`, `500M`), `Span` a number of milliseconds (`5m`,
//! `7d`, `1h30m`).

use std::borrow::Cow;
use std::fmt;

use roadstead_class::{QuantityError, WrittenQuantity, parse_duration, suffix_factor};
use roadstead_core::model::{MAX_QUANTITY, Millis, Name, Owner};
use roadstead_wire::values::wire_duration;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::de::{self, Deserializer, Visitor};
use serde::{Deserialize, Serialize, Serializer};

use crate::read::shortened;

/// Thousandths of a CPU.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Cpu(pub u64);

/// Bytes of memory or storage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Bytes(pub u64);

/// A length of time in milliseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Span(pub u64);

/// A DNS label: the name of a tenant, cluster, pool or class.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Label(pub String);

/// Name of an organisation.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct OwnerName(pub String);

/// The suffixes with which bytes are written, in the order of preference.
const BYTE_SUFFIXES: [&str; 12] = ["Ei", "Pi", "Ti", "Gi", "Mi", "Ki", "E", "P", "T", "G", "M", "k"];
const TIME: [(&str, u64); 5] = [("d", 86_400_000), ("h", 3_600_000), ("m", 60_000), ("s", 1_000), ("ms", 1)];
/// Maximum number of digits. With this limit, products with the largest unit fit into 128 bits.
const MAX_DIGITS: usize = 18;
/// The largest exponent, which is that of the suffix `E`.
const MAX_EXPONENT: u32 = 18;

fn split(text: &str) -> Result<WrittenQuantity<'_>, String> {
    WrittenQuantity::parse(text, MAX_DIGITS).map_err(|error| match error {
        QuantityError::NoNumber if text.starts_with('-') => format!("`{}` must not be negative", shortened(text)),
        QuantityError::NoNumber => format!("`{}` does not begin with a number", shortened(text)),
        QuantityError::TooManyDigits => format!("`{}` has more than {MAX_DIGITS} digits", shortened(text)),
    })
}

/// Returns `digits * times / over`. The result must be an integer of at most [`MAX_QUANTITY`]. `finest` names the smallest unit in the
/// message.
fn exact(text: &str, digits: u128, (times, over): (u128, u128), finest: &str) -> Result<u64, String> {
    let too_large = || format!("`{}` is larger than the largest quantity, {MAX_QUANTITY}", shortened(text));
    let scaled = digits.checked_mul(times).ok_or_else(too_large)?;
    if scaled % over != 0 {
        return Err(format!("`{}` is more precise than {finest}", shortened(text)));
    }
    u64::try_from(scaled / over).ok().filter(|value| *value <= MAX_QUANTITY).ok_or_else(too_large)
}

impl Cpu {
    /// Reads `2500m`, `2` or `2.5`.
    ///
    /// # Errors
    /// The text is not valid. The message describes the correct form.
    pub fn parse(text: &str) -> Result<Self, String> {
        let number = split(text)?;
        let factor = number
            .factor(MAX_EXPONENT)
            .filter(|_| matches!(number.suffix, "" | "m"))
            .ok_or_else(|| format!("`{}` has an invalid unit: write cores (`2`, `2.5`) or thousandths (`2500m`)", shortened(text)))?;
        exact(text, number.digits * 1000, factor, "a thousandth of a CPU").map(Self)
    }
}

impl fmt::Display for Cpu {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.is_multiple_of(1000) { write!(f, "{}", self.0 / 1000) } else { write!(f, "{}m", self.0) }
    }
}

impl Bytes {
    /// Reads `3Gi`, `500M`, `1.5Ti`, `1e9` or a number of bytes.
    ///
    /// # Errors
    /// The text is not valid. The message describes the correct form.
    pub fn parse(text: &str) -> Result<Self, String> {
        let number = split(text)?;
        // Units below a byte are refused, and so are exponents with more than two characters.
        let is_allowed = !matches!(number.suffix, "n" | "u" | "m") && !number.suffix.contains('-') && number.suffix.len() <= "e18".len();
        let factor = number.factor(MAX_EXPONENT).filter(|_| is_allowed).ok_or_else(|| {
            format!("`{}` has an invalid unit: write Ki, Mi, Gi, Ti (powers of 1024), k, M, G, T (powers of 1000) or none", shortened(text))
        })?;
        exact(text, number.digits, factor, "a byte").map(Self)
    }
}

impl fmt::Display for Bytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let value = u128::from(self.0);
        let mut units = BYTE_SUFFIXES.into_iter().filter_map(|name| Some((name, suffix_factor(name)?.0)));
        match units.find(|(_, factor)| value != 0 && value.is_multiple_of(*factor)) {
            Some((name, factor)) => write!(f, "{}{name}", value / factor),
            None => write!(f, "{value}"),
        }
    }
}

impl Span {
    /// Reads `20s`, `5m`, `7d`, `1h30m` or `250ms`.
    ///
    /// # Errors
    /// The text is not valid. The message describes the correct form.
    pub fn parse(text: &str) -> Result<Self, String> {
        let wrong = || format!("`{}` is not a duration: write a number with its unit, as in 250ms, 20s, 5m, 1h30m or 7d", shortened(text));
        if text.starts_with('-') {
            return Err(format!("`{}` must not be negative", shortened(text)));
        }
        parse_duration(text).map(|length| Self(length.0)).filter(|span| span.0 <= MAX_QUANTITY).ok_or_else(wrong)
    }
}

impl fmt::Display for Span {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0 == 0 {
            return f.write_str("0s");
        }
        let mut rest = self.0;
        for (name, factor) in TIME {
            if rest / factor > 0 {
                write!(f, "{}{name}", rest / factor)?;
                rest %= factor;
            }
        }
        Ok(())
    }
}

impl Label {
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        Name::new(text).map(|name| Self(name.as_str().to_owned())).map_err(|error| format!("the name `{}`: {error}", shortened(text)))
    }
}

impl OwnerName {
    fn parse(text: &str) -> Result<Self, String> {
        Owner::new(text).map(|owner| Self(owner.as_str().to_owned())).map_err(|error| format!("the owner `{}`: {error}", shortened(text)))
    }
}

impl fmt::Display for Label {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Display for OwnerName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Millionths of the fleet's currency.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Price(pub u64);

/// Maximum number of decimals of a price.
const PRICE_DECIMALS: usize = 6;

impl Price {
    /// Whether the price is zero.
    #[must_use]
    pub fn is_zero(&self) -> bool {
        self.0 == 0
    }

    /// Reads a price such as `0.012`.
    ///
    /// # Errors
    /// The text is not valid. The message describes the correct form.
    pub fn parse(text: &str) -> Result<Self, String> {
        let wrong = || format!("`{}` is not a price: write a number with at most {PRICE_DECIMALS} decimals, as in 0.77", shortened(text));
        if text.starts_with('-') {
            return Err(format!("`{}` must not be negative", shortened(text)));
        }
        let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
        // Price lists of providers pad their prices with zeros.
        let fraction = fraction.trim_end_matches('0');
        let digits = |part: &str| part.chars().all(|c| c.is_ascii_digit());
        if whole.is_empty() || whole.len() > 9 || fraction.len() > PRICE_DECIMALS || !digits(whole) || !digits(fraction) {
            return Err(wrong());
        }
        format!("{whole}{fraction:0<PRICE_DECIMALS$}").parse().map(Self).map_err(|_| wrong())
    }
}

impl fmt::Display for Price {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = format!("{}.{:06}", self.0 / 1_000_000, self.0 % 1_000_000);
        f.write_str(text.trim_end_matches('0').trim_end_matches('.'))
    }
}

/// Reads a scalar as the text in the file, whatever its type in YAML is.
struct Text<T>(fn(&str) -> Result<T, String>);

impl<T> Visitor<'_> for Text<T> {
    type Value = T;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("text or a number")
    }
    fn visit_str<E: de::Error>(self, text: &str) -> Result<T, E> {
        (self.0)(text).map_err(E::custom)
    }
    fn visit_u64<E: de::Error>(self, number: u64) -> Result<T, E> {
        (self.0)(&number.to_string()).map_err(E::custom)
    }
}

macro_rules! as_text {
    ($type:ty, $name:literal, $pattern:expr) => {
        impl<'de> Deserialize<'de> for $type {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                deserializer.deserialize_str(Text(Self::parse))
            }
        }
        impl JsonSchema for $type {
            fn schema_name() -> Cow<'static, str> {
                $name.into()
            }
            fn json_schema(_: &mut SchemaGenerator) -> Schema {
                $pattern
            }
        }
    };
}

as_text!(
    Cpu,
    "Cpu",
    json_schema!({
        "description": "CPUs: cores (2, 2.5) or thousandths (2500m)",
        "type": ["string", "number"], "pattern": "^[0-9]+(\\.[0-9]+)?m?$", "minimum": 0
    })
);
as_text!(
    Bytes,
    "Bytes",
    json_schema!({
        "description": "Bytes with Ki, Mi, Gi, Ti, Pi, Ei, k, M, G, T, P, E or no unit",
        "type": ["string", "integer"], "pattern": "^[0-9]+(\\.[0-9]+)?([KMGTPE]i|[kMGTPE]|[eE][0-9]{1,2})?$", "minimum": 0
    })
);
as_text!(
    Span,
    "Duration",
    json_schema!({
        "description": "A duration: 250ms, 20s, 5m, 1h30m, 7d, 2w",
        "type": "string", "pattern": "^([0-9]+(ms|s|m|h|d|w))+$"
    })
);
as_text!(
    Price,
    "Price",
    json_schema!({
        "description": "A price with at most 6 decimals", "type": ["string", "number"], "pattern": "^[0-9]{1,9}(\\.[0-9]{1,6}0*)?$", "minimum": 0
    })
);
as_text!(
    Label,
    "Name",
    json_schema!({
        "description": "A DNS label", "type": "string", "maxLength": 63, "pattern": "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
    })
);
as_text!(
    OwnerName,
    "Owner",
    json_schema!({
        "description": "An organisation", "type": "string", "maxLength": 253, "pattern": "^[-A-Za-z0-9_.@:/]+$"
    })
);

impl Serialize for Cpu {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if self.0.is_multiple_of(1000) { serializer.serialize_u64(self.0 / 1000) } else { serializer.collect_str(self) }
    }
}

impl Serialize for Bytes {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let text = self.to_string();
        match text.parse::<u64>() {
            Ok(number) => serializer.serialize_u64(number),
            Err(_) => serializer.serialize_str(&text),
        }
    }
}

impl Serialize for Price {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if self.0.is_multiple_of(1_000_000) { serializer.serialize_u64(self.0 / 1_000_000) } else { serializer.collect_str(self) }
    }
}

macro_rules! serialize_text {
    ($($type:ty),*) => {$(
        impl Serialize for $type {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.collect_str(self)
            }
        }
    )*};
}
serialize_text!(Span, Label, OwnerName);

/// Converts a duration to the API's type.
#[must_use]
pub fn duration_to_wire(span: Span) -> prost_types::Duration {
    wire_duration(Millis(span.0))
}

/// Converts a duration from the API's type. Drops fractions of a millisecond.
#[must_use]
pub fn duration_from_wire(duration: &prost_types::Duration) -> Span {
    let seconds = u64::try_from(duration.seconds).unwrap_or(0);
    let millis = u64::try_from(duration.nanos).unwrap_or(0) / 1_000_000;
    Span(seconds.saturating_mul(1000).saturating_add(millis))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpu_is_exact_thousandths() {
        for (text, millicores) in [("2500m", 2500), ("2", 2000), ("2.5", 2500), ("0.001", 1), (".5", 500), ("0", 0)] {
            assert_eq!(Cpu::parse(text), Ok(Cpu(millicores)), "{text}");
        }
        for text in ["-1", "2Gi", "0.0001", "1.5m", "", "m", "1.2.3", "2500 m", "99999999999999999999", "+1", "1e3"] {
            assert!(Cpu::parse(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_price_may_have_any_number_of_trailing_zeros() {
        for (text, micros) in [("0.7680000000", 768_000), ("10.0000000", 10_000_000), ("100", 100_000_000), ("0.0000010", 1)] {
            assert_eq!(Price::parse(text), Ok(Price(micros)), "{text}");
        }
        assert!(Price::parse("0.00000010").is_err());
    }

    #[test]
    fn bytes_are_exact_in_every_unit() {
        let cases = [("3Gi", 3 << 30), ("500M", 500_000_000), ("1.5Ki", 1536), ("1e3", 1000), ("1E3", 1000), ("7", 7), ("0.5Gi", 1 << 29)];
        for (text, bytes) in cases {
            assert_eq!(Bytes::parse(text), Ok(Bytes(bytes)), "{text}");
        }
        for text in ["-1Gi", "10m", "1.0001Ki", "9Ei", "Gi", "1GB", "1gi", "0x10", "1e", "1e99"] {
            assert!(Bytes::parse(text).is_err(), "{text}");
        }
    }

    #[test]
    fn durations_need_a_unit() {
        for (text, ms) in [("20s", 20_000), ("5m", 300_000), ("7d", 604_800_000), ("1h30m", 5_400_000), ("250ms", 250), ("1w", 604_800_000)]
        {
            assert_eq!(Span::parse(text), Ok(Span(ms)), "{text}");
        }
        for text in ["20", "", "-5m", "5 m", "m", "5min", "1.5h", "99999999999999999d"] {
            assert!(Span::parse(text).is_err(), "{text}");
        }
    }

    #[test]
    fn quantities_read_back_from_their_text() {
        for value in [0, 1, 999, 1000, 1024, 1500, 2500, 3 << 30, 500_000_000, MAX_QUANTITY] {
            assert_eq!(Bytes::parse(&Bytes(value).to_string()), Ok(Bytes(value)));
            assert_eq!(Cpu::parse(&Cpu(value).to_string()), Ok(Cpu(value)));
            assert_eq!(Span::parse(&Span(value).to_string()), Ok(Span(value)));
        }
    }
}
