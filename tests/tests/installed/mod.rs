//! Tests of what `cargo xtask dist` writes. They package the binary under test, and install each artefact outside of the checkout.
//!
//! In reading order: [`artefacts`] (the files), [`machine`] (tar file and Debian package), [`templates`] (objects of the charts),
//! [`cluster`] (image and charts on a whole cluster).

pub(crate) mod artefacts;
mod machine;
mod templates;
mod cluster;
