//! All checks of `roadstead demo` pass. The demo leaves no process or file behind, even if it is interrupted.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};

fn demo(folder: &Path) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_roadstead"));
    command.args(["demo", "--tenants", "600"]).env("TMPDIR", folder).stdin(Stdio::null());
    command
}

fn is_empty(folder: &Path) -> bool {
    std::fs::read_dir(folder).expect("folder").next().is_none()
}

/// Command lines that contain the path of the folder. They belong to replicas that still run.
fn left_behind(folder: &Path) -> Vec<String> {
    let folder = folder.to_string_lossy().into_owned();
    let processes = std::fs::read_dir("/proc").expect("a Linux system").filter_map(Result::ok);
    let lines = processes.filter_map(|entry| std::fs::read(entry.path().join("cmdline")).ok());
    lines.map(|line| String::from_utf8_lossy(&line).replace('\0', " ")).filter(|line| line.contains(&folder)).collect()
}

/// Starts a demo, and reads its output until a line contains `text`.
fn start_until(folder: &Path, text: &str) -> Child {
    let mut child = demo(folder).stdout(Stdio::piped()).stderr(Stdio::null()).spawn().expect("start");
    let said = BufReader::new(child.stdout.take().expect("piped")).lines().map_while(Result::ok).any(|line| line.contains(text));
    assert!(said, "the demo ended before it printed {text:?}");
    child
}

fn signal(child: &Child, name: &str) {
    let sent = Command::new("kill").args(["-s", name, &child.id().to_string()]).status().expect("kill");
    assert!(sent.success());
}

#[test]
fn all_checks_of_the_demo_pass_and_nothing_is_left_behind() {
    let folder = tempfile::tempdir().expect("folder");
    let output = demo(folder.path()).output().expect("run");
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{text}\n{}", String::from_utf8_lossy(&output.stderr));
    for claim in [
        "kill -9",
        "all 600 tenants were acknowledged",
        "reported every new tenant exactly once",
        "longest pause without an acknowledgement after the leader was killed",
        "moving shop, which writes 50 lines a second to its volume, from own-",
        " bytes, verified",
        "Both clusters have the same hash over 100",
        "the tenant that moved has all of its ",
        " HTTP requests during the move succeeded, each once",
        "model cloud: cluster/model-1: ready for tenants",
        "came home with their files",
        "the bill of the model cloud",
        "`roadstead plan apply rebalance-",
        "the plan ran as shown: ",
        "after the plan, no cluster is above its high-water mark",
        "after the plan, every tenant has its own file",
        "All checks passed",
    ] {
        assert!(text.contains(claim), "the output lacks {claim:?}:\n{text}");
    }
    assert!(!text.contains("FALSE"));
    assert!(is_empty(folder.path()) && left_behind(folder.path()).is_empty());
}

#[test]
fn an_interrupted_demo_leaves_nothing_behind() {
    for name in ["INT", "TERM", "HUP"] {
        let folder = tempfile::tempdir().expect("folder");
        let mut child = start_until(folder.path(), "replicas started in");
        assert!(!left_behind(folder.path()).is_empty(), "its replicas run");
        signal(&child, name);
        assert_eq!(child.wait().expect("ended").code(), Some(130), "SIG{name}");
        assert!(is_empty(folder.path()) && left_behind(folder.path()).is_empty(), "SIG{name}: {:?}", left_behind(folder.path()));
    }
}
