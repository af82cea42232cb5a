//! Brings the program, the code and the files of a release to the device.

use std::{
    collections::{BTreeMap, BTreeSet},
    env::consts::ARCH,
    sync::Arc,
};

use kailash_core::{
    Error, ErrorKind, Result, Text,
    artifact::{ArtifactHash, ArtifactInfo, ArtifactPart},
};
use kailash_host_base::artifacts::{SignerKey, UploadStart};
use kailash_host_devices::device::SetDownloader;
use kailash_runtime::task;

use super::{
    ProgramArchive, ProgramInstaller, ProgramOrder, SetAgent, files, release::DeviceRelease, space::SpaceNeed,
};

/// The downloads for one release. Each resumes after an interruption.
pub(super) struct ReleaseDownload<'d> {
    pub(super) agent: &'d SetAgent,
    pub(super) set: &'d Text,
    pub(super) hub: SetDownloader,
    pub(super) progress: &'d (dyn Fn(String) + Sync),
}

/// An artifact that the device needs in its store, for good or to save files from it.
struct NeededArtifact {
    info: ArtifactInfo,
    is_stored: bool,
    is_code: bool,
    /// The files that get its content, by their paths in the set.
    files: Vec<Text>,
}

impl ReleaseDownload<'_> {
    /// Has `installer` restart the device with the program in `source`, unless it runs that already.
    pub(super) async fn install_program(
        &self,
        source: &ProgramArchive,
        order: ProgramOrder,
        installer: Arc<dyn ProgramInstaller>,
    ) -> Result<()> {
        let checker = Arc::clone(&installer);
        let program = order.program;
        if task::blocking(move || checker.runs(program)).await? {
            return Ok(());
        }
        let info = self.hub.describe(source.archive).await?;
        let ArtifactInfo { hash, len, .. } = info;
        let signer = SignerKey::of_valid(&source.signature, &hash, len)?;
        if !self.agent.program_signers.contains(&signer) {
            let message = format!("the device does not consent to programs that {signer} signs");
            return Err(refused(message).with_hint("list the key in its `edge.upgrade_keys`"));
        }

        let checker = Arc::clone(&installer);
        let order = task::blocking(move || checker.check(&order).map(|()| order)).await?;
        let archive = NeededArtifact { info, is_stored: false, is_code: false, files: Vec::new() };
        self.prepare(std::slice::from_ref(&archive)).await?;

        let store = self.agent.artifacts.store()?;
        let part = task::blocking(move || store.open_part(&hash, len)).await?;
        self.complete(&archive.info, part).await?;

        let store = self.agent.artifacts.store()?;
        task::blocking(move || {
            let mut archive = store.read(&hash, 0)?;
            // First, because the process may restart at any moment after the call. The reader outlives the name.
            store.remove(&hash)?;
            installer.install(&order, &mut archive)
        })
        .await
    }

    /// Stores the code of `release` as artifacts, and its files in the folder of the set.
    pub(super) async fn fetch_content(&self, release: &DeviceRelease) -> Result<()> {
        release.check_paths()?;
        let needed = self.needed_artifacts(release).await?;
        self.prepare(&needed).await?;

        for NeededArtifact { info, is_stored, is_code, files } in needed {
            if !is_stored {
                self.fetch(&info).await?;
            }

            let store = self.agent.artifacts.store()?;
            let folder = self.agent.files_of(self.set);
            let save = move || {
                for path in &files {
                    files::save(&mut store.read(&info.hash, 0)?, &folder, path)?;
                }
                // A model would take its space twice.
                if !is_stored && !is_code {
                    store.remove(&info.hash)?;
                }
                Ok(())
            };
            task::blocking(save).await?;
        }
        Ok(())
    }

    async fn needed_artifacts(&self, release: &DeviceRelease) -> Result<Vec<NeededArtifact>> {
        let mut files_by_hash: BTreeMap<_, Vec<Text>> =
            release.code.iter().map(|hash| (*hash, Vec::new())).collect();
        for (path, &hash) in &release.files {
            let file = self.agent.files_of(self.set).join(path.as_str());
            if task::blocking(move || Ok(files::is_lacking(&file, hash))).await? {
                files_by_hash.entry(hash).or_default().push(path.clone());
            }
        }

        let mut needed = Vec::new();
        for (hash, files) in files_by_hash {
            let store = self.agent.artifacts.store()?;
            let intact = move || if store.verify(&hash).is_ok() { store.info(&hash) } else { Ok(None) };
            let stored = task::blocking(intact).await?;
            let is_stored = stored.is_some();
            let info = match stored {
                Some(info) => info,
                None => self.hub.describe(hash).await?,
            };
            needed.push(NeededArtifact { info, is_stored, is_code: release.code.contains(&hash), files });
        }
        Ok(needed)
    }

    /// Deletes what the device has fetched for another version, and checks that the `needed` artifacts then fit.
    async fn prepare(&self, needed: &[NeededArtifact]) -> Result<()> {
        let agent = self.agent.clone();
        let set = self.set.clone();
        let hashes: BTreeSet<_> = needed.iter().map(|artifact| artifact.info.hash).collect();
        task::blocking(move || agent.downloads.discard(&set, &hashes)).await?;
        if needed.is_empty() {
            return Ok(());
        }

        let store = self.agent.artifacts.store()?;
        let parts = task::blocking(move || store.parts()).await?;
        let space = space_for(needed, &parts.iter().map(|part| (part.hash, part.offset)).collect());

        let agent = self.agent.clone();
        let set = self.set.clone();
        let lacking = needed.iter().filter(|artifact| !artifact.is_stored);
        let lacking: Vec<_> = lacking.map(|artifact| artifact.info.hash).collect();
        task::blocking(move || {
            space.check(&agent.data, &agent.files_of(&set))?;
            agent.downloads.add(&set, lacking)
        })
        .await
    }

    /// Stores an artifact like an upload, so that the device's rules for signatures apply.
    async fn fetch(&self, info: &ArtifactInfo) -> Result<()> {
        let artifacts = self.agent.artifacts.clone();
        let ArtifactInfo { hash, len, signature, .. } = info.clone();
        match task::blocking(move || artifacts.begin_upload(&hash, len, signature.as_ref())).await? {
            UploadStart::Stored(_) => Ok(()),
            UploadStart::Part(part) => self.complete(info, part).await,
        }
    }

    async fn complete(&self, info: &ArtifactInfo, part: Box<dyn ArtifactPart>) -> Result<()> {
        let progress =
            |offset: u64| (self.progress)(format!("downloading: {} of {} KiB", offset >> 10, info.len >> 10));
        self.hub.download(info, part, progress).await
    }
}

