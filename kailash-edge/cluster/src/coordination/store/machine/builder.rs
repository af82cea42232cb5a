//! Writes a snapshot of the state without blocking further changes.

use std::{io, sync::Arc};

use kailash_core::{Error, Result};
use openraft::RaftSnapshotBuilder;

use super::{MachineStore, State};
use crate::{
    coordination::{
        raft::{Snapshot, Types},
        store::{
            SnapshotFile, io as io_error,
            snapshot::{self, SnapshotHeader},
        },
    },
    table::{Changes, Table, TableWriter, merge},
};

/// The frozen state from which a snapshot is written.
#[derive(Clone)]
pub struct StateSnapshotBuilder {
    pub(super) store: MachineStore,
    pub(super) header: Arc<SnapshotHeader>,
    pub(super) base: Option<Arc<Table>>,
    pub(super) changes: Arc<Changes>,
}

impl StateSnapshotBuilder {
    /// Returns the leader's snapshot if one was installed since the freeze. It is newer, and is now the base of the
    /// state.
    fn superseded_by(&self, state: &State) -> Option<SnapshotFile> {
        let installed = state.snapshot.as_ref().map(|(snapshot, _)| snapshot.clone());
        installed.filter(|_| !state.machine.keys.has_frozen(&self.changes))
    }

    /// Writes the snapshot and makes it the base of the state.
    fn build(&self) -> Result<SnapshotFile> {
        let store = &self.store.0;
        let disk = &*self.store.0.disk;
        if let Some(installed) = self.superseded_by(&store.read()) {
            return Ok(installed);
        }
        let index = self.header.last.map_or(0, |last| last.index);
        let (writer, name) =
            store.create_snapshot(index, |name| Ok((TableWriter::create(disk, &name)?, name)))?;
        let written = self.write(writer).and_then(|()| Table::open(disk, &name));
        let mut state = store.write();
        let snapshot = match (self.superseded_by(&state), written) {
            (None, Ok(Some(table))) => SnapshotFile::from_table(table),
            (installed, written) => {
                drop(state);
                snapshot::remove(disk, &name)?;
                let failed =
                    || written.err().unwrap_or_else(|| Error::internal("a snapshot was not written"));
                return installed.ok_or_else(failed);
            }
        };
        state.machine.keys.replace_table(Arc::clone(&snapshot.table));
        let replaced = state.snapshot.replace((snapshot.clone(), self.header.status(&snapshot)));
        drop(state);
        store.remove_replaced(replaced, &snapshot)?;
        Ok(snapshot)
    }

    fn write(&self, mut writer: TableWriter) -> Result<()> {
        merge(self.base.as_ref(), &self.changes, &mut writer)?;
        writer.finish(&self.header.encode()?)
    }
}

impl RaftSnapshotBuilder<Types> for StateSnapshotBuilder {
    type SnapshotData = SnapshotFile;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        let builder = self.clone();
        let snapshot = self.store.retry_while_full(move || builder.build()).await?;
        Ok(Snapshot { meta: snapshot.meta().map_err(io_error)?, snapshot })
    }
}
