//! The conformance suite of [`Storage`].

use bytes::Bytes;
use kailash_core::{Error, Result};

use crate::Storage;

/// Checks a storage. Each call of `open` must open the same one again, which is empty at first.
///
/// # Errors
/// An error of the storage.
///
/// # Panics
/// The storage breaks its contract.
pub fn check_storage<S: Storage>(mut open: impl FnMut() -> Result<S>) -> Result<()> {
    let mut reopen = |expected: &[Bytes]| {
        let mut storage = open()?;
        assert!(storage.load()? == expected, "the storage has other records than were written");
        Ok::<_, Error>(storage)
    };
    let large: Bytes = (0..5_000_000_u32).map(|index| (index % 251) as u8).collect();
    let records = [Bytes::from("first"), large, Bytes::new(), Bytes::from("last")];

    let mut storage = reopen(&[])?;
    records.iter().try_for_each(|record| storage.append(record.clone()))?;
    let full_size = storage.bytes();
    assert!(full_size >= 5_000_000, "the size does not count the records");
    drop(storage);

    let mut storage = reopen(&records)?;
    let mut failing = [Ok(Bytes::from("half")), Err(Error::internal("interrupted"))].into_iter();
    assert!(storage.replace(&mut failing).is_err(), "a replacement ignores the error of its records");
    storage.append(Bytes::from("more"))?;
    drop(storage);

    let mut storage = reopen(&[&records[..], &[Bytes::from("more")]].concat())?;
    storage.replace(&mut ["a", "b"].into_iter().map(|record| Ok(record.into())))?;
    assert!(storage.bytes() < full_size, "a replacement frees no space");
    storage.append(Bytes::from("c"))?;
    drop(storage);

    reopen(&["a", "b", "c"].map(Bytes::from)).map(drop)
}
