//! Ed25519 signatures of artifacts. A signature covers the hash and the length, so it is checked before any content.

use std::{fmt, str::FromStr};

use aws_lc_rs::signature::{ED25519, Ed25519KeyPair, KeyPair, UnparsedPublicKey};
use kailash_core::{
    Error, ErrorKind, Result,
    artifact::{ArtifactHash, ArtifactSignature},
};

use crate::files::random_hex;

/// Starts every signed message, so that a signature for another purpose is never valid for an artifact.
const DOMAIN: &[u8] = b"kailash artifact 1\0";

/// Starts the text of a secret key, so that it is not mistaken for a public one.
const SECRET_PREFIX: &str = "kailash-artifact-secret-key:";

fn message(hash: &ArtifactHash, len: u64) -> Vec<u8> {
    [DOMAIN, &hash.as_bytes()[..], &len.to_be_bytes()[..]].concat()
}

/// The public key of a signer. As text it is 64 hexadecimal digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SignerKey([u8; 32]);

impl SignerKey {
    /// Checks that `signature` is valid for the artifact `hash` of `len` bytes, and returns its signer.
    ///
    /// # Errors
    /// Code `artifact.signature`.
    pub fn of_valid(signature: &ArtifactSignature, hash: &ArtifactHash, len: u64) -> Result<Self> {
        let verify = || {
            let key = from_hex::<32>(&signature.key)?;
            let signature = from_hex::<64>(&signature.signature)?;
            UnparsedPublicKey::new(&ED25519, key).verify(&message(hash, len), &signature).ok()?;
            Some(Self(key))
        };
        verify().ok_or_else(|| {
            let message = format!("the signature is not valid for the artifact {hash} of {len} bytes");
            Error::new(ErrorKind::Denied, "artifact.signature", message)
                .with_hint("sign this content with `kailash artifact put --sign KEYFILE`")
        })
    }
}

impl FromStr for SignerKey {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        // The text may be a secret key, so the error does not quote it.
        from_hex(text).map(Self).ok_or_else(|| {
            Error::invalid("artifact.key", "a public key must be 64 hexadecimal digits")
                .with_hint("use what `kailash artifact keygen` prints, not the content of the key file")
        })
    }
}

impl fmt::Display for SignerKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&to_hex(&self.0))
    }
}

/// The secret key with which artifacts are signed. Parse it from the text of its file.
pub struct SigningKey(Ed25519KeyPair);

impl SigningKey {
    /// Returns the text of a new key file.
    ///
    /// # Errors
    /// The system provides no random numbers.
    pub fn generate_text() -> Result<String> {
        Ok(format!("{SECRET_PREFIX}{}\n", random_hex::<32>()?))
    }

    /// Returns the public key as text, for `artifacts.trusted_keys`.
    #[must_use]
    pub fn public_key(&self) -> String {
        to_hex(self.0.public_key().as_ref())
    }

    /// Signs the artifact `hash` of `len` bytes.
    #[must_use]
    pub fn sign(&self, hash: &ArtifactHash, len: u64) -> ArtifactSignature {
        let signature = to_hex(self.0.sign(&message(hash, len)).as_ref());
        ArtifactSignature { key: self.public_key().into(), signature: signature.into() }
    }
}

impl FromStr for SigningKey {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let seed = text.trim().strip_prefix(SECRET_PREFIX).and_then(from_hex::<32>);
        seed.and_then(|seed| Ed25519KeyPair::from_seed_unchecked(&seed).ok()).map(Self).ok_or_else(|| {
            Error::invalid("artifact.key", "the file does not hold a key that signs artifacts")
                .with_hint("create one with `kailash artifact keygen FILE`")
        })
    }
}

/// Decides which signatures are accepted.
#[derive(Clone, Debug)]
pub struct SignaturePolicy {
    trusted: Vec<SignerKey>,
    is_required: bool,
}

impl SignaturePolicy {
    /// Accepts the signatures of the `trusted` keys, and no signature at all unless one `is_required`.
    #[must_use]
    pub fn new(trusted: Vec<SignerKey>, is_required: bool) -> Self {
        Self { trusted, is_required }
    }

