//! Authorisation: the roles that may call each RPC ([`TABLE`]), and the tenants and clusters that a client or an agent has access to ([`Access`]).
//!
//! [`crate::services::gate`] checks the table before a message is decoded. The services check the tenants and clusters that the message names.

use std::sync::Arc;

use roadstead_core::model::{Kind, Name, Owner, Tenant, TenantSpec, places};
use roadstead_core::rules::hostnames::is_wildcard;
use roadstead_core::state::State;
use roadstead_wire::check::excerpt;
use roadstead_wire::errors::ApiError;
use roadstead_wire::identity::{Caller, Role};
use tonic::{Code, Status};

use crate::identity;
use Role::{Admin, Agent, Client, Operator, Replica, Viewer};

/// Every role except issuer, which may call nothing.
const ALL_CALLERS: &[Role] = &[Replica, Admin, Operator, Viewer, Client, Agent];
/// Roles that read the whole fleet.
const READERS: &[Role] = &[Admin, Operator, Viewer];
/// Roles that read tenants.
const TENANT_READERS: &[Role] = &[Admin, Operator, Viewer, Client];
/// Roles that operate the fleet.
const OPERATORS: &[Role] = &[Admin, Operator];
/// Roles that place tenants.
const PLACERS: &[Role] = &[Admin, Operator, Client];

/// The only RPC that a caller without a certificate may call: it exchanges a join token for a certificate. Only replicas with an issuer accept
/// connections without a certificate.
pub const WITHOUT_CERTIFICATE: &str = "roadstead.v1.JoinService/Enrol";

