//! `simulate --trace` and `simulate --density`, which need no server.

use std::process::{Command, Output};

use serde_json::Value;

fn simulate(arguments: &[&str]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_roadstead"));
    command.current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../../examples/history"));
    command.args(["simulate", "-f=fleet.yaml", "-o=json"]).args(arguments).output().expect("the program starts")
}

fn runs(arguments: &[&str]) -> Value {
    let output = simulate(arguments);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_slice::<Value>(&output.stdout).expect("JSON")["runs"].take()
}

#[test]
fn a_stricter_goal_lets_fewer_tenants_wait_and_costs_more() {
    let runs = runs(&["--trace=signups.csv", "--vary=waiting.percent=1,30"]);
    let both = |pointer| [0, 1].map(|run| runs[run].pointer(pointer).and_then(Value::as_f64).expect("a number"));
    let ([strict, lax], [dear, cheap]) = (both("/waiting/percent"), both("/bill/totalMicros"));
    assert!(strict <= 1.0 && 1.0 < lax && lax <= 30.0 && dear > cheap, "{strict} % for {dear}, {lax} % for {cheap}");
}

#[test]
fn tenants_come_home_once_when_own_machines_are_added() {
    let arguments = ["--trace=signups.csv", "--then=2031-03-18=more-racks.yaml"];
    let run = &runs(&arguments)[0];
    assert!(run["moves"]["total"].as_u64() > Some(10) && run["moves"]["total"] == run["moves"]["tenants"], "{}", run["moves"]);
    assert!(run["clusters"][0]["released"].as_str().is_some_and(|at| at.starts_with("2031-03-18")), "{}", run["clusters"]);
    assert_eq!(*run, runs(&arguments)[0], "the same input gives the same result");
}

#[test]
fn the_bill_and_the_wait_follow_from_prices_and_lead_times_and_the_page_shows_text_as_text() {
    let folder = tempfile::tempdir().expect("a folder");
    let [trace, page] = ["trace.csv", "page.html"].map(|name| folder.path().join(name).display().to_string());
    std::fs::write(&trace, "name;created;region;<b>\na;1.3.2031 14:00;eu-west-1\n").expect("written");
    std::fs::write(&page, "an earlier page").expect("written");
    let run = &runs(&["--trace", &trace, "--html", &page, "--vary=prices.gbMonth=0"])[0];
    assert_eq!((&run["bill"]["totalMicros"], &run["waiting"]["waited"]), (&(10 * 490_000).into(), &1.into()));
    assert!(run["waiting"]["longestSeconds"].as_u64().is_some_and(|seconds| (300..=2100).contains(&seconds)));
    assert!(std::fs::read_to_string(page).expect("a page").contains("not used: &lt;b>"));
}

#[test]
fn all_waits_are_measured_by_the_strictest_limit_even_if_it_comes_later() {
    let folder = tempfile::tempdir().expect("a folder");
    let [trace, later] = ["trace.csv", "later.yaml"].map(|name| folder.path().join(name).display().to_string());
    std::fs::write(&trace, "name,created,region\na,2031-03-01 14:00,eu-west-1\nb,2031-03-03 14:00,\n").expect("written");
    let fleet = include_str!("../../../examples/history/fleet.yaml");
    for (limit, expected) in [("2h", 60), ("5s", 5)] {
        std::fs::write(&later, fleet.replace("  cloud:\n", &format!("  cloud:\n    waiting: {{longerThan: {limit}}}\n"))).expect("written");
        let run = &runs(&["--trace", &trace, &format!("--then=2031-03-02={later}")])[0];
        assert_eq!((&run["waiting"]["longerThanSeconds"], &run["waiting"]["waited"]), (&expected.into(), &1.into()));
    }
}

#[test]
fn a_steady_forecast_does_not_release_and_rent_a_cluster_every_hour() {
    let folder = tempfile::tempdir().expect("a folder");
    let [trace, small] = ["trace.csv", "small.yaml"].map(|name| folder.path().join(name).display().to_string());
    std::fs::write(&trace, "name,created\na,2031-03-01 10:00\nb,2031-03-01 10:00\nc,2031-03-03 10:00\n").expect("written");
    let fleet = include_str!("../../../examples/history/fleet.yaml");
    std::fs::write(&small, fleet.replace("  provider: own\n", "  provider: own\n  tenantCap: 4\n")).expect("written");
    let clusters = &runs(&["--trace", &trace, &format!("--then=2031-03-02={small}")])[0]["clusters"];
    assert_eq!(clusters.as_array().map(Vec::len), Some(2), "{clusters}");
}

