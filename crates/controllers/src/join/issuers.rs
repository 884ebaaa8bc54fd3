//! Finds out whether any replica issues certificates. If no replica does, agents cannot use tokens.

use std::collections::BTreeSet;

use roadstead_api::v1;

/// The address of each replica, with its status or the reason why it did not answer.
pub type Answers = [(String, Result<v1::GetStatusResponse, String>)];

/// Whether replicas issue certificates.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Issuers {
    /// At least one replica issues certificates.
    Some,
    /// Every member answered that it issues no certificates.
    None,
    /// No replica reported that it issues certificates, but the answers of some members are missing. Contains the reasons.
    Unknown(Vec<String>),
}

/// Decides from the replicas' answers whether any replica issues certificates.
#[must_use]
pub fn issuers(answers: &Answers) -> Issuers {
    let (mut members, mut answered, mut unknown) = (BTreeSet::new(), BTreeSet::new(), Vec::new());
    for (address, answer) in answers {
        match answer {
            Err(why) => unknown.push(format!("{address} did not answer: {why}")),
            Ok(status) => {
                members.extend(status.members.iter().map(|member| member.id.as_str()));
                match status.issues_certificates {
                    Some(true) => return Issuers::Some,
                    Some(false) => {
                        answered.insert(status.member_id.as_str());
                    }
                    None => unknown
                        .push(format!("{address} has version {}, which does not report whether it issues certificates", status.version)),
                }
            }
        }
    }
    if !answered.is_empty() && members.is_subset(&answered) {
        // All members have answered. An address without an answer is a second address of a member, or the address of no member.
        return Issuers::None;
    }
    if unknown.is_empty() {
        unknown.extend(members.difference(&answered).map(|member| format!("member {member} was not asked")));
    }
    Issuers::Unknown(unknown)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(member: &str, members: &[&str], issues: Option<bool>) -> (String, Result<v1::GetStatusResponse, String>) {
        let members = members.iter().map(|id| v1::Member { id: (*id).to_owned(), ..v1::Member::default() }).collect();
        let found = v1::GetStatusResponse { member_id: member.to_owned(), members, issues_certificates: issues, ..Default::default() };
        (format!("{member}:7420"), Ok(found))
    }

    fn silent(member: &str) -> (String, Result<v1::GetStatusResponse, String>) {
        (format!("{member}:7420"), Err("refused".to_owned()))
    }

    #[test]
    fn one_issuer_is_enough() {
        assert_eq!(issuers(&[silent("a"), status("b", &["a", "b"], Some(true))]), Issuers::Some);
    }

    #[test]
    fn there_is_no_issuer_only_if_every_member_says_so() {
        let all = ["a", "b"];
        let no = Some(false);
        assert_eq!(issuers(&[status("a", &all, no), status("b", &all, no)]), Issuers::None);
        assert_eq!(issuers(&[silent("old"), status("a", &all, no), status("b", &all, no)]), Issuers::None);
        let unknown = |answers: &Answers, words: &str| match issuers(answers) {
            Issuers::Unknown(why) => assert!(why.iter().any(|why| why.contains(words)), "{why:?}"),
            known @ (Issuers::Some | Issuers::None) => panic!("{known:?}"),
        };
        unknown(&[status("a", &all, no), silent("b")], "b:7420 did not answer: refused");
        unknown(&[status("a", &all, no), status("b", &all, None)], "does not report whether it issues certificates");
        unknown(&[status("a", &all, no), status("a", &all, no)], "member b was not asked");
        unknown(&[silent("a")], "a:7420 did not answer");
    }
}
