//! Tests of the core through its public interface.

mod common;

mod golden;
mod golden_conflicts;
mod golden_levels;
mod golden_rejections;
mod golden_texts;
mod random;
mod rules;
