//! Until when EKS, GKE and AKS create clusters with a minor version of Kubernetes. No I/O.
//!
//! Providers move these dates, so only the dry run uses them, and never an order. The dates for AKS are from its release calendar, which names
//! months; the others are from endoflife.date. Add the new versions before each release.

use jiff::civil::{Date, date};
use serde_json::Value;

/// How long before the end a warning is given: enough to test a class with the next version.
const NOTICE_DAYS: i32 = 60;
/// The minor version of the first date in each calendar.
const FIRST_MINOR: usize = 31;

/// Ends of extended support, which is on by default.
const EKS: &[Date] = &[date(2026, 11, 26), date(2027, 3, 23), date(2027, 7, 29), date(2027, 12, 2), date(2028, 3, 27), date(2028, 8, 2)];
/// Ends of standard support.
const GKE: &[Date] = &[date(2026, 1, 16), date(2026, 4, 11), date(2026, 8, 3), date(2026, 10, 1), date(2027, 4, 11), date(2027, 8, 9)];
/// Ends of community support. An `AzureManagedControlPlane` cannot ask for long-term support.
const AKS: &[Date] = &[
    date(2025, 11, 1),
    date(2026, 3, 31),
    date(2026, 7, 31),
    date(2026, 11, 30),
    date(2027, 3, 31),
    date(2027, 6, 30),
    date(2027, 10, 31),
];

/// Checks a version for a control plane with this kind of template and this spec. Returns a warning if the version's end is near or unknown.
///
/// # Errors
/// The version has expired.
pub(super) fn check(kind: &str, spec: &Value, version: &str, today: Date) -> Result<Option<String>, String> {
    let (provider, ends) = match kind {
        "AWSManagedControlPlaneTemplate" => ("EKS", EKS),
        "GCPManagedControlPlaneTemplate" if spec["releaseChannel"] == "extended" => ("GKE's extended channel", [].as_slice()),
        "GCPManagedControlPlaneTemplate" => ("GKE", GKE),
        "AzureManagedControlPlaneTemplate" => ("AKS", AKS),
        _ => return Ok(None),
    };
    let minor = version.strip_prefix("v1.").and_then(|rest| rest.split('.').next()?.parse::<usize>().ok());
    let Some(&end) = minor.and_then(|minor| ends.get(minor.saturating_sub(FIRST_MINOR))) else {
        return Ok(Some(format!("this release of Roadstead does not know how long {provider} offers {version}")));
    };
    let problem = format!("by its published schedule, {provider} does not offer {version} after {end}: raise cloud.template.version");
    if today > end { Err(problem) } else { Ok(((end - today).get_days() <= NOTICE_DAYS).then_some(problem)) }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_version_gets_a_warning_before_it_expires() {
        let on = |version, today| check("AzureManagedControlPlaneTemplate", &Value::Null, version, today);
        assert_eq!(on("v1.34.1", date(2026, 9, 30)), Ok(None));
        assert!(on("v1.34.1", date(2026, 11, 30)).unwrap().is_some());
        assert!(on("v1.34.1", date(2026, 12, 1)).unwrap_err().contains("AKS does not offer v1.34.1 after 2026-11-30"));
        assert!(on("v1.20.0", date(2026, 9, 30)).is_err());
    }

    #[test]
    fn a_version_without_a_known_end_never_expires() {
        for (kind, channel, version, is_warned) in [
            ("GCPManagedControlPlaneTemplate", "regular", "v1.999.0", true),
            ("GCPManagedControlPlaneTemplate", "extended", "v1.34.1", true),
            ("KubeadmControlPlaneTemplate", "", "v1.20.0", false),
        ] {
            assert_eq!(check(kind, &json!({"releaseChannel": channel}), version, Date::MAX).unwrap().is_some(), is_warned);
        }
    }
}
