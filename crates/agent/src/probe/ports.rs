//! The three ports of the listener.

/// Both policies allow this port. If it cannot be reached, the network itself fails, and the test shows nothing about policies.
pub const OPEN_PORT: u16 = 7431;
/// The listener's policy denies ingress to this port.
pub const NO_INGRESS_PORT: u16 = 7432;
/// The dialer's policy denies egress to this port.
pub const NO_EGRESS_PORT: u16 = 7433;
