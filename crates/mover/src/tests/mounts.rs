//! File systems for tests: images and FUSE mounts. Mounting them needs root.

use std::io::Write;
use std::process::Command;

use super::*;

/// Runs a program with arguments that are separated by spaces, followed by paths. Returns its output.
pub(super) fn run(words: &str, paths: &[&Path]) -> Result<String, String> {
    let mut words = words.split_whitespace();
    let mut command = Command::new(words.next().unwrap());
    let output = command.args(words).args(paths).output().map_err(|error| format!("{command:?}: {error}"))?;
    let text = |bytes| String::from_utf8_lossy(bytes).trim().to_owned();
    if output.status.success() { Ok(text(&output.stdout)) } else { Err(format!("{command:?}: {}", text(&output.stderr))) }
}

/// `None` if the set-up has failed. Then the test is reported as not run.
pub(super) fn or_not_run<T>(set_up: Result<T, String>) -> Option<T> {
    let test = std::thread::current().name().unwrap_or_default().to_owned();
    // `println!` would go to the test harness, which hides the output of tests that pass.
    set_up.inspect_err(|why| writeln!(std::io::stdout(), "\nnot run: {test}: {}", why.replace('\n', " ")).unwrap()).ok()
}

/// A mounted file system. Dropping this value unmounts it.
pub(super) struct Mount {
    pub(super) path: PathBuf,
    /// The folder that has the files: `path`, or the folder behind a FUSE mount.
    pub(super) backing: PathBuf,
    _folder: TempDir,
}

impl Mount {
    fn new(mount: impl FnOnce(&Path, &Path) -> Result<PathBuf, String>) -> Result<Self, String> {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("mount");
        fs::create_dir(&path).unwrap();
        Ok(Self { backing: mount(&folder.path().join("store"), &path)?, path, _folder: folder })
    }

    /// An image of this size, formatted by the command `mkfs`.
    pub(super) fn image(mkfs: &str, mebibytes: u64) -> Result<Self, String> {
        Self::new(|image, path| {
            fs::File::create(image).unwrap().set_len(mebibytes << 20).unwrap();
            run(mkfs, &[image])?;
            run("mount -o loop", &[image, path]).map(|_| path.to_owned())
        })
    }

    /// A FUSE mount with these options of bindfs, in front of `backing` or of a new folder.
    pub(super) fn fuse(options: &str, backing: Option<&Path>) -> Result<Self, String> {
        Self::new(|own, path| {
            let backing = backing.unwrap_or(own);
            fs::create_dir_all(backing).unwrap();
            run(&format!("bindfs {options}"), &[backing, path]).map(|_| backing.to_owned())
        })
    }

    /// An overlay whose layers are in another mount.
    pub(super) fn overlay(layers: &Self) -> Result<Self, String> {
        let options = ["lower", "upper", "work"].map(|layer| format!("{layer}dir={}", layers.folder(layer).display())).join(",");
        Self::new(|_, path| run(&format!("mount -t overlay -o {options} layers"), &[path]).map(|_| path.to_owned()))
    }

    pub(super) fn tmpfs() -> Result<Self, String> {
        Self::new(|_, path| run("mount -t tmpfs memory", &[path]).map(|_| path.to_owned()))
    }

    /// Creates a folder, and returns its path.
    pub(super) fn folder(&self, name: &str) -> PathBuf {
        fs::create_dir(self.path.join(name)).unwrap();
        self.path.join(name)
    }
}

impl Drop for Mount {
    fn drop(&mut self) {
        // Unmount lazily, because source and target may still have a folder open.
        let _ = run("umount -l", &[&self.path]);
    }
}
