//! Copies the volumes of one tenant from one cluster to another, and proves that both sides have the same data.
//!
//! The copy is made in rounds: several rounds while the tenant runs, and a final round after the tenant has stopped. One side runs a
//! [`Source`], the other side runs a [`Target`]. After each round, both sides return a [`RoundReport`] with a [`Root`], which is a hash
//! over the data and metadata of all volumes. The target reads its data back from disk to compute its root. The caller compares both roots:
//! if they are equal, the copy is complete.
//!
//! ```no_run
//! # use roadstead_mover::*;
//! # async fn copy(source: Settings, target: Settings) -> Result<(), Error> {
//! let (mut source, mut target) = (Source::start(source).await?, Target::start(target).await?);
//! let round = Round { number: 1, is_final: true };
//! let (sent, received) = tokio::try_join!(source.round(round), target.next_round())?;
//! assert_eq!(sent.root, received.root);
//! # Ok(())
//! # }
//! ```
//!
//! - A round makes progress only while [`Source::round`] or [`Target::next_round`] is awaited. Dropping the future aborts the round. The
//!   next round completes or corrects what the aborted round has written.
//! - Source and target authenticate each other with certificates that are created for one copy ([`Identity`]). The placement service
//!   transfers only the fingerprints of these certificates.
//! - Each volume's top folder may contain `.roadstead-volume` and an empty `lost+found`. These two entries are never copied, changed or
//!   deleted, on either side. [`RoundReport::differences`] names everything else that the copy lacks.
//!
//! Modules in reading order:
//! - `copy_key`, `settings`, `report`, `error` and `identity` define the interface, with `source` and `target` at the end of the list.
//! - `entry` and `content` define which data is compared. `storable` reduces it to what the target can hold, and `loss` names the rest.
//!   `clock` decides when the change time of a file can be trusted. `known` has the stamp and the hashes of an entry. `folder` opens the
//!   files and folders of volumes, `metadata` reads and writes their metadata, and `mount` recognises a volume that is not mounted.
//! - `manifest` and `blocks` store the state of a side's volumes after the last round. `scan` compares the volumes with this state, with
//!   `links`, `extras` and `spool`. `jobs` distributes files to threads, and `outcome` collects their results.
//! - `frames`, `pack` (compression), `pace` (rate limit) and `link` connect the sides. `decode` is for fuzzers.
//! - `sender`, `base`, `lane` and `audit` are the source's part of a round. `receiver`, `probe`, `touched`, `flags`, `writer`, `read_back`,
//!   `read_many` and `verify` are the target's part.
//!   `inventory` copies the target's manifest to the source if the source's manifest is missing or outdated. `work` runs a round in a thread.

mod copy_key;
mod settings;
mod report;
mod error;
mod identity;
mod entry;
mod content;
mod loss;
mod storable;
mod clock;
mod metadata;
mod known;
mod folder;
mod mount;
mod manifest;
mod blocks;
mod outcome;
mod links;
mod extras;
mod spool;
mod scan;
mod jobs;
mod frames;
mod pack;
mod decode;
mod pace;
mod link;
mod inventory;
mod sender;
mod base;
mod lane;
mod audit;
mod receiver;
mod probe;
mod touched;
mod flags;
mod writer;
mod read_back;
mod read_many;
mod verify;
mod work;
mod source;
mod target;
#[cfg(test)]
mod tests;

pub use copy_key::CopyKey;
pub use decode::decode_frames;
pub use error::{Error, Outlook};
pub use flags::clear_protection;
pub use identity::{Fingerprint, Identity};
pub use pace::RateLimit;
pub use probe::unstorable_kinds;
pub use report::{Progress, Root, Round, RoundReport, Stage};
pub use roadstead_relay::{Meeting, meet, serve_relay};
pub use settings::{Limits, Link, Settings, VolumePath};
pub use source::Source;
pub use storable::{ACCEPT_ANNOTATION, ACCEPT_FILE, Accepted};
pub use target::Target;
