//! Decides where the value of each secret key comes from: it is generated for each tenant, written in the class as a text, or copied from
//! the cluster's template namespace.
//!
//! Keys with the same password in the input use one generated value, so that an application and its database still agree.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use roadstead_core::model::Name;
use serde_json::{Value, json};

use super::credentials::{Secrets, is_credential, is_setting, searched};
use super::draft::{Draft, Object, Topic, free_name, valid_name};
use super::secret_references::{self, Location, Replacement};
use super::secret_texts::{Connection, Public};
use crate::references::{self, secret_of};

/// Lengths of generated values, in characters. Within this range, a generated value is as long as the value in the input, because some
/// applications check the length.
const GENERATED_CHARS: RangeInclusive<usize> = 32..=128;
/// Parts of the names of credentials that another party issues. A generated value would be wrong.
const EXTERNAL: [&str; 20] = [
    "smtp",
    "mail",
    "imap",
    "ldap",
    "oauth",
    "oidc",
    "saml",
    "client",
    "licen",
    "aws",
    "s3",
    "azure",
    "google",
    "github",
    "stripe",
    "apikey",
    "apitoken",
    "accesskey",
    "external",
    "publickey",
];

/// Returns the entries of `spec.secrets`, and changes the pods' references to match them.
pub(super) fn convert(mut secrets: Secrets, class: &Name, hostnames: &BTreeSet<String>, draft: &mut Draft) -> Vec<Value> {
    let searched = searched(&secrets, draft);
    let (created, public, mut replacements) = (match_with_use(&mut secrets, draft), Public::of(draft), BTreeMap::new());
    // Kubernetes operators read these secrets, and the import cannot change the references in custom resources.
    let of_operators: BTreeSet<&String> = secrets.keys().filter(|name| draft.objects.iter().any(|object| object.mentions(name))).collect();
    let is_fixed = |password: &String| {
        let (in_url, is_searched) = (format!(":{password}@"), searched.contains(password));
        let is_embedded = |(key, other): (&String, &String)| {
            let is_contained = other.contains(&in_url) || (is_searched && !is_credential(key) && other.contains(password.as_str()));
            is_contained && public.connection(other).is_none_or(|connection| connection.password != password)
        };
        let is_of_operator = of_operators.iter().any(|name| secrets[*name].values().any(|other| other == password));
        !password.is_empty() && (is_of_operator || secrets.values().flatten().any(is_embedded))
    };
    let is_generated =
        |name: &String, key: &str, value: &String| !of_operators.contains(name) && can_be_generated(name, key, value) && !is_fixed(value);
    let all = secrets.iter().flat_map(|(name, keys)| keys.iter().map(move |(key, value)| (name, key, value)));
    let passwords: BTreeSet<&str> =
        all.filter(|(name, key, value)| is_generated(name, key, value)).map(|(_, _, value)| value.as_str()).collect();
    // The positions of connection strings in `entries`. The strings are written last, when the secret and key of every generated value are
    // known.
    let mut connections = Vec::new();
    let (mut entries, mut first_use) = (Vec::<Value>::new(), BTreeMap::<&str, Location>::new());
    for (name, keys) in &secrets {
        let subject = format!("Secret/{name}");
        let (generated, others): (Vec<_>, Vec<_>) = keys.iter().partition(|(key, value)| is_generated(name, key, value));
        let has_password = |value: &str| public.connection(value).is_some_and(|connection| passwords.contains(connection.password));
        let (texts, copied): (Vec<_>, Vec<_>) =
            others.into_iter().partition(|(key, value)| has_password(value) || (!generated.is_empty() && public.is_setting(key, value)));
        let is_copy = generated.is_empty() && texts.is_empty();
        let is_taken = |other: &str| (other != name && secrets.contains_key(other)) || entries.iter().any(|entry| entry["name"] == other);
        let own = free_name(name, is_taken);
        let shared = if is_copy { own.clone() } else { free_name(&format!("{own}-shared"), |other| other == own || is_taken(other)) };
        let (mut lengths, mut locations) = (BTreeMap::new(), BTreeMap::new());
        for &(key, value) in &generated {
            let here = Location { secret: own.clone(), key: key.clone() };
            let first = if value.is_empty() { &here } else { &*first_use.entry(value.as_str()).or_insert_with(|| here.clone()) };
            if *first == here {
                let keeps_length = GENERATED_CHARS.contains(&value.len()) && value.chars().all(|c| c.is_ascii_alphanumeric());
                lengths.insert(key.as_str(), if keeps_length { value.len() } else { *GENERATED_CHARS.start() });
            } else {
                let text = format!("pods read {key} from {} of secret {}, because both had the same value", first.key, first.secret);
                draft.notes.add(Topic::Changed, &subject, text);
            }
            locations.insert(key.clone(), first.clone());
        }
        let mut entry = json!({"name": own});
        for &(key, value) in &texts {
            match public.connection(value).filter(|_| has_password(value)) {
                Some(connection) => connections.push((entries.len(), key, connection)),
                None => entry["data"][key] = json!(value),
            }
            draft.notes.add(Topic::Changed, &subject, format!("{key} became a text of the class, without any password"));
            locations.insert(key.clone(), Location { secret: own.clone(), key: key.clone() });
        }
        if !lengths.is_empty() {
            let keys = lengths.keys().copied().collect::<Vec<_>>().join(", ");
            draft.notes.add(
                Topic::Changed,
                &subject,
                format!("each tenant gets a random {keys}. For an external service, use `copy` instead"),
            );
            entry["generate"] = json!(lengths);
        }
        if !lengths.is_empty() || !texts.is_empty() {
            entries.push(entry);
        }
        if is_copy || !copied.is_empty() {
            let original =
                if shared.starts_with(class.as_str()) { shared.clone() } else { valid_name(&format!("{class}-{shared}")).to_string() };
            copy_notes(name, &original, &copied, hostnames).into_iter().for_each(|text| draft.notes.add(Topic::ToDo, &subject, text));
            entries.push(json!({"name": shared, "copy": original}));
            locations.extend(copied.iter().map(|(key, _)| ((*key).clone(), Location { secret: shared.clone(), key: (*key).clone() })));
        }
        let is_whole = is_copy || lengths.len() + texts.len() == keys.len();
        replacements.insert(name.clone(), if is_whole { Replacement::Whole(own) } else { Replacement::Keys(locations) });
    }
    for (index, own_key, Connection { before, password, after }) in connections {
        if let Some(Location { secret, key }) = first_use.get(password) {
            entries[index]["data"][own_key] = json!(format!("{before}{{{{ secrets.{secret}.{key} | urlencode }}}}{after}"));
        }
    }
    draft.objects.iter_mut().filter_map(Object::pod_mut).for_each(|pod| secret_references::replace(pod, &replacements));
    entries.extend(created);
    entries
}

