//! Compiles `proto/` without an installed protoc.

use std::path::{Path, PathBuf};

const PUBLIC: [&str; 15] = [
    "types",
    "placement",
    "secret",
    "backup",
    "fleet",
    "migration",
    "plan",
    "instance",
    "agent",
    "join",
    "admin",
    "rollout",
    "spill",
    "usage",
    "token",
];

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../proto");
    println!("cargo:rerun-if-changed={}", root.display());
    let public: Vec<PathBuf> = PUBLIC.iter().map(|name| root.join(format!("roadstead/v1/{name}.proto"))).collect();
    let mut compiler = protox::Compiler::new([&root])?;
    compiler.include_source_info(true).include_imports(true).open_files(&public)?;
    let out = PathBuf::from(std::env::var("OUT_DIR")?);
    std::fs::write(out.join("public.bin"), compiler.encode_file_descriptor_set())?;
    compiler.open_files(["replica", "mover"].map(|name| root.join(format!("roadstead/internal/v1/{name}.proto"))))?;
    // Ordered maps give equal messages equal encodings. The server needs them, because it compares fingerprints of encoded requests.
    tonic_prost_build::configure().bytes(".").btree_map(".").compile_fds(compiler.file_descriptor_set())?;
    Ok(())
}
