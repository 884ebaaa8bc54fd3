//! Code generated from `proto/`.

/// The public API.
pub mod v1 {
    #![allow(clippy::all, clippy::pedantic)]
    tonic::include_proto!("roadstead.v1");
    /// Encoded descriptors of the public API, for gRPC reflection.
    pub const DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/public.bin"));
}

/// The APIs between replicas, and between an agent and its movers.
pub mod internal {
    #![allow(clippy::all, clippy::pedantic)]
    tonic::include_proto!("roadstead.internal.v1");
}
