//! `roadstead-bench NAME`: measures one figure and compares it with the limits for passing. `cargo xtask bench NAME` builds this program in
//! release mode and runs it.
//!
//! The last line on stdout is JSON: `value` is the figure, `ratio` is the figure divided by the peer's figure or by the limit, and `checks`
//! lists all limits. If the figure misses a limit, the exit code is not 0.

mod chance;
mod core_place;
mod report;
mod levels;
mod durable;
mod stream;
mod portal;
mod wait;
mod read;
mod watch;
mod failover;
mod restart;
mod trace;
mod spill;
mod plan;
mod usage;
mod inventory;
mod place_beside_kube;
mod agent;
mod moving;
mod move_live;
mod gate;
mod adopt;
mod sleep;
mod bridge;
mod fleet;

use std::process::ExitCode;

/// The same allocator as in the shipped binary.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Every benchmark and what it measures.
const BENCHES: [(&str, &str); 37] = [
    ("core-place", "placements per second of the scheduler alone, 1,000 clusters, one core"),
    ("durable-place", "durable placements per second, one per request, against etcd"),
    ("durable-stream", "durable placements per second, streamed, against etcd"),
    ("portal", "placements per second through the portal, and the latency that it adds, against gRPC"),
    ("wait", "time from its event to the answer of each of 10,000 callers that wait at once, and the questions to agents"),
    ("read", "linearizable reads per second, against etcd"),
    ("watch", "lag of 1,003 watchers under 10,000 placements per second"),
    ("failover", "time to the next acknowledged placement after the leader is killed or stopped"),
    ("restart", "time until a replica with 1,000,000 tenants answers, and its memory"),
    ("join", "time until an empty replica has caught up with 1,000,000 tenants"),
    ("fleet", "costs and delays of the service with 100,000 tenants and their agents, under floods and faults, against a tenth of them"),
    ("soak", "whether the service's memory and files level off in an hour with that fleet, deletions and faults"),
    ("trace", "smallest fleet in which no tenant waits, 100 copies of a real trace, against the lower bound"),
    ("spill", "waiting tenants and the bill of a fleet that rents cloud capacity for real traces, against a planner that knows the future"),
    ("simulate", "time of `roadstead simulate --trace` for 50,000 tenants and a year"),
    ("plan", "time of a plan for 1,000,000 tenants, and its distance from the bound of a linear program"),
    ("plan-small", "how many plans for small fleets equal the optimum of an integer program"),
    ("drain", "time of a plan that empties a cluster into nine nearly full ones, and the tenants that it strands needlessly"),
    ("inventory", "memory of an agent that reports 5,000 nodes and 100,000 pods, on a real API server"),
    ("place-beside-kube", "placements per second over 1,000 clusters, against kube-scheduler with nodes as clusters and pods as tenants"),
    ("sync-noop", "a full sync of 1,000 unchanged tenants on a real API server, with and without remembered comparisons"),
    ("agent-restart", "time until a new agent reports 1,000 tenants as running, and its writes"),
    ("agent-soak", "whether the memory of an agent with 1,000 tenants levels off while tenants come, change and go"),
    ("drift", "time until 200 of 1,000 tenants that were damaged at once are repaired or reported"),
    ("bring-up", "writes per second of 1,000 new tenants on a real API server, against a bare client"),
    ("freeze", "how long a tenant is stopped that moves while its database writes 2 MB/s"),
    ("fleet-move", "time in which 500 tenants leave a cluster, against one copy of the same files"),
    ("backup", "time of the first and the second backup of 2 GiB while a database writes, against plain restic"),
    ("recover", "time until 200 tenants of a lost cluster run from their backups, against plain restic"),
    ("move-live", "failed requests and the longest wait while a web program with PostgreSQL moves, against a restart in place"),
    ("bridge", "time until 10,000 objects of the kind Tenant are placed, against their creation; delay of a change, idle calls, memory"),
    ("adopt", "time to survey and to take over 1,000 running namespaces, against their creation by kubectl"),
    ("gate", "requests per second through a gate, against nginx, and the memory of 10,000 held requests"),
    ("wake", "time until a sleeping web program with PostgreSQL answers, against a start by hand"),
    ("shared-gate", "what the gate of sleepers adds to a request, and its memory with 1,000 tenants"),
    ("sign-up", "time from `place` to the first answer through a real entry, with a spare and without"),
    ("density", "share of CPU and memory that 10,000 sleepers need under a made-up load"),
];

