//! Maps the claims of a JWT to a caller: a name, a role and owners.

use std::collections::{BTreeMap, BTreeSet};

use roadstead_core::model::Owner;
use roadstead_core::model::token::MAX_OWNERS;
use roadstead_wire::identity::{Caller, LOGIN_PREFIX, Role};
use serde_json::Value;

use super::jwt::{Claims, shown};

/// Gives a role to callers with certain claims.
#[derive(Debug)]
pub(crate) struct Rule {
    /// Each claim must be this value, or a list that contains it. Never empty.
    pub(crate) claims: BTreeMap<String, String>,
    pub(crate) role: Role,
    /// Empty for a client only if the file says `allOwners`.
    pub(crate) owners: Vec<Owner>,
}

/// How the claims of one issuer become a caller.
#[derive(Debug)]
pub(crate) struct Mapping {
    /// Where the file has these settings, as in `programs[0]`.
    pub(crate) setting: String,
    /// The name of the entry in `programs`; `None` for people.
    pub(crate) program: Option<String>,
    pub(crate) name_claim: String,
    pub(crate) rules: Vec<Rule>,
}

impl Mapping {
    /// The caller, or why the claims give no access. The first rule that matches gives the role. A client gets the owners of all rules for
    /// clients that match.
    pub(crate) fn caller(&self, claims: &Claims) -> Result<Caller, String> {
        let (setting, name_claim) = (&self.setting, &self.name_claim);
        let Some(name) = find(claims, name_claim).and_then(Value::as_str).filter(|name| !name.is_empty()) else {
            let (found, known) = (shown(find(claims, name_claim)), names(claims));
            return Err(format!("the claim `{name_claim}` is {found}; set `{setting}.nameClaim` to one of the claims {known}"));
        };
        // At some providers, users can enter any address.
        if self.used_claims().iter().any(|claim| claim.trim_start_matches('/') == "email") && !has(claims, "email_verified", "true") {
            return Err(format!(
                "the claim `email_verified` is {}: verify the address at the provider, or let `{setting}.nameClaim` and the rules use \
                 other claims than `email`",
                shown(claims.get("email_verified"))
            ));
        }
        let matching = || self.rules.iter().filter(|rule| rule.claims.iter().all(|(claim, value)| has(claims, claim, value)));
        let role = matching().next().ok_or_else(|| self.without_match(claims, name))?.role;
        let of_role = || matching().filter(|rule| rule.role == role);
        let has_all = of_role().any(|rule| rule.owners.is_empty());
        let owners = BTreeSet::from_iter(of_role().filter(|_| !has_all).flat_map(|rule| rule.owners.iter().cloned()));
        if owners.len() > MAX_OWNERS {
            return Err(format!("`{setting}.rules` give {name:?} {} owners, but a login has at most {MAX_OWNERS}", owners.len()));
        }
        let name = match &self.program {
            Some(program) => format!("{LOGIN_PREFIX}{program}/{}", escaped(name, "-.@:/")),
            None => format!("{LOGIN_PREFIX}{}", name_of_person(name)),
        };
        let caller = Caller::new(role, &name, Vec::from_iter(owners)).ok().filter(|caller| caller.login_creator().is_ok());
        caller.ok_or_else(|| format!("the claim `{name_claim}` is too long for a name; set `{setting}.nameClaim` to a shorter claim"))
    }

    /// Whether a claim that decides about the caller is missing.
    pub(crate) fn lacks_claims(&self, claims: &Claims) -> bool {
        let used = self.used_claims();
        used.iter().any(|claim| find(claims, claim).is_none()) || used.contains("email") && !claims.contains_key("email_verified")
    }

    fn used_claims(&self) -> BTreeSet<&str> {
        self.rule_claims().chain([self.name_claim.as_str()]).collect()
    }

    fn rule_claims(&self) -> impl Iterator<Item = &str> {
        self.rules.iter().flat_map(|rule| rule.claims.keys().map(String::as_str))
    }

    fn without_match(&self, claims: &Claims, name: &str) -> String {
        let used = BTreeSet::from_iter(self.rule_claims());
        let values = Vec::from_iter(used.iter().map(|claim| format!("`{claim}` is {}", shown(find(claims, claim)))));
        let advice = if used.contains("groups") && (find(claims, "/_claim_names/groups").is_some() || claims.contains_key("hasgroups")) {
            ". The provider has left out `groups`, because the user has too many. Let it send only the groups that are assigned to the \
             application, or match `roles`"
                .to_owned()
        } else if used.iter().any(|claim| find(claims, claim).is_none()) {
            let scopes = if self.program.is_none() { "; a missing claim may need an entry in `people.scopes`" } else { "" };
            format!(". The provider has sent the claims {}{scopes}", names(claims))
        } else {
            String::new()
        };
        format!("no rule in `{}.rules` matches {name:?}: {}{advice}", self.setting, values.join(", "))
    }
}

/// A claim by its name, or by a JSON pointer such as `/kubernetes.io/namespace`.
fn find<'a>(claims: &'a Claims, claim: &str) -> Option<&'a Value> {
    let Some(path) = claim.strip_prefix('/') else { return claims.get(claim) };
    let (first, rest) = path.split_at(path.find('/').unwrap_or(path.len()));
    claims.get(&first.replace("~1", "/").replace("~0", "~"))?.pointer(rest)
}

