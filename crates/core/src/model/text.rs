//! A text type that needs no allocation for texts of up to 22 bytes. Most names are so short.
//!
//! [`Text`] compares, hashes and serialises exactly like a `str`. The rules for names are in [`super::id`].

use std::cmp::Ordering;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The maximum length of a text without an allocation, in bytes. With its length and the tag of the enum, such a text fills three machine
/// words.
const INLINE: usize = 22;

#[derive(Clone)]
enum Kept {
    Inline { len: u8, bytes: [u8; INLINE] },
    Shared(Arc<str>),
}

/// A text that is cheap to copy and compare.
#[derive(Clone)]
pub(crate) struct Text(Kept);

impl Text {
    pub(crate) fn as_str(&self) -> &str {
        match &self.0 {
            Kept::Inline { .. } => std::str::from_utf8(self.as_bytes()).expect("only ever made from a str"),
            Kept::Shared(text) => text,
        }
    }

    pub(crate) fn as_bytes(&self) -> &[u8] {
        match &self.0 {
            Kept::Inline { len, bytes } => &bytes[..usize::from(*len)],
            Kept::Shared(text) => text.as_bytes(),
        }
    }
}

/// Converts the bytes to numbers that compare in the same order.
fn words(bytes: &[u8; INLINE]) -> [u64; 3] {
    let mut filled = [0; 24];
    filled[..INLINE].copy_from_slice(bytes);
    let (words, _) = filled.as_chunks::<8>();
    [words[0], words[1], words[2]].map(u64::from_be_bytes)
}

impl From<&str> for Text {
    fn from(text: &str) -> Self {
        if text.len() > INLINE {
            return Self(Kept::Shared(text.into()));
        }
        let mut bytes = [0; INLINE];
        bytes[..text.len()].copy_from_slice(text.as_bytes());
        Self(Kept::Inline { len: u8::try_from(text.len()).expect("at most INLINE"), bytes })
    }
}

impl PartialEq for Text {
    fn eq(&self, other: &Self) -> bool {
        match (&self.0, &other.0) {
            (Kept::Inline { len, bytes }, Kept::Inline { len: other_len, bytes: other }) => len == other_len && bytes == other,
            (Kept::Inline { .. } | Kept::Shared(_), _) => self.as_bytes() == other.as_bytes(),
        }
    }
}

impl Eq for Text {}

impl PartialOrd for Text {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Text {
    fn cmp(&self, other: &Self) -> Ordering {
        match (&self.0, &other.0) {
            // The unused bytes are zero, and no byte is less than zero. So the lengths matter only if all bytes are equal.
            (Kept::Inline { len, bytes }, Kept::Inline { len: other_len, bytes: other }) => {
                words(bytes).cmp(&words(other)).then_with(|| len.cmp(other_len))
            }
            (Kept::Inline { .. } | Kept::Shared(_), _) => self.as_bytes().cmp(other.as_bytes()),
        }
    }
}

impl Hash for Text {
    fn hash<H: Hasher>(&self, state: &mut H) {
        // Like `str`, but without a check for valid UTF-8.
        state.write(self.as_bytes());
        state.write_u8(0xff);
    }
}

impl Serialize for Text {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}

impl<'de> Deserialize<'de> for Text {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Visitor;
        impl serde::de::Visitor<'_> for Visitor {
            type Value = Text;
            fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str("a text")
            }
            fn visit_str<E: serde::de::Error>(self, text: &str) -> Result<Text, E> {
                Ok(Text::from(text))
            }
        }
        deserializer.deserialize_str(Visitor)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_orders_and_equals_like_str() {
        let texts = ["", "\0", "a", "a\0", "a\0b", "ab", "b", "ü", &"a".repeat(8), &"a".repeat(22), &"a".repeat(23), &"b".repeat(40)];
        for a in texts {
            for b in texts {
                assert_eq!(Text::from(a).cmp(&Text::from(b)), a.cmp(b), "{a:?} {b:?}");
                assert_eq!(Text::from(a) == Text::from(b), a == b);
            }
            assert_eq!(Text::from(a).as_str(), a);
            let hashed = |thing: &dyn Fn(&mut std::hash::DefaultHasher)| {
                let mut hasher = std::hash::DefaultHasher::new();
                thing(&mut hasher);
                hasher.finish()
            };
            assert_eq!(hashed(&|hasher| Text::from(a).hash(hasher)), hashed(&|hasher| a.hash(hasher)));
        }
        assert!(std::mem::size_of::<Text>() <= 24);
    }
}
