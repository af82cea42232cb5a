//! Tests of a member's storage on a simulated disk that loses power, fills up and fails.

mod checksummed_file;
mod commit_mark;
mod key_store;
mod log;
mod machine;
mod ordering;

use std::sync::Arc;

use kailash_core::{log::Disk, testing::SimulatedDisk};
use openraft::{
    StorageError,
    testing::log::{StoreBuilder, Suite},
};

use super::{LogStore, MachineStore};
use crate::coordination::raft::Types;

struct SimulatedStoreBuilder;

impl StoreBuilder<Types, LogStore, MachineStore> for SimulatedStoreBuilder {
    async fn build(&self) -> Result<((), LogStore, MachineStore), StorageError<Types>> {
        let disk: Arc<dyn Disk> = Arc::new(SimulatedDisk::default());
        Ok(((), LogStore::open(Arc::clone(&disk), 2 << 20).await.unwrap(), MachineStore::open(disk).unwrap()))
    }
}

/// The whole storage suite of openraft. Time is paused because it sleeps for a second after each purge.
#[tokio::test(start_paused = true)]
async fn stores_pass_the_openraft_suite() {
    Suite::test_all(SimulatedStoreBuilder).await.unwrap();
}
