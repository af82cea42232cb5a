//! `kailash artifact`: stores files and folders on a host by the hash of their content, and fetches them.

mod download;
pub(crate) mod keyfile;
mod list;
pub(crate) mod progress;
pub(crate) mod signature_file;
mod transfer;
mod upload;

use std::{
    io::Write,
    path::{Path, PathBuf},
    process::ExitCode,
    time::Duration,
};

use anyhow::Result;
use clap::Subcommand;
use kailash_core::artifact::{ArtifactHash, ArtifactInfo};
use kailash_host_base::artifacts::{SignerKey, SigningKey};
use kailash_nodes::dataset::DatasetManifest;
use serde_json::json;

use self::transfer::ArtifactClient;
pub(crate) use self::upload::hash_of;
use crate::{
    client::remote::{ClientError, HostClient, HostOptions},
    local::executor::block_on,
    terminal::{
        refusal::{Refusal, diagnostics::plural},
        term::{err, format_bytes, out},
    },
};

const DEFAULT_RETRY_SECONDS: u64 = 60;

const EXAMPLES: &str = "\
Examples:
  kailash artifact put model.onnx                       print its hash
  kailash artifact put images/ --sign release.key       store a folder as a signed data set
  kailash artifact get HASH images --trust PUBLIC_KEY   restore it
  kailash artifact keygen release.key                   print the key for `artifacts.trusted_keys`

An interrupted transfer continues when the same command runs again.
Exit status: 0 success, 1 the transfer failed or the content is damaged, 2 refused before any content moved.";

/// Store files and folders on a host by the hash of their content, and fetch them
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES, arg_required_else_help = true)]
pub(crate) struct Args {
    #[command(subcommand)]
    command: ArtifactCommand,
}

