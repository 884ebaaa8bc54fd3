//! Describes the served methods in OpenAPI 3.0, with the comments of the protos.
//!
//! The description uses only what common generators of clients understand: each status is listed, and no schema has `oneOf`.

use prost_reflect::{FieldDescriptor, FileDescriptor, Kind, MessageDescriptor};
use serde_json::{Map, Value, json};

use crate::mapping::{FIELD_MASK, is_json_text, name_of};
use crate::methods::{Method, Methods};

/// The HTTP statuses of errors.
const STATUSES: [u16; 12] = [400, 401, 403, 404, 408, 409, 413, 429, 500, 501, 503, 504];

/// The description of these methods, and of all messages that they use.
pub(crate) fn describe(methods: &Methods) -> Value {
    let mut schemas = Schemas(error_schemas());
    let paths: Map<String, Value> =
        methods.iter().map(|(name, method)| (format!("/v1/{name}"), json!({"post": operation(method, &mut schemas)}))).collect();
    let error = json!({
        "description": "An error. Decide by its `reason`.",
        "headers": {"Retry-After": {"description": "Seconds after which a retry can succeed.", "schema": {"type": "integer"}}},
        "content": {"application/json": {"schema": reference("ErrorResponse")}},
    });
    json!({
        "openapi": "3.0.3",
        "info": {
            "title": "Roadstead",
            "version": env!("CARGO_PKG_VERSION"),
            "description": "Places tenants in a fleet of Kubernetes clusters. Every call is a POST with a token.",
        },
        "security": [{"token": []}],
        "paths": paths,
        "components": {
            "securitySchemes": {"token": {"type": "http", "scheme": "bearer", "description": "A secret from `roadstead token create`."}},
            "responses": {"Error": error},
            "schemas": schemas.0,
        },
    })
}

fn operation(Method { descriptor, roles, .. }: &Method, schemas: &mut Schemas) -> Value {
    let (request, answer) = (schemas.message(&descriptor.input()), schemas.message(&descriptor.output()));
    let mut responses: Map<String, Value> =
        STATUSES.iter().map(|status| (status.to_string(), json!({"$ref": "#/components/responses/Error"}))).collect();
    // OpenAPI 3.0 has no schemas for streams, and generators refuse their media type.
    let success = if descriptor.is_server_streaming() {
        let line = descriptor.output();
        json!({"description": format!("A stream (application/x-ndjson). Each line is a {}; the last can be an ErrorResponse.", line.name())})
    } else {
        json!({"description": "The answer.", "content": {"application/json": {"schema": answer}}})
    };
    responses.insert("200".to_owned(), success);
    let roles: Vec<&str> = roles.iter().map(|role| role.as_str()).collect();
    json!({
        "operationId": descriptor.name(),
        "tags": [descriptor.parent_service().name().trim_end_matches("Service")],
        "description": format!("{} Roles: {}.", comment(&descriptor.parent_file(), descriptor.path()), roles.join(", ")),
        "requestBody": {"required": true, "content": {"application/json": {"schema": request}}},
        "responses": responses,
    })
}

fn error_schemas() -> Map<String, Value> {
    let text = |description: &str| json!({"type": "string", "description": description});
    let object = |properties: Value| {
        let required: Vec<String> = properties.as_object().into_iter().flat_map(Map::keys).cloned().collect();
        json!({"type": "object", "required": required, "properties": properties})
    };
    let error = object(json!({
        "code": text("The name of a gRPC code, such as NOT_FOUND."),
        "reason": text("The cause, for programs."),
        "message": text("The cause, for people."),
        "fields": {"type": "array", "items": reference("FieldError")},
        "metadata": {"type": "object", "additionalProperties": {"type": "string"}},
    }));
    let field = object(json!({"field": text("The path of an invalid field."), "description": text("The problem, and what is allowed.")}));
    let schemas = [("ErrorResponse", object(json!({"error": reference("Error")}))), ("Error", error), ("FieldError", field)];
    schemas.into_iter().map(|(name, schema)| (name.to_owned(), schema)).collect()
}

/// The schemas of messages and enums by their names.
struct Schemas(Map<String, Value>);

impl Schemas {
    /// Adds the schema of a message, and returns a reference to it.
    fn message(&mut self, kind: &MessageDescriptor) -> Value {
        let name = schema_name(kind.full_name());
        if !self.0.contains_key(&name) {
            // The entry ends the recursion if a message contains itself.
            self.0.insert(name.clone(), Value::Null);
            let properties: Map<String, Value> = kind.fields().map(|field| (name_of(&field).to_owned(), self.field(&field))).collect();
            let mut schema = json!({"type": "object", "description": comment(&kind.parent_file(), kind.path()), "properties": properties});
            // Other messages also occur in answers, to which later releases add fields.
            if name.ends_with("Request") {
                schema["additionalProperties"] = false.into();
            }
            self.0.insert(name.clone(), schema);
        }
        reference(&name)
    }

