//! Replaces a tenant's name, namespace and hostnames in a text by what stands for them in a class. Every replacement renders back to the
//! original, so a wrong guess can only affect new tenants.

use roadstead_core::model::TENANT_NAME;

use super::instance::Instance;

/// Which words are replaced.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Words {
    None,
    Name,
    /// Hostnames, and the namespace in the address of a Service.
    Addresses,
    All,
}

/// The text with [`TENANT_NAME`] in place of the tenant's name.
pub(super) fn without_name(text: &str, instance: &Instance) -> String {
    if text.contains(instance.name.as_str()) { rewrite(text, instance, Words::Name, false) } else { text.to_owned() }
}

/// A text of a class that renders to `text` for this tenant.
pub(super) fn template(text: &str, instance: &Instance, words: Words) -> String {
    rewrite(text, instance, words, true)
}

/// Appends to a text of a class. Two braces, or a brace and a percent sign, would begin an expression.
pub(super) fn append(written: &mut String, next: &str) {
    if written.ends_with('{') && next.starts_with(['{', '%']) {
        written.push_str("{ '{' }}");
    }
    written.push_str(next);
}

fn rewrite(text: &str, instance: &Instance, words: Words, escapes: bool) -> String {
    let (mut written, mut at) = (String::with_capacity(text.len()), 0);
    while let Some(first) = text[at..].chars().next() {
        let (before, rest) = text.split_at(at);
        let found = replacement(before, rest, instance, words);
        let word = rest.find(|c: char| !c.is_ascii_alphanumeric()).unwrap_or(rest.len()).max(first.len_utf8());
        let (length, next) = found.as_ref().map_or((word, &rest[..word]), |(length, next)| (*length, next));
        if escapes {
            append(&mut written, next)
        } else {
            written.push_str(next)
        }
        at += length;
    }
    written
}

/// The length of the word with which `rest` begins, and what replaces it.
fn replacement(before: &str, rest: &str, instance: &Instance, words: Words) -> Option<(usize, String)> {
    let after = |word: &str| rest.strip_prefix(word).filter(|after| !after.starts_with(|c: char| c.is_ascii_alphanumeric()));
    let (name, namespace) = (instance.name.as_str(), instance.namespace.as_str());
    if matches!(words, Words::Addresses | Words::All) {
        let is_whole =
            |hostname: &String| after(hostname).is_some_and(|after| !after.starts_with(['-', '.'])) && !before.ends_with(['-', '.', '@']);
        if let Some(index) = instance.hostnames.iter().position(is_whole) {
            return Some((instance.hostnames[index].len(), format!("{{{{ hostnames[{index}] | default('localhost') }}}}")));
        }
        if after(namespace).is_some_and(|after| after.starts_with(".svc") || words == Words::All && name != namespace) {
            return Some((namespace.len(), "{{ namespace }}".to_owned()));
        }
    }
    after(name).filter(|_| matches!(words, Words::Name | Words::All)).map(|_| (name.len(), TENANT_NAME.to_owned()))
}