fn has(claims: &Claims, claim: &str, wanted: &str) -> bool {
    let equals = |value: &Value| match value {
        Value::String(text) => text == wanted,
        Value::Bool(_) | Value::Number(_) => wanted.parse::<Value>().is_ok_and(|wanted| wanted == *value),
        Value::Null | Value::Array(_) | Value::Object(_) => false,
    };
    find(claims, claim).is_some_and(|value| value.as_array().map_or_else(|| equals(value), |items| items.iter().any(equals)))
}

fn names(claims: &Claims) -> String {
    shown(Some(&claims.keys().map(String::as_str).collect()))
}

/// The name for the value of a person's claim. It has no slash, so it never equals a program's name.
#[must_use]
pub fn name_of_person(claim: &str) -> String {
    escaped(claim, "-.@:")
}

/// Writes each byte that a name cannot contain as `_` and two hexadecimal digits. Different texts stay different.
fn escaped(text: &str, allowed: &str) -> String {
    let (bytes, is_digit) = (text.as_bytes(), |byte: &u8| matches!(byte, b'0'..=b'9' | b'A'..=b'F'));
    let write = |(index, byte): (usize, &u8)| {
        let looks_escaped = bytes.get(index + 1..index + 3).is_some_and(|next| next.iter().all(is_digit));
        let stays = byte.is_ascii_alphanumeric() || allowed.as_bytes().contains(byte) || *byte == b'_' && !looks_escaped;
        if stays { char::from(*byte).to_string() } else { format!("_{byte:02X}") }
    };
    bytes.iter().enumerate().map(write).collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;
    use serde_json::json;

    use super::*;

    fn people() -> Mapping {
        let rule = |claim: &str, value: &str, role, owners: &[&str]| Rule {
            claims: [(claim.to_owned(), value.to_owned())].into(),
            role,
            owners: owners.iter().map(|owner| Owner::new(owner).unwrap()).collect(),
        };
        let rules = vec![
            rule("groups", "platform", Role::Operator, &[]),
            rule("groups", "anvils", Role::Client, &["acme"]),
            rule("/realm/level", "3", Role::Viewer, &[]),
            rule("groups", "bolts", Role::Client, &["bolt"]),
            rule("groups", "sales", Role::Client, &[]),
        ];
        Mapping { setting: "people".into(), program: None, name_claim: "email".into(), rules }
    }

    /// The caller's URI names, or the refusal.
    fn mapped(further: Value) -> String {
        let mut claims: Claims = serde_json::from_value(json!({"email": "ada", "email_verified": true})).unwrap();
        claims.extend(serde_json::from_value::<Claims>(further).unwrap());
        people().caller(&claims).map_or_else(|refusal| refusal, |caller| caller.uris().join(" ").replace("roadstead://", ""))
    }

    #[test]
    fn the_first_rule_gives_the_role_and_all_rules_of_clients_give_owners() {
        assert_eq!(mapped(json!({"groups": ["anvils", "platform"]})), "operator/login.ada");
        assert_eq!(mapped(json!({"groups": "anvils", "realm": {"level": 3}})), "client/login.ada owner/acme");
        assert_eq!(mapped(json!({"groups": ["bolts"], "realm": {"level": 3}})), "viewer/login.ada");
        assert_eq!(mapped(json!({"groups": ["bolts", "anvils"]})), "client/login.ada owner/acme owner/bolt");
        assert_eq!(mapped(json!({"groups": ["bolts", "sales"]})), "client/login.ada");
        assert_eq!(mapped(json!({"groups": "platform", "email": "ci/a_b+c|d"})), "operator/login.ci_2Fa_b_2Bc_7Cd");
    }

    #[test]
    fn a_refusal_names_the_claim_and_the_setting() {
        for (claims, part) in [
            (
                json!({"groups": ["Platform"]}),
                "no rule in `people.rules` matches \"ada\": `/realm/level` is missing, `groups` is [\"Platform\"]",
            ),
            (json!({}), "may need an entry in `people.scopes`"),
            (json!({"_claim_names": {"groups": "src1"}}), "has left out `groups`, because the user has too many"),
            (json!({"groups": "platform", "email_verified": false}), "`email_verified` is false"),
            (json!({"groups": "platform", "email": 7}), "the claim `email` is 7; set `people.nameClaim`"),
            (json!({"groups": "platform", "email": "a".repeat(235)}), "too long for a name"),
        ] {
            let refusal = mapped(claims);
            assert!(refusal.contains(part), "{refusal}");
        }
    }

    fn unescaped(mut rest: &[u8]) -> Vec<u8> {
        let digit = |byte: &u8| b"0123456789ABCDEF".iter().position(|known| known == byte).map(|value| value as u8);
        let mut bytes = Vec::new();
        while let Some(first) = rest.first() {
            let escape = rest.get(1..3).filter(|_| *first == b'_').and_then(|digits| Some(digit(&digits[0])? * 16 + digit(&digits[1])?));
            bytes.push(escape.unwrap_or(*first));
            rest = &rest[if escape.is_some() { 3 } else { 1 }..];
        }
        bytes
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn two_people_never_get_the_same_name(text in "[_25BFa+|/ é]{1,12}") {
            let name = escaped(&text, "-.@:");
            prop_assert!(Owner::new(&name).is_ok() && !name.contains('/'));
            prop_assert_eq!(unescaped(name.as_bytes()), text.as_bytes());
        }
    }
}
