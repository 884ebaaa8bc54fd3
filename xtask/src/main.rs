//! `cargo xtask` sets up tools, runs checks, tests and benchmarks, and builds the program to ship.
//!
//! Modules in reading order: [`command`] (commands of this workspace), [`step`] (one step: its commands and its outcome), [`summary`] (the results of
//! all steps), [`tools`] (programs that are not Rust, fetched once into `.tools/`), [`rust_tests`] (test binaries), [`checks`] (the steps of
//! `cargo xtask test`), [`purity`] (dependencies between crates), [`protos`] (buf), [`mod@reference`] (docs/reference/api.md), [`links`] (between
//! Markdown pages), [`mod@bench`], [`bench_all`], [`fuzz`], [`dist`] (what people install), [`clients`] (packages for other languages), [`ui`] (the page of
//! `roadstead ui`), [`clusters`] (real clusters to try a change by hand).

mod command;
mod durations;
mod step;
mod summary;
mod tools;
mod rust_tests;
mod checks;
mod purity;
mod layers;
mod protos;
mod reference;
mod links;
mod bench;
mod bench_all;
mod fuzz;
mod dist;
mod clients;
mod ui;
mod clusters;

use clap::{Parser, Subcommand};

#[derive(Parser)]
#[command(name = "cargo xtask", about = "Set-up, checks, tests, benchmarks and the program to ship", disable_help_subcommand = true)]
struct Arguments {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Subcommand)]
enum Verb {
    /// Set up the tools, then run every check and test. The last line is `N passed, M failed`.
    Test {
        /// Run only these steps (see --list).
        steps: Vec<String>,
        /// Skip the steps that take minutes.
        #[arg(long)]
        quick: bool,
        /// List the steps and exit.
        #[arg(long)]
        list: bool,
        /// Also print the output of all commands.
        #[arg(long, short)]
        verbose: bool,
    },
    /// Run thousands of the simulator's seeds. `test` runs a few hundred.
    Simulate {
        /// Run the seeds FIRST..END; END is not included.
        #[arg(long, default_value = "0..4000")]
        seeds: String,
    },
    /// Search for input that crashes a parser. Such input is written to target/fuzz.
    Fuzz {
        parser: fuzz::Parser,
        /// How long to search.
        #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..))]
        minutes: u32,
    },
    /// Start real Kubernetes clusters to try a change by hand.
    Clusters {
        #[command(subcommand)]
        verb: ClustersVerb,
    },
    /// Build and run one benchmark in release mode. The last line is its result as JSON.
    Bench {
        /// The benchmark's name. `list` lists all names. `all` runs all of them, or the named ones, and writes the benchmarks page.
        name: String,
        /// Arguments for the benchmark, such as `--rounds 5`.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
    /// Build what people install: a tar file, a Debian package, a container image and Helm charts. Needs no network.
    Dist(dist::Options),
    /// Generate the client packages for Python, Go and TypeScript into target/clients/packages.
    Clients,
    /// Fetch and build the tools that the checks need into `.tools/`.
    Setup,
    /// Write the generated files that are committed: docs/reference/api.md.
    Gen,
    /// Make the current protos the baseline that later versions must stay compatible with.
    ProtoBaseline,
}

#[derive(Subcommand)]
enum ClustersVerb {
    /// Start clusters that have joined a placement service, print how to reach them, and remove everything at Ctrl-C.
    ///
    /// Each cluster has a control plane and a node with real pods and volumes. The agent runs in the cluster, from the binary of this workspace.
    /// Needs root, Go and Debian's packages for containers, which are installed if they are missing.
    #[command(after_help = "Example:\n  cargo xtask clusters up        # two clusters, ready after about a minute\n  \
        # then, in another terminal, run the printed `export` lines and:\n  \
        roadstead place acme --owner me --class shop-small@1.0.0 --wait\n  kubectl --context eu-1 get pods --all-namespaces")]
    Up {
        /// Number of clusters.
        #[arg(default_value_t = 2, value_parser = clap::value_parser!(u8).range(1..=20))]
        count: u8,
        /// Also give each cluster an entry, a CSI driver whose disks all clusters share, and an image with Python and PostgreSQL.
        #[arg(long)]
        full: bool,
    },
}

fn main() -> std::process::ExitCode {
    let result = match Arguments::parse().verb {
        Verb::Test { steps, quick, list, verbose } => checks::test(&steps, quick, list, verbose),
        Verb::Simulate { seeds } => checks::simulate(&seeds),
        Verb::Fuzz { parser, minutes } => fuzz::run(parser, minutes),
        Verb::Clusters { verb: ClustersVerb::Up { count, full } } => clusters::up(count, full),
        Verb::Bench { name, arguments } if name == "all" => bench_all::run(&arguments),
        Verb::Bench { name, arguments } => bench::run(&name, &arguments),
        Verb::Dist(options) => dist::build(&options),
        Verb::Clients => clients::write_packages(),
        Verb::Setup => tools::set_up_all(),
        Verb::Gen => reference::write(),
        Verb::ProtoBaseline => protos::write_baseline(),
    };
    match result {
        Ok(true) => std::process::ExitCode::SUCCESS,
        Ok(false) => std::process::ExitCode::FAILURE,
        Err(error) => {
            eprintln!("error: {error:#}");
            std::process::ExitCode::FAILURE
        }
    }
}
