//! The container image, as an archive of an OCI image layout. The image has one layer and no base image, so it contains no shell.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::archive::{copy, gzip, tar, write};
use super::release::Release;
use crate::command::{command, output};

/// The public authorities, on this machine and in the image. The forwarder checks the certificates of other clusters' entries against them,
/// and restic those of buckets.
const AUTHORITIES: &str = "/etc/ssl/certs/ca-certificates.crt";
/// Tells the dynamic loader about libraries outside of its own folders.
const LOADER_CACHE: &str = "/etc/ld.so.cache";
/// The user and the group that the image runs as.
const USER: u32 = 65532;
const MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";
pub(super) const INDEX: &str = "application/vnd.oci.image.index.v1+json";
pub(super) const VERSION_ANNOTATION: &str = "org.opencontainers.image.ref.name";

/// Writes the archive. Returns its path.
pub(super) fn write_archive(release: &Release) -> Result<PathBuf> {
    let (program, layout) = (&release.program, release.work.join("image"));
    let plain = write_layer(release)?;
    let diff_id = format!("sha256:{}", sha256(&plain)?);
    let layer = add_blob(&layout, &gzip(&plain, release.compression)?, "application/vnd.oci.image.layer.v1.tar+gzip")?;
    let config = json!({
        "architecture": program.architecture,
        "os": "linux",
        "config": {
            "User": format!("{USER}:{USER}"),
            "Env": ["PATH=/usr/local/bin"],
            "Entrypoint": ["roadstead"],
            "Labels": {"org.opencontainers.image.title": "Roadstead", "org.opencontainers.image.version": program.version},
        },
        "rootfs": {"type": "layers", "diff_ids": [diff_id]},
    });
    let config = add_json(&layout, &config, "application/vnd.oci.image.config.v1+json")?;
    let mut manifest =
        add_json(&layout, &json!({"schemaVersion": 2, "mediaType": MANIFEST, "config": config, "layers": [layer]}), MANIFEST)?;
    manifest["platform"] = json!({"architecture": program.architecture, "os": "linux"});
    let archive = release.into.join(format!("{}.oci.tar", program.file_stem()));
    write_layout(&layout, manifest, &program.version, &archive)?;
    Ok(archive)
}

/// Packs a layout, in which the blob with the descriptor `top` has the name of the image.
pub(super) fn write_layout(layout: &Path, mut top: Value, version: &str, archive: &Path) -> Result<()> {
    // A kubelet expands `roadstead:VERSION`, the default image of the charts and of `roadstead join`, to this name.
    top["annotations"] = json!({"io.containerd.image.name": format!("docker.io/library/roadstead:{version}"), VERSION_ANNOTATION: version});
    write(&layout.join("index.json"), index_of(vec![top]).to_string())?;
    write(&layout.join("oci-layout"), json!({"imageLayoutVersion": "1.0.0"}).to_string())?;
    tar(layout, archive)
}

pub(super) fn index_of(descriptors: Vec<Value>) -> Value {
    json!({"schemaVersion": 2, "mediaType": INDEX, "manifests": Value::from(descriptors)})
}

/// Writes the uncompressed layer. Returns its path.
fn write_layer(release: &Release) -> Result<PathBuf> {
    let folder = release.work.join("layer");
    ensure!(Path::new(AUTHORITIES).is_file(), "the image needs {AUTHORITIES} of this machine: install the package ca-certificates");
    copy(&release.program.path, &folder.join("usr/local/bin/roadstead"))?;
    let libraries = &release.program.libraries;
    let cache = (!libraries.is_empty()).then_some(Path::new(LOADER_CACHE)).filter(|file| file.is_file());
    for file in libraries.iter().map(PathBuf::as_path).chain(cache).chain([Path::new(AUTHORITIES)]) {
        copy(file, &folder.join(file.strip_prefix("/")?))?;
    }
    copy(&release.licences, &folder.join("usr/share/doc/roadstead"))?;
    if release.has_restic {
        super::restic::add_to(&folder)?;
    }
    let users = format!("root:x:0:0::/:/sbin/nologin\nroadstead:x:{USER}:{USER}::/:/sbin/nologin\n");
    write(&folder.join("etc/passwd"), users)?;
    write(&folder.join("etc/group"), format!("root:x:0:\nroadstead:x:{USER}:\n"))?;
    let layer = release.work.join("layer.tar");
    tar(&folder, &layer)?;
    Ok(layer)
}

/// Adds a blob to a layout. Returns the blob's descriptor.
pub(super) fn add_json(layout: &Path, content: &Value, media_type: &str) -> Result<Value> {
    let file = layout.join("blob.json");
    write(&file, content.to_string())?;
    add_blob(layout, &file, media_type)
}

/// Moves a file into the blobs of a layout. Returns the blob's descriptor.
fn add_blob(layout: &Path, file: &Path, media_type: &str) -> Result<Value> {
    let (blobs, digest, size) = (layout.join("blobs/sha256"), sha256(file)?, file.metadata()?.len());
    let moved = std::fs::create_dir_all(&blobs).and_then(|()| std::fs::rename(file, blobs.join(&digest)));
    moved.with_context(|| format!("failed to move {} to {}", file.display(), blobs.display()))?;
    Ok(json!({"mediaType": media_type, "digest": format!("sha256:{digest}"), "size": size}))
}

fn sha256(file: &Path) -> Result<String> {
    let line = output(command("sha256sum").arg("--zero").arg(file))?;
    line.split(' ').next().map(str::to_owned).context("sha256sum printed nothing")
}
