//! Explains a placement decision in words: which cluster takes the tenant, why this cluster is the best, and why other clusters do not fit.
//!
//! The service sends score terms and causes with machine-readable names; this module writes the text.

use roadstead_api::v1;

use super::{Paint, Table, indented, paint, status};

/// Size of one step of the score term `share`, in millionths of the cluster's fullest limit.
const SHARE_STEP_PPM: u64 = 16;
/// The greatest value of the score term `node` in a pool with the policy `pack`: the largest pod uses all free room of a node.
const MAX_NODE_TERM: i64 = 127;
/// Decimals of a percentage. A percentage has more than one decimal only if two different clusters would look equal. Four decimals show
/// every step of the score term `share`.
const DECIMALS: std::ops::RangeInclusive<usize> = 1..=4;

/// The answer to `roadstead explain`: where a tenant is, why it was placed there, and how it would be placed now.
#[must_use]
pub fn explained(name: &str, answer: &v1::ExplainTenantResponse, colour: bool) -> String {
    let tenant = answer.tenant.clone().unwrap_or_default();
    let binding = tenant.status.as_ref().and_then(|status| status.binding.as_ref());
    let place = binding.map(|binding| format!(" on {} shard {}", binding.cluster, binding.shard)).unwrap_or_default();
    let mut text = format!("{} {}{place}\n", paint(&format!("tenant/{name}"), Paint::Bold, colour), status::phase_column(&tenant));
    if !answer.kept_reason.is_empty() {
        let label = if binding.is_some() { "decision at placement" } else { "waits because" };
        text.push_str(&format!("{label}: {}\n", answer.kept_reason));
    }
    if let Some(now) = &answer.now {
        text.push_str(&format!("decision now (revision {}): ", status::revision(answer.revision.as_ref())));
        let same = now.would_bind.is_none() && now.summary == answer.kept_reason;
        let now = if same { v1::Explanation { summary: "unchanged".to_owned(), ..now.clone() } } else { now.clone() };
        text.push_str(&explanation(&now, colour));
    }
    if !answer.shortages.is_empty() {
        text.push_str(&format!("\nNo further capacity is rented:\n{}", indented(&answer.shortages.join("\n"))));
    }
    text
}

/// Describes one decision: the chosen cluster with the reason, the clusters that fit, and the causes why other clusters do not fit.
#[must_use]
pub fn explanation(explanation: &v1::Explanation, colour: bool) -> String {
    let mut text = match &explanation.would_bind {
        Some(binding) => format!("{} shard {}{}\n", binding.cluster, binding.shard, advantage(&explanation.candidates)),
        None => format!("{}\n", explanation.summary),
    };
    if !explanation.candidates.is_empty() {
        let mut table = Table::new(&["RANK", "CLUSTER", "COMPARED BY"]);
        for candidate in &explanation.candidates {
            let terms: Vec<String> = candidate.terms.iter().filter_map(term_in_words).collect();
            let warnings = candidate.warnings.iter().map(|warning| format!(" ({warning})")).collect::<String>();
            table.row(vec![candidate.rank.to_string(), candidate.cluster.clone(), terms.join(", ") + &warnings]);
        }
        let shown = u32::try_from(explanation.candidates.len()).unwrap_or(u32::MAX);
        text.push_str(&format!("clusters that fit: {}", explanation.candidate_count.max(shown)));
        text.push_str(&if explanation.candidate_count > shown { format!("; the best {shown}:\n") } else { "\n".to_owned() });
        text.push_str(&indented(&table.render(colour)));
    }
    if !explanation.refusals.is_empty() {
        text.push_str("clusters that do not fit, by cause (a cluster can have several; --every-cluster lists each cluster):\n");
        let mut table = Table::new(&["CLUSTERS", "CAUSE", "CLOSEST CLUSTER"]);
        for refusal in &explanation.refusals {
            table.row(vec![refusal.count.to_string(), cause_in_words(refusal), refusal.message.clone()]);
        }
        text.push_str(&indented(&table.render(colour)));
    }
    if explanation.would_bind.is_none() && !explanation.candidates.is_empty() {
        // A cluster fits but the tenant would not be bound, so the cause is a quota.
        text.push_str("\nNext: raise the owner's quota in the policy, or delete other tenants of the owner\n");
    } else if explanation.would_bind.is_none() {
        text.push_str(&next_steps(&explanation.refusals));
    }
    text
}

