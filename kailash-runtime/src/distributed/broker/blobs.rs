//! Stores values that are too large for a stream under separate Redis keys.
//!
//! ```text
//! blob:HASH    the content
//! part:HASH    the chunks uploaded so far
//! held:HASH    the holders of a blob           (a set)
//! holds:HOLDER the blobs of a holder           (a set)
//! ```
//! Content is transferred in chunks. Each chunk gets the full timeout on a slow link, and other commands on the same
//! connection do not wait long. A blob that is never released, because its holder crashed, expires after a day. Blob
//! operations retry while the broker is unreachable or full.

use async_trait::async_trait;
use bytes::Bytes;
use kailash_core::{
    Error, ErrorKind, Result, Retry,
    exec::{BlobRef, BlobStore},
};
use redis::Value as Reply;

use super::Broker;

/// The time after which an unreleased blob expires, in seconds.
const BLOB_TTL_S: u64 = 86_400;
/// The largest value that Redis accepts by default. Redis closes the connection on a larger one.
const MAX_BLOB_BYTES: usize = 512 << 20;

/// The size of one transferred chunk, in bytes.
const CHUNK_BYTES: usize = 256 << 10;

/// Appends a chunk, unless it is stored already. Returns the number of bytes stored, which is the full length once the
/// content is complete.
///
/// KEYS: part, blob. ARGV: chunk offset, chunk, total length, TTL in seconds.
const APPEND_CHUNK: &str = r"
if redis.call('EXISTS', KEYS[2]) == 1 then return tonumber(ARGV[3]) end
local stored = redis.call('STRLEN', KEYS[1])
if stored == tonumber(ARGV[1]) then stored = redis.call('APPEND', KEYS[1], ARGV[2]) end
redis.call('EXPIRE', KEYS[1], ARGV[4])
if stored == tonumber(ARGV[3]) then redis.call('RENAME', KEYS[1], KEYS[2]) end
return stored
";

/// Releases all blobs of a holder. KEYS: none. ARGV: prefix, holder.
const RELEASE: &str = r"
local holds = ARGV[1] .. ':holds:' .. ARGV[2]
for _, hash in ipairs(redis.call('SMEMBERS', holds)) do
  local held = ARGV[1] .. ':held:' .. hash
  redis.call('SREM', held, ARGV[2])
  if redis.call('EXISTS', held) == 0 then
    redis.call('UNLINK', ARGV[1] .. ':blob:' .. hash, ARGV[1] .. ':part:' .. hash)
  end
end
return redis.call('DEL', holds)
";

/// A blob store on the broker.
pub(in super::super) struct RedisBlobStore(pub(in super::super) Broker);

#[async_trait]
impl BlobStore for RedisBlobStore {
    async fn put(&self, holder: &str, content: Bytes, media: &str) -> Result<BlobRef> {
        if content.len() > MAX_BLOB_BYTES {
            let message = format!("a value of {} bytes is larger than Redis accepts", content.len());
            return Err(Error::new(ErrorKind::Limit, "broker.value", message)
                .with_retry(Retry::Never)
                .with_fixed_limit("split the data, or pass the path of a shared file"));
        }
        let blob = BlobRef::of(&content, media);
        // Registers the holder first, so that no other client frees the blob between the two steps.
        let mut hold = redis::pipe();
        self.add_hold(&mut hold, holder, &blob);
        if self.0.query_with_retry(&hold).await?.last() != Some(&Reply::Int(1)) {
            self.upload(&blob, &content).await?;
        }
        Ok(blob)
    }

    async fn get(&self, blob: &BlobRef) -> Result<Bytes> {
        let key = self.0.key("blob", &blob.hash);
        let mut content = Vec::new();
        loop {
            let mut get = redis::pipe();
            get.cmd("GETRANGE").arg(&key).arg(content.len()).arg(content.len() + CHUNK_BYTES - 1);
            // `GETRANGE` also returns an empty chunk for a missing key.
            get.cmd("EXISTS").arg(&key);
            let replies = self.0.query_with_retry(&get).await?;
            let [Reply::BulkString(chunk), Reply::Int(1)] = &replies[..] else {
                return Err(Error::missing("blob.missing", format!("no blob {}", blob.hash)));
            };
            content.extend_from_slice(chunk);
            if chunk.len() < CHUNK_BYTES || content.len() as u64 >= blob.len {
                break;
            }
        }
        if BlobRef::of(&content, &blob.media) != *blob {
            return Err(Error::internal(format!(
                "the content of blob {} does not match its hash",
                blob.hash
            )));
        }
        Ok(content.into())
    }

    async fn release(&self, holder: &str) -> Result<()> {
        let mut release = redis::pipe();
        self.add_release(&mut release, holder);
        self.0.query_with_retry(&release).await.map(drop)
    }
}

impl RedisBlobStore {
    /// Uploads the missing part of the content. Other clients may upload the same content concurrently.
    async fn upload(&self, blob: &BlobRef, content: &[u8]) -> Result<()> {
        let [part, key] = ["part", "blob"].map(|kind| self.0.key(kind, &blob.hash));
        let mut offset = 0;
        loop {
            let chunk = &content[offset..content.len().min(offset + CHUNK_BYTES)];
            let mut append = redis::pipe();
            append.cmd("EVAL").arg(APPEND_CHUNK).arg(2).arg(&part).arg(&key);
            append.arg(offset).arg(chunk).arg(content.len()).arg(BLOB_TTL_S);
            let reply = self.0.query_with_retry(&append).await?.pop();
            offset = match reply {
                Some(Reply::Int(stored)) => usize::try_from(stored).unwrap_or(0),
                _ => return Err(Error::internal("Redis did not report the stored length of a blob")),
            };
            if offset >= content.len() {
                return Ok(());
            }
        }
    }

    /// Appends commands that make `holder` hold a blob for a day. The last reply is 1 if the content exists.
    pub(in super::super) fn add_hold(&self, commands: &mut redis::Pipeline, holder: &str, blob: &BlobRef) {
        let [key, held] = ["blob", "held"].map(|kind| self.0.key(kind, &blob.hash));
        let holds = self.0.key("holds", holder);
        commands.cmd("SADD").arg(&held).arg(holder).cmd("EXPIRE").arg(&held).arg(BLOB_TTL_S);
        commands.cmd("SADD").arg(&holds).arg(&*blob.hash).cmd("EXPIRE").arg(&holds).arg(BLOB_TTL_S);
        commands.cmd("EXPIRE").arg(&key).arg(BLOB_TTL_S);
    }

    /// Appends a command that releases all blobs of `holder`.
    pub(in super::super) fn add_release(&self, commands: &mut redis::Pipeline, holder: &str) {
        commands.cmd("EVAL").arg(RELEASE).arg(0).arg(&self.0.0.prefix).arg(holder);
    }
}
