//! Tests in which a side runs in a child process, so that the test can kill the side or restrict its permissions.

use std::fs;
use std::io::{BufRead, BufReader};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::process::{Child, Command, Stdio};

use serde::{Deserialize, Serialize};

use super::*;

/// The environment variable with the [`Job`] of a child process.
const JOB: &str = "ROADSTEAD_MOVER_JOB";
/// Precedes the result of a child process on its standard output.
const RESULT: &str = "round ended with ";

/// The work of a child process: connect to the other side, and run one round.
#[derive(Serialize, Deserialize)]
struct Job {
    is_source: bool,
    identity: String,
    peer: Fingerprint,
    address: String,
    volumes: Vec<VolumePath>,
    scratch: PathBuf,
    limits: Limits,
    round: Round,
}

impl Job {
    async fn run(self) -> Result<RoundReport, Error> {
        let Self { is_source, identity, peer, address, volumes, scratch, limits, round } = self;
        let (identity, link) = (Identity::from_pem(&identity)?, Link::Dial { address });
        let settings = Settings { key: KEY, identity, peer, link, volumes, scratch, limits, accepted: Accepted::default() };
        if is_source { Source::start(settings).await?.round(round).await } else { Target::start(settings).await?.next_round().await }
    }
}

/// Starts this test program again as one side of a copy.
fn start(job: &Job, mut command: Command) -> Child {
    let this = "tests::process::a_side_runs_in_a_process_of_its_own";
    command.args(["--exact", this, "--nocapture"]).env(JOB, serde_json::to_string(job).unwrap());
    command.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap()
}

/// This test program. To test two releases together, set `ROADSTEAD_MOVER_PEER` to the test program of the other release.
fn this_program() -> Command {
    Command::new(std::env::var_os("ROADSTEAD_MOVER_PEER").map_or_else(|| std::env::current_exe().unwrap(), PathBuf::from))
}

/// Waits for a child process and returns the result of its round.
async fn result(mut child: Child) -> Result<RoundReport, String> {
    let wait = move || {
        let lines = BufReader::new(child.stdout.take().unwrap()).lines().map_while(Result::ok);
        let found = lines.filter_map(|line| line.split_once(RESULT).map(|(_, result)| result.to_owned())).last();
        child.wait().unwrap();
        serde_json::from_str(&found.expect("the child process has printed no result")).unwrap()
    };
    tokio::task::spawn_blocking(wait).await.unwrap()
}

/// Both sides of a copy: one side listens in this process, and the other side is a job for a child process.
struct Halves {
    folder: TempDir,
    settings: Settings,
    job: Job,
}

impl Halves {
    fn new(child_is_source: bool) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let (ours, theirs) = (Identity::new(&KEY).unwrap(), Identity::new(&KEY).unwrap());
        let (here, there) = if child_is_source { ("to", "from") } else { ("from", "to") };
        let listen = Link::Listen { address: "127.0.0.1:0".parse().unwrap() };
        let settings = settings(folder.path(), here, &ours, &theirs, listen.clone());
        let other = super::settings(folder.path(), there, &theirs, &ours, listen);
        let job = Job {
            is_source: child_is_source,
            identity: theirs.to_pem().to_owned(),
            peer: ours.fingerprint(),
            address: String::new(),
            volumes: other.volumes,
            scratch: other.scratch,
            limits: other.limits,
            round: Round { number: 1, is_final: true },
        };
        Self { folder, settings, job }
    }

    fn path(&self, path: &str) -> PathBuf {
        self.folder.path().join(path)
    }

    /// Writes an incompressible file to the source's folder, and returns the file's size.
    fn write_noise(&self) -> u64 {
        let mut random = Random(1);
        let content: Vec<u8> = (0..5_000_000).flat_map(|_| random.next().to_le_bytes()).collect();
        fs::write(self.path("from/database"), &content).unwrap();
        content.len() as u64
    }

    /// Waits until half of the file is on the target's disk.
    async fn half_is_written(&self, bytes: u64) {
        while fs::metadata(self.path("to/database")).map_or(0, |file| file.blocks() * 512) < bytes / 2 {
            tokio::time::sleep(std::time::Duration::from_millis(10)).await;
        }
    }

    fn check(&self) {
        assert!(snapshot(&self.path("from")) == snapshot(&self.path("to")));
    }
}

#[tokio::test]
async fn a_side_runs_in_a_process_of_its_own() {
    if let Ok(job) = std::env::var(JOB) {
        let job: Job = serde_json::from_str(&job).unwrap();
        let result = job.run().await.map_err(|error| error.to_string());
        println!("{RESULT}{}", serde_json::to_string(&result).unwrap());
        return;
    }
    let mut halves = Halves::new(true);
    fs::write(halves.path("from/file"), "x").unwrap();
    let mut target = Target::start(halves.settings.clone()).await.unwrap();
    halves.job.address = target.address().unwrap().to_string();
    let (sent, received) = tokio::join!(result(start(&halves.job, this_program())), target.next_round());
    assert_eq!(sent.unwrap().root, received.unwrap().root);
    halves.check();
}

