//! Reads the YAML of a manifest file, and finds mistakes that are no longer visible after parsing.

use serde_json::Value;
use serde_saphyr::DuplicateKeyPolicy;

use crate::parse::yaml_problems::{YamlLimits, exceeded_yaml_limit, plain_yaml_problem};
use crate::terms::fields::text;
use crate::terms::kinds;

/// The message for a file that Helm has not rendered.
pub(crate) const HELM_TEMPLATE: &str = "is a Helm template: give the output of `helm template` to `roadstead class import`";
/// Words in `{{ }}` that only Helm templates contain.
const HELM_WORDS: [&str; 5] = [" .Values.", " .Release.", " .Chart.", "$.Values.", "include \""];

/// Which words without quotes are booleans.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Booleans {
    /// Only `true` and `false`, as in classes.
    Strict,
    /// Also `yes`, `no`, `on` and `off`.
    LikeKubectl,
}

/// Reads all documents of a file.
pub(crate) fn read(content: &str, booleans: Booleans, limits: YamlLimits) -> Result<Vec<Value>, String> {
    read_with(content, booleans, DuplicateKeyPolicy::Error, limits)
}

/// Like [`read`], for a file that may repeat a key.
pub(crate) fn read_with(content: &str, booleans: Booleans, repeated: DuplicateKeyPolicy, limits: YamlLimits) -> Result<Vec<Value>, String> {
    let options = serde_saphyr::options! {
        duplicate_keys: repeated,
        budget: serde_saphyr::budget! {
            max_documents: limits.documents,
            max_nodes: limits.nodes,
            max_events: limits.nodes * 2,
            max_depth: limits.depth,
        },
        strict_booleans: booleans == Booleans::Strict,
        // kubectl reads `defaultMode: 0644` as octal.
        legacy_octal_numbers: true,
        with_snippet: false,
    };
    serde_saphyr::from_multiple_with_options(content, options).map_err(|error| {
        // Remove the YAML library's advice, which is meant for programmers and not for authors of classes.
        let text = error.to_string().replace(", set DuplicateKeyPolicy in Options if acceptable", "");
        let first = text.lines().next().unwrap_or_default();
        let place = first.rfind(" at line ").map_or("", |at| &first[at..]);
        let problem = plain_yaml_problem(first).map_or_else(|| first.to_owned(), |plain| format!("{plain}{place}"));
        exceeded_yaml_limit(first, limits).unwrap_or_else(|| format!("is not valid YAML: {problem}"))
    })
}

/// Whether a text contains expressions of a Helm chart.
pub(crate) fn is_helm_template(content: &str) -> bool {
    let mut expressions = content.split("{{").skip(1).filter_map(|rest| Some(format!(" {}", rest.split_once("}}")?.0)));
    expressions.any(|expression| HELM_WORDS.iter().any(|word| expression.contains(word)))
}

/// The reasons why a new class may not contain a file that is valid YAML.
pub(crate) fn refusals(content: &str, limits: YamlLimits) -> Vec<String> {
    let mut documents = read(content, Booleans::Strict, limits).unwrap_or_default();
    if documents.iter().all(Value::is_null) {
        return vec!["contains no object: check the command that wrote the file, or remove the file".to_owned()];
    }
    let is_custom = |document: &Value| kinds::is_custom_resource(text(document, "/apiVersion"));
    let mut found = Vec::new();
    if documents.iter().any(is_custom) {
        let others = read(content, Booleans::LikeKubectl, limits).unwrap_or_default();
        for (document, other) in documents.iter_mut().zip(&others).filter(|(_, other)| is_custom(other)) {
            let object = format!("{}/{}", text(other, "/kind"), text(other, "/metadata/name"));
            ambiguous_words(document, other, "", &mut |path, word, meaning| {
                let word = text(word, "");
                found.push(format!(
                    "{object}: kubectl reads {word} at {path} as a boolean, Roadstead as text: write {meaning}, or quote it"
                ));
            });
        }
    }
    found
}

/// Compares a strictly parsed document with the same document as kubectl parses it. For each text that kubectl reads as a boolean, calls
/// `visit` with the path, the text and the boolean.
pub(crate) fn ambiguous_words(strict: &mut Value, like_kubectl: &Value, path: &str, visit: &mut impl FnMut(&str, &mut Value, bool)) {
    match strict {
        Value::String(_) => {
            if let Some(meaning) = like_kubectl.as_bool() {
                visit(path.trim_start_matches('.'), strict, meaning);
            }
        }
        Value::Array(items) => {
            for (index, item) in items.iter_mut().enumerate() {
                ambiguous_words(item, &like_kubectl[index], &format!("{path}[{index}]"), visit);
            }
        }
        Value::Object(fields) => {
            for (name, field) in fields {
                ambiguous_words(field, &like_kubectl[name], &format!("{path}.{name}"), visit);
            }
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Another result would change the objects of existing tenants.
    #[test]
    fn unusual_scalars_of_stored_classes_keep_their_meaning() {
        let limits = YamlLimits { documents: 1, nodes: 100, depth: 4 };
        let read = read("[089, 0644, 0X1F, 0xFFFFFFFFFFFFFFFFFF, !str 1]", Booleans::Strict, limits);
        assert_eq!(read, Ok(vec![json!([89.0, 420, 31, "0xFFFFFFFFFFFFFFFFFF", "1"])]));
    }
}