fn main() -> ExitCode {
    let mut arguments = std::env::args().skip(1);
    let name = arguments.next().unwrap_or_else(|| "list".to_owned());
    let arguments: Vec<String> = arguments.collect();
    match run(&name, &arguments).and_then(|report| report.map_or(Ok(true), |report| report.print())) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

/// Runs a benchmark with its own arguments (such as `--rounds 5`).
fn run(name: &str, arguments: &[String]) -> anyhow::Result<Option<report::Report>> {
    let runtime = tokio::runtime::Runtime::new()?;
    match name {
        "list" => {
            for (name, what) in BENCHES {
                println!("{name:<18} {what}");
            }
            Ok(None)
        }
        "core-place" => core_place::run(arguments).map(Some),
        "durable-place" => runtime.block_on(durable::place(arguments)).map(Some),
        "durable-stream" => runtime.block_on(durable::stream(arguments)).map(Some),
        "portal" => runtime.block_on(portal::run(arguments)).map(Some),
        "wait" => runtime.block_on(wait::run(arguments)).map(Some),
        "read" => runtime.block_on(read::run(arguments)).map(Some),
        "watch" => runtime.block_on(watch::run(arguments)).map(Some),
        "failover" => runtime.block_on(failover::run(arguments)).map(Some),
        "restart" => runtime.block_on(restart::restart(arguments)).map(Some),
        "join" => runtime.block_on(restart::join(arguments)).map(Some),
        "fleet" => runtime.block_on(fleet::run(arguments)),
        "soak" => runtime.block_on(fleet::soak(arguments)).map(Some),
        "trace" => trace::run(arguments).map(Some),
        "simulate" => spill::year().map(Some),
        "spill" => spill::run(arguments).map(Some),
        "plan" => plan::large(arguments).map(Some),
        "plan-small" => plan::small(arguments).map(Some),
        "drain" => plan::drain(arguments).map(Some),
        "inventory" => runtime.block_on(inventory::run(arguments)).map(Some),
        "place-beside-kube" => runtime.block_on(place_beside_kube::run(arguments)).map(Some),
        "sync-noop" => runtime.block_on(agent::noop(arguments)).map(Some),
        "agent-restart" => runtime.block_on(agent::restart(arguments)).map(Some),
        "agent-soak" => runtime.block_on(agent::soak(arguments)).map(Some),
        "drift" => runtime.block_on(agent::drift(arguments)).map(Some),
        "bring-up" => runtime.block_on(agent::bring_up(arguments)).map(Some),
        "freeze" => runtime.block_on(moving::freeze::run(arguments)).map(Some),
        "fleet-move" => runtime.block_on(moving::fleet_move::run(arguments)).map(Some),
        "backup" => runtime.block_on(moving::backup::run(arguments)).map(Some),
        "recover" => runtime.block_on(moving::recover::run(arguments)).map(Some),
        "move-live" => runtime.block_on(move_live::run(arguments)).map(Some),
        "bridge" => runtime.block_on(bridge::run(arguments)).map(Some),
        "adopt" => runtime.block_on(adopt::run(arguments)).map(Some),
        "gate" => runtime.block_on(gate::run(arguments)).map(Some),
        "wake" => runtime.block_on(sleep::wake::run(arguments)).map(Some),
        "shared-gate" => runtime.block_on(sleep::shared_gate::run()).map(Some),
        "sign-up" => runtime.block_on(sleep::sign_up::run(arguments)).map(Some),
        "density" => sleep::density().map(Some),
        moving::WRITER => moving::write_forever(arguments).map(|()| None),
        inventory::WATCHER => runtime.block_on(inventory::watch(arguments)).map(|()| None),
        other => anyhow::bail!("no benchmark is called {other}; `cargo xtask bench list` names them"),
    }
}