#[test]
fn a_tenant_that_never_gets_a_place_shows_however_short_its_wait() {
    let trace = tempfile::NamedTempFile::new().expect("a file");
    let rows = "name,created,deleted,region\na,2031-03-01 10:00:00,2031-03-01 10:00:20,eu-west-1\nb,2031-03-01 23:59:30,,eu-west-1\n";
    std::fs::write(&trace, rows).expect("written");
    let run = &runs(&["--trace", &trace.path().display().to_string()])[0];
    assert!(run["waiting"]["waited"] == 1 && run["warnings"].to_string().contains("before they got a place: 1"), "{}", run["warnings"]);
}

#[test]
fn no_nodes_are_rented_ahead_that_are_too_small_for_every_expected_pod() {
    let run = &runs(&["--trace=signups.csv", "--vary=node.cpu=400m"])[0];
    assert!(run["bill"]["totalMicros"] == 0 && run["waiting"]["pendingAtEnd"].as_u64() > Some(0), "{}", run["bill"]);
}

#[test]
fn a_mistake_is_named_before_anything_is_replayed() {
    for (argument, expected) in [
        ("--vary=probabilty=90", "unknown field `probabilty`"),
        ("--vary=probability=100", "from 50 to 99.9"),
        ("--class=mall", "signups.csv:2: the class \"mall\" is unknown; the fleet has shop@1.0.0"),
        ("--then=2030-01-01=more-racks.yaml", "the trace begins on 2031-03-01"),
        ("--html=.", "does not end in .html"),
    ] {
        let output = simulate(&["--trace=signups.csv", argument]);
        let message = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.code() == Some(2) && message.contains(expected), "{argument}: {message}");
    }
}

#[test]
fn the_density_load_needs_no_documents_and_less_room_than_without_sleep() {
    let run = |arguments: &[&str]| Command::new(env!("CARGO_BIN_EXE_roadstead")).arg("simulate").args(arguments).output().expect("starts");
    let output = run(&["--density=200", "--awake=10,20", "--seed=2", "-o=json"]);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let found: Value = serde_json::from_slice(&output.stdout).expect("JSON");
    let number = |pointer| found.pointer(pointer).and_then(Value::as_u64).expect("a number");
    assert!((20..100).contains(&number("/recommendedSleepShare")) && number("/wakes") > 0, "{found}");
    assert!(number("/needed/pods") < number("/withoutSleep/pods"), "{found}");
    for wrong in [&["--density", "--awake=20,10"][..], &["--density=0"], &["--density", "-f=fleet.yaml"], &["--awake=5,12"], &[]] {
        assert_eq!(run(wrong).status.code(), Some(2), "{wrong:?}");
    }
}

#[test]
fn tenants_that_may_sleep_count_with_the_share_of_their_pool() {
    let folder = tempfile::tempdir().expect("a folder");
    let document = |kind, spec| format!("---\napiVersion: roadstead.dev/v1\nkind: {kind}\nmetadata: {{name: own}}\nspec: {{{spec}}}\n");
    let fleet = [
        document("Pool", "kind: home, sleepShare: 20"),
        document("Cluster", "pool: own, provider: own, region: eu, capacity: {allocatable: {cpu: 2, memory: 9Gi, pods: 9}}"),
        document(
            "Class",
            "version: '1', retain: 0s, sleep: {after: 15m}, requests: {cpu: 1, memory: 1Gi, pods: 1, largestPod: {cpu: 1, memory: 1Gi}}",
        ),
    ];
    let rows: Vec<String> = (1..=4).map(|hour| format!("t{hour},2031-03-14T0{hour}:00:00Z\n")).collect();
    std::fs::write(folder.path().join("fleet.yaml"), fleet.concat()).expect("written");
    std::fs::write(folder.path().join("trace.csv"), format!("name,created\n{}", rows.concat())).expect("written");
    let mut command = Command::new(env!("CARGO_BIN_EXE_roadstead"));
    let output =
        command.current_dir(&folder).args(["simulate", "-f=fleet.yaml", "--trace=trace.csv"]).output().expect("the program starts");
    let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success() && said.contains("has `sleep`") && !said.contains("without a place"), "{said}");
}
