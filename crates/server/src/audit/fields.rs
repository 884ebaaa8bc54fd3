//! Picks what the audit log shows from an encoded message: names, switches, the request id and the revision, but no values or secrets.
//!
//! The fields follow from the API's descriptors, so a new method needs no code here. Decoding whole messages a second time would slow
//! placements down.

use std::collections::BTreeMap;

use bytes::Buf;
use prost::Message;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use prost_reflect::{EnumDescriptor, FieldDescriptor, Kind, MessageDescriptor};
use roadstead_api::v1;
use serde_json::Value;

/// The texts of requests that a line shows.
const TEXTS: [&str; 11] = ["request_id", "name", "tenant", "original", "cluster", "to", "pool", "class", "version", "owner", "role"];
/// The messages within requests whose fields count too.
const PARTS: [&str; 8] = ["place", "spec", "update_mask", "cluster", "pool", "class", "store", "window"];
/// The lists that a line shows: the owners of a new token, and the paths of an update's mask.
const LISTS: [&str; 2] = ["owners", "paths"];
const MAX_ITEMS: usize = 16;
/// The most characters of a text. Valid names and request ids are not longer.
const MAX_TEXT: usize = 128;

/// The shown fields by their JSON names.
pub(super) type Shown<'s> = BTreeMap<&'s str, Value>;

#[derive(Debug)]
enum Use {
    Text,
    Texts,
    Switch,
    Number,
    Choice(EnumDescriptor),
    Revision,
    Part(Shape),
}

/// The shown fields of one type of message, by their numbers.
#[derive(Debug)]
pub(super) struct Shape(BTreeMap<u32, (String, Use)>);

impl Shape {
    pub(super) fn of_request(message: &MessageDescriptor) -> Self {
        Self::of(message, |field| match field.kind() {
            Kind::String if TEXTS.contains(&field.name()) => Some(Use::Text),
            Kind::String if LISTS.contains(&field.name()) => Some(Use::Texts),
            Kind::Bool => Some(Use::Switch),
            Kind::Uint64 if field.name() == "sequence" => Some(Use::Number),
            Kind::Enum(values) => Some(Use::Choice(values)),
            Kind::Message(part) if PARTS.contains(&field.name()) => Some(Use::Part(Self::of_request(&part))),
            _ => None,
        })
    }

    pub(super) fn of_answer(message: &MessageDescriptor) -> Self {
        Self::of(message, |field| match (field.kind(), field.name()) {
            (Kind::Message(_), "revision") => Some(Use::Revision),
            (Kind::Uint64, "sequence") => Some(Use::Number),
            (Kind::String, "reason") => Some(Use::Text),
            (Kind::Message(part), "tenant" | "cluster" | "pool" | "class" | "policy" | "acknowledgement" | "error") => {
                Some(Use::Part(Self::of_answer(&part)))
            }
            _ => None,
        })
    }

    fn of(message: &MessageDescriptor, use_of: impl Fn(&FieldDescriptor) -> Option<Use>) -> Self {
        let single = message.fields().filter(|field| !field.is_list() && !field.is_map() || LISTS.contains(&field.name()));
        Self(single.filter_map(|field| Some((field.number(), (field.json_name().to_owned(), use_of(&field)?)))).collect())
    }

    /// A malformed message shows the fields before its fault.
    pub(super) fn pick<'s>(&'s self, message: &[u8]) -> Shown<'s> {
        let (mut shown, mut of_parts) = (Shown::new(), Shown::new());
        let _complete_or_not = self.read(message, &mut shown, &mut of_parts);
        // A message's own field outranks that of a part. Of a repeated field, the last one counts, as for the services.
        of_parts.append(&mut shown);
        of_parts
    }

    fn read<'s>(&'s self, mut message: &[u8], shown: &mut Shown<'s>, of_parts: &mut Shown<'s>) -> Option<()> {
        while !message.is_empty() {
            let (number, kind) = decode_key(&mut message).ok()?;
            let Some((name, used)) = self.0.get(&number).filter(|_| matches!(kind, WireType::Varint | WireType::LengthDelimited)) else {
                skip_field(kind, number, &mut message, DecodeContext::default()).ok()?;
                continue;
            };
            let integer = decode_varint(&mut message).ok()?;
            let bytes = if kind == WireType::Varint { &[] } else { message.get(..usize::try_from(integer).ok()?)? };
            message.advance(bytes.len());
            let text = || Value::from(String::from_utf8_lossy(bytes).chars().take(MAX_TEXT).collect::<String>());
            let value = match used {
                Use::Text => text(),
                Use::Texts => shown
                    .get(name.as_str())
                    .and_then(Value::as_array)
                    .into_iter()
                    .flatten()
                    .cloned()
                    .chain([text()])
                    .take(MAX_ITEMS)
                    .collect(),
                Use::Switch => (integer != 0).into(),
                Use::Number => integer.into(),
                // Decoders cut an enum's number to 32 bits.
                #[allow(clippy::cast_possible_truncation)]
                Use::Choice(values) => values.get_value(integer as i32).map_or_else(|| integer.into(), |value| value.name().into()),
                Use::Revision => v1::Revision::decode(bytes).ok().map(|it| format!("{}.{}", it.incarnation, it.index))?.into(),
                Use::Part(shape) => {
                    of_parts.append(&mut shape.pick(bytes));
                    continue;
                }
            };
            shown.insert(name, value);
        }
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    fn shape() -> Shape {
        Shape::of_request(&roadstead_wire::json::method("PlacementService", "UpdateTenant").unwrap().input())
    }

    proptest! {
        #[test]
        fn a_line_shows_the_name_that_the_service_reads_and_no_values(first in "[a-z]{1,9}", second in "\\PC{1,9}", i_know: bool) {
            let spec = Some(v1::TenantSpec { owner: "acme".into(), values_json: "private".into(), ..Default::default() });
            let encoded = |name: &str| v1::UpdateTenantRequest { name: name.into(), spec: spec.clone(), i_know, ..Default::default() }.encode_to_vec();
            let both = [encoded(&first), encoded(&second)].concat();
            let mut expected = json!({"name": v1::UpdateTenantRequest::decode(&both[..]).unwrap().name, "owner": "acme"});
            if i_know {
                expected["iKnow"] = true.into();
            }
            prop_assert_eq!(json!(shape().pick(&both)), expected);
        }

        #[test]
        fn any_bytes_give_a_short_line(bytes in prop::collection::vec(prop_oneof![0..40_u8, any::<u8>()], 0..2000)) {
            prop_assert!(json!(shape().pick(&bytes)).to_string().len() < 8000);
        }
    }
}
