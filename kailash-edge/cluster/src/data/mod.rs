//! Edge data: collections whose replicas take writes on every host, also offline.
//!
//! ```text
//! desired state ──reconciler──> catalog, on disk ──> a replica for each collection here <── reads, writes
//!       ^ the placer fills up the replicas                │ one long poll for each peer
//!                                                    other hosts' replicas
//! ```
//! The [sync engine](crate::sync) merges the entries. This module decides which hosts hold them, connects those, and
//! gives each read its [guarantee](DataConsistency). Only definitions and strong collections need a majority.

mod access;
mod catalog;
mod collection;
mod definitions;
mod enrolment;
mod large_values;
mod link;
mod local_replica;
mod page;
mod placing;
mod protocol;
mod reads;
mod reconciler;
mod server;
mod service;
mod site;
mod status;
mod strong;
mod writes;

pub use self::{
    access::{
        AccessOptions, DataConsistency, DataPage, KeyRange, ReadOutcome, Replication, SyncOutcome,
        WriteOutcome,
    },
    collection::{Collection, CollectionSpec, check_name},
    protocol::{DataLink, DataPeers},
    service::DataService,
    site::DataHost,
    status::{CollectionStatus, PeerReport},
    strong::STRONG_PREFIX,
    writes::MAX_WRITES,
};
