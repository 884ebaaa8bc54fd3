//! Images with PostgreSQL from the Debian packages of this machine.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use super::WholeCluster;

/// The image. Pods need `imagePullPolicy: IfNotPresent`, which is the default for this tag.
const IMAGE: &str = "registry.example/postgres:1";
/// The folder in which Debian installs each version.
const VERSIONS: &str = "/usr/lib/postgresql";
/// Programs of PostgreSQL that the pods need.
const PROGRAMS: [&str; 10] =
    ["postgres", "initdb", "pg_isready", "psql", "pg_ctl", "pg_controldata", "pg_basebackup", "pg_rewind", "pgbench", "pg_amcheck"];
/// Debian's Python, and its client for PostgreSQL.
const PYTHON: &str = "/usr/bin/python3";
const PSYCOPG: &str = "/usr/lib/python3/dist-packages/psycopg2";
/// Users of the image: initdb needs a name for its user.
const PASSWD: &str = "app:x:10001:10001::/:/bin/sh\npostgres:x:26:26::/:/bin/sh\n";

impl WholeCluster {
    /// Imports [`IMAGE`] into the node.
    ///
    /// # Errors
    /// If PostgreSQL is not installed, or the image cannot be imported.
    pub fn import_postgres(&self) -> Result<()> {
        self.import_postgres_with(IMAGE, Vec::new())
    }

    /// Imports an image with PostgreSQL, Python, a Python program in the folder `/app`, and `more` files, each as its path in
    /// the image and on this machine.
    ///
    /// # Errors
    /// If a package is not installed, or the image cannot be imported.
    pub fn import_python_with_postgres(&self, image: &str, program: &Path, more: &[(&str, &str)]) -> Result<()> {
        let python = Path::new(PYTHON).canonicalize().context("Python is not installed: `cargo xtask setup` installs it")?;
        let library = Path::new("/usr/lib").join(python.file_name().unwrap_or_default());
        let is_module =
            |path: &PathBuf| path.extension().is_some_and(|end| end == "py" || end == "so") && !path.to_string_lossy().contains("/config-");
        let modules = files_below(&library)?.into_iter().chain(files_below(Path::new(PSYCOPG))?).filter(is_module);
        let mut files: Vec<_> = modules.map(|path| (path.display().to_string(), path)).collect();
        files.push((PYTHON.to_owned(), python));
        files.push((format!("/app/{}", program.file_name().unwrap_or_default().display()), program.to_owned()));
        files.extend(more.iter().map(|(path, file)| (path.to_string(), file.into())));
        self.import_postgres_with(image, files)
    }

    pub(super) fn import_postgres_with(&self, image: &str, mut files: Vec<(String, PathBuf)>) -> Result<()> {
        let version = newest_version()?;
        let shared = Path::new("/usr/share/postgresql").join(version.file_name().unwrap_or_default());
        let passwd = self.folder().join("passwd");
        std::fs::write(&passwd, PASSWD).context("failed to write the users of an image")?;
        files.extend([("/etc/passwd".to_owned(), passwd), ("/bin/sh".to_owned(), PathBuf::from("/bin/sh"))]);
        // PostgreSQL finds its other files by their path relative to its program.
        for program in PROGRAMS {
            let program = version.join("bin").join(program);
            files.push((program.display().to_string(), program));
        }
        let is_needed = |path: &PathBuf| !path.components().any(|part| part.as_os_str() == "bitcode") && !path.ends_with("llvmjit.so");
        let others = files_below(&version.join("lib"))?.into_iter().chain(files_below(&shared)?).filter(is_needed);
        files.extend(others.map(|path| (path.display().to_string(), path)));
        self.import_files(image, &files, &version.join("bin"))
    }
}

/// The path of a program of PostgreSQL on this machine, in the version that the images have.
///
/// # Errors
/// If PostgreSQL is not installed.
pub fn postgres_program(name: &str) -> Result<PathBuf> {
    Ok(newest_version()?.join("bin").join(name))
}

/// The folder of the newest installed version, whose name is its number.
pub(super) fn newest_version() -> Result<PathBuf> {
    let missing = || format!("PostgreSQL is not installed in {VERSIONS}: `cargo xtask setup` installs it");
    let versions = Path::new(VERSIONS).read_dir().with_context(missing)?.flatten().map(|entry| entry.path());
    versions.filter(|path| path.join("bin/postgres").is_file()).max().with_context(missing)
}

pub(super) fn files_below(folder: &Path) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in folder.read_dir().with_context(|| format!("failed to read {}", folder.display()))? {
        let path = entry?.path();
        if path.is_dir() {
            files.extend(files_below(&path)?);
        } else {
            files.push(path);
        }
    }
    Ok(files)
}
