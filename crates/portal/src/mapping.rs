//! The portal's JSON: the mapping of [`roadstead_wire::json`], in which a field `X_json` is an object named `X`.
//!
//! The names in update masks and in the fields of errors follow the same rule.

use prost_reflect::{DynamicMessage, FieldDescriptor, Kind, MessageDescriptor, ReflectMessage};
use roadstead_wire::check::excerpt;
use roadstead_wire::errors::ApiError;
use roadstead_wire::json::to_value;
use serde_json::{Map, Value};
use tonic::Code;

/// The end of the JSON name of a field that contains JSON text.
const TEXT_SUFFIX: &str = "Json";
pub(crate) const FIELD_MASK: &str = "google.protobuf.FieldMask";

/// Whether a field contains an object as JSON text.
pub(crate) fn is_json_text(field: &FieldDescriptor) -> bool {
    field.json_name().ends_with(TEXT_SUFFIX) && field.kind() == Kind::String && !field.is_list()
}

/// The name of a field in the portal's JSON.
pub(crate) fn name_of(field: &FieldDescriptor) -> &str {
    if is_json_text(field) { field.json_name().trim_end_matches(TEXT_SUFFIX) } else { field.json_name() }
}

fn field_named(kind: &MessageDescriptor, name: &str) -> Option<FieldDescriptor> {
    let plain = kind.get_field_by_json_name(name).filter(|field| !is_json_text(field));
    plain.or_else(|| kind.get_field_by_json_name(&format!("{name}{TEXT_SUFFIX}")).filter(is_json_text))
}

/// The type of the messages in a field, or in its list or map. `None` for times, durations and masks, which are strings in JSON.
pub(crate) fn inner_message(field: &FieldDescriptor) -> Option<MessageDescriptor> {
    match field.kind() {
        Kind::Message(entry) if field.is_map() => inner_message(&entry.map_entry_value_field()),
        Kind::Message(kind) if kind.package_name() != "google.protobuf" => Some(kind),
        _ => None,
    }
}

/// Calls `visit` for each message in the value of a field, with the suffix of the message's path, as in `[2]`. Skips whatever is no object.
fn each_message<E>(
    field: &FieldDescriptor,
    value: &mut Value,
    mut visit: impl FnMut(&MessageDescriptor, &mut Map<String, Value>, &dyn Fn() -> String) -> Result<(), E>,
) -> Result<(), E> {
    let Some(kind) = inner_message(field) else { return Ok(()) };
    let mut one =
        |item: &mut Value, suffix: &dyn Fn() -> String| item.as_object_mut().map_or(Ok(()), |object| visit(&kind, object, suffix));
    match value {
        Value::Array(items) if field.is_list() => {
            items.iter_mut().enumerate().try_for_each(|(index, item)| one(item, &|| format!("[{index}]")))
        }
        Value::Object(items) if field.is_map() => items.iter_mut().try_for_each(|(key, item)| one(item, &|| format!(".{}", excerpt(key)))),
        item => one(item, &String::new),
    }
}

/// A field of a request that cannot be read.
struct Invalid {
    path: String,
    problem: String,
}

impl Invalid {
    fn below(self, parent: &str, suffix: &str) -> Self {
        Self { path: format!("{parent}{suffix}.{}", self.path), problem: self.problem }
    }
}

/// Reads a request. An empty body is a request without fields.
pub(crate) fn read(kind: &MessageDescriptor, body: &[u8]) -> Result<DynamicMessage, ApiError> {
    let malformed = |problem: String| ApiError::new(Code::InvalidArgument, "MALFORMED_MESSAGE", problem);
    let body = body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body);
    let mut object = if body.trim_ascii().is_empty() {
        Map::new()
    } else {
        // The parser refuses 128 levels of nesting, which also limits the recursion below.
        match serde_json::from_slice(body).map_err(|error| malformed(format!("the body is not valid JSON: {error}")))? {
            Value::Object(object) => object,
            value if is_empty_array(&value) => Map::new(),
            _ => return Err(malformed("the body must be a JSON object, as in {\"name\": \"acme\"}".to_owned())),
        }
    };
    let refuse = |Invalid { path, problem }| ApiError::invalid(path, problem);
    to_standard(kind, &mut object).map_err(refuse)?;
    DynamicMessage::deserialize(kind.clone(), &object).map_err(|error| match find_invalid(kind, &mut object) {
        Err(invalid) => refuse(invalid),
        Ok(()) => malformed(error.to_string()),
    })
}

/// Turns a message into the standard mapping, and refuses unknown fields.
fn to_standard(kind: &MessageDescriptor, object: &mut Map<String, Value>) -> Result<(), Invalid> {
    let mut texts = Vec::new();
    for (name, value) in object.iter_mut() {
        let Some(field) = field_named(kind, name) else { return Err(unknown(kind, name)) };
        if is_empty_array(value) && (field.is_map() || is_json_text(&field) || !field.is_list() && inner_message(&field).is_some()) {
            *value = Map::new().into();
        }
        match value {
            Value::Null | Value::Object(_) if is_json_text(&field) => texts.push(field),
            _ if is_json_text(&field) => return Err(Invalid { path: name.clone(), problem: "must be a JSON object".to_owned() }),
            Value::String(mask) if field.kind().as_message().is_some_and(|inner| inner.full_name() == FIELD_MASK) => {
                *mask = standard_mask(kind, mask);
            }
            _ => each_message(&field, value, |inner, object, suffix| {
                to_standard(inner, object).map_err(|error| error.below(name, &suffix()))
            })?,
        }
    }
    for field in texts {
        if let Some(value) = object.remove(name_of(&field)).filter(|value| value.as_object().is_some_and(|object| !object.is_empty())) {
            object.insert(field.json_name().to_owned(), value.to_string().into());
        }
    }
    Ok(())
}

