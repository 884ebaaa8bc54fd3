//! Runs the simulator, and tests its checks.

mod linearizable;
mod seeds;
