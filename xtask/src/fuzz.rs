//! `cargo xtask fuzz`: searches for input that crashes a parser, with libFuzzer and the program in `tests/fuzz`.

use anyhow::{Context, Result, ensure};
use clap::ValueEnum;

use crate::command::{cargo, command, root, target};

/// The longest time that one input may take, in seconds. Parsers must refuse quickly.
const INPUT_SECS: u32 = 10;

#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum Parser {
    /// What movers send to each other.
    Frames,
    /// The expressions in a class's manifests.
    Expressions,
    /// The files that `apply` reads.
    Documents,
    /// The texts of Secrets, in which an import looks for passwords.
    Secrets,
    /// The requests of HTTP/1.1, in which a gate looks for targets.
    Targets,
    /// The CSV files that `simulate --trace` reads.
    Trace,
    /// The frames of a WebSocket, which a gate closes between two of them.
    Websocket,
}

/// Fuzzes a parser. Returns whether no input crashed it. Inputs that reach new code are kept, so the next run continues the search.
pub(crate) fn run(parser: Parser, minutes: u32) -> Result<bool> {
    let (name, hint) = match parser {
        Parser::Frames => ("frames", None),
        Parser::Expressions => ("expressions", Some("-dict=tests/fuzz/expressions.dict")),
        Parser::Documents => ("documents", Some("examples")),
        Parser::Secrets => ("secrets", Some("tests/fuzz/secrets")),
        Parser::Targets => ("targets", Some("tests/fuzz/targets")),
        Parser::Trace => ("trace", Some("examples/history")),
        Parser::Websocket => ("websocket", None),
    };
    let mut build = cargo(&["build", "--workspace", "--example", "fuzz", "--features", "roadstead-tests/libfuzzer"]);
    build.env("RUSTC_WORKSPACE_WRAPPER", root().join("tests/fuzz/instrument"));
    ensure!(build.status().context("failed to run cargo")?.success(), "the fuzzer does not build; it needs a C++ compiler");

    let folder = target().join("fuzz");
    let inputs = folder.join(name);
    std::fs::create_dir_all(&inputs).with_context(|| format!("cannot create {}", inputs.display()))?;
    let mut fuzzer = command(target().join("debug/examples/fuzz"));
    fuzzer.env("FUZZ_PARSER", name).arg(inputs).args(hint).args(["-max_len=4096", "-print_final_stats=1"]);
    fuzzer.arg(format!("-max_total_time={}", u64::from(minutes) * 60)).arg(format!("-timeout={INPUT_SECS}"));
    fuzzer.arg(format!("-artifact_prefix={}/{name}-", folder.display()));
    Ok(fuzzer.status().context("failed to run the fuzzer")?.success())
}
