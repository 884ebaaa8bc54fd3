//! Parses quantities as the API server writes them. Fractions of the unit are rounded up, as in kube-scheduler. A text that is not a
//! quantity counts as zero.

use std::borrow::Cow;

use roadstead_class::WrittenQuantity;
use roadstead_core::model::MAX_QUANTITY;
use serde::{Deserialize, Deserializer};

/// The largest number of digits that are parsed: enough for every 64-bit number. Drivers report unlimited storage as 2^63-1.
const MAX_DIGITS: usize = 20;
/// The largest exponent, which is that of the suffix `E`.
const MAX_EXPONENT: u32 = 18;

/// A quantity in thousandths, so that both CPU and bytes are integers; at most a thousand times [`MAX_QUANTITY`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Quantity(u128);

impl Quantity {
    /// Returns CPU in millicores.
    pub(crate) fn millicores(self) -> u64 {
        narrow(self.0)
    }

    /// Returns the quantity as an integer, rounded up, for example a number of bytes or pods.
    pub(crate) fn whole(self) -> u64 {
        narrow(self.0.div_ceil(1000))
    }

    /// Parses a quantity; `None` if it is negative or not a quantity.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let quantity = WrittenQuantity::parse(text, MAX_DIGITS).ok()?;
        let (times, over) = quantity.factor(MAX_EXPONENT)?;
        Some(Self(quantity.digits.saturating_mul(times).saturating_mul(1000).div_ceil(over).min(u128::from(MAX_QUANTITY) * 1000)))
    }
}

fn narrow(amount: u128) -> u64 {
    u64::try_from(amount).unwrap_or(MAX_QUANTITY).min(MAX_QUANTITY)
}

impl<'de> Deserialize<'de> for Quantity {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        #[derive(Deserialize)]
        #[serde(untagged)]
        enum Written<'a> {
            Number(u64),
            Fraction(f64),
            #[serde(borrow)]
            Text(Cow<'a, str>),
        }
        Ok(match Written::deserialize(deserializer)? {
            Written::Number(number) => Self::parse(&number.to_string()),
            Written::Fraction(number) => Self::parse(&number.to_string()),
            Written::Text(text) => Self::parse(&text),
        }
        .unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::Quantity;

    #[test]
    fn quantities_are_parsed_as_kubernetes_writes_them() {
        let millicores = |text: &str| Quantity::parse(text).map(Quantity::millicores);
        let whole = |text: &str| Quantity::parse(text).map(Quantity::whole);
        assert_eq!([millicores("250m"), millicores("2"), millicores("0.5"), millicores("1n")], [Some(250), Some(2000), Some(500), Some(1)]);
        assert_eq!(
            [whole("1Ki"), whole("128974848"), whole("129e6"), whole("1500m"), whole("0.5Gi")],
            [Some(1024), Some(128_974_848), Some(129_000_000), Some(2), Some(1 << 29)]
        );
        assert_eq!(["9999999999E", "9223372036854775807", "9223372036854775807Ei"].map(whole), [Some((1 << 53) - 1); 3]);
        assert_eq!([whole(""), whole("-1"), whole("1.2.3"), whole("1X"), whole("1e99")], [None; 5]);
        let read: [Quantity; 3] = serde_json::from_str(r#"["1Gi", 4, 0.5]"#).unwrap();
        assert_eq!(read.map(Quantity::millicores), [1000 << 30, 4000, 500]);
    }
}
