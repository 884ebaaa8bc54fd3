//! Decides the next step for one object. It has no I/O, and takes the time as an argument.

use roadstead_api::v1;
use roadstead_wire::tenant_state::{has_desired_state, is_deleted, state_of};

use super::hostnames::Clashes;
use super::object::{TAKE_OVER, TenantObject, mark_of, owner_of};
use super::owners::NamespaceOwners;
use super::status::{Readiness, Reason, Status, position};

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Step {
    Place(v1::TenantSpec),
    /// With the revision of the tenant that the spec was compared with.
    Update(v1::TenantSpec, Option<v1::Revision>),
    /// Delete the tenant, unless the confirmation does not count.
    Delete,
    /// Record in the tenant that its deletion was called off.
    Keep,
    /// Ask the service for its verdict.
    Judge,
    SetFinalizer(bool),
    WriteStatus(Status),
}

/// What the bridge knows about the placement service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Service {
    Connecting,
    Unavailable(String),
    /// The bridge has all tenants, and follows their changes.
    Followed,
}

/// The results of earlier steps. They are forgotten when the tenant or the object's request changes.
#[derive(Clone, Debug, Default)]
pub(super) struct Results {
    /// Whether the service has accepted the spec. The watch may not show that yet, or the service may store the spec in another form.
    pub(super) is_accepted: bool,
    /// The service's refusal or verdict.
    pub(super) answer: Option<Readiness>,
}

pub(super) struct Facts<'a> {
    pub(super) object: &'a TenantObject,
    pub(super) owners: &'a NamespaceOwners,
    pub(super) service: &'a Service,
    /// The tenant with the object's name.
    pub(super) tenant: Option<&'a v1::Tenant>,
    /// Whether another namespace has marked this tenant, and still has an object for it.
    pub(super) has_holder: bool,
    pub(super) is_cluster_silent: bool,
    pub(super) clashes: &'a Clashes,
    pub(super) results: &'a Results,
    /// Whether [`Step::Delete`] or [`Step::Keep`] has ended.
    pub(super) is_released: bool,
    pub(super) now: jiff::Timestamp,
}