/// Whether a random text can replace a value.
fn can_be_generated(secret: &str, key: &str, value: &str) -> bool {
    let names = format!("{secret} {key}").to_ascii_lowercase().replace(['-', '_'], "");
    // A random text cannot replace a file or a hash, because both have a fixed format.
    let has_format = key.contains('.')
        || names.ends_with("privatekey")
        || names.ends_with("htpasswd")
        || value.contains('\n')
        || value.starts_with("$2");
    is_credential(key) && !has_format && (value.is_empty() || !is_setting(value)) && !EXTERNAL.iter().any(|word| names.contains(word))
}

/// What the author must know about the copied keys of a secret.
fn copy_notes(name: &str, original: &str, copied: &[(&String, &String)], hostnames: &BTreeSet<String>) -> Vec<String> {
    let keys: Vec<&str> = copied.iter().map(|(key, _)| key.as_str()).collect();
    let keys = if keys.is_empty() { String::new() } else { format!(" with {}", keys.join(", ")) };
    let mut notes = vec![format!(
        "create Secret {original}{keys} in the template namespace of each cluster. All tenants get the same copy; for a value per tenant, replace `copy` by `given`"
    )];
    for (key, value) in copied {
        if can_be_generated(name, key, value) {
            notes.push(format!("{key} is not generated, because another secret text or an operator needs the same value"));
        }
        if value.contains(".svc")
            || hostnames.iter().any(|hostname| value.contains(hostname.as_str()) && !value.contains(&format!("@{hostname}")))
        {
            notes.push(format!(
                "{key} contains a hostname or namespace that differs between tenants: use a variable or the Service's short name"
            ));
        }
    }
    notes
}

/// Removes unused secrets and keys, and adds the secrets that pods need but the input lacks. Returns the entries for the secrets that
/// Kubernetes operators create.
fn match_with_use(secrets: &mut Secrets, draft: &mut Draft) -> Vec<Value> {
    let pods = draft.objects.iter().filter_map(Object::pod);
    let mut used: BTreeMap<&str, Vec<references::Reference<'_>>> = BTreeMap::new();
    for reference in pods.flat_map(references::of_pod).filter(|reference| reference.kind == "Secret") {
        used.entry(reference.name).or_default().push(reference);
    }
    secrets.retain(|name, keys| {
        if draft.objects.iter().any(|object| object.mentions(name)) {
            return true;
        }
        let Some(references) = used.get(name.as_str()) else {
            draft.notes.add(Topic::LeftOut, format!("Secret/{name}"), "no pod uses it");
            return false;
        };
        keys.retain(|key, _| {
            let is_read = references.iter().any(|reference| reference.keys.is_empty() || reference.keys.contains(&key.as_str()));
            if !is_read {
                draft.notes.add(Topic::LeftOut, format!("Secret/{name}"), format!("{key}: no pod reads this key"));
            }
            is_read
        });
        true
    });
    let mut created = Vec::new();
    for (name, references) in used {
        if secrets.contains_key(name) {
            continue;
        }
        if references.iter().all(|reference| reference.is_optional) {
            let text = format!(
                "is optional and not in the input. If tenants need it, add {{name: {name}, given: [KEY], optional: true}} to spec.secrets"
            );
            draft.notes.add(Topic::ToDo, format!("Secret/{name}"), text);
            continue;
        }
        let may_create = |object: &&Object| {
            let is_monitor = object.body["apiVersion"].to_string().contains("monitoring");
            object.is_custom() && !is_monitor && secret_of(&object.body).is_none_or(|written| written == name)
        };
        let mut operated = draft.objects.iter().filter(may_create);
        if let Some(owner) = operated.find(|object| object.mentions(name) || name.starts_with(&object.name)) {
            let text = format!("check that {owner} creates it");
            draft.notes.add(Topic::ToDo, format!("Secret/{name}"), text);
            created.push(json!({"name": name, "createdBy": owner.to_string()}));
            continue;
        }
        let are_keys_known = references.iter().all(|reference| !reference.keys.is_empty());
        let keys = references.iter().flat_map(|reference| &reference.keys).filter(|_| are_keys_known);
        secrets.insert(name.to_owned(), keys.map(|key| ((*key).to_owned(), String::new())).collect());
    }
    created
}