    /// Checks the `signature` of the artifact `hash` of `len` bytes.
    ///
    /// # Errors
    /// Kind `Denied`, code `artifact.unsigned`, `artifact.signature` or `artifact.untrusted`.
    pub fn check(&self, hash: &ArtifactHash, len: u64, signature: Option<&ArtifactSignature>) -> Result<()> {
        match signature.map(|signature| SignerKey::of_valid(signature, hash, len)).transpose()? {
            None if self.is_required => {
                let message = format!("the artifact {hash} has no signature, and one is required");
                Err(Error::new(ErrorKind::Denied, "artifact.unsigned", message)
                    .with_hint("sign it with `kailash artifact put --sign KEYFILE`"))
            }
            Some(signer) if !self.trusted.contains(&signer) => {
                let message =
                    format!("the artifact {hash} is signed by {signer}, which is not a trusted key");
                Err(Error::new(ErrorKind::Denied, "artifact.untrusted", message).with_hint(
                    "sign with a trusted key; a host lists those in `artifacts.trusted_keys`, a command in `--trust`",
                ))
            }
            _ => Ok(()),
        }
    }
}

fn to_hex(bytes: &[u8]) -> String {
    let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]);
    digits.filter_map(|digit| char::from_digit(digit.into(), 16)).collect()
}

fn from_hex<const N: usize>(text: &str) -> Option<[u8; N]> {
    let digit = |digit: u8| u8::try_from(char::from(digit).to_digit(16)?).ok();
    let pairs = text.as_bytes().chunks(2);
    let bytes = pairs.map(|pair| Some((digit(pair[0])? << 4) | digit(*pair.get(1)?)?));
    bytes.collect::<Option<Vec<u8>>>()?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Test 1 of RFC 8032.
    const SEED: &str = "9d61b19deffd5a60ba844af492ec2cc44449c5697b326919703bac031cae7f60";
    const PUBLIC: &str = "d75a980182b10ab7d54bfed3c964073a0ee172f3daa62325af021a68f707511a";

    /// Made by OpenSSL for the empty artifact.
    const SIGNATURE: &str = "aa61f95093156b28bad12c8309634835c61a15fab4a3ab4d7496340c0493fe3d\
                             ed6ea746351b4bfc2b3ab7a44ca3e31d16df6328ff7be5b72b51089b7e8da30d";

    fn key() -> SigningKey {
        format!("{SECRET_PREFIX}{SEED}\n").parse().unwrap()
    }

    #[test]
    fn signature_matches_that_of_another_implementation() {
        let expected = ArtifactSignature { key: PUBLIC.into(), signature: SIGNATURE.into() };
        assert_eq!(key().sign(&ArtifactHash::of(b""), 0), expected);
    }

    #[test]
    fn signature_covers_hash_length_and_domain() {
        let hash = ArtifactHash::of(b"a");
        let policy = SignaturePolicy::new(vec![PUBLIC.parse().unwrap()], true);
        let signature = key().sign(&hash, 1);
        policy.check(&hash, 1, Some(&signature)).unwrap();
        let bare = to_hex(key().0.sign(&message(&hash, 1)[DOMAIN.len()..]).as_ref());
        let bare = ArtifactSignature { key: PUBLIC.into(), signature: bare.into() };
        for (hash, len, signature) in
            [(hash, 2, &signature), (ArtifactHash::of(b"b"), 1, &signature), (hash, 1, &bare)]
        {
            assert_eq!(policy.check(&hash, len, Some(signature)).unwrap_err().code(), "artifact.signature");
        }
    }

    #[test]
    fn secret_and_public_keys_are_not_confused_or_quoted() {
        assert!(PUBLIC.parse::<SigningKey>().is_err());
        for text in [format!("{SECRET_PREFIX}{SEED}"), format!("{SEED}0"), "é".repeat(32)] {
            assert!(!format!("{:?}", text.parse::<SignerKey>().unwrap_err()).contains(SEED));
        }
    }
}
