//! The steps of `cargo xtask test`. They run in several lanes at the same time, so that all processors are always busy.

use std::path::PathBuf;
use std::process::Command;
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::ScopedJoinHandle;

use anyhow::{Context, Result, anyhow, bail};

use crate::command::{cargo, command, target};
use crate::rust_tests::{self, Kind, Suite};
use crate::step::{Outcome, Step};
use crate::summary::Summary;
use crate::{clients, links, protos, purity, reference, tools, ui};

/// Number of tests with processes that run at the same time. On a small machine, more tests would only wait for each other.
const PROCESS_TESTS: &str = "2";
/// Number of suites with Kubernetes that run at the same time, each with [`PROCESS_TESTS`] tests. These tests often wait, but each
/// further cluster uses processor time even while it is idle, and then a pod needs a minute to start.
const KUBERNETES_SUITES: usize = 2;
/// The suite whose tests each have several whole clusters, and so run one after the other.
const REAL_CLUSTERS: &str = "real_clusters";
/// The suite with moves between local clusters, and how many of its tests run at the same time. They mostly wait, and no Kubernetes runs
/// beside them.
const MOVING: &str = "moving";
const MOVING_TESTS: usize = 4;
/// The test binary of `tests/`. Each of its modules is a suite.
const PRODUCT: &str = "product";
/// The simulator's suite, which only computes.
const SIMULATIONS: &str = "simulations";
/// Suites that need a control plane of Kubernetes, slowest first.
const CONTROL_PLANE_TESTS: [&str; 7] = ["interpreter", "agent_certificates", "bridge", "join", "testbed", "inventory", "cluster_profiles"];
/// Suites that also need nodes with real pods, slowest first.
const NODE_TESTS: [&str; 9] = [
    REAL_CLUSTERS,
    "provider",
    "installed",
    "agent_pods",
    "network_policies",
    "spillover",
    "clusters_up",
    "stop_commands",
    "whole_clusters",
];

/// The step that other steps wait for.
const BUILD: &str = "build";
/// The steps that run only if they are named, because the first build of their tools takes minutes.
const CERTIFICATES: &str = "certificates";
const PLATFORMS: &str = "platforms";
/// These steps also run only if they are named, because each needs two whole clusters of its own for minutes.
const ADOPTION: &str = "adoption";
const BACKUPS: &str = "backups";
const SLEEP: &str = "sleep";
const PRODUCTION: &str = "production";
const PLATFORM_TESTS: [&str; 2] = [PLATFORMS, "check"];

struct Check {
    name: &'static str,
    what: &'static str,
    /// Whether the step takes minutes. `--quick` leaves out such steps.
    slow: bool,
    lane: Lane,
    body: fn(&Step, &Built) -> Result<Outcome>,
}

/// The steps of a lane run one after the other. A step that needs the results of another lane waits for them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Lane {
    /// Runs beside all stages. Builds the programs and tests that the other lanes run, and then runs the steps that only compute. These
    /// steps use only processor time that the other lanes leave.
    Computes,
    /// Short checks.
    Lints,
    /// Builds the programs of Kubernetes, then runs the tests that need them.
    Kubernetes,
    /// The unit tests, and then [`MOVING`].
    Units,
    /// Tests with a browser or with the packages for other languages.
    Clients,
    /// The other tests with processes.
    Processes,
}

/// The lanes of a stage run at the same time, and the stages one after the other. No other test runs beside real clusters: on two cores,
/// their pods would need minutes to start, and the product's own time limits would end gates and calls.
const STAGES: [&[Lane]; 2] = [&[Lane::Lints, Lane::Kubernetes], &[Lane::Units, Lane::Clients, Lane::Processes]];

