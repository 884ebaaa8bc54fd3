//! The core reads a class's `sleep` with its own scanner. These tests compare it with `serde_json`, which writes the templates.

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use roadstead_core::model::sleep::ClassSleep;
use serde_json::{Value, json};

const NAMES: [&str; 3] = ["sleep", "after", "skipVersions"];
const PIECES: [&str; 14] = ["never", "true", "sleep", "\"sleep\":", "\"", "\\", "{", "}", "[", "]", ":", ",", "\n", "ü"];

fn text(rng: &mut StdRng) -> String {
    (0..rng.random_range(0..4)).map(|_| PIECES[rng.random_range(0..PIECES.len())]).collect()
}

fn value(rng: &mut StdRng, depth: u32) -> Value {
    match rng.random_range(0..if depth == 0 { 4 } else { 9 }) {
        0 => [json!(null), json!(false), json!(-1.5)][rng.random_range(0..3)].clone(),
        1 => json!(true),
        2 => json!("never"),
        3 => json!(text(rng)),
        4 => (0..rng.random_range(0..3)).map(|_| value(rng, depth - 1)).collect(),
        _ => {
            let name = |rng: &mut StdRng| NAMES.get(rng.random_range(0..5usize)).map_or_else(|| text(rng), |name| (*name).to_owned());
            (0..rng.random_range(0..7)).map(|_| (name(rng), value(rng, depth - 1))).collect()
        }
    }
}

#[test]
fn random_templates_are_read_as_serde_json_reads_them() {
    let (mut rng, mut results) = (StdRng::seed_from_u64(1), std::collections::BTreeSet::new());
    for template in (0..5000).map(|_| value(&mut rng, 3)) {
        let sleep = &template["sleep"];
        let (is_allowed, skips_versions) = (Some(sleep.get("after").is_some_and(|after| after != "never")), sleep["skipVersions"] == true);
        for text in [format!("{template}"), format!(" {template:#}")] {
            assert_eq!(ClassSleep::of(&text), ClassSleep { is_allowed, skips_versions }, "{text}");
        }
        results.insert((is_allowed, skips_versions));
    }
    assert_eq!(results.len(), 4, "the templates must have every result");
}

#[test]
fn broken_templates_cause_no_panic_and_invent_no_idle_time() {
    let mut rng = StdRng::seed_from_u64(2);
    for _ in 0..5000 {
        let broken: String = (0..6).map(|_| text(&mut rng)).collect();
        assert_eq!(ClassSleep::of(&format!("{{{broken}")).is_allowed, Some(false), "{broken}");
    }
}
