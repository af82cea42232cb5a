//! A simulated host: a disk, clocks and a process.
//!
//! Each process has its own executor. Killing the process drops the executor; pausing it stops polling the executor.

use std::{
    future::Future,
    sync::{Arc, Mutex, atomic::AtomicI64},
    time::Duration,
};

use kailash_cluster::coordination::{Compaction, Coordinator, Settings, net::serve_connection};
use kailash_core::{Result, Text, locks::MutexExt, log::Disk, testing::SimulatedDisk};
use tokio::{runtime::Runtime, time::Instant};
use tokio_util::sync::CancellationToken;

use crate::{
    clock::HostClock,
    disk::{ProcessDisk, SkippedSyncs},
    net::SimNetwork,
};

/// The storage configuration of a host.
#[derive(Clone, Debug)]
pub(crate) struct HostProfile {
    pub(crate) compaction: Compaction,
    pub(crate) skipped_syncs: SkippedSyncs,
}

/// A simulated host.
pub(crate) struct SimHost {
    pub(crate) number: usize,
    pub(crate) storage: SimulatedDisk,
    pub(crate) process: Option<SimProcess>,
    pub(crate) clock_offset: Arc<AtomicI64>,
    /// Speed of the monotonic clock, in thousandths of the true speed.
    pub(crate) clock_rate: u64,
    /// Whether the process is paused.
    pub(crate) paused: bool,
    /// Whether syncs were made to fail.
    pub(crate) is_disk_broken: bool,
    profile: HostProfile,
}

/// A running process.
pub(crate) struct SimProcess {
    pub(crate) coordinator: Coordinator,
    pub(crate) disk: ProcessDisk,
    runtime: Runtime,
    /// Start time on the world's clock and on the process's clock.
    started: (u64, Instant),
}

/// The address of host `number`.
pub(crate) fn address(number: usize) -> Text {
    format!("h{number}").into()
}

impl SimHost {
    pub(crate) fn new(number: usize, clock_rate: u64, profile: HostProfile) -> Self {
        let storage = SimulatedDisk::default();
        let clock_offset = Arc::default();
        Self {
            number,
            storage,
            process: None,
            clock_offset,
            clock_rate,
            paused: false,
            is_disk_broken: false,
            profile,
        }
    }

    /// Makes syncs fail, or work again.
    pub(crate) fn set_disk_broken(&mut self, is_broken: bool) {
        self.storage.set_sync_fails(is_broken);
        self.is_disk_broken = is_broken;
    }

    pub(crate) fn coordinator(&self) -> Option<&Coordinator> {
        self.process.as_ref().map(|process| &process.coordinator)
    }

    /// Starts a process from the contents of the disk.
    pub(crate) fn start(&mut self, net: &SimNetwork, now: u64, seed: u64) -> Result<()> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
        let runtime = runtime.expect("an executor starts");
        let disk = ProcessDisk::new(self.storage.clone(), self.profile.skipped_syncs, seed);
        let settings = Settings {
            host: address(self.number),
            address: address(self.number),
            token: "a token of the simulation".to_owned(),
            compaction: self.profile.compaction,
            ..Settings::default()
        };
        let dial = net.dial(self.number);
        let (opened, started) = runtime.block_on(async {
            let clock = Arc::new(HostClock::new(Arc::clone(&self.clock_offset)));
            (Coordinator::open(Arc::new(disk.clone()), settings, dial, clock).await, Instant::now())
        });
        let (coordinator, service) = opened?;
        runtime.spawn(service.run(CancellationToken::new()));
        let incoming = net.listen(self.number);
        let handler = Arc::new(coordinator.clone());
        runtime.spawn(async move {
            loop {
                tokio::spawn(serve_connection(incoming.accept().await, Arc::clone(&handler)));
            }
        });
        self.paused = false;
        self.process = Some(SimProcess { coordinator, disk, runtime, started: (now, started) });
        Ok(())
    }

    /// Kills the process. With `power_loss_seed`, unsynced data is lost too.
    pub(crate) fn kill(&mut self, net: &SimNetwork, power_loss_seed: Option<u64>) {
        let Some(process) = self.process.take() else { return };
        let crash_image = process.disk.take_crash_image();
        process.disk.detach();
        if let Some(image) =
            crash_image.or_else(|| power_loss_seed.map(|seed| self.storage.after_power_loss(seed)))
        {
            self.storage = image;
        }
        net.disconnect(self.number, power_loss_seed.is_some());
        let SimProcess { runtime, coordinator, .. } = process;
        drop(runtime);
        drop(coordinator);
    }

    /// Returns the total size of the host's files.
    pub(crate) fn used_bytes(&self) -> usize {
        let names = self.storage.list().unwrap_or_default();
        let sizes = names.iter().filter_map(|name| self.storage.open(name).and_then(|file| file.size()).ok());
        usize::try_from(sizes.sum::<u64>()).unwrap_or(usize::MAX)
    }

    /// Deletes all files except the member identity.
    pub(crate) fn wipe(&self) {
        for name in self.storage.list().unwrap_or_default().iter().filter(|name| !name.starts_with("member."))
        {
            self.storage.remove(name).expect("a simulated disk removes files");
        }
    }

    /// Runs the process until world time `now`.
    pub(crate) fn run_until(&self, now: u64) {
        if self.paused {
            return;
        }
        let Some(process) = &self.process else { return };
        let (world_start, local_start) = process.started;
        let deadline = local_start + Duration::from_millis((now - world_start) * self.clock_rate / 1000);
        process.runtime.block_on(async {
            let lag = deadline.saturating_duration_since(Instant::now());
            if lag > Duration::from_millis(20) {
                // The process was paused while its clocks advanced.
                tokio::time::advance(lag - Duration::from_millis(1)).await;
            }
            tokio::time::sleep_until(deadline).await;
            // Run the tasks that the last tick woke.
            tokio::task::yield_now().await;
        });
    }

    /// Spawns a task in the process. The handle yields no result if the process exits first.
    pub(crate) fn spawn<T, F>(&self, work: impl FnOnce(Coordinator) -> F) -> Option<TaskHandle<T>>
    where
        T: Send + 'static,
        F: Future<Output = T> + Send + 'static,
    {
        let process = self.process.as_ref()?;
        let handle = TaskHandle(Arc::default());
        let slot = Arc::clone(&handle.0);
        let work = work(process.coordinator.clone());
        process.runtime.spawn(async move {
            let output = work.await;
            *slot.locked() = Some(output);
        });
        Some(handle)
    }
}

/// A handle to a task in a simulated process.
pub(crate) struct TaskHandle<T>(Arc<Mutex<Option<T>>>);

impl<T> TaskHandle<T> {
    /// Takes the result, if the task has finished.
    pub(crate) fn try_take(&self) -> Option<T> {
        self.0.locked().take()
    }

    /// Returns whether the task was dropped without a result.
    pub(crate) fn is_lost(&self) -> bool {
        Arc::strong_count(&self.0) == 1 && self.0.locked().is_none()
    }
}
