//! The gRPC services of one replica.

use roadstead_api::v1::admin_service_client::AdminServiceClient;
use roadstead_api::v1::backup_service_client::BackupServiceClient;
use roadstead_api::v1::fleet_service_client::FleetServiceClient;
use roadstead_api::v1::instance_service_client::InstanceServiceClient;
use roadstead_api::v1::join_service_client::JoinServiceClient;
use roadstead_api::v1::migration_service_client::MigrationServiceClient;
use roadstead_api::v1::placement_service_client::PlacementServiceClient;
use roadstead_api::v1::plan_service_client::PlanServiceClient;
use roadstead_api::v1::rollout_service_client::RolloutServiceClient;
use roadstead_api::v1::secret_service_client::SecretServiceClient;
use roadstead_api::v1::spill_service_client::SpillServiceClient;
use roadstead_api::v1::token_service_client::TokenServiceClient;
use roadstead_api::v1::usage_service_client::UsageServiceClient;
use tonic::transport::Channel;

/// Size limit of answers. The largest answers are a page of tenants and an explanation for 1,000 clusters.
const MAX_MESSAGE_BYTES: usize = 64 << 20;

/// The services of one replica.
#[derive(Clone)]
pub struct Services {
    pub(crate) channel: Channel,
}

impl From<Channel> for Services {
    fn from(channel: Channel) -> Self {
        Self { channel }
    }
}

impl Services {
    /// A client for any method of any service, for callers that choose the method at run time.
    #[must_use]
    pub fn any(&self) -> tonic::client::Grpc<Channel> {
        tonic::client::Grpc::new(self.channel.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES)
    }
    /// Service for tenants.
    #[must_use]
    pub fn placement(&self) -> PlacementServiceClient<Channel> {
        PlacementServiceClient::new(self.channel.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES)
    }
    /// Service for the secrets that callers give to tenants.
    #[must_use]
    pub fn secret(&self) -> SecretServiceClient<Channel> {
        SecretServiceClient::new(self.channel.clone())
    }
    /// Service for the backups of tenants.
    #[must_use]
    pub fn backup(&self) -> BackupServiceClient<Channel> {
        BackupServiceClient::new(self.channel.clone())
    }
    /// Service for clusters, pools, classes and the policy.
    #[must_use]
    pub fn fleet(&self) -> FleetServiceClient<Channel> {
        FleetServiceClient::new(self.channel.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES)
    }
    /// Service for roll-outs of class versions.
    #[must_use]
    pub fn rollout(&self) -> RolloutServiceClient<Channel> {
        RolloutServiceClient::new(self.channel.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES)
    }
    /// Service for tenants that move between clusters.
    #[must_use]
    pub fn migration(&self) -> MigrationServiceClient<Channel> {
        MigrationServiceClient::new(self.channel.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES)
    }
    /// Service for rented capacity.
    #[must_use]
    pub fn spill(&self) -> SpillServiceClient<Channel> {
        SpillServiceClient::new(self.channel.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES)
    }
    #[must_use]
    pub fn plan(&self) -> PlanServiceClient<Channel> {
        PlanServiceClient::new(self.channel.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES)
    }
    /// Service for the addresses, outputs and logs of tenants.
    #[must_use]
    pub fn instance(&self) -> InstanceServiceClient<Channel> {
        InstanceServiceClient::new(self.channel.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES)
    }
    /// Service for the usage of tenants.
    #[must_use]
    pub fn usage(&self) -> UsageServiceClient<Channel> {
        UsageServiceClient::new(self.channel.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES)
    }
    /// Service for the tokens of the portal.
    #[must_use]
    pub fn token(&self) -> TokenServiceClient<Channel> {
        TokenServiceClient::new(self.channel.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES)
    }
    /// Service for agents' tokens.
    #[must_use]
    pub fn join(&self) -> JoinServiceClient<Channel> {
        JoinServiceClient::new(self.channel.clone())
    }
    /// Service for the administration of the replicas.
    #[must_use]
    pub fn admin(&self) -> AdminServiceClient<Channel> {
        AdminServiceClient::new(self.channel.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES)
    }
}
