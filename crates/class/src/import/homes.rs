//! Chooses the secret and key under which each password is generated. Tenants have their values under the names of the previous version, and a
//! secret is generated only once, so old values keep their place and new ones need a new secret.

use std::collections::BTreeMap;

use super::credentials::Secrets;
use super::draft::{Draft, free_name, valid_name};
use super::passwords::{Passwords, keys};
use super::previous::Previous;
use super::servers::variables;
use crate::drops::generated_variables;
use crate::fields::containers;
use crate::rendered::SecretSource;
use crate::secret_text::{Form, SecretText};

pub(super) struct Home {
    pub(super) secret: String,
    pub(super) key: String,
    pub(super) chars: usize,
    /// The form in which the generated value stands for the password.
    pub(super) form: Option<Form>,
}

/// The home of each password that a text of the class contains.
pub(super) fn choose(secrets: &Secrets, passwords: &Passwords, previous: Option<&Previous>, draft: &Draft) -> BTreeMap<String, Home> {
    let mut homes = previous.map(|previous| inherited(secrets, passwords, previous, draft)).unwrap_or_default();
    let existed = |name: &str| previous.is_some_and(|it| it.class.template.secrets.get(name).is_some());
    let mut places = Vec::new();
    for (secret, key, value) in keys(secrets) {
        places.extend(passwords.text(key, value).into_iter().flatten().map(|place| (place.password != value, secret, key, place.password)));
    }
    // A key that is only the password is its best home.
    places.sort_by_key(|(is_part, ..)| *is_part);
    for (is_part, secret, key, password) in places {
        let ((chars, form), own) = (passwords.shape(&password), valid_name(secret).to_string());
        let (secret, key) = if is_part || form.is_some() || existed(&own) {
            let secret = free_name("generated", |name| secrets.contains_key(name) || existed(name));
            let key = free_name(key, |key| homes.values().any(|home| home.secret == secret && home.key == key));
            (secret, key)
        } else {
            (own, key.to_owned())
        };
        homes.entry(password).or_insert(Home { secret, key, chars, form });
    }
    homes
}

/// A password is the earlier one if the same key contains it, or the same variable of the same workload.
fn inherited(secrets: &Secrets, passwords: &Passwords, previous: &Previous, draft: &Draft) -> BTreeMap<String, Home> {
    let (before, read) = (&previous.class.template.secrets, generated_variables(&previous.class));
    let mut pairs: Vec<_> =
        keys(secrets).map(|(secret, key, value)| (key, value, before.generated_in(valid_name(secret).as_str(), key))).collect();
    for workload in &draft.objects {
        for (name, value) in workload.pod().into_iter().flat_map(containers).flat_map(|(_, it)| variables(it, secrets, draft)) {
            let mut old = read.get(&(workload.to_string(), name)).cloned().unwrap_or_default();
            old.dedup();
            pairs.extend(keys(secrets).filter(|(.., other)| *other == value).map(|(_, key, _)| (key, value, old.clone())));
        }
    }
    pairs.sort_by_key(|(.., old)| old.len());
    let mut homes = BTreeMap::new();
    for (key, value, old) in pairs {
        let places = passwords.text(key, value).filter(|places| places.len() == old.len());
        for (place, (secret, key)) in places.into_iter().flatten().zip(old) {
            let Some(SecretSource::Generate { keys }) = before.get(secret).map(|it| &it.source) else { continue };
            let uses = before.written.iter().flat_map(|it| it.texts.values()).flat_map(SecretText::generated_values);
            let mut forms = uses.filter(|it| it.secret == secret && it.key == key).filter_map(|it| it.form);
            let is_plain = secrets.contains_key(secret) || passwords.has_forms(&place.password);
            let form = forms.find(|form| !is_plain && matches!(form, Form::Base64 | Form::Hex | Form::Uuid));
            homes.entry(place.password).or_insert(Home { secret: secret.to_owned(), key: key.to_owned(), chars: keys[key] as usize, form });
        }
    }
    homes
}