#[rustfmt::skip]
const CHECKS: [Check; 28] = [
    Check { name: "rustfmt", what: "formatting", slow: false, lane: Lane::Lints, body: rustfmt },
    Check { name: "purity", what: "allowed dependencies between crates; no circles between files; no I/O, clock or randomness in pure crates", slow: false, lane: Lane::Lints, body: |step, _| purity::check(step) },
    Check { name: "api-docs", what: "docs/reference/api.md matches the protos", slow: false, lane: Lane::Lints, body: |step, _| reference::check(step) },
    Check { name: "links", what: "links between Markdown pages", slow: false, lane: Lane::Lints, body: |step, _| links::check(step) },
    Check { name: "buf-lint", what: "the protos' style", slow: false, lane: Lane::Lints, body: |step, _| protos::lint(step) },
    Check { name: "buf-breaking", what: "the protos stay compatible", slow: false, lane: Lane::Lints, body: |step, _| protos::breaking(step) },
    Check { name: BUILD, what: "all programs and tests that later steps run", slow: false, lane: Lane::Computes, body: |step, built| built.suites(step).map(|_| Outcome::ok("")) },
    Check { name: "unit", what: "tests inside the crates", slow: false, lane: Lane::Units, body: unit },
    Check { name: "clippy", what: "lints; warnings are errors", slow: false, lane: Lane::Computes, body: clippy },
    Check { name: "docs", what: "rustdoc; warnings are errors", slow: false, lane: Lane::Computes, body: rustdoc },
    Check { name: "deny", what: "licences, duplicates, sources of dependencies", slow: false, lane: Lane::Computes, body: deny },
    Check { name: "advisories", what: "known vulnerabilities of dependencies", slow: false, lane: Lane::Computes, body: advisories },
    Check { name: "simulations", what: "some hundred seeds of the simulator, and its planted faults; `cargo xtask simulate` runs thousands", slow: true, lane: Lane::Computes, body: simulations },
    Check { name: "tools", what: "the programs of Kubernetes, built once from their sources", slow: true, lane: Lane::Kubernetes, body: kubernetes_tools },
    Check { name: "kubernetes", what: "tests with real Kubernetes, among them sleep, adoption, a move and a failover in one pair of clusters", slow: true, lane: Lane::Kubernetes, body: kubernetes },
    Check { name: MOVING, what: "moves, backups and sleep in local clusters", slow: true, lane: Lane::Units, body: moving },
    Check { name: CERTIFICATES, what: "certificates from cert-manager and an ACME server; runs only if it is named", slow: true, lane: Lane::Kubernetes, body: certificates },
    Check { name: PLATFORMS, what: "the providers' classes, external-dns, Flux, Traefik, IPv6, traits of OpenShift, and the faults that `check` finds; runs only if it is named", slow: true, lane: Lane::Kubernetes, body: platforms },
    Check { name: ADOPTION, what: "namespaces of Helm and kubectl are adopted, moved, updated and released; a chart with CloudNativePG is imported and moved; runs only if it is named", slow: true, lane: Lane::Kubernetes, body: adoption },
    Check { name: BACKUPS, what: "PostgreSQL is backed up from CSI snapshots to S3 under load, and restored; runs only if it is named", slow: true, lane: Lane::Kubernetes, body: backups },
    Check { name: SLEEP, what: "a shop takes a spare, sleeps, wakes and moves in whole clusters; runs only if it is named", slow: true, lane: Lane::Kubernetes, body: sleep },
    Check { name: PRODUCTION, what: "the commands of \"Production in an hour\" in whole clusters; runs only if it is named", slow: true, lane: Lane::Kubernetes, body: production },
    Check { name: "ruff", what: "lints and formatting of Python files", slow: false, lane: Lane::Lints, body: ruff },
    Check { name: "go", what: "lints and formatting of Go files", slow: false, lane: Lane::Lints, body: |step, _| clients::check_go(step) },
    Check { name: "ui-lint", what: "lints, formatting and types of the page of `roadstead ui`", slow: false, lane: Lane::Lints, body: |step, _| ui::lint(step) },
    Check { name: "ui", what: "the page of `roadstead ui` in a browser", slow: true, lane: Lane::Clients, body: |step, built| ui::test(step, || built.suites(step).map(|_| binary())) },
    Check { name: "clients", what: "the client packages for Python, Go and TypeScript; examples/backend and random requests against the portal", slow: true, lane: Lane::Clients, body: |step, built| built.suites(step).and_then(|_| clients::test(step, &binary())) },
    Check { name: "integration", what: "tests of whole crates and with real processes", slow: true, lane: Lane::Processes, body: integration },
];

