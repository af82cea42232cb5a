//! `kailash upgrade`: replaces this program with that of a signed archive. [`device`] does so at the order of a hub.

pub(crate) mod archive;
pub(crate) mod device;
mod formats;
mod installation;
mod records;
mod services;
mod source;
pub(crate) mod trial;

use std::{
    env,
    ffi::OsString,
    fs::File,
    io::{Seek, Write},
    process::ExitCode,
};

use anyhow::{Context, Result, bail};
use kailash_core::Error;
use kailash_host_base::artifacts::SignerKey;
use kailash_host_fleet::rollouts::RolloutOptions;

use self::{
    installation::{Installation, hash_of},
    services::ServiceControl,
};
use crate::{
    local::executor::block_on,
    terminal::{
        refusal::Refusal,
        signals::StopSignals,
        term::{err, one_line},
        warning::warn,
    },
};

const OWN_VERSION: &str = env!("CARGO_PKG_VERSION");

const EXAMPLES: &str = "\
Examples:
  kailash upgrade                          from the URL and with the key that the install script has used
  kailash upgrade kailash-0.3.0-aarch64-linux.tar.gz --trust PUBLIC_KEY

The signature lies beside the archive, as ARCHIVE.sig. The systemd units that run this program are restarted.
Exit status: 0 the new program is installed, 1 it was not ready and the former one is back, 2 refused.";

/// Replace this program with that of a signed archive, unless the new one does not become ready
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// Path or URL of the archive [default: the URL that the install script has used]
    archive: Option<OsString>,
    /// Public key that must have signed it; repeat it to accept any of several [default: that of the install script]
    #[arg(long, value_name = "PUBLIC_KEY")]
    trust: Vec<SignerKey>,
    /// Shell command that restarts the host without systemd, and succeeds once it is ready
    #[arg(long, value_name = "COMMAND")]
    restart: Option<String>,
    /// Accept an earlier version, and other majors of the stored formats
    #[arg(long)]
    force: bool,
    /// Print the stored formats of this program as JSON, and change nothing
    #[arg(long, exclusive = true)]
    formats: bool,
}

/// Runs the command.
pub(crate) fn main(args: &Args) -> Result<ExitCode> {
    if args.formats {
        crate::terminal::file::write(None, &(serde_json::to_string(&formats::own())? + "\n"))?;
        return Ok(ExitCode::SUCCESS);
    }
    let installation = Installation::open(&env::current_exe()?).map_err(Refusal::from)?;
    let upgraded = block_on(upgrade(args, &installation))?;
    installation.unstage();
    upgraded?;
    for process in services::outdated_processes(&installation.program) {
        warn(&format!("the process {process} runs a former program until you restart it"))?;
    }
    Ok(ExitCode::SUCCESS)
}

async fn upgrade(args: &Args, installation: &Installation) -> Result<()> {
    let mut archive = fetch(args, installation).await.map_err(Refusal::from)?;
    let version = installation.stage(&mut archive).map_err(Refusal::from)?;
    if hash_of(&installation.staged())? == hash_of(&installation.program)? {
        return Ok(writeln!(err(), "this is already the program of that archive, version {version}")?);
    }
    if !args.force {
        check_compatible(installation, &version).await.map_err(Refusal::from)?;
    }
    // From here on, no signal ends the process between the replacement and its verdict.
    let mut signals = StopSignals::new()?;
    try_on_empty_folder(installation, &mut signals).await.context("the program is unchanged")?;

    switch(installation, args.restart.as_deref())?;
    if let Some(prefix) = installation.prefix().filter(|prefix| prefix.join("share/doc/kailash").is_dir())
        && let Err(error) = archive.rewind().and_then(|()| archive::unpack_share(&mut archive, prefix))
    {
        warn(&format!("cannot update the manual in {}/share: {error}", prefix.display()))?;
    }
    Ok(writeln!(err(), "upgraded {} from {OWN_VERSION} to {version}", installation.program.display())?)
}

async fn fetch(args: &Args, installation: &Installation) -> Result<File, Error> {
    let recorded = |name: &str, hint: &str| {
        let missing = || {
            Error::invalid("cli.usage", format!("the install script has recorded no {name}")).with_hint(hint)
        };
        installation.origin(name).filter(|value| !value.is_empty()).ok_or_else(missing)
    };
    let source = match &args.archive {
        Some(source) => source.clone(),
        None => recorded("url", "pass the path or the URL of an archive")?.into(),
    };
    let signers = match args.trust.as_slice() {
        [] => vec![recorded("key", "pass the public key of the publisher with `--trust`")?.parse()?],
        signers => signers.to_vec(),
    };
    // Not in /tmp, which may be in the memory of a small device.
    source::fetch_signed(&source, signers, &installation.program.with_file_name("")).await
}

/// A version that does not follow Semantic Versioning might be any, so it counts as earlier.
fn is_earlier(version: &str, other: &str) -> bool {
    match (semver::Version::parse(version), semver::Version::parse(other)) {
        (Ok(version), Ok(other)) => version.cmp_precedence(&other).is_lt(),
        _ => true,
    }
}

async fn check_compatible(installation: &Installation, version: &str) -> Result<(), Error> {
    // The archive of an earlier version keeps its valid signature, whatever has been repaired since.
    if is_earlier(version, OWN_VERSION) {
        let message =
            format!("the archive has the version {version}, and this program is already {OWN_VERSION}");
        return Err(Error::invalid("upgrade.archive", message).with_hint("pass `--force` to roll back"));
    }
    formats::check(&formats::own(), &installation.staged_formats().await?)
}

async fn try_on_empty_folder(installation: &Installation, signals: &mut StopSignals) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let log = folder.path().join("log");
    let mut host = tokio::process::Command::new(installation.staged());
    host.args(["serve", "--listen", "127.0.0.1:0"]).current_dir(&folder).stderr(File::create(&log)?);
    for (name, _) in env::vars_os().filter(|(name, _)| name.as_encoded_bytes().starts_with(b"KAILASH_")) {
        host.env_remove(name);
    }
    if let Err(failure) = trial::run(&mut host, &RolloutOptions::default(), signals).await {
        bail!("{failure}\n  {}", one_line(&String::from_utf8_lossy(&std::fs::read(log)?), 1000));
    }
    Ok(())
}

/// Commits the staged program, and restarts its services. If one fails, those so far return to the former program.
fn switch(installation: &Installation, script: Option<&str>) -> Result<()> {
    installation.commit()?;
    let services = match script {
        Some(script) => vec![ServiceControl::Script(script.to_owned())],
        None => ServiceControl::units_of(&services::outdated_processes(&installation.program)),
    };
    let failed =
        services.iter().enumerate().find_map(|(index, service)| Some((index, service.restart().err()?)));
    let Some((last, cause)) = failed else { return Ok(()) };
    installation
        .stage_former()
        .and_then(|()| installation.commit())
        .with_context(|| format!("{cause:#}; cannot restore the former program"))?;
    let restarts: Vec<_> = services[..=last].iter().map(ServiceControl::restart).collect();
    match restarts.into_iter().find_map(Result::err) {
        Some(again) => bail!("{cause:#}; the former program is back, but with it, too, {again:#}"),
        None => bail!("{cause:#}; the former program is back, and ready"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prerelease_precedes_its_release_and_a_build_does_not_count() {
        assert!(is_earlier("0.10.0-rc.1", "0.10.0"));
        assert!(is_earlier("0.10.0-rc.2", "0.10.0-rc.10"));
        assert!(!is_earlier("0.10.1-rc.1", "0.10.0"));
        assert!(!is_earlier("1.0.0+1", "1.0.0+2"));
    }
}