    fn field(&mut self, field: &FieldDescriptor) -> Value {
        let mut description = comment(&field.parent_file(), field.path());
        let mut schema = match field.kind() {
            Kind::Message(entry) if field.is_map() => {
                json!({"type": "object", "additionalProperties": self.value(&entry.map_entry_value_field().kind())})
            }
            kind if field.is_list() => json!({"type": "array", "items": self.value(&kind)}),
            _ if is_json_text(field) => {
                description = description.replace(", as JSON text", "");
                json!({"type": "object", "additionalProperties": true})
            }
            kind => self.value(&kind),
        };
        // OpenAPI 3.0 ignores whatever stands beside a reference.
        if schema.get("$ref").is_some() {
            schema = json!({"allOf": [schema]});
        }
        if let Some(choice) = field.containing_oneof().filter(|choice| !choice.is_synthetic()) {
            let names: Vec<String> = choice.fields().map(|field| name_of(&field).to_owned()).collect();
            description = format!("{description} At most one of these fields is present: {}.", names.join(", "));
        }
        schema["description"] = description.into();
        schema
    }

    fn value(&mut self, kind: &Kind) -> Value {
        match kind {
            Kind::Double | Kind::Float => json!({"type": "number"}),
            Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => json!({"type": "integer", "format": "int32"}),
            Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => json!({"type": "integer", "format": "int64"}),
            Kind::Uint32 | Kind::Fixed32 => json!({"type": "integer", "format": "int64", "minimum": 0, "maximum": u32::MAX}),
            Kind::Uint64 | Kind::Fixed64 => json!({"type": "integer", "format": "int64", "minimum": 0}),
            Kind::Bool => json!({"type": "boolean"}),
            Kind::String => json!({"type": "string"}),
            Kind::Bytes => json!({"type": "string", "format": "byte"}),
            Kind::Enum(kind) => {
                let (name, file) = (schema_name(kind.full_name()), kind.parent_file());
                self.0.entry(&name).or_insert_with(|| {
                    let values: Vec<String> = kind.values().map(|value| value.name().to_owned()).collect();
                    let meanings: String =
                        kind.values().map(|value| format!("\n- `{}`: {}", value.name(), comment(&file, value.path()))).collect();
                    json!({"type": "string", "enum": values, "description": format!("{}\n{meanings}", comment(&file, kind.path()))})
                });
                reference(&name)
            }
            Kind::Message(kind) => match kind.full_name() {
                "google.protobuf.Timestamp" => json!({"type": "string", "format": "date-time"}),
                "google.protobuf.Duration" => json!({"type": "string", "pattern": r"^-?[0-9]{1,11}(\.[0-9]{1,9})?s$", "example": "90s"}),
                FIELD_MASK => json!({"type": "string", "example": "values,desired"}),
                _ => self.message(kind),
            },
        }
    }
}

/// The name of a type without its package. A nested type also has the name of its parent, as in `VerdictResult`.
fn schema_name(full_name: &str) -> String {
    full_name.trim_start_matches("roadstead.v1.").replace('.', "")
}

fn reference(name: &str) -> Value {
    json!({"$ref": format!("#/components/schemas/{name}")})
}

/// The comment above a part of a proto, as one line.
fn comment(file: &FileDescriptor, path: &[i32]) -> String {
    let mut locations = file.file_descriptor_proto().source_code_info.iter().flat_map(|info| &info.location);
    let comment = locations.find(|location| location.path == path).map(|location| location.leading_comments());
    comment.unwrap_or_default().split_whitespace().collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::methods::served;

    #[test]
    fn no_two_types_have_the_same_schema_name() {
        let pool = roadstead_wire::json::methods().next().unwrap().parent_pool().clone();
        let messages = pool.all_messages().map(|kind| schema_name(kind.full_name()));
        let mut schemas = error_schemas();
        for name in messages.chain(pool.all_enums().map(|kind| schema_name(kind.full_name()))) {
            assert!(schemas.insert(name.clone(), Value::Null).is_none(), "{name}");
        }
    }

    #[test]
    fn references_have_targets_and_fields_have_their_comments() {
        let description = describe(&served(|_, _| true));
        for rest in description.to_string().split(r##""$ref":"#"##).skip(1) {
            let target = rest.split('"').next().unwrap();
            assert!(description.pointer(target).is_some_and(Value::is_object), "{target}");
        }
        let values = &description["components"]["schemas"]["TenantSpec"]["properties"]["values"];
        assert_eq!(values["type"], "object");
        assert!(values["description"].as_str().unwrap().starts_with("Values for the template of the class."), "{values}");
    }
}