impl Facts<'_> {
    /// `None` if nothing is to do.
    pub(super) fn next_step(&self) -> Option<Step> {
        let object = self.object;
        let must_delete = object.confirms_deletion && !self.is_released;
        match object.deleted {
            Some(_) if must_delete => return self.ask(Step::Delete),
            Some(_) if object.has_finalizer() && !self.is_released => return self.ask(Step::Keep),
            Some(_) => return object.has_finalizer().then_some(Step::SetFinalizer(false)),
            None if object.has_finalizer() != must_delete => return Some(Step::SetFinalizer(must_delete)),
            None => {}
        }
        let declared = match &object.declared {
            Ok(declared) => declared,
            Err(problems) => return self.show(Reason::Invalid, problems),
        };
        if let Err(why) = self.owners.check(&declared.spec) {
            return self.show(Reason::OwnerNotAllowed, why);
        }
        match self.service {
            Service::Unavailable(why) if object.status.observed_generation != object.generation => {
                return self.show(Reason::ServiceUnavailable, why);
            }
            Service::Connecting | Service::Unavailable(_) => return None,
            Service::Followed => {}
        }
        let Some(tenant) = self.tenant else {
            if object.status.uid.is_some() {
                let next = "If a restore has made it an orphan, take it back. For a new, empty tenant, create this object again";
                let cause = declared.spec.deadline.as_ref().map_or("", |_| ", whose `deadline` may have passed");
                return self.show(Reason::Missing, format!("the placement service no longer has this tenant{cause}. {next}"));
            }
            if object.take_over.is_some() {
                return self.show(Reason::Missing, format!("there is no tenant to take over. For a new, empty tenant, remove {TAKE_OVER}"));
            }
            return self.change(Step::Place(declared.change(&object.key, None).filter(|_| !self.results.is_accepted)?));
        };
        if let Some(why) = self.why_foreign(tenant) {
            return self.show(Reason::NameInUse, why);
        }
        if is_deleted(tenant) {
            let next = format!("Unless it was purged, `roadstead undelete {}` brings it back while its volumes are kept", tenant.name);
            return self.show(Reason::Deleted, format!("the tenant is deleted. {next}"));
        }
        match declared.change(&object.key, Some(tenant)).filter(|_| !self.results.is_accepted) {
            // The tenant was changed in another way, or by a restore of the service. It needs a new verdict.
            Some(_) if self.was_ready(tenant) => self.show(Reason::InProgress, "the tenant differs from this spec, and gets it again"),
            Some(spec) if let Some((reason, why)) = self.why_class_stays(tenant, &spec) => self.show(reason, why),
            Some(spec) => self.change(Step::Update(spec, tenant.revision)),
            None => self.readiness(tenant),
        }
    }

    /// Why the object may not manage the tenant with its name.
    fn why_foreign(&self, tenant: &v1::Tenant) -> Option<String> {
        let next = format!("set the annotation {TAKE_OVER}: \"{}\"", tenant.uid);
        match mark_of(tenant) {
            _ if !self.may_see(tenant) => Some("a tenant of another owner has this name".to_owned()),
            _ if self.object.has(tenant) => None,
            Some(other) if self.has_holder => Some(format!("the object with this name in the namespace {other} manages the tenant")),
            _ if self.object.takes_over(tenant) || self.object.status.uid.as_ref() == Some(&tenant.uid) => None,
            _ if self.object.status.uid.is_some() || self.object.take_over.is_some() => Some(format!(
                "this object belongs to another tenant with this name, which was deleted, or which a restore has made an orphan. To give \
                 the present tenant this spec, {next}"
            )),
            _ => Some(format!("a tenant with this name exists. To give it this spec, {next}")),
        }
    }

    /// After a restore of the service, an agent keeps a version that the backup lacks, because that version may have converted the data. The
    /// next change of the class ends this guard, so only a person may make it. A silent agent may have such a guard, unknown to the service.
    fn why_class_stays(&self, tenant: &v1::Tenant, wanted: &v1::TenantSpec) -> Option<(Reason, String)> {
        let has = tenant.spec.as_ref().filter(|has| has.class != wanted.class || has.version != wanted.version)?;
        let next = "Name that class in `spec.class`, with that version or with none";
        match &tenant.status.as_ref()?.trouble {
            Some(trouble) if trouble.cause() == v1::trouble::Cause::UndoneClassChange => {
                Some((Reason::VersionKept, format!("{}. Do that with `roadstead apply`. {next}", trouble.why)))
            }
            // The restored service does not know the roll-out that has replaced the object's version, so it would accept that version.
            _ if self.object.status.version_kept.is_some() => Some((
                Reason::VersionKept,
                format!("the tenant has got {}@{} after a restore of the service. {next}", has.class, has.version),
            )),
            _ => {
                self.is_cluster_silent.then(|| (Reason::AgentSilent, "the class changes when the agent of its cluster reports".to_owned()))
            }
        }
    }

    fn may_see(&self, tenant: &v1::Tenant) -> bool {
        owner_of(tenant).is_some_and(|owner| self.owners.allows(owner))
    }

    /// Only a verdict makes an object ready. It then stays ready while its spec stays, and its tenant has no trouble.
    fn readiness(&self, tenant: &v1::Tenant) -> Option<Step> {
        if self.is_cluster_silent {
            return self.show(Reason::AgentSilent, "the agent of the tenant's cluster does not report");
        }
        let reached = Readiness::reached(state_of(tenant));
        if let Some(why) = self.clashes.shadowed.as_ref().filter(|_| reached.reason.is_ready()) {
            return self.show(Reason::Failed, why);
        }
        if has_desired_state(tenant) && (self.was_ready(tenant) || !reached.reason.is_ready()) {
            let is_misplaced = tenant.status.as_ref().is_some_and(|status| status.misplaced);
            let remark = if is_misplaced { ". Its cluster does not meet its constraints: an operator must move it" } else { "" };
            return self.show(reached.reason, reached.message + remark);
        }
        self.ask(Step::Judge)
    }

    fn was_ready(&self, tenant: &v1::Tenant) -> bool {
        let status = &self.object.status;
        status.observed_generation == self.object.generation
            && status.uid.as_ref() == Some(&tenant.uid)
            && status.ready().is_some_and(|ready| ready.reason.is_ready())
    }

    fn change(&self, step: Step) -> Option<Step> {
        self.clashes.taken.as_ref().map_or_else(|| self.ask(step), |taken| self.show(taken.reason, &taken.message))
    }

    /// A call to the service, unless its answer is known.
    fn ask(&self, step: Step) -> Option<Step> {
        self.results.answer.as_ref().map_or(Some(step), |answer| self.show(answer.reason, &answer.message))
    }

    fn show(&self, reason: Reason, message: impl AsRef<str>) -> Option<Step> {
        let (object, own) = (self.object, self.tenant.filter(|tenant| self.may_see(tenant) && self.object.has(tenant)));
        let status = object.status.next(object.generation, &Readiness::new(reason, message), own, self.now);
        let revision = own.filter(|_| object.deleted.is_none()).and_then(|tenant| position(tenant.revision)).or(status.revision);
        (status != object.status).then_some(Step::WriteStatus(Status { revision, ..status }))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::object::MARK;
    use super::*;

    struct Case {
        object: TenantObject,
        tenant: Option<v1::Tenant>,
        service: Service,
        results: Results,
        has_holder: bool,
        is_cluster_silent: bool,
        clashes: Clashes,
    }

    impl Case {
        /// An object of the namespace `team`, and its running tenant.
        fn new() -> Self {
            let object =
                json!({"metadata": {"name": "anvils", "namespace": "team", "generation": 1}, "spec": {"owner": "acme", "class": "shop"}});
            let spec = v1::TenantSpec {
                owner: "acme".to_owned(),
                class: "shop".to_owned(),
                version: "1.0.0".to_owned(),
                labels: [(MARK.to_owned(), "team".to_owned())].into(),
                ..Default::default()
            };
            let status = Some(v1::TenantStatus { phase: v1::Phase::Running.into(), ..Default::default() });
            let tenant =
                Some(v1::Tenant { name: "anvils".to_owned(), uid: "1".to_owned(), spec: Some(spec), status, ..Default::default() });
            let object = TenantObject::read(serde_json::from_value(object).unwrap());
            let (results, clashes) = Default::default();
            Self { object, tenant, service: Service::Followed, results, has_holder: false, is_cluster_silent: false, clashes }
        }

        fn ready() -> Self {
            let mut case = Self::new();
            case.results.answer = Some(Readiness::reached(v1::TenantState::Running));
            assert_eq!(case.write(), Reason::Running);
            Self { results: Results::default(), ..case }
        }

        fn step(&self) -> Option<Step> {
            let Self { object, tenant, service, results, clashes, .. } = self;
            let (owners, now) = (&"team=acme".parse().unwrap(), jiff::Timestamp::UNIX_EPOCH);
            let (tenant, has_holder, is_cluster_silent) = (tenant.as_ref(), self.has_holder, self.is_cluster_silent);
            Facts { object, owners, service, tenant, has_holder, is_cluster_silent, clashes, results, is_released: false, now }.next_step()
        }

        /// Carries out the next step, which must write the status and be the last one.
        fn write(&mut self) -> Reason {
            let Some(Step::WriteStatus(status)) = self.step() else { panic!("{:?}", self.step()) };
            self.object.status = status;
            assert_eq!(self.step(), None);
            self.object.status.ready().unwrap().reason
        }

        fn spec(&mut self) -> &mut v1::TenantSpec {
            self.tenant.as_mut().unwrap().spec.as_mut().unwrap()
        }

        fn status(&mut self) -> &mut v1::TenantStatus {
            self.tenant.as_mut().unwrap().status.as_mut().unwrap()
        }
    }

    #[test]
    fn each_generation_needs_a_verdict_to_be_ready() {
        assert_eq!(Case::new().step(), Some(Step::Judge));
        let mut case = Case::ready();
        case.object.generation = 2;
        assert_eq!(case.step(), Some(Step::Judge));
    }

    #[test]
    fn a_trouble_or_a_silent_cluster_ends_readiness() {
        assert_eq!(Case { is_cluster_silent: true, ..Case::ready() }.write(), Reason::AgentSilent);
        let mut case = Case::ready();
        case.status().trouble = Some(v1::Trouble { kind: v1::trouble::Kind::Waits.into(), ..Default::default() });
        assert_eq!(case.step(), Some(Step::Judge));
    }

    #[test]
    fn roll_outs_moves_sleep_and_hibernation_change_only_the_status() {
        let mut case = Case::ready();
        case.spec().version = "2.0.0".to_owned();
        case.status().binding = Some(v1::Binding { cluster: "eu-2".to_owned(), ..Default::default() });
        case.status().set_state(v1::TenantState::Asleep);
        assert_eq!(case.write(), Reason::Asleep);
        assert_eq!((case.object.status.class.as_deref(), case.object.status.cluster.as_deref()), (Some("shop@2.0.0"), Some("eu-2")));
        case.spec().set_desired(v1::Desired::Hibernated);
        case.status().set_state(v1::TenantState::Hibernated);
        assert_eq!(case.write(), Reason::Hibernated);
    }

    #[test]
    fn an_object_creates_only_one_tenant() {
        assert!(matches!(Case { tenant: None, ..Case::new() }.step(), Some(Step::Place(_))));
        assert_eq!(Case { tenant: None, ..Case::ready() }.write(), Reason::Missing);
        let mut case = Case { tenant: None, ..Case::new() };
        case.object.take_over = Some("true".to_owned());
        assert_eq!(case.write(), Reason::Missing);
    }

    #[test]
    fn another_tenant_with_the_name_needs_a_take_over_with_its_uid() {
        let mut case = Case::ready();
        case.tenant.as_mut().unwrap().uid = "0".to_owned();
        assert_eq!((case.write(), case.object.status.uid.as_deref()), (Reason::NameInUse, Some("1")));
        for leftover in ["true", "1"] {
            case.object.take_over = Some(leftover.to_owned());
            assert_eq!(case.step(), None, "{leftover}");
        }
        case.object.take_over = Some("0".to_owned());
        assert_eq!(case.step(), Some(Step::Judge));
    }

    #[test]
    fn a_new_object_does_not_take_over_a_tenant_with_another_uid() {
        let mut case = Case::new();
        case.object.take_over = Some("2".to_owned());
        assert_eq!(case.write(), Reason::NameInUse);
    }

    #[test]
    fn a_clash_of_hostnames_refuses_a_change_or_ends_readiness() {
        let mut case = Case { tenant: None, ..Case::new() };
        case.clashes.taken = Some(Readiness::new(Reason::Refused, "taken"));
        assert_eq!(case.write(), Reason::Refused);
        let mut case = Case::ready();
        case.clashes.shadowed = Some("shadowed".to_owned());
        assert_eq!(case.write(), Reason::Failed);
    }

    #[test]
    fn an_object_keeps_its_tenant_if_a_restore_brings_an_earlier_mark_back() {
        let mut case = Case::ready();
        case.spec().labels.insert(MARK.to_owned(), "other".to_owned());
        let Some(Step::WriteStatus(status)) = case.step() else { panic!("the object stays ready: {:?}", case.step()) };
        case.object.status = status;
        assert!(matches!(case.step(), Some(Step::Update(spec, _)) if spec.labels[MARK] == "team"));
    }

    #[test]
    fn an_object_of_another_owner_does_not_get_the_tenant_of_a_deleted_object() {
        let mut case = Case::new();
        assert!(case.object.has(case.tenant.as_ref().unwrap()));
        case.spec().owner = "globex".to_owned();
        assert!(!case.object.has(case.tenant.as_ref().unwrap()));
    }

    #[test]
    fn the_status_has_the_revision_of_its_last_change_before_the_deletion() {
        let mut case = Case::ready();
        let mut write_at = |index, reason, deleted: Option<_>| {
            case.tenant.as_mut().unwrap().revision = Some(v1::Revision { incarnation: 1, index });
            (case.object.deleted, case.object.confirms_deletion) = (deleted, deleted.is_some());
            case.status().set_phase(v1::Phase::Placed);
            case.results.answer = Some(Readiness::new(reason, ""));
            if let Some(Step::WriteStatus(status)) = case.step() {
                case.object.status = status;
            }
            case.object.status.revision
        };
        assert_eq!([write_at(5, Reason::InProgress, None), write_at(6, Reason::InProgress, None)], [Some((1, 5)); 2]);
        assert_eq!(write_at(7, Reason::Refused, Some(k8s_openapi::jiff::Timestamp::UNIX_EPOCH)), Some((1, 5)));
    }

    #[test]
    fn no_class_is_changed_while_a_restore_may_have_undone_a_later_version() {
        let mut case = Case::new();
        case.spec().class = "earlier".to_owned();
        assert!(matches!(case.step(), Some(Step::Update(..))));
        case.is_cluster_silent = true;
        assert_eq!(case.write(), Reason::AgentSilent);
        case.is_cluster_silent = false;
        case.status().trouble = Some(v1::Trouble { cause: v1::trouble::Cause::UndoneClassChange.into(), ..Default::default() });
        assert_eq!(case.write(), Reason::VersionKept);
        (case.status().trouble, case.object.generation) = (None, 2);
        assert_eq!(case.write(), Reason::VersionKept, "the object undoes the operator's change");
        (case.service, case.object.generation) = (Service::Unavailable("no leader".to_owned()), 3);
        assert_eq!(case.write(), Reason::ServiceUnavailable);
        case.service = Service::Followed;
        assert_eq!(case.write(), Reason::VersionKept, "an outage has ended the guard");
        (case.spec().class, case.spec().priority) = ("shop".to_owned(), 3);
        assert!(matches!(case.step(), Some(Step::Update(spec, _)) if spec.version == "1.0.0"));
        case.results.answer = Some(Readiness::new(Reason::Refused, "over its quota"));
        assert_eq!((case.write(), case.object.status.version_kept), (Reason::Refused, None));
    }

    #[test]
    fn a_misplaced_tenant_is_ready_and_says_so() {
        let mut case = Case::ready();
        case.status().misplaced = true;
        assert_eq!(case.write(), Reason::Running);
        assert!(case.object.status.ready().unwrap().message.contains("constraints"));
    }

    #[test]
    fn a_tenant_is_taken_over_only_on_request_and_not_from_another_object_or_owner() {
        let mut case = Case::new();
        case.spec().labels.insert(MARK.to_owned(), "other".to_owned());
        assert_eq!((case.write(), &case.object.status.uid), (Reason::NameInUse, &None));
        case.object.take_over = Some("true".to_owned());
        assert!(matches!(case.step(), Some(Step::Update(spec, _)) if spec.labels[MARK] == "team"));
        case.has_holder = true;
        assert_eq!(case.write(), Reason::NameInUse);

        let mut case = Case::new();
        (case.object.take_over, case.spec().owner) = (Some("true".to_owned()), "globex".to_owned());
        assert_eq!((case.write(), &case.object.status.class), (Reason::NameInUse, &None));
    }

    #[test]
    fn an_outage_of_the_service_shows_only_in_changed_objects() {
        let mut case = Case { service: Service::Unavailable("no leader".to_owned()), tenant: None, ..Case::ready() };
        assert_eq!(case.step(), None);
        case.object.generation = 2;
        assert_eq!((case.write(), case.object.status.uid.as_deref()), (Reason::ServiceUnavailable, Some("1")));
    }
}
