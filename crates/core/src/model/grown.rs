//! Lets a stored struct gain fields, although postcard has no optional fields.

use serde::{Deserialize, Serialize};

/// Takes the place of one `Option<Old>` in the stored shape of a struct, and carries the struct's `New` fields. The first two variants have
/// the bytes of the option. So a value whose new fields have their defaults keeps its bytes and its digest, and older releases read it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub enum Grown<Old, New> {
    #[default]
    None,
    Some(Old),
    /// Must be written only from the feature level of the new fields on.
    V2(Option<Old>, New),
}

impl<Old, New: Default + PartialEq> Grown<Old, New> {
    pub(super) fn of(old: Option<Old>, new: New) -> Self {
        if new == New::default() { old.map_or(Self::None, Self::Some) } else { Self::V2(old, new) }
    }

    pub(crate) fn split(self) -> (Option<Old>, New) {
        match self {
            Self::None => (None, New::default()),
            Self::Some(old) => (Some(old), New::default()),
            Self::V2(old, new) => (old, new),
        }
    }
}

/// The first field of a stored struct. It gives the struct the bytes of an enum's first variant, so a later shape can be the second.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Shape {
    #[default]
    V1,
}

/// For `#[serde(with)]` on a field that takes the place of a [`Shape`]. Its default has the bytes of `V1`.
pub(super) mod in_shape {
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    use super::Shape;

    pub(crate) fn serialize<T: Serialize + Default + PartialEq, S: Serializer>(value: &T, serializer: S) -> Result<S::Ok, S::Error> {
        (*value != T::default()).then_some((Shape::V1, value)).serialize(serializer)
    }

    pub(crate) fn deserialize<'de, T: Deserialize<'de> + Default, D: Deserializer<'de>>(deserializer: D) -> Result<T, D::Error> {
        Ok(Option::<(Shape, T)>::deserialize(deserializer)?.unwrap_or_default().1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_new_values_change_the_bytes_and_older_releases_refuse_them() {
        let bytes = |old: Option<u64>, new: u8| postcard::to_slice(&Grown::of(old, new), &mut [0; 16]).expect("encodes").to_vec();
        for old in [None, Some(0), Some(300)] {
            assert_eq!(postcard::from_bytes::<Option<u64>>(&bytes(old, 0)), Ok(old));
            assert!(postcard::from_bytes::<Option<u64>>(&bytes(old, 7)).is_err());
            assert_eq!(postcard::from_bytes::<Grown<u64, u8>>(&bytes(old, 7)).map(Grown::split), Ok((old, 7)));
        }
    }
}