/// The roles that may call each public RPC. All other RPCs are refused.
pub const TABLE: &[(&str, &[Role])] = &[
    ("roadstead.v1.PlacementService/PlaceTenant", PLACERS),
    ("roadstead.v1.PlacementService/PlaceTenants", PLACERS),
    ("roadstead.v1.PlacementService/GetTenant", &[Admin, Operator, Viewer, Client, Agent]),
    ("roadstead.v1.PlacementService/ListTenants", &[Admin, Operator, Viewer, Client, Agent]),
    ("roadstead.v1.PlacementService/UpdateTenant", PLACERS),
    ("roadstead.v1.PlacementService/ReleaseTenant", PLACERS),
    ("roadstead.v1.PlacementService/UndeleteTenant", PLACERS),
    ("roadstead.v1.PlacementService/AdoptTenant", OPERATORS),
    ("roadstead.v1.PlacementService/ControlAdoption", OPERATORS),
    ("roadstead.v1.PlacementService/ControlSleep", PLACERS),
    ("roadstead.v1.PlacementService/ExplainTenant", TENANT_READERS),
    ("roadstead.v1.PlacementService/SimulatePlacement", READERS),
    ("roadstead.v1.PlacementService/ListTenantEvents", TENANT_READERS),
    ("roadstead.v1.PlacementService/Watch", &[Admin, Operator, Viewer, Client, Agent]),
    ("roadstead.v1.PlacementService/DiffTenant", OPERATORS),
    ("roadstead.v1.PlacementService/WatchRoutes", TENANT_READERS),
    ("roadstead.v1.PlacementService/WaitTenants", TENANT_READERS),
    ("roadstead.v1.SecretService/PutSecret", PLACERS),
    ("roadstead.v1.SecretService/ListSecrets", TENANT_READERS),
    ("roadstead.v1.SecretService/DeleteSecret", PLACERS),
    ("roadstead.v1.BackupService/PutBackupStore", OPERATORS),
    ("roadstead.v1.BackupService/PutStoreCredentials", OPERATORS),
    ("roadstead.v1.BackupService/ListBackupStores", READERS),
    ("roadstead.v1.BackupService/DeleteBackupStore", OPERATORS),
    ("roadstead.v1.BackupService/CreateBackup", PLACERS),
    ("roadstead.v1.BackupService/ListBackups", TENANT_READERS),
    ("roadstead.v1.BackupService/RestoreTenant", PLACERS),
    ("roadstead.v1.BackupService/AbortRestore", OPERATORS),
    ("roadstead.v1.BackupService/UnlockBackups", OPERATORS),
    ("roadstead.v1.BackupService/VerifyBackup", OPERATORS),
    ("roadstead.v1.BackupService/EraseBackups", OPERATORS),
    ("roadstead.v1.BackupService/CloneTenant", OPERATORS),
    ("roadstead.v1.BackupService/TryRecovery", OPERATORS),
    ("roadstead.v1.FleetService/PutCluster", OPERATORS),
    ("roadstead.v1.FleetService/GetCluster", &[Admin, Operator, Viewer, Agent]),
    ("roadstead.v1.FleetService/ListClusters", &[Admin, Operator, Viewer, Agent]),
    ("roadstead.v1.FleetService/DeleteCluster", OPERATORS),
    ("roadstead.v1.FleetService/CordonCluster", OPERATORS),
    ("roadstead.v1.FleetService/UncordonCluster", OPERATORS),
    ("roadstead.v1.FleetService/AllowRemovals", OPERATORS),
    ("roadstead.v1.FleetService/ReportCapacity", &[Admin, Operator, Agent]),
    ("roadstead.v1.FleetService/PutPool", OPERATORS),
    ("roadstead.v1.FleetService/ListPools", READERS),
    ("roadstead.v1.FleetService/DeletePool", OPERATORS),
    ("roadstead.v1.FleetService/PutClass", OPERATORS),
    ("roadstead.v1.FleetService/GetClass", READERS),
    ("roadstead.v1.FleetService/ListClasses", TENANT_READERS),
    ("roadstead.v1.FleetService/DeleteClass", OPERATORS),
    ("roadstead.v1.FleetService/PutPolicy", OPERATORS),
    ("roadstead.v1.FleetService/GetPolicy", READERS),
    ("roadstead.v1.FleetService/PutMaintenanceWindow", OPERATORS),
    ("roadstead.v1.FleetService/ListMaintenanceWindows", READERS),
    ("roadstead.v1.FleetService/DeleteMaintenanceWindow", OPERATORS),
    ("roadstead.v1.FleetService/TryChanges", OPERATORS),
    ("roadstead.v1.MigrationService/MoveTenant", OPERATORS),
    ("roadstead.v1.MigrationService/ControlMigration", OPERATORS),
    ("roadstead.v1.MigrationService/GetMigration", READERS),
    ("roadstead.v1.MigrationService/ListMigrations", READERS),
    ("roadstead.v1.MigrationService/DrainCluster", OPERATORS),
    ("roadstead.v1.MigrationService/GetDrain", READERS),
    ("roadstead.v1.MigrationService/Rebalance", OPERATORS),
    ("roadstead.v1.PlanService/CreatePlan", OPERATORS),
    ("roadstead.v1.PlanService/GetPlan", READERS),
    ("roadstead.v1.PlanService/ListPlans", READERS),
    ("roadstead.v1.PlanService/ControlPlan", OPERATORS),
    ("roadstead.v1.PlanService/GetHeadroom", READERS),
    ("roadstead.v1.InstanceService/GetAddresses", TENANT_READERS),
    ("roadstead.v1.InstanceService/GetOutputs", PLACERS),
    ("roadstead.v1.InstanceService/GetLogs", PLACERS),
    ("roadstead.v1.AgentService/WatchIntent", &[Agent]),
    ("roadstead.v1.AgentService/Observe", &[Agent]),
    ("roadstead.v1.AgentService/AnswerDiff", &[Agent]),
    ("roadstead.v1.JoinService/PutToken", OPERATORS),
    (WITHOUT_CERTIFICATE, ALL_CALLERS),
    ("roadstead.v1.JoinService/Renew", &[Agent]),
    ("roadstead.v1.AdminService/GetStatus", READERS),
    ("roadstead.v1.AdminService/GetHealth", READERS),
    ("roadstead.v1.AdminService/AddMember", &[Replica, Admin]),
    ("roadstead.v1.AdminService/RemoveMember", &[Admin]),
    ("roadstead.v1.AdminService/TransferLeadership", OPERATORS),
    ("roadstead.v1.AdminService/Backup", OPERATORS),
    ("roadstead.v1.AdminService/ReportServiceBackup", OPERATORS),
    ("roadstead.v1.AdminService/Restore", &[Admin]),
    ("roadstead.v1.AdminService/WaiveFence", OPERATORS),
    ("roadstead.v1.RolloutService/StartRollout", OPERATORS),
    ("roadstead.v1.RolloutService/ControlRollout", OPERATORS),
    ("roadstead.v1.RolloutService/UndoRollout", OPERATORS),
    ("roadstead.v1.RolloutService/GetRollout", READERS),
    ("roadstead.v1.RolloutService/ListRollouts", READERS),
    ("roadstead.v1.RolloutService/GetReplacedVersions", READERS),
    ("roadstead.v1.SpillService/ListOrders", READERS),
    ("roadstead.v1.SpillService/ReportOrder", OPERATORS),
    ("roadstead.v1.SpillService/ConfirmOrders", OPERATORS),
    ("roadstead.v1.SpillService/ReportPool", OPERATORS),
    ("roadstead.v1.SpillService/GetForecast", READERS),
    ("roadstead.v1.SpillService/GetFillHistory", READERS),
    ("roadstead.v1.SpillService/GetSpend", READERS),
    ("roadstead.v1.UsageService/GetUsage", TENANT_READERS),
    ("roadstead.v1.TokenService/CreateToken", PLACERS),
    ("roadstead.v1.TokenService/ListTokens", TENANT_READERS),
    ("roadstead.v1.TokenService/RevokeToken", PLACERS),
    ("grpc.health.v1.Health/Check", ALL_CALLERS),
    ("grpc.health.v1.Health/List", ALL_CALLERS),
    ("grpc.health.v1.Health/Watch", ALL_CALLERS),
    ("grpc.reflection.v1.ServerReflection/ServerReflectionInfo", ALL_CALLERS),
];

