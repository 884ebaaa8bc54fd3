//! Placements over a stream.

use std::collections::BTreeMap;
use std::time::Instant;

use futures::stream;
use roadstead_api::v1;
use roadstead_api::v1::place_tenants_response::Result as Answer;
use tonic::Code;

use crate::api::world::{World, new_id, place, spec};
use crate::harness::TIMEOUT;

fn item(sequence: u64, place: v1::PlaceTenantRequest) -> v1::PlaceTenantsRequest {
    v1::PlaceTenantsRequest { sequence, place: Some(place) }
}

/// Returns the answer for each placement. Sends a placement again if its outcome is unknown, which can happen on a busy machine.
async fn send(world: &World, mut items: Vec<v1::PlaceTenantsRequest>) -> BTreeMap<u64, Answer> {
    let (mut all, started) = (BTreeMap::new(), Instant::now());
    while !items.is_empty() {
        assert!(started.elapsed() < 3 * TIMEOUT, "the outcome of {} placements is still unknown", items.len());
        let mut answers = world.placement.clone().place_tenants(stream::iter(items.clone())).await.unwrap().into_inner();
        while let Some(answer) = answers.message().await.unwrap() {
            assert!(all.insert(answer.sequence, answer.result.unwrap()).is_none(), "{} was answered twice", answer.sequence);
        }
        assert!(items.iter().all(|item| all.contains_key(&item.sequence)), "a placement has no answer");
        all.retain(|_, answer| !matches!(answer, Answer::Error(error) if Code::from(error.code) == Code::Unavailable));
        items.retain(|item| !all.contains_key(&item.sequence));
    }
    all
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_placement_is_acknowledged_separately() {
    let world = World::with_clusters(3, 8).await;
    let items: Vec<_> = (0..5000).map(|number| item(number, place(&format!("t{number}"), "acme"))).collect();
    let answers = send(&world, items.clone()).await;
    assert_eq!(answers.len(), 5000);
    for (sequence, answer) in &answers {
        let Answer::Acknowledgement(done) = answer else { panic!("{sequence}: {answer:?}") };
        assert_eq!(done.phase(), v1::Phase::Placed);
        assert!(done.binding.as_ref().unwrap().cluster.starts_with('c'));
    }
    assert_eq!(send(&world, items).await, answers, "a retry of the whole stream gets the first answers");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn refused_placements_do_not_end_the_stream() {
    let mut world = World::with_clusters(1, 1).await;
    let first = place("anvils", "acme");
    let far = v1::TenantSpec { constraints: Some(v1::Constraints { regions: vec!["mars".into()], ..Default::default() }), ..spec("acme") };
    let items = vec![
        item(1, first.clone()),
        item(2, v1::PlaceTenantRequest { name: "Bad".into(), ..place("x", "acme") }),
        item(3, v1::PlaceTenantRequest { dry_run: true, ..place("dry", "acme") }),
        v1::PlaceTenantsRequest { sequence: 4, place: None },
        item(5, v1::PlaceTenantRequest { spec: Some(far.clone()), wait: Some(false), ..place("rover", "acme") }),
        item(6, v1::PlaceTenantRequest { spec: Some(far), ..place("rover", "acme") }),
        item(
            7,
            v1::PlaceTenantRequest {
                request_id: new_id(),
                spec: Some(v1::TenantSpec { version: "9".into(), ..spec("acme") }),
                ..place("y", "acme")
            },
        ),
        item(8, v1::PlaceTenantRequest { request_id: String::new(), ..place("hammers", "acme") }),
    ];
    let answers = send(&world, items).await;
    let results: Vec<(u64, String)> = answers
        .iter()
        .map(|(sequence, answer)| {
            let result = match answer {
                Answer::Acknowledgement(done) => done.phase().as_str_name().to_owned(),
                Answer::Error(error) => format!("{} {:?}", error.reason, Code::from(error.code)),
            };
            (*sequence, result)
        })
        .collect();
    let expected = [
        (1, "PHASE_PLACED"),
        (2, "INVALID_FIELD InvalidArgument"),
        (3, "INVALID_FIELD InvalidArgument"),
        (4, "INVALID_FIELD InvalidArgument"),
        (5, "UNPLACEABLE FailedPrecondition"),
        (6, "PHASE_PENDING"),
        (7, "NOT_FOUND NotFound"),
        (8, "PHASE_PLACED"),
    ];
    assert_eq!(results, expected.map(|(sequence, result)| (sequence, result.to_owned())));
    // A placement from a stream can be retried with a call of `PlaceTenant`.
    let again = world.placement.place_tenant(first).await.unwrap().into_inner().tenant.unwrap();
    let Answer::Acknowledgement(done) = &answers[&1] else { panic!("the placement was acknowledged above") };
    assert_eq!((again.uid, again.status.unwrap().binding), (done.uid.clone(), done.binding.clone()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn streams_can_place_more_tenants_than_may_be_in_flight() {
    let world = World::with_clusters(1, 16).await;
    let items = |part| (0..3000).map(|number| item(number, place(&format!("t{part}-{number}"), "acme"))).collect();
    let streams = futures::future::join_all((0..4).map(|part| send(&world, items(part)))).await;
    let answers: Vec<&Answer> = streams.iter().flat_map(BTreeMap::values).collect();
    assert_eq!(answers.iter().find(|answer| !matches!(answer, Answer::Acknowledgement(_))), None);
    assert_eq!(answers.len(), 12_000);
}
