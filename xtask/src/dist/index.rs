//! Joins the container images of several architectures into one image index, from which each node pulls its own image.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;

use super::archive::{empty_folder, read};
use super::image::{INDEX, VERSION_ANNOTATION, add_json, index_of, write_layout};
use crate::command::{command, output};

/// Writes one archive for these archives of `cargo xtask dist` into a folder. Returns its path.
pub(super) fn write_archive(images: &[PathBuf], work: &Path, into: &Path) -> Result<PathBuf> {
    let (layout, mut manifests, mut versions) = (empty_folder(&work.join("index"))?, BTreeMap::new(), BTreeSet::new());
    for image in images {
        let unpacked = unpack(image, &layout).with_context(|| format!("{} is not the image of one architecture", image.display()));
        let (architecture, version, manifest) = unpacked?;
        ensure!(manifests.insert(architecture.clone(), manifest).is_none(), "two images are for {architecture}");
        versions.insert(version);
    }
    let (Some(version), 1) = (versions.first(), versions.len()) else { bail!("the images have different versions: {versions:?}") };
    let archive = into.join(format!("roadstead-{version}-linux.oci.tar"));
    write_layout(&layout, add_json(&layout, &index_of(manifests.into_values().collect()), INDEX)?, version, &archive)?;
    Ok(archive)
}

/// Adds the blobs of an image to a layout. Returns the image's architecture, its version, and the descriptor of its manifest without names.
fn unpack(image: &Path, layout: &Path) -> Result<(String, String, Value)> {
    let mut tar = command("tar");
    tar.args(["--extract", "--file"]).arg(std::path::absolute(image)?).arg("--directory").arg(layout);
    output(tar.args(["blobs", "index.json"]).env_remove("TAR_OPTIONS"))?;
    let mut manifest = serde_json::from_str::<Value>(&read(&layout.join("index.json"))?)?["manifests"][0].clone();
    let names = manifest.as_object_mut().and_then(|fields| fields.remove("annotations")).unwrap_or_default();
    let architecture = manifest["platform"]["architecture"].as_str().context("it names no architecture")?.to_owned();
    Ok((architecture, names[VERSION_ANNOTATION].as_str().context("it names no version")?.to_owned(), manifest))
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;
    use crate::command::{answers, target};
    use crate::dist::archive::{Compression, write};
    use crate::dist::{Program, Release, image};

    /// An image whose program is a file with the name of the architecture.
    fn image_for(folder: &Path, architecture: &'static str, version: &str) -> Result<PathBuf> {
        let work = empty_folder(&folder.join("work"))?;
        let program = Program { path: work.join("program"), version: version.to_owned(), architecture, libraries: Vec::new() };
        write(&program.path, architecture)?;
        let licences = empty_folder(&work.join("licences"))?;
        image::write_archive(&Release {
            has_restic: false,
            program,
            licences,
            compression: Compression::Fast,
            work,
            into: folder.to_owned(),
        })
    }

    #[test]
    fn skopeo_finds_the_program_of_each_architecture() -> Result<()> {
        if !answers("skopeo", "--version") {
            return Ok(writeln!(std::io::stdout(), "\nnot run: the test of the image index: skopeo is not installed")?);
        }
        let folder = empty_folder(&target().join("tmp/index"))?;
        let index = write_archive(&[image_for(&folder, "arm64", "1.0.0")?, image_for(&folder, "amd64", "1.0.0")?], &folder, &folder)?;
        for architecture in ["amd64", "arm64"] {
            let (from, copy) = (format!("oci-archive:{}", index.display()), folder.join(architecture));
            output(command("skopeo").args(["--override-arch", architecture, "copy", &from, &format!("dir:{}", copy.display())]))?;
            let manifest: Value = serde_json::from_str(&read(&copy.join("manifest.json"))?)?;
            let layer = copy.join(manifest["layers"][0]["digest"].as_str().unwrap().trim_start_matches("sha256:"));
            assert_eq!(output(command("tar").arg("-xOf").arg(layer).arg("usr/local/bin/roadstead"))?, architecture);
        }
        Ok(())
    }

    #[test]
    fn images_need_one_version_and_different_architectures() -> Result<()> {
        let folder = empty_folder(&target().join("tmp/refused-index"))?;
        for (architecture, version, expected) in [("amd64", "1.0.0", "two images are for amd64"), ("arm64", "1.1.0", "different versions")]
        {
            let images = [image_for(&folder, "amd64", "1.0.0")?, image_for(&folder, architecture, version)?];
            assert!(write_archive(&images, &folder, &folder).unwrap_err().to_string().contains(expected));
        }
        Ok(())
    }
}