/// Describes one term of a cluster's score. `None` if the term has its normal value. `core::schedule::score` defines the terms.
fn term_in_words(term: &v1::ScoreTerm) -> Option<String> {
    let amount = term.value.unsigned_abs();
    match (term.name.as_str(), term.value) {
        ("taints" | "preferences", 0) | ("node", 1) => None,
        ("pool", _) => Some(format!("pool rank {}", amount + 1)),
        ("taints", _) => Some(format!("taints not tolerated: {amount}")),
        ("preferences", _) => Some(format!("preferences met: {}", term.value)),
        ("node", 0) => Some("no node has room now".to_owned()),
        ("node", _) => Some(format!("node fit {}", node_fit(term.value))),
        ("share", _) => Some(format!("{} full", fullness(amount, *DECIMALS.start()))),
        (other, value) => Some(format!("{other} {value}")),
    }
}

/// Why the best cluster ranks before the second cluster. The reason is the first score term in which the two clusters differ.
fn advantage(candidates: &[v1::Candidate]) -> String {
    let [first, second, ..] = candidates else {
        return if candidates.is_empty() { String::new() } else { ", the only cluster that fits".to_owned() };
    };
    let next = &second.cluster;
    let pairs = || first.terms.iter().zip(&second.terms);
    let Some((own, other)) = pairs().find(|(own, other)| own.value != other.value) else {
        return format!(", equal to {next} in every comparison, but declared earlier");
    };
    let [more, less] = [own.value, other.value].map(i64::unsigned_abs);
    let reason = match own.name.as_str() {
        "pool" => format!("its pool comes before the pool of {next}"),
        "taints" => format!("fewer taints are not tolerated ({more}, {next}: {less})"),
        "preferences" => format!("it meets more preferences (weight {}, {next}: {})", own.value, other.value),
        "node" if other.value == 0 => format!("a node has room for the largest pod now, and none in {next}"),
        "node" => format!("the largest pod leaves less over on a node (fit {}, {next}: {})", node_fit(own.value), node_fit(other.value)),
        "share" => {
            let decimals = DECIMALS.into_iter().find(|decimals| fullness(more, *decimals) != fullness(less, *decimals));
            let [own_share, other_share] = [more, less].map(|steps| fullness(steps, decimals.unwrap_or(*DECIMALS.end())));
            let (relation, policy) = if more < less { ("less full", "") } else { ("fuller", ", and its pool packs") };
            format!("it is {relation} ({own_share}, {next}: {other_share}){policy}")
        }
        name => format!("{name} is {} ({next}: {})", own.value, other.value),
    };
    format!(" because {reason}")
}

/// The used percentage of a cluster's fullest limit. `steps` is the value of the score term `share`.
fn fullness(steps: u64, decimals: usize) -> String {
    // The conversion to f64 is exact, because a full cluster has only 62,500 steps.
    format!("{:.decimals$}%", steps.saturating_mul(SHARE_STEP_PPM) as f64 / 10_000.0)
}

/// How closely the largest pod fits on a node, in percent.
fn node_fit(value: i64) -> String {
    format!("{}%", value * 100 / MAX_NODE_TERM)
}

fn cause_in_words(refusal: &v1::Refusal) -> String {
    refusal.cause.replace('_', " ")
}

/// What to do if no cluster takes a tenant: one line for each remedy, with the causes that the remedy removes.
fn next_steps(refusals: &[v1::Refusal]) -> String {
    let mut steps: Vec<(&str, Vec<String>)> = Vec::new();
    for refusal in refusals {
        let (Some(remedy), cause) = (remedy(&refusal.cause), cause_in_words(refusal)) else { continue };
        match steps.iter_mut().find(|(known, _)| *known == remedy) {
            Some((_, causes)) if causes.contains(&cause) => {}
            Some((_, causes)) => causes.push(cause),
            None => steps.push((remedy, vec![cause])),
        }
    }
    if steps.is_empty() {
        return String::new();
    }
    let lines = steps.iter().map(|(remedy, causes)| format!("  {}: {remedy}\n", causes.join(", ")));
    format!("\nNext: remove all causes of at least one cluster:\n{}", lines.collect::<String>())
}