/// Runs all steps, or only the steps named in `only`. Returns whether no step failed.
pub(crate) fn test(only: &[String], quick: bool, list: bool, verbose: bool) -> Result<bool> {
    if list {
        for check in &CHECKS {
            println!("{:<14} {}{}", check.name, check.what, if check.slow { " (minutes)" } else { "" });
        }
        return Ok(true);
    }
    if let Some(unknown) = only.iter().find(|name| !CHECKS.iter().any(|check| check.name == name.as_str())) {
        bail!("no step is called {unknown}; `cargo xtask test --list` names them");
    }
    let (summary, built) = (Summary::new(), Built::default());
    let run = |lane: Lane| -> Result<()> {
        for check in CHECKS.iter().filter(|check| check.lane == lane) {
            let named = only.iter().any(|name| name == check.name);
            if only.is_empty() && [CERTIFICATES, PLATFORMS, ADOPTION, BACKUPS, SLEEP, PRODUCTION].contains(&check.name) {
                summary.step(check.name, verbose, |_| Ok(Outcome::ByDesign(format!("run `cargo xtask test {}`", check.name))))?;
            } else if named || (only.is_empty() && !(quick && check.slow)) {
                summary.step(check.name, verbose, |step| {
                    // Tests with processes take longest, so steps that only compute run at the lowest priority.
                    if check.lane == Lane::Computes && check.name != BUILD {
                        step.run_in_background();
                    }
                    (check.body)(step, &built)
                })?;
            } else if only.is_empty() {
                summary.step(check.name, verbose, |_| Ok(Outcome::ByDesign("--quick".to_owned())))?;
            }
        }
        Ok(())
    };
    let join = |lane: ScopedJoinHandle<'_, Result<()>>| lane.join().map_err(|_| anyhow!("a thread that runs steps panicked"))?;
    std::thread::scope(|scope| {
        let computes = scope.spawn(|| run(Lane::Computes));
        for stage in STAGES {
            let lanes: Vec<_> = stage.iter().map(|lane| scope.spawn(|| run(*lane))).collect();
            lanes.into_iter().try_for_each(join)?;
        }
        join(computes)
    })?;
    Ok(summary.print())
}

/// All suites, built once in a run.
#[derive(Default)]
struct Built(Mutex<Option<Arc<[Suite]>>>);

impl Built {
    /// The first call builds all test binaries. Other calls wait for this build.
    fn suites(&self, step: &Step) -> Result<Arc<[Suite]>> {
        let mut built = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if built.is_none() {
            let mut suites = Vec::new();
            for binary in rust_tests::build(step, &["--tests"])?.context("the workspace does not build")? {
                suites.extend(if binary.name == PRODUCT { binary.modules()? } else { vec![binary] });
            }
            *built = Some(suites.into());
        }
        Ok(built.clone().expect("the suites were stored above"))
    }

    /// The suites with these names, in this order.
    fn named(&self, step: &Step, names: &[&str]) -> Result<Vec<Suite>> {
        let all = self.suites(step)?;
        let find = |name: &&str| all.iter().find(|suite| suite.kind == Kind::Integration && suite.name == *name).cloned();
        names.iter().map(|name| find(name).ok_or_else(|| anyhow!("there is no suite {name}"))).collect()
    }

