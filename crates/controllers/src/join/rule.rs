//! One rule of a role, with the reason that `join` writes beside it.

use serde_json::Value;

/// Every verb in the rules that `join` writes.
const VERBS: [&str; 7] = ["get", "list", "watch", "create", "update", "patch", "delete"];

/// An RBAC rule with its reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rule {
    pub(super) group: String,
    pub(super) resources: Vec<String>,
    pub(super) verbs: Vec<&'static str>,
    pub(super) why: String,
}

pub(super) fn rule(group: &str, resources: &[&str], verbs: &[&'static str], why: &str) -> Rule {
    Rule {
        group: group.to_owned(),
        resources: resources.iter().map(|&resource| resource.to_owned()).collect(),
        verbs: verbs.to_vec(),
        why: why.to_owned(),
    }
}

impl Rule {
    /// Reads the rule number `place` of an existing role. `why` contains the reasons of the role's rules, one per line. The lines have the
    /// order of the rules, unless the role was edited. Returns `None` for a rule without a reason: `join` did not write such a rule.
    pub(super) fn read(rule: &Value, place: usize, why: &[&str]) -> Option<Self> {
        let texts = |field: &str| rule[field].as_array()?.iter().map(|one| one.as_str().map(str::to_owned)).collect::<Option<Vec<_>>>();
        let is_empty = |field: &str| rule[field].as_array().is_none_or(Vec::is_empty);
        let group = <[String; 1]>::try_from(texts("apiGroups")?).ok()?;
        let verbs = texts("verbs")?.iter().map(|verb| VERBS.into_iter().find(|known| known == verb)).collect::<Option<Vec<_>>>()?;
        let (resources, [group]) = (texts("resources")?, group);
        let is_ours = is_empty("resourceNames") && is_empty("nonResourceURLs") && !resources.iter().any(|resource| resource.contains('*'));
        let mut rule = Self { group, resources, verbs, why: String::new() };
        let reason = why.get(place).into_iter().chain(why).find_map(|line| line.strip_prefix(&rule.subject())?.strip_prefix(": "));
        rule.why = reason?.to_owned();
        is_ours.then_some(rule)
    }

    /// The resources of the rule as text. The line with the rule's reason begins with this text.
    pub(super) fn subject(&self) -> String {
        let group = if self.group.is_empty() { String::new() } else { format!(" of {}", self.group) };
        format!("{}{group}", self.resources.join(", "))
    }

    /// This rule, limited to the resources that `is_one` accepts. `None` if no resource remains.
    pub(super) fn of(&self, is_one: impl Fn(&str) -> bool) -> Option<Self> {
        let resources: Vec<String> = self.resources.iter().filter(|resource| is_one(resource)).cloned().collect();
        (!resources.is_empty()).then(|| Self { resources, ..self.clone() })
    }

    /// Whether other rules allow everything that this rule allows.
    pub(super) fn is_within(&self, rules: &[Self]) -> bool {
        let allows = |rule: &Self, resource: &String, verb: &&'static str| {
            rule.group == self.group && rule.resources.contains(resource) && rule.verbs.contains(verb)
        };
        let allowed = |resource, verb| rules.iter().any(|rule| allows(rule, resource, verb));
        self.resources.iter().all(|resource| self.verbs.iter().all(|verb| allowed(resource, verb)))
    }
}