/// Refuses a caller whose role may not call this RPC. `rpc` is the path of the request without the leading slash.
///
/// # Errors
/// `UNIMPLEMENTED` for an RPC that is not in the table, `PERMISSION_DENIED` with the caller, its role, the RPC and the allowed roles.
pub fn may_call(caller: &Caller, rpc: &str) -> Result<(), ApiError> {
    let Some((rpc, roles)) = TABLE.iter().find(|(known, _)| *known == rpc) else {
        let shown = excerpt(rpc);
        return Err(ApiError::new(Code::Unimplemented, "UNKNOWN_RPC", format!("this server has no RPC {shown:?}")));
    };
    if roles.contains(&caller.role) {
        return Ok(());
    }
    let allowed: Vec<&str> = roles.iter().map(|role| role.as_str()).collect();
    let (allowed, role, principal) = (allowed.join(", "), caller.role, &caller.principal);
    Err(ApiError::new(
        Code::PermissionDenied,
        "ROLE_NOT_ALLOWED",
        format!("{principal} may not call {rpc}: the role {role} does not allow it; allowed roles: {allowed}"),
    )
    .with("caller", principal)
    .with("role", role)
    .with("rpc", rpc)
    .with("allowed_roles", allowed))
}

/// The tenants and clusters that a caller may read and change, within the RPCs that its role allows.
#[derive(Clone, Debug)]
pub struct Access {
    caller: Arc<Caller>,
}

impl Access {
    /// The access of a caller.
    #[must_use]
    pub fn of(caller: Arc<Caller>) -> Self {
        Self { caller }
    }

    /// The access of the caller that sent a request.
    ///
    /// # Errors
    /// `UNAUTHENTICATED` if the certificate of the connection names no caller.
    pub fn of_request<T>(request: &tonic::Request<T>) -> Result<Self, Status> {
        identity::caller(request).map(Self::of)
    }

    #[must_use]
    pub fn caller(&self) -> &Caller {
        &self.caller
    }

    /// Whether the caller acts for customers, and so may not see or override what operators decide.
    #[must_use]
    pub fn is_client(&self) -> bool {
        self.caller.role == Client
    }

    /// The only cluster that the caller has access to; `None` means all clusters.
    #[must_use]
    pub fn only_cluster(&self) -> Option<&str> {
        (self.caller.role == Agent).then_some(self.caller.name.as_str())
    }

    /// The only owners whose tenants the caller has access to; `None` means all owners.
    #[must_use]
    pub fn only_owners(&self) -> Option<&[Owner]> {
        (self.caller.role == Client && !self.caller.owners.is_empty()).then_some(&self.caller.owners[..])
    }

