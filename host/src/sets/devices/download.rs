//! Brings the program, the code and the files of a release to the device.

use std::{env::consts::ARCH, path::Path, sync::Arc};

use kailash_core::{
    Error, ErrorKind, Result,
    artifact::{ArtifactHash, ArtifactInfo, ArtifactPart},
};
use kailash_host_base::artifacts::{Artifacts, SignerKey, UploadStart};
use kailash_host_devices::device::SetDownloader;
use kailash_runtime::task;

use super::{ProgramArchive, ProgramInstaller, ProgramOrder, files, release::DeviceRelease};

/// The downloads for one release. Each resumes after an interruption.
pub(super) struct ReleaseDownload<'d> {
    pub(super) hub: SetDownloader,
    pub(super) artifacts: &'d Artifacts,
    pub(super) progress: &'d (dyn Fn(String) + Sync),
}

impl ReleaseDownload<'_> {
    /// Has `installer` restart the device with the program in `source`, unless it runs that already.
    pub(super) async fn install_program(
        &self,
        source: &ProgramArchive,
        order: ProgramOrder,
        installer: Arc<dyn ProgramInstaller>,
        signers: &[SignerKey],
    ) -> Result<()> {
        let checker = Arc::clone(&installer);
        let program = order.program;
        if task::blocking(move || checker.runs(program)).await? {
            return Ok(());
        }
        let info = self.hub.describe(source.archive).await?;
        let ArtifactInfo { hash, len, .. } = info;
        let signer = SignerKey::of_valid(&source.signature, &hash, len)?;
        if !signers.contains(&signer) {
            let message = format!("the device does not consent to programs that {signer} signs");
            return Err(refused(message).with_hint("list the key in its `edge.upgrade_keys`"));
        }
        let checker = Arc::clone(&installer);
        let store = self.artifacts.store()?;
        let open = move || checker.check(&order).and_then(|()| Ok((store.open_part(&hash, len)?, order)));
        let (part, order) = task::blocking(open).await?;
        self.complete(&info, part).await?;
        let store = self.artifacts.store()?;
        task::blocking(move || {
            let mut archive = store.read(&hash, 0)?;
            // First, because the process may restart at any moment after the call. The reader outlives the name.
            store.remove(&hash)?;
            installer.install(&order, &mut archive)
        })
        .await
    }

    /// Stores the code of `release` as artifacts, and its files in `folder`.
    pub(super) async fn fetch_content(&self, release: &DeviceRelease, folder: &Path) -> Result<()> {
        release.check_paths()?;
        for hash in &release.code {
            self.fetch(*hash).await?;
        }
        for (path, &hash) in &release.files {
            let path = folder.join(path.as_str());
            let lacking = task::blocking(move || Ok(files::is_lacking(&path, hash)?.then_some(path)));
            let Some(path) = lacking.await? else { continue };
            let is_new = self.fetch(hash).await?;
            let store = self.artifacts.store()?;
            task::blocking(move || {
                files::save(&mut store.read(&hash, 0)?, &path)?;
                // A model would take its space twice.
                if is_new { store.remove(&hash).map(drop) } else { Ok(()) }
            })
            .await?;
        }
        Ok(())
    }

    /// Stores an artifact like an upload, so that the device's rules for signatures apply. Returns whether it is new.
    async fn fetch(&self, hash: ArtifactHash) -> Result<bool> {
        let store = self.artifacts.store()?;
        if task::blocking(move || store.verify(&hash)).await.is_ok() {
            return Ok(false);
        }
        let info = self.hub.describe(hash).await?;
        let artifacts = self.artifacts.clone();
        let ArtifactInfo { len, signature, .. } = info.clone();
        match task::blocking(move || artifacts.begin_upload(&hash, len, signature.as_ref())).await? {
            UploadStart::Stored(_) => Ok(false),
            UploadStart::Part(part) => self.complete(&info, part).await.map(|()| true),
        }
    }

    async fn complete(&self, info: &ArtifactInfo, part: Box<dyn ArtifactPart>) -> Result<()> {
        let progress =
            |offset: u64| (self.progress)(format!("downloading: {} of {} KiB", offset >> 10, info.len >> 10));
        self.hub.download(info, part, progress).await
    }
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