#[derive(Debug, Subcommand)]
enum ArtifactCommand {
    /// Upload a file, or a folder as a data set, and print its hash
    Put {
        /// File or folder to upload
        path: PathBuf,
        /// File with the secret key that signs the content, from `kailash artifact keygen`
        #[arg(long, value_name = "KEYFILE")]
        sign: Option<PathBuf>,
        #[command(flatten)]
        options: TransferArgs,
    },
    /// Download a file or a data set, and check it against its hash
    Get {
        #[command(flatten)]
        source: SourceArgs,
        /// File or folder to create
        path: PathBuf,
        /// Save the manifest of a data set instead of its files
        #[arg(long)]
        raw: bool,
    },
    /// List the artifacts and the unfinished uploads
    List {
        #[command(flatten)]
        host: HostOptions,
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// Delete an artifact, or its unfinished upload
    #[command(alias = "rm", alias = "delete")]
    Remove {
        /// Hash of the artifact
        hash: ArtifactHash,
        /// Also delete the files of a data set, even those that another data set has
        #[arg(long)]
        with_files: bool,
        #[command(flatten)]
        options: TransferArgs,
    },
    /// Check the content and the signature of a file or a data set, without saving it
    Verify(SourceArgs),
    /// Sign a local file, such as an archive of the program, and write the signature to FILE.sig
    Sign {
        /// File to sign
        file: PathBuf,
        /// File with the secret key, from `kailash artifact keygen`
        #[arg(value_name = "KEYFILE")]
        key: PathBuf,
    },
    /// Create a key that signs artifacts, and print its public key
    Keygen {
        /// File to create for the secret key
        file: PathBuf,
    },
}

/// The options of a command that moves content.
#[derive(Debug, clap::Args)]
struct TransferArgs {
    #[command(flatten)]
    host: HostOptions,
    /// Time for which a broken transfer is retried without progress
    #[arg(long, value_name = "SECONDS", default_value_t = DEFAULT_RETRY_SECONDS)]
    retry_for: u64,
    /// Print JSON, and no progress
    #[arg(long)]
    json: bool,
}

/// The arguments that select an artifact to read.
#[derive(Debug, clap::Args)]
struct SourceArgs {
    /// Hash of the artifact
    hash: ArtifactHash,
    /// Public key that must have signed it; repeat it to accept any of several
    #[arg(long, value_name = "PUBLIC_KEY")]
    trust: Vec<SignerKey>,
    #[command(flatten)]
    options: TransferArgs,
}

/// The artifact that a command has transferred.
struct TransferReport {
    info: ArtifactInfo,
    /// Set for a data set.
    manifest: Option<DatasetManifest>,
}

/// Runs the command.
pub(crate) fn main(args: &Args) -> Result<ExitCode> {
    match &args.command {
        ArtifactCommand::Put { path, sign, options } => {
            let key = sign.as_deref().map(keyfile::read).transpose().map_err(Refusal::from)?;
            run(
                options,
                async |client| upload::put(client, path, key.as_ref(), |_| true).await,
                |report| report.print("stored", options.json),
            )
        }
        ArtifactCommand::Get { source, path, raw } => run(
            &source.options,
            async |client| download::get(client, &source.hash, &source.trust, path, *raw).await,
            |report| report.print("saved", source.options.json),
        ),
        ArtifactCommand::Verify(source) => run(
            &source.options,
            async |client| download::verify(client, &source.hash, &source.trust).await,
            |report| report.print("verified", source.options.json),
        ),
        ArtifactCommand::Remove { hash, with_files, options } => run(
            options,
            async |client| list::remove(client, hash, *with_files).await,
            |count| match options.json {
                true => print_line(json!({ "hash": hash, "removed": count })),
                false => Ok(writeln!(err(), "removed {}", plural(count, "artifact"))?),
            },
        ),
        ArtifactCommand::List { host, json } => {
            list::print(&host.client()?, *json).map(|()| ExitCode::SUCCESS)
        }
        ArtifactCommand::Sign { file, key } => {
            let signed = keyfile::read(key).and_then(|key| signature_file::create(file, &key));
            print_line(signed.map_err(Refusal::from)?.display()).map(|()| ExitCode::SUCCESS)
        }
        ArtifactCommand::Keygen { file } => {
            print_line(keyfile::create(file).map_err(Refusal::from)?.public_key()).map(|()| ExitCode::SUCCESS)
        }
    }
}

/// Uploads a file, or the entries of a folder that `is_wanted` accepts, and returns its hash.
pub(crate) async fn put_some(
    host: &HostClient,
    path: &Path,
    key: Option<&SigningKey>,
    is_wanted: fn(&Path) -> bool,
) -> Result<ArtifactHash, ClientError> {
    let mut client = ArtifactClient::new(host.clone(), Duration::from_secs(DEFAULT_RETRY_SECONDS), true);
    let report = upload::put(&mut client, path, key, is_wanted).await;
    client.progress.finish();
    Ok(report?.info.hash)
}

fn run<T>(
    options: &TransferArgs,
    command: impl AsyncFnOnce(&mut ArtifactClient) -> Result<T, ClientError>,
    print: impl FnOnce(T) -> Result<()>,
) -> Result<ExitCode> {
    let retry_for = Duration::from_secs(options.retry_for);
    let mut client = ArtifactClient::new(options.host.client()?, retry_for, !options.json);
    let result = block_on(command(&mut client))?;
    let has_started = client.progress.finish();
    match result.map_err(Refusal::from) {
        Ok(outcome) => print(outcome).map(|()| ExitCode::SUCCESS),
        Err(failure) if has_started => Ok(failure.print().map(|()| ExitCode::FAILURE)?),
        Err(refusal) => Err(refusal.into()),
    }
}

impl TransferReport {
    /// Prints the hash to stdout, and a summary that starts with `verb` to stderr.
    fn print(&self, verb: &str, as_json: bool) -> Result<()> {
        let ArtifactInfo { hash, len, signature, .. } = &self.info;
        let files = self.manifest.as_ref().map(|manifest| manifest.files.len());
        let bytes = self.manifest.as_ref().map_or(*len, DatasetManifest::total_bytes);
        if as_json {
            return print_line(
                json!({ "hash": hash, "len": len, "signature": signature, "files": files, "bytes": bytes }),
            );
        }
        let files = files
            .map_or_else(|| "a file".to_owned(), |count| format!("a data set of {}", plural(count, "file")));
        let signer = signature.as_ref().and_then(|signature| signature.key.parse::<SignerKey>().ok());
        let signer = signer.map(|key| format!(", signed by {key}")).unwrap_or_default();
        writeln!(err(), "{verb} {files}, {}{signer}", format_bytes(bytes as f64))?;
        print_line(hash)
    }
}

fn print_line(line: impl std::fmt::Display) -> Result<()> {
    let mut out = out();
    writeln!(out, "{line}")?;
    Ok(out.flush()?)
}