    /// Refuses a cluster that the caller has no access to.
    ///
    /// # Errors
    /// `PERMISSION_DENIED`.
    pub fn check_cluster(&self, cluster: &str) -> Result<(), ApiError> {
        match self.only_cluster() {
            Some(own) if own != cluster => {
                let shown = excerpt(cluster);
                let message = format!("{} has access to its own cluster {own:?} only, not to {shown:?}", self.caller.principal);
                Err(self.denied("CLUSTER_NOT_ALLOWED", message).with("cluster", own))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Refuses an owner whose tenants the caller has no access to.
    ///
    /// # Errors
    /// `PERMISSION_DENIED`.
    pub fn check_owner(&self, owner: &Owner) -> Result<(), ApiError> {
        match self.only_owners() {
            Some(owners) if !owners.contains(owner) => {
                let allowed: Vec<&str> = owners.iter().map(Owner::as_str).collect();
                let allowed = allowed.join(", ");
                let message = format!("{} has access to tenants of these owners only: {allowed}", self.caller.principal);
                Err(self.denied("OWNER_NOT_ALLOWED", message).with("allowed_owners", allowed))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Refuses a spec if the caller has no access to the tenant's owner, or to an owner in the affinity terms: the placement would reveal where the
    /// tenants of that owner run.
    ///
    /// # Errors
    /// `PERMISSION_DENIED`.
    pub fn check_spec(&self, spec: &TenantSpec) -> Result<(), ApiError> {
        self.check_owner(&spec.owner)?;
        spec.constraints.terms().filter_map(|term| term.target.owner()).try_for_each(|owner| self.check_owner(owner))
    }

    /// Whether the caller may give a tenant all wildcards among these hostnames. Clients may add none.
    #[must_use]
    pub fn may_add_wildcards(&self, hostnames: &[String]) -> bool {
        OPERATORS.contains(&self.caller.role) || !hostnames.iter().any(|hostname| is_wildcard(hostname))
    }

    /// Whether the caller has access to tenants of this owner in this cluster. `cluster` is `None` for pending tenants.
    #[must_use]
    pub fn sees(&self, owner: &Owner, cluster: Option<&Name>) -> bool {
        let of_owner = self.only_owners().is_none_or(|owners| owners.contains(owner));
        let in_cluster = self.only_cluster().is_none_or(|own| cluster.is_some_and(|cluster| cluster.as_str() == own));
        of_owner && in_cluster
    }

    /// Whether the caller has access to a tenant.
    #[must_use]
    pub fn sees_tenant(&self, state: &State, tenant: &Tenant) -> bool {
        let places = places(tenant);
        let mut clusters = places.iter().filter_map(|place| state.cluster_by_id(place.binding.cluster));
        self.sees(&tenant.spec.owner, None) || clusters.any(|cluster| self.sees(&tenant.spec.owner, Some(&cluster.spec.name)))
    }

    /// Finds a tenant by name. A tenant that the caller has no access to is reported as missing, because another error would reveal that the name
    /// exists.
    ///
    /// # Errors
    /// `NOT_FOUND`.
    pub fn find_tenant(&self, state: &State, name: &Name) -> Result<Tenant, ApiError> {
        let tenant = state.tenant(name.as_str()).filter(|tenant| self.sees_tenant(state, tenant));
        tenant.ok_or_else(|| ApiError::not_found(Kind::Tenant, name.as_str()))
    }

    pub(crate) fn denied(&self, reason: &'static str, message: String) -> ApiError {
        ApiError::new(Code::PermissionDenied, reason, message).with("caller", &self.caller.principal).with("role", self.caller.role)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn caller(role: Role, owners: &[&str]) -> Arc<Caller> {
        let owners = owners.iter().map(|owner| Owner::new(owner).unwrap()).collect();
        Arc::new(Caller::new(role, "eu-1", owners).unwrap())
    }

    #[test]
    fn every_public_rpc_is_listed_once() {
        let set = <prost_types::FileDescriptorSet as prost::Message>::decode(roadstead_api::v1::DESCRIPTORS).unwrap();
        let mut rpcs = Vec::new();
        for service in set.file.iter().flat_map(|file| &file.service) {
            rpcs.extend(service.method.iter().map(|method| format!("roadstead.v1.{}/{}", service.name(), method.name())));
        }
        let listed: Vec<&str> = TABLE.iter().map(|(rpc, _)| *rpc).filter(|rpc| rpc.starts_with("roadstead")).collect();
        assert_eq!(rpcs, listed);
    }

    #[test]
    fn unlisted_rpc_is_refused_even_for_admin() {
        let error = may_call(&caller(Admin, &[]), "roadstead.v1.AdminService/Shutdown").unwrap_err();
        assert_eq!(error.code(), Code::Unimplemented);
        assert!(may_call(&caller(Admin, &[]), "roadstead.internal.v1.ReplicaService/Exchange").is_err());
    }

    #[test]
    fn refusal_names_caller_role_rpc_and_allowed_roles() {
        let error = may_call(&caller(Viewer, &[]), "roadstead.v1.AdminService/AddMember").unwrap_err();
        assert_eq!(
            Status::from(error).message(),
            "viewer:eu-1 may not call roadstead.v1.AdminService/AddMember: the role viewer does not allow it; allowed roles: replica, admin"
        );
    }

    #[test]
    fn owners_limit_clients_only_and_clusters_limit_agents_only() {
        let acme = Owner::new("acme").unwrap();
        let bolt = Owner::new("bolt").unwrap();
        let client = Access::of(caller(Client, &["acme"]));
        assert!(client.check_owner(&acme).is_ok() && client.check_owner(&bolt).is_err());
        assert!(Access::of(caller(Client, &[])).check_owner(&bolt).is_ok());
        assert!(Access::of(caller(Operator, &["acme"])).check_owner(&bolt).is_ok());
        let agent = Access::of(caller(Agent, &[]));
        assert!(agent.check_cluster("eu-1").is_ok() && agent.check_cluster("eu-2").is_err());
        assert!(!agent.sees(&acme, None), "a pending tenant is in no cluster");
        assert!(client.sees(&acme, None) && !client.sees(&bolt, None));
    }
}
