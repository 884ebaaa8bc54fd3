//! Tests of shared storage in the API: old clients keep it, and old agents cannot misread a hand-over.

use roadstead_api::v1;
use roadstead_api::v1::agent_service_client::AgentServiceClient;
use roadstead_api::v1::copy_intent::Side;

use crate::api::moving::{to, world};
use crate::api::world::next;

const DRIVER: &str = "disks.example.com";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_agents_that_report_the_driver_get_a_hand_over_and_its_side_is_unknown_to_older_agents() {
    let (mut world, mut client) = world().await;
    let storage = Some(v1::SharedStorageList { items: vec![v1::SharedStorage { driver: DRIVER.into(), name: "cellar".into() }] });
    for name in ["c0", "c1", "c2"] {
        let request = v1::GetClusterRequest { name: name.into(), ..Default::default() };
        let mut cluster = world.fleet.get_cluster(request).await.unwrap().into_inner().cluster.unwrap();
        // The second request comes from a client that does not know the field.
        for sent in [storage.clone(), None] {
            cluster.spec.as_mut().unwrap().shared_storage = sent;
            let request = v1::PutClusterRequest { cluster: Some(cluster.clone()), ..Default::default() };
            let stored = world.fleet.put_cluster(request).await.unwrap().into_inner().cluster.unwrap();
            assert_eq!(stored.spec.unwrap().shared_storage, storage);
        }
    }
    for name in ["c0", "c1"] {
        let mover_support = Some(v1::MoverSupport { shared_drivers: vec![DRIVER.into()], ..Default::default() });
        let report = v1::ObserveRequest { uid: format!("uid-{name}"), mover_support, ..Default::default() };
        AgentServiceClient::new(world.connect("agent", name, &[]).await).observe(report).await.unwrap();
    }
    let options = Some(v1::MoveOptions { volumes: v1::VolumeWay::HandOver.into(), ..Default::default() });
    let refused = client.move_tenant(v1::MoveTenantRequest { options: options.clone(), ..to("a", "c2") }).await.unwrap_err();
    assert!(refused.message().contains("roadstead join c2 --shared-storage"), "{refused}");

    let moved = client.move_tenant(v1::MoveTenantRequest { options, ..to("a", "c1") }).await.unwrap().into_inner();
    assert_eq!(moved.migration.unwrap().options.unwrap().volumes(), v1::VolumeWay::HandOver);
    let mut agent = AgentServiceClient::new(world.connect("agent", "c1", &[]).await);
    let mut intents = agent.watch_intent(v1::WatchIntentRequest { uid: "uid-c1".into() }).await.unwrap().into_inner();
    let copy = next(&mut intents).await.tenants.remove(0).copy.unwrap();
    assert_eq!((copy.side(), copy.reattach.unwrap().peer.as_str()), (Side::ReattachingTarget, "c0"));
}