/// PHP writes an empty object as `[]`.
fn is_empty_array(value: &Value) -> bool {
    value.as_array().is_some_and(Vec::is_empty)
}

fn unknown(kind: &MessageDescriptor, name: &str) -> Invalid {
    let known: Vec<String> = kind.fields().map(|field| name_of(&field).to_owned()).collect();
    let known = if known.is_empty() { "which has no fields".to_owned() } else { format!("whose fields are {}", known.join(", ")) };
    Invalid { path: excerpt(name), problem: format!("is not a field of {}, {known}", kind.name()) }
}

/// The mask with standard names. A mask selects fields of a message that stands beside it in `request`.
fn standard_mask(request: &MessageDescriptor, mask: &str) -> String {
    let masked: Vec<MessageDescriptor> = request.fields().filter_map(|field| inner_message(&field)).collect();
    let standard = |path: &str| {
        let last = path.rsplit('.').next().unwrap_or(path);
        let is_text = masked.iter().filter_map(|kind| field_named(kind, last)).any(|field| is_json_text(&field));
        format!("{path}{}", if is_text { TEXT_SUFFIX } else { "" })
    };
    mask.split(',').map(str::trim).map(standard).collect::<Vec<_>>().join(",")
}

/// Finds the innermost field that cannot be read, in a message of the standard mapping. The errors of the library name no field.
fn find_invalid(kind: &MessageDescriptor, object: &mut Map<String, Value>) -> Result<(), Invalid> {
    let mut taken = Vec::new();
    for (name, value) in object {
        let Some(field) = kind.get_field_by_json_name(name) else { continue };
        let invalid = |problem| Invalid { path: name_of(&field).to_owned(), problem };
        each_message(&field, value, |inner, object, suffix| find_invalid(inner, object).map_err(|error| error.below(name, &suffix())))?;
        let alone = Map::from_iter([(name.clone(), value.clone())]);
        DynamicMessage::deserialize(kind.clone(), &alone).map_err(|error| invalid(format!("{error}{}", expected(&field))))?;
        if let Some(choice) = field.containing_oneof().filter(|_| !value.is_null()) {
            if let Some((_, other)) = taken.iter().find(|(known, _)| *known == choice) {
                return Err(invalid(format!("cannot be given together with {other}")));
            }
            taken.push((choice, name));
        }
    }
    Ok(())
}

/// A hint for the types whose errors do not show what is allowed.
fn expected(field: &FieldDescriptor) -> String {
    match field.kind() {
        Kind::Enum(kind) => {
            format!("; the values are {}", kind.values().map(|value| value.name().to_owned()).collect::<Vec<_>>().join(", "))
        }
        Kind::Message(kind) => match kind.full_name() {
            "google.protobuf.Duration" => "; write seconds, as in \"90s\"".to_owned(),
            "google.protobuf.Timestamp" => "; write a time as in \"2027-01-31T12:00:00Z\"".to_owned(),
            FIELD_MASK => "; write the names of fields in one string, as in \"values,sleepAfter\"".to_owned(),
            _ => String::new(),
        },
        _ => String::new(),
    }
}

/// Writes an answer as one line, with its line break.
pub(crate) fn write(message: &DynamicMessage) -> Result<Vec<u8>, ApiError> {
    let written = to_value(message).and_then(|mut value| {
        value.as_object_mut().map_or(Ok(()), |object| from_standard(&message.descriptor(), object))?;
        serde_json::to_vec(&value)
    });
    let mut line = written.map_err(|error| ApiError::internal(format!("the answer cannot be written as JSON: {error}")))?;
    line.push(b'\n');
    Ok(line)
}

fn from_standard(kind: &MessageDescriptor, object: &mut Map<String, Value>) -> Result<(), serde_json::Error> {
    for field in kind.fields() {
        if is_json_text(&field) {
            if let Some(Value::String(text)) = object.remove(field.json_name()) {
                let value = if text.is_empty() { Value::Object(Map::new()) } else { serde_json::from_str(&text)? };
                object.insert(name_of(&field).to_owned(), value);
            }
        } else if matches!(field.kind(), Kind::Message(_))
            && let Some(value) = object.get_mut(field.json_name())
        {
            each_message(&field, value, |inner, object, _| from_standard(inner, object))?;
        }
    }
    Ok(())
}

/// Translates the path of an invalid field, such as `spec.values_json`. The keys of maps and of values stay as they are.
pub(crate) fn field_path(request: &MessageDescriptor, path: &str) -> String {
    let mut kind = Some(request.clone());
    let translate = |segment: &str| {
        let (name, index) = segment.split_at(segment.find('[').unwrap_or(segment.len()));
        let Some(field) = kind.take().and_then(|kind| kind.get_field_by_name(name)) else { return segment.to_owned() };
        kind = inner_message(&field).filter(|_| !field.is_map());
        format!("{}{index}", name_of(&field))
    };
    path.split('.').map(translate).collect::<Vec<_>>().join(".")
}

#[cfg(test)]
mod tests;