#[tokio::test]
async fn a_killed_source_continues_where_it_was() {
    let mut halves = Halves::new(true);
    let bytes = halves.write_noise();
    let mut target = Target::start(halves.settings.clone()).await.unwrap();
    // The gate keeps the round from ending before the kill, even if this process is stalled.
    let gate = Gate::new(target.address().unwrap(), 30_000_000).await;
    halves.job.address = gate.address.to_string();
    let mut child = start(&halves.job, this_program());
    let kill = async {
        halves.half_is_written(bytes).await;
        child.kill().unwrap();
        gate.cut();
    };
    let (broken, ()) = tokio::join!(target.next_round(), kill);
    assert!(broken.as_ref().is_err_and(Error::is_retryable), "{broken:?}");
    child.wait().unwrap();
    halves.job.address = target.address().unwrap().to_string();
    let (sent, received) = tokio::join!(result(start(&halves.job, this_program())), target.next_round());
    let sent = sent.unwrap();
    assert_eq!(sent.root, received.unwrap().root);
    assert!(sent.bytes_sent < bytes * 3 / 4, "{sent:?}");
    halves.check();
}

#[tokio::test]
async fn a_killed_target_continues_where_it_was() {
    let mut halves = Halves::new(false);
    let bytes = halves.write_noise();
    // A low rate leaves seconds for the kill.
    halves.settings.limits.bytes_per_second = Some(5_000_000);
    let mut source = Source::start(halves.settings.clone()).await.unwrap();
    halves.job.address = source.address().unwrap().to_string();
    let mut child = start(&halves.job, this_program());
    let round = halves.job.round;
    let kill = async {
        halves.half_is_written(bytes).await;
        child.kill().unwrap();
    };
    let (broken, ()) = tokio::join!(source.round(round), kill);
    assert!(broken.as_ref().is_err_and(Error::is_retryable), "{broken:?}");
    child.wait().unwrap();
    source.rate_limit().set(None);
    let (sent, received) = tokio::join!(source.round(round), result(start(&halves.job, this_program())));
    let sent = sent.unwrap();
    assert_eq!(sent.root, received.unwrap().root);
    assert!(sent.bytes_sent < bytes * 3 / 4, "{sent:?}");
    halves.check();
}

/// The command for a side that must obey file permissions. Under root, the command drops the capabilities to read and write every file.
fn without_rights() -> Command {
    if !rustix::process::geteuid().is_root() {
        return this_program();
    }
    let mut command = Command::new("setpriv");
    command.args(["--bounding-set", "-dac_override,-dac_read_search"]).arg(std::env::current_exe().unwrap());
    command
}

#[tokio::test]
async fn what_the_source_may_not_read_fails_the_round() {
    for (path, is_folder) in [("closed", true), ("secret", false)] {
        for is_final in [false, true] {
            let mut halves = Halves::new(true);
            let closed = halves.path("from").join(path);
            if is_folder { fs::create_dir(&closed) } else { fs::write(&closed, "x") }.unwrap();
            fs::set_permissions(&closed, fs::Permissions::from_mode(0o0)).unwrap();
            let mut target = Target::start(halves.settings.clone()).await.unwrap();
            halves.job.address = target.address().unwrap().to_string();
            halves.job.round.is_final = is_final;
            let (sent, received) = tokio::join!(result(start(&halves.job, without_rights())), target.next_round());
            assert!(sent.as_ref().is_err_and(|why| why.contains(path) && why.contains("ermission denied")), "{sent:?}");
            assert!(matches!(received, Err(Error::Peer(_))), "{received:?}");
        }
    }
}

#[tokio::test]
async fn a_target_without_rights_changes_read_only_files_and_folders() {
    let mut halves = Halves::new(false);
    let mut source = Source::start(halves.settings.clone()).await.unwrap();
    halves.job.address = source.address().unwrap().to_string();
    // Each step may write everywhere, and ends with read-only files and folders. Only changed modes are set.
    let steps = [
        "mkdir -p a/gone b; echo 1 | tee a/gone/file a/small a/name b/grows; head -c 99999 /dev/zero > a/large",
        "chmod -R u+w a .; rm -r a/gone; touch a/small a/new; echo 2 >> a/large; mv a/name renamed; ln a/new a/link",
        "chmod u+w b/grows; head -c 99999 /dev/zero >> b/grows",
    ];
    for (number, step) in (1..).zip(steps) {
        let script = format!("{step}; find . -perm /222 -exec chmod a-w {{}} +");
        assert!(Command::new("sh").args(["-ec", &script]).current_dir(halves.path("from")).output().unwrap().status.success());
        settle().await;
        let (sent, received) = tokio::join!(source.round(Round { number, is_final: true }), result(start(&halves.job, without_rights())));
        assert_eq!(received.unwrap().root, sent.unwrap().root);
        halves.check();
    }
    mounts::run("chmod -R u+w", &[halves.folder.path()]).unwrap();
}