    /// One suite, of which so many tests run at the same time.
    fn with_threads(&self, step: &Step, name: &str, threads: usize) -> Result<Vec<Suite>> {
        let mut suites = self.named(step, &[name])?;
        suites.iter_mut().for_each(|suite| suite.threads = Some(threads));
        Ok(suites)
    }
}

fn rustfmt(step: &Step, _: &Built) -> Result<Outcome> {
    component(step, "rustfmt", "fmt")?;
    step.all(&mut [cargo(&["fmt", "--all", "--check"])])
}

pub(crate) fn build(step: &Step) -> Result<Outcome> {
    Built::default().suites(step).map(|_| Outcome::ok(""))
}

fn clippy(step: &Step, _: &Built) -> Result<Outcome> {
    component(step, "clippy", "clippy")?;
    step.all(&mut [cargo(&["clippy", "--workspace", "--all-targets", "--keep-going", "--", "-D", "warnings"])])
}

fn rustdoc(step: &Step, _: &Built) -> Result<Outcome> {
    // With the examples, dependencies have the features of tests, and are not checked again after `clippy`.
    let mut doc = cargo(&["doc", "--no-deps", "--workspace", "--lib", "--bins", "--examples"]);
    doc.env("RUSTDOCFLAGS", "-D warnings");
    step.all(&mut [doc])
}

/// Adds a component of the Rust toolchain if it is missing.
fn component(step: &Step, name: &str, verb: &str) -> Result<()> {
    if !step.run(&mut cargo(&[verb, "--version"]))? {
        step.run(command("rustup").args(["component", "add", name]))?;
    }
    Ok(())
}

fn deny(step: &Step, _: &Built) -> Result<Outcome> {
    match tools::cargo_deny(step)? {
        Ok(program) => {
            // The offline check of licences needs the sources of all dependencies. If this command fails without a network, the sources may
            // be present already.
            step.run(&mut cargo(&["fetch", "--locked", "--quiet"]))?;
            step.all(&mut [with(program, &["--offline", "check", "bans", "licenses", "sources"])])
        }
        Err(why) => Ok(Outcome::Missing(why)),
    }
}

/// Whether cargo-deny has a copy of the advisory database.
fn has_advisories() -> bool {
    let home = std::env::var_os("CARGO_HOME").map(PathBuf::from);
    let home = home.or_else(|| std::env::var_os("HOME").map(|home| PathBuf::from(home).join(".cargo")));
    let Ok(databases) = std::fs::read_dir(home.unwrap_or_default().join("advisory-dbs")) else { return false };
    databases.flatten().any(|database| database.path().join(".git").is_dir())
}

fn advisories(step: &Step, _: &Built) -> Result<Outcome> {
    if !has_advisories() {
        let why = "the check uses only a local copy of the advisory database, and there is none; `cargo deny fetch` creates one";
        return Ok(Outcome::ByDesign(why.to_owned()));
    }
    match tools::cargo_deny(step)? {
        Ok(program) => step.all(&mut [with(program, &["--offline", "check", "advisories"])]),
        Err(why) => Ok(Outcome::Missing(why)),
    }
}

fn unit(step: &Step, built: &Built) -> Result<Outcome> {
    let all = built.suites(step)?;
    let unit = all.iter().filter(|binary| binary.kind == Kind::Unit).cloned().collect();
    // A test that lacks one of these programs reports itself as not run.
    let _missing = (tools::file_systems(step)?, tools::skopeo(step)?, tools::nginx(step)?, tools::restic(step)?);
    let path = tools::path()?;
    rust_tests::run(step, unit, 1, |test| _ = test.env("PATH", &path))
}

