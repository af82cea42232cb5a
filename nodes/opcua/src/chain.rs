//! Takes apart a chain of certificates: one in DER, followed by those of its issuers (OPC 10000-6, 6.2.6).

use opcua_crypto::X509;
use x509_cert::der::{Reader, SliceReader};

/// Returns the elements of `chain`, up to the first that is not DER.
pub(crate) fn split_chain(chain: &[u8]) -> Vec<&[u8]> {
    let Ok(mut reader) = SliceReader::new(chain) else { return Vec::new() };
    std::iter::from_fn(|| reader.tlv_bytes().ok()).collect()
}

/// Returns the first certificate of `chain`, if async-opcua can use it.
pub(crate) fn server_certificate(chain: &[u8]) -> Option<X509> {
    X509::from_der(split_chain(chain).first()?).ok()
}
