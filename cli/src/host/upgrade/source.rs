//! Fetches an archive and its signature, from a path or a URL.

use std::{
    ffi::OsStr,
    fs::File,
    io::{self, Seek, Write},
    path::Path,
    time::Duration,
};

use kailash_core::{Error, ErrorKind, Result, artifact::ArtifactHash};
use kailash_host_base::{
    artifacts::{SignaturePolicy, SignerKey},
    files::open_regular,
    http_client::{client_builder, describe_error, is_loopback},
};
use reqwest::{Url, redirect};

use crate::host::artifact::{progress::TransferProgress, signature_file};

const MAX_ARCHIVE_BYTES: u64 = 1 << 30;
const SILENCE_TIMEOUT: Duration = Duration::from_secs(60);

/// Returns a copy of the archive in `folder`, if one of `signers` has signed it. No other user can change the copy.
pub(super) async fn fetch_signed(source: &OsStr, signers: Vec<SignerKey>, folder: &Path) -> Result<File> {
    let failed = |error| Error::io(folder, error);
    let mut copy = tempfile::tempfile_in(folder).map_err(failed)?;
    let url = source.to_str().and_then(|text| Url::parse(text).ok());
    let signature = if let Some(url) = url.filter(|url| matches!(url.scheme(), "http" | "https")) {
        let mut signature_url = url.clone();
        signature_url.set_path(&format!("{}.{}", url.path(), signature_file::EXTENSION));
        let mut text = Vec::new();
        download(&signature_url, &mut text, signature_file::MAX_BYTES).await?;
        let signature = signature_file::parse(text.as_slice())?;
        download(&url, &mut copy, MAX_ARCHIVE_BYTES).await?;
        signature
    } else {
        let path = Path::new(source);
        let mut archive = open_regular(path).map_err(|error| Error::io(path, error))?;
        let signature = signature_file::read(path)?;
        io::copy(&mut archive, &mut copy).map_err(failed)?;
        signature
    };
    let (hash, len) = copy.rewind().and_then(|()| ArtifactHash::of_reader(&copy)).map_err(failed)?;
    SignaturePolicy::new(signers, true)
        .check(&hash, len, Some(&signature))
        .map_err(signature_file::explain)?;
    copy.rewind().map_err(failed)?;
    Ok(copy)
}

async fn download(url: &Url, sink: &mut dyn Write, max_bytes: u64) -> Result<()> {
    // The user and the query may be secret.
    let shown = format!("{}{}", url.origin().ascii_serialization(), url.path());
    let failed = |cause: String| {
        Error::new(ErrorKind::Unavailable, "upgrade.download", format!("cannot download {shown}: {cause}"))
            .with_hint("check the URL, or download the archive and its `.sig`, and pass the path")
    };
    let broken = |error| failed(describe_error(&error));
    let client =
        client_builder(None, false)?.redirect(redirect::Policy::default()).read_timeout(SILENCE_TIMEOUT);
    let client = if is_loopback(url) { client.no_proxy() } else { client };
    let mut response = client.build().map_err(broken)?.get(url.clone()).send().await.map_err(broken)?;
    if !response.status().is_success() {
        return Err(failed(response.status().to_string()));
    }
    let mut progress = TransferProgress::new(true);
    progress.add_to_total(response.content_length().unwrap_or(0));
    let mut received = 0;
    while let Some(chunk) = response.chunk().await.map_err(broken)? {
        received += chunk.len() as u64;
        if received > max_bytes {
            return Err(failed(format!("it has more than {max_bytes} bytes (a fixed limit)")));
        }
        sink.write_all(&chunk).map_err(|error| failed(error.to_string()))?;
        progress.reach(received);
    }
    progress.finish();
    Ok(())
}