fn integration(step: &Step, built: &Built) -> Result<Outcome> {
    let all = built.suites(step)?;
    let has_own_step = |name: &str| {
        CONTROL_PLANE_TESTS.contains(&name)
            || NODE_TESTS.contains(&name)
            || PLATFORM_TESTS.contains(&name)
            || [ADOPTION, BACKUPS, SLEEP, PRODUCTION, SIMULATIONS, MOVING].contains(&name)
    };
    let others = all.iter().filter(|binary| binary.kind == Kind::Integration && !has_own_step(&binary.name)).cloned().collect();
    if let Err(why) = tools::restic(step)? {
        step.part_missing(format!("tests of backups: {why}"));
    }
    if let Err(why) = tools::prometheus(step)? {
        step.part_missing(format!("the test of the alerts and the dashboard: {why}"));
    }
    rust_tests::run(step, others, 1, with_processes)
}

fn moving(step: &Step, built: &Built) -> Result<Outcome> {
    if let Err(why) = tools::restic(step)? {
        step.part_missing(format!("tests of backups: {why}"));
    }
    rust_tests::run(step, built.with_threads(step, MOVING, MOVING_TESTS)?, 1, with_processes)
}

fn kubernetes_tools(step: &Step, _: &Built) -> Result<Outcome> {
    let installed =
        tools::kubernetes(step)?.and(tools::storage(step)?).and(tools::entry(step)?).and(tools::cluster_api(step)?).and(tools::helm(step)?);
    let installed = installed.and(tools::snapshots(step)?).and(tools::s3_server(step)?);
    Ok(installed.map_or_else(Outcome::Missing, |_| Outcome::ok("")))
}

fn kubernetes(step: &Step, built: &Built) -> Result<Outcome> {
    if let Err(why) = tools::kubernetes(step)? {
        return Ok(Outcome::Missing(why));
    }
    let mut suites = built.named(step, &CONTROL_PLANE_TESTS)?;
    let for_nodes = tools::node(step)?.and(tools::wordpress(step)?).and(tools::storage(step)?).and(tools::entry(step)?);
    match for_nodes.and(backup_tools(step)?).and(tools::cluster_api(step)?).and(tools::helm(step)?) {
        // The slowest suite without nodes stays first, because it would otherwise end the step alone.
        Ok(_) => suites.splice(1..1, built.named(step, &NODE_TESTS)?).for_each(drop),
        Err(why) => step.part_missing(format!("tests with nodes: {why}")),
    }
    suites.iter_mut().filter(|suite| suite.name == REAL_CLUSTERS).for_each(|suite| suite.threads = Some(1));
    rust_tests::run(step, suites, KUBERNETES_SUITES, with_processes)
}

/// What a test needs to back a tenant up from snapshots to a bucket.
fn backup_tools(step: &Step) -> Result<tools::Tool> {
    Ok(tools::snapshots(step)?.and(tools::restic(step)?).and(tools::s3_server(step)?))
}

fn certificates(step: &Step, built: &Built) -> Result<Outcome> {
    let for_nodes = tools::kubernetes(step)?.and(tools::node(step)?).and(tools::entry(step)?);
    if let Err(why) = for_nodes.and(tools::helm(step)?).and(tools::certificates(step)?) {
        return Ok(Outcome::Missing(why));
    }
    let mut suites = built.named(step, &[REAL_CLUSTERS, "installed"])?;
    for suite in &mut suites {
        suite.keep_tests(&["from_placement_to_purge", "an_installed_service_runs"])?;
    }
    rust_tests::run(step, suites, 1, |test| {
        with_processes(test);
        test.env("REAL_CLUSTERS_ONLY", CERTIFICATES).env("CHART_CERTIFICATES", "cert-manager");
    })
}

fn platforms(step: &Step, built: &Built) -> Result<Outcome> {
    let for_nodes = tools::kubernetes(step)?.and(tools::node(step)?).and(tools::entry(step)?).and(tools::traefik(step)?);
    let for_backups = tools::storage(step)?.and(backup_tools(step)?);
    if let Err(why) = for_nodes.and(for_backups).and(tools::cluster_api(step)?).and(tools::platforms(step)?) {
        return Ok(Outcome::Missing(why));
    }
    rust_tests::run(step, built.named(step, &PLATFORM_TESTS)?, 1, with_processes)
}

