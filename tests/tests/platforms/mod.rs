//! Reproduces what differs on other platforms, with their own code where it runs on one machine. Only `cargo xtask test platforms` installs
//! the tools for these tests, and runs them.

mod providers;
mod networks;
mod openshift;
mod external_dns;
mod entries;
mod changes;
mod git;
