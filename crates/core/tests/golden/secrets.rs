//! Adds the commands about tenants' secrets to a log. Requires level 10.

use roadstead_core::model::Ask;
use roadstead_core::model::migration::{Control, MoveOptions};
use roadstead_core::model::secret::{PublicKey, Resealed, Sealed, SecretCommand, SecretsReport};

use crate::common::*;

/// Sets two secrets, deletes one, and copies the other for the target of a move, which is then aborted.
pub(super) fn give_secrets(fleet: &mut Fleet) {
    let sealed = |key: u8| Sealed { key: PublicKey([key; 32]), bytes: vec![key; 3] };
    let report = |cluster: &str, key: u8, resealed| {
        let report = SecretsReport { cluster: name(cluster), uid: format!("uid-{cluster}"), key: PublicKey([key; 32]), resealed };
        Ask::Secret(SecretCommand::Report(report))
    };
    for (cluster, key) in [("keys-1", 1), ("keys-2", 2)] {
        fleet.add_cluster(crate::common::cluster(cluster, 2), 1000);
        fleet.must(copy_report(cluster, Some(Default::default()), Vec::new()));
        fleet.must(report(cluster, key, Vec::new()));
    }
    fleet.must(Ask::AdoptTenant { spec: Box::new(spec("secretive")), cluster: name("keys-1"), shard: None });
    let tenant = fleet.tenant("secretive").id;
    for secret in ["old", "smtp"] {
        let (keys, copies) = (vec!["password".to_owned()], vec![sealed(1)]);
        fleet.must(Ask::Secret(SecretCommand::Put { tenant, name: name(secret), keys, copies }));
    }
    let version = fleet.state.revision();
    fleet.must(Ask::Secret(SecretCommand::Delete { tenant, name: name("old") }));
    fleet.limit_moves(roadstead_core::model::MovePolicy::DEFAULT.at_once);
    fleet.must(Ask::MoveTenant { name: name("secretive"), to: Some(name("keys-2")), options: MoveOptions::default() });
    fleet.must(report("keys-1", 1, vec![Resealed { tenant, name: name("smtp"), version, copy: sealed(2) }]));
    assert_eq!(fleet.state.secrets_of(tenant).map(|secrets| secrets.given[&name("smtp")].copies.len()), Some(2));
    fleet.must(Ask::ControlMigration { name: name("secretive"), control: Control::Abort });
}
