//! Tests of the core through its public interface.

mod common;

mod golden;
mod golden_rejections;
mod random;
mod rules;