fn adoption(step: &Step, built: &Built) -> Result<Outcome> {
    if let Err(why) = tools::kubernetes(step)?
        .and(tools::node(step)?)
        .and(tools::entry(step)?)
        .and(tools::helm(step)?)
        .and(tools::database_operator(step)?)
    {
        return Ok(Outcome::Missing(why));
    }
    rust_tests::run(step, built.with_threads(step, ADOPTION, 1)?, 1, with_processes)
}

fn backups(step: &Step, built: &Built) -> Result<Outcome> {
    let for_nodes = tools::kubernetes(step)?.and(tools::node(step)?).and(tools::storage(step)?).and(tools::database_operator(step)?);
    if let Err(why) = for_nodes.and(backup_tools(step)?) {
        return Ok(Outcome::Missing(why));
    }
    // The output has the longest wait of a transaction.
    rust_tests::run(step, built.named(step, &[BACKUPS])?, 1, |test| with_processes(test.arg("--show-output")))
}

fn sleep(step: &Step, built: &Built) -> Result<Outcome> {
    if let Err(why) = tools::kubernetes(step)?.and(tools::node(step)?).and(tools::storage(step)?).and(tools::entry(step)?) {
        return Ok(Outcome::Missing(why));
    }
    rust_tests::run(step, built.named(step, &[SLEEP])?, 1, with_processes)
}

fn production(step: &Step, built: &Built) -> Result<Outcome> {
    let for_nodes = tools::kubernetes(step)?.and(tools::node(step)?).and(tools::storage(step)?).and(tools::entry(step)?);
    if let Err(why) = for_nodes.and(tools::restic(step)?).and(tools::s3_server(step)?).and(tools::certificates(step)?) {
        return Ok(Outcome::Missing(why));
    }
    // The output is that of the page's commands.
    rust_tests::run(step, built.named(step, &[PRODUCTION])?, 1, |test| with_processes(test.arg("--show-output")))
}

/// Prepares a test binary whose tests start processes.
fn with_processes(test: &mut Command) {
    test.env("ROADSTEAD_BIN", binary()).env("ROADSTEAD_TOOLS", tools::folder()).env("RUST_TEST_THREADS", PROCESS_TESTS);
    test.env("ROADSTEAD_XTASK", target().join("debug/xtask"));
    // The programs of Kubernetes collect garbage less often, which saves a sixth of their processor time for 100 MiB each.
    test.env("GOGC", "400").env("GOMEMLIMIT", "700MiB");
}

/// The binary under test, which is built together with the tests.
fn binary() -> PathBuf {
    target().join("debug/roadstead")
}

fn ruff(step: &Step, _: &Built) -> Result<Outcome> {
    match tools::python(step)? {
        Ok(python) => step.all(&mut [
            with(python.clone(), &["-m", "ruff", "check", "tests", "deploy", "examples"]),
            with(python, &["-m", "ruff", "format", "--check", "tests", "deploy", "examples"]),
        ]),
        Err(why) => Ok(Outcome::Missing(why)),
    }
}

fn simulations(step: &Step, built: &Built) -> Result<Outcome> {
    rust_tests::run(step, built.named(step, &[SIMULATIONS])?, 1, |_| {})
}

/// `cargo xtask simulate`: runs these seeds, such as `0..4000`.
pub(crate) fn simulate(seeds: &str) -> Result<bool> {
    rust_tests::build(&Step::open("simulate", false)?, &["--test", SIMULATIONS])?.context("the simulator does not build")?;
    let mut simulator = with(target().join("debug/roadstead-sim"), &["--seeds", seeds]);
    Ok(simulator.status().context("failed to run the simulator")?.success())
}

fn with(program: PathBuf, arguments: &[&str]) -> Command {
    let mut command = command(program);
    command.args(arguments);
    command
}