/// Returns the space for the `needed` artifacts, of which the device has `fetched` some bytes already.
fn space_for(needed: &[NeededArtifact], fetched: &BTreeMap<ArtifactHash, u64>) -> SpaceNeed {
    let mut space = SpaceNeed::default();
    // Only code stays in the store. All else passes through it, one artifact at a time.
    let mut largest_passing = 0;
    for NeededArtifact { info, is_stored, is_code, files } in needed {
        space.files = space.files.saturating_add(info.len.saturating_mul(files.len() as u64));
        if *is_stored {
            continue;
        }

        let lacking = info.len.saturating_sub(fetched.get(&info.hash).copied().unwrap_or(0));
        if *is_code {
            space.artifacts = space.artifacts.saturating_add(lacking);
        } else {
            largest_passing = largest_passing.max(lacking);
        }
    }

    space.artifacts = space.artifacts.saturating_add(largest_passing);
    space
}

/// Returns the program for this processor, if `release` has programs.
pub(super) fn own_program(release: &DeviceRelease) -> Result<Option<&ProgramArchive>> {
    match release.programs.get(ARCH) {
        None if !release.programs.is_empty() => Err(refused(format!("the set has no program for {ARCH}"))
            .with_hint("add such an archive to `program`")),
        program => Ok(program),
    }
}

pub(super) fn refused(message: String) -> Error {
    Error::new(ErrorKind::Denied, "upgrade.refused", message)
}