/// The remedy for a cause. `None` for an unknown cause, which a newer version of the service may send.
fn remedy(cause: &str) -> Option<&'static str> {
    Some(match cause {
        "dedicated" | "cluster" | "pool" | "provider" | "region" | "zone" | "residency" | "label" | "taint" | "together" | "apart"
        | "owner_limit" | "constraint" => "change `spec.constraints` of the tenant, or add a cluster that meets them",
        "largest_pod" => "add larger nodes, or use a class with smaller pods",
        "cpu" | "memory" | "pods" | "storage" | "attachments" | "overfull" => "add nodes or a cluster, or delete tenants",
        "volumes" => "create a PersistentVolume of this size and StorageClass",
        "tenant_cap" | "shards" => "raise `tenantCap` and `maxShards` of a cluster, or add a cluster",
        "spending_limit" => "raise `spendingLimit` of the pool: `roadstead get spend` shows its rent",
        "cordoned" => "run `roadstead uncordon CLUSTER`",
        "draining" => "run `roadstead uncordon CLUSTER`, which ends the drain",
        "silent" => "check the agent: `roadstead describe cluster CLUSTER` shows its last contact",
        "fenced" => "wait until the cluster's agent has reported: `roadstead admin status` lists the missing clusters",
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn candidate(cluster: &str, terms: [i64; 5]) -> v1::Candidate {
        let names = ["pool", "taints", "preferences", "node", "share"];
        let terms = names.into_iter().zip(terms).map(|(name, value)| v1::ScoreTerm { name: name.to_owned(), value });
        v1::Candidate { cluster: cluster.to_owned(), terms: terms.collect(), ..v1::Candidate::default() }
    }

    #[test]
    fn the_first_term_that_differs_is_the_reason() {
        let best = candidate("eu-1", [0, 0, 50, 1, -2142]);
        let reason = |other: [i64; 5]| advantage(&[best.clone(), candidate("eu-2", other)]);
        assert_eq!(reason([0, 0, 50, 1, -3000]), " because it is less full (3.4%, eu-2: 4.8%)");
        assert_eq!(reason([0, 0, 50, 1, -2143]), " because it is less full (3.427%, eu-2: 3.429%)");
        assert_eq!(reason([0, 0, 0, 1, -3000]), " because it meets more preferences (weight 50, eu-2: 0)");
        assert_eq!(reason([0, 0, 50, 0, 0]), " because a node has room for the largest pod now, and none in eu-2");
        assert_eq!(reason([0, -1, 50, 1, 0]), " because fewer taints are not tolerated (0, eu-2: 1)");
        assert_eq!(reason([-1, 0, 50, 1, 0]), " because its pool comes before the pool of eu-2");
        assert_eq!(reason([0, 0, 50, 1, -2142]), ", equal to eu-2 in every comparison, but declared earlier");
        let packed = [candidate("eu-1", [0, 0, 0, 90, 2142]), candidate("eu-2", [0, 0, 0, 90, 2000])];
        assert_eq!(advantage(&packed), " because it is fuller (3.4%, eu-2: 3.2%), and its pool packs");
        assert_eq!(advantage(&packed[..1]), ", the only cluster that fits");
    }

    #[test]
    fn terms_are_words_and_percent() {
        let words = |terms| candidate("eu-1", terms).terms.iter().filter_map(term_in_words).collect::<Vec<_>>().join(", ");
        assert_eq!(words([0, 0, 0, 1, -2142]), "pool rank 1, 3.4% full");
        let all = "pool rank 3, taints not tolerated: 1, preferences met: 50, node fit 70%, 100.0% full";
        assert_eq!(words([-2, -1, 50, 90, 62_500]), all);
        assert_eq!(words([0, 0, 0, 0, 0]), "pool rank 1, no node has room now, 0.0% full");
        assert_eq!(term_in_words(&v1::ScoreTerm { name: "latency".to_owned(), value: -3 }).as_deref(), Some("latency -3"));
    }

    #[test]
    fn a_tenant_that_fits_nowhere_gets_one_next_step_for_each_remedy() {
        let refusal = |cause: &str| v1::Refusal { cause: cause.to_owned(), ..v1::Refusal::default() };
        let steps = next_steps(&["residency", "largest_pod", "region", "residency", "gravity"].map(refusal));
        assert_eq!(
            steps,
            "\nNext: remove all causes of at least one cluster:\n  residency, region: change `spec.constraints` of the tenant, or add a \
             cluster that meets them\n  largest pod: add larger nodes, or use a class with smaller pods\n"
        );
        assert_eq!(next_steps(&[refusal("gravity")]), "");
    }
}
