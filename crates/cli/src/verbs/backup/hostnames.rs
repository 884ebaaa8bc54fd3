//! Keeps a hostname with its last owner when tenants return from backups of different times.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use roadstead_api::v1;

use super::restoring::began;

/// Removes the hostnames that another owner has in the fleet, or in a later backup. A tenant that `is_renamed` shares none with its
/// owner's tenants either, because its original may be among them. Returns each tenant with a hostname that it loses.
pub(super) fn leave_to_last_owners(
    returning: &mut [v1::CloneTenantRequest],
    living: &[v1::Tenant],
    is_renamed: bool,
) -> Vec<(String, String)> {
    let mut owners = BTreeMap::new();
    for spec in living.iter().filter_map(|tenant| tenant.spec.as_ref()) {
        owners.extend(spec.hostnames.iter().map(|hostname| (hostname.clone(), (!is_renamed).then(|| spec.owner.clone()))));
    }
    let mut latest_first = Vec::from_iter(returning);
    latest_first.sort_by_key(|it| Reverse(it.backup.as_ref().map(began)));
    let mut lost = Vec::new();
    for request in latest_first {
        let Some(v1::TenantSpec { hostnames, owner, .. }) = &mut request.spec else { continue };
        let own = Some(owner.clone());
        let taken = hostnames.extract_if(.., |hostname| *owners.entry(hostname.clone()).or_insert_with(|| own.clone()) != own);
        lost.extend(taken.map(|hostname| (request.tenant.clone(), hostname)));
    }
    lost
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spec(owner: &str) -> Option<v1::TenantSpec> {
        Some(v1::TenantSpec { owner: owner.to_owned(), hostnames: vec!["shop.example".to_owned()], ..Default::default() })
    }

    #[test]
    fn a_hostname_stays_with_the_owner_in_the_fleet_or_else_in_the_latest_backup() {
        let losers = |living: &[&str], is_renamed| {
            let mut returning = [("alpha", 1), ("beta", 3), ("beta", 2)].map(|(owner, seconds)| {
                let backup = Some(v1::Backup { time: Some(prost_types::Timestamp { seconds, nanos: 0 }), ..Default::default() });
                v1::CloneTenantRequest { tenant: format!("t{seconds}"), spec: spec(owner), backup, ..Default::default() }
            });
            let living = Vec::from_iter(living.iter().map(|owner| v1::Tenant { spec: spec(owner), ..Default::default() }));
            Vec::from_iter(leave_to_last_owners(&mut returning, &living, is_renamed).into_iter().map(|(tenant, _)| tenant))
        };
        assert_eq!(losers(&[], false), ["t1"]);
        assert_eq!(losers(&["alpha"], false), ["t3", "t2"]);
        assert_eq!(losers(&["alpha"], true), ["t3", "t2", "t1"]);
    }
}
