//! Derives classes and tenants from running namespaces, and compares them. Unlike an import, a survey improves nothing: each tenant renders
//! to exactly the objects that run, so that taking them over restarts no pod.
//!
//! Modules in reading order: `found` (the input, and what a class keeps of it), `owners` (controllers that stand in the way), `settings`
//! (volumes, secrets, network), `instance` (one namespace), `words` (what follows from a tenant's names), `merge` (values), `classes`,
//! `compare` (a rendering with its namespace), this module (groups).

mod found;
mod owners;
mod settings;
mod instance;
mod words;
mod merge;
mod classes;
mod compare;

use std::collections::BTreeMap;

pub use self::classes::{SurveyedClass, SurveyedTenant};
pub use self::compare::{changed_field, mismatches};
pub use self::found::{Found, HELM_RELEASE_TYPE, RELEASE_ANNOTATIONS, Remark, Topic, id_of};
use self::instance::Instance;
pub use self::owners::DETACHED;
use crate::import::free_name;
use crate::site::Site;

/// All tenants of a class count with its requests. So a namespace that requests more than this multiple of the smallest gets another class.
const MAX_SIZE_FACTOR: u64 = 3;

#[derive(Debug, Default)]
pub struct Survey {
    /// The largest groups come first.
    pub classes: Vec<SurveyedClass>,
    pub tenants: Vec<SurveyedTenant>,
    /// For each remark, the namespaces that it holds for. A namespace with an obstacle has no tenant.
    pub remarks: BTreeMap<Remark, Vec<String>>,
}

/// What a survey knows besides the namespaces.
pub struct Options<'a> {
    pub site: &'a Site,
    /// The names of the fleet's classes.
    pub taken: &'a [String],
    /// Whether texts that look like credentials may become part of classes and values.
    pub allows_credentials: bool,
}

/// Writes one class for each group of like namespaces, with one version for each set of images.
#[must_use]
pub fn survey(namespaces: &[Found], options: &Options<'_>) -> Survey {
    let (mut survey, mut shapes) = (Survey::default(), BTreeMap::<String, Vec<Instance>>::new());
    for (found, name) in namespaces.iter().zip(instance::tenant_names(namespaces)) {
        let (instance, remarks) = Instance::of(found, name, options.site, options.allows_credentials);
        let is_possible = remarks.iter().all(|remark| remark.topic != Topic::Obstacle);
        remarks.into_iter().for_each(|remark| survey.add(&instance, remark));
        if is_possible {
            shapes.entry(merge::shape(&instance)).or_default().push(instance);
        }
    }
    let mut groups: Vec<Vec<Instance>> = shapes.into_values().flat_map(by_size).collect();
    groups.sort_by_key(|group| (std::cmp::Reverse(group.len()), group[0].name.clone()));
    for group in &groups {
        let is_taken = |name: &str| options.taken.iter().chain(survey.classes.iter().map(|class| &class.name)).any(|other| other == name);
        let (classes, tenants) = classes::write(&free_name(&group[0].application, is_taken), group, options.site);
        survey.classes.extend(classes);
        for (index, tenant) in tenants {
            match tenant {
                Ok(tenant) => survey.tenants.push(tenant),
                Err(problems) => problems.into_iter().for_each(|text| survey.add(&group[index], Topic::Obstacle.remark(text))),
            }
        }
    }
    survey.tenants.sort_by(|one, other| one.name.cmp(&other.name));
    survey
}

impl Survey {
    /// Remarks about objects with their tenant's name count as one.
    fn add(&mut self, instance: &Instance, Remark { topic, text }: Remark) {
        let general = |word: &str| if word.contains('/') { words::without_name(word, instance) } else { word.to_owned() };
        let text = text.split(' ').map(general).collect::<Vec<_>>().join(" ");
        self.remarks.entry(Remark { topic, text }).or_default().push(instance.namespace.to_string());
    }
}

fn by_size(mut instances: Vec<Instance>) -> Vec<Vec<Instance>> {
    let size = |it: &Instance| [it.requests.total.memory.0, it.requests.total.cpu.0];
    instances.sort_by_key(|it| (size(it), it.name.clone()));
    let mut groups = Vec::<Vec<Instance>>::new();
    for instance in instances {
        let is_alike = |first: &Instance| {
            size(first).into_iter().zip(size(&instance)).all(|(a, b)| a.max(b) <= a.min(b).saturating_mul(MAX_SIZE_FACTOR))
        };
        match groups.iter_mut().find(|group| is_alike(&group[0])) {
            Some(group) => group.push(instance),
            None => groups.push(vec![instance]),
        }
    }
    groups
}
