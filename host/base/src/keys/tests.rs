//! Tests of the first key, and of the upgrade from the Argon2 hashes of release 0.1.0.

use std::fs;

use argon2::{Argon2, Params, password_hash::PasswordHasher};
use serde_json::{Value as Json, json};
use tempfile::TempDir;

use super::*;

const TOKEN: &str = "kls_old_secret";

/// Creates a data folder with the key of [`TOKEN`], hashed with the cheapest Argon2id parameters.
fn with_old_key(restrictions: Option<Json>) -> (TempDir, Keys) {
    let data = tempfile::tempdir().unwrap();
    let hash = Argon2::from(Params::new(8, 1, 1, None).unwrap()).hash_password(b"secret").unwrap();
    let hash = format!("{}{hash}", if restrictions.is_some() { "restricted:" } else { "" });
    let key = json!({"id": "old", "name": "old", "scopes": "read", "created": "2026-01-01T00:00:00Z", "hash": hash});
    fs::write(data.path().join("keys.json"), json!([key]).to_string()).unwrap();
    if let Some(restrictions) = restrictions {
        fs::write(data.path().join("key-restrictions.json"), json!({"old": restrictions}).to_string())
            .unwrap();
    }
    let keys = Keys::open(data.path()).unwrap();
    (data, keys)
}

fn stored(data: &TempDir) -> Json {
    serde_json::from_slice(&fs::read(data.path().join("keys.json")).unwrap()).unwrap()
}

#[test]
fn first_key_follows_its_token_until_it_is_revoked() {
    let data = tempfile::tempdir().unwrap();
    let keys = Keys::open(data.path()).unwrap();
    let [old, new] = ["a", "b"].map(|letter| letter.repeat(32));
    for weak in ["short", &format!("{old} {old}"), &format!("kls_a_{old}")] {
        assert_eq!(keys.set_first(weak).unwrap_err().code(), "key.weak");
    }
    assert!(keys.set_first(&old).unwrap());
    assert!(keys.check(&old).unwrap().scopes.allow(Scope::Manage));
    assert!(keys.set_first(&new).unwrap());
    assert_eq!((keys.check(&old).is_ok(), keys.check(&new).is_ok()), (false, true));
    assert!(!stored(&data).to_string().contains(&new));

    keys.revoke("first").unwrap();
    assert!(!keys.set_first(&new).unwrap());
    assert_eq!(keys.check(&new).unwrap_err().code(), "key.wrong");
}

#[test]
fn an_old_key_gets_the_new_hash_at_its_first_use_and_keeps_everything_else() {
    for (restrictions, prefix) in [(None, ""), (Some(json!({"hide_outputs": true})), "restricted:")] {
        let (data, keys) = with_old_key(restrictions.clone());
        let mut expected = stored(&data);
        assert_eq!(keys.check("kls_old_guess").unwrap_err().code(), "key.wrong");
        assert!(keys.check_cached(TOKEN).unwrap().is_none());
        assert_eq!(stored(&data), expected);

        keys.check(TOKEN).unwrap();
        expected[0]["hash"] = format!("{prefix}blake3:{}", blake3::hash(b"secret")).into();
        assert_eq!(stored(&data), expected);
        let reopened = Keys::open(data.path()).unwrap();
        let key = reopened.check_cached(TOKEN).unwrap().unwrap();
        assert_eq!(key.restrictions.hide_outputs, restrictions.is_some());
        assert_eq!(reopened.check_quickly("kls_old_guess").unwrap_err().code(), "key.wrong");
    }
}

#[test]
fn an_old_key_works_if_its_new_hash_cannot_be_stored() {
    let (data, keys) = with_old_key(None);
    let before = stored(&data);
    // Permissions would not stop root.
    fs::create_dir(data.path().join("keys.lock")).unwrap();
    keys.check(TOKEN).unwrap();
    assert!(keys.check_cached(TOKEN).unwrap().is_some(), "Argon2 runs once");
    assert_eq!(keys.check("kls_old_guess").unwrap_err().code(), "key.wrong");
    assert_eq!(stored(&data), before);
}

#[test]
fn the_new_hash_undoes_no_change_of_another_process() {
    let (data, keys) = with_old_key(None);
    let verified = keys.list().unwrap().remove(0);
    let other = Keys::open(data.path()).unwrap();
    other.revoke("old").unwrap();
    let (_, added) = other.add("new", Scopes::all()).unwrap();
    keys.upgrade(&verified, "secret").unwrap();
    assert_eq!(keys.check(TOKEN).unwrap_err().code(), "key.wrong");
    assert_eq!(keys.check(&added).unwrap().name, "new");
    assert_eq!(stored(&data).as_array().unwrap().len(), 1);
}

#[test]
fn damaged_restrictions_are_never_overwritten_and_apply_again_once_repaired() {
    let (data, keys) = with_old_key(Some(json!({"hide_outputs": true})));
    let path = data.path().join("key-restrictions.json");
    let intact = fs::read(&path).unwrap();
    fs::write(&path, "{").unwrap();
    let (_, plain) = keys.add("plain", Scopes::all()).unwrap();
    keys.check(&plain).unwrap();
    assert_eq!(keys.check(TOKEN).unwrap_err().code(), "key.wrong");
    let limited = Restrictions { rate_per_s: 1.try_into().ok(), ..Restrictions::default() };
    assert_eq!(keys.add_restricted("limited", Scopes::all(), limited).unwrap_err().code(), "key.file");
    assert_eq!(fs::read(&path).unwrap(), b"{");

    fs::write(&path, intact).unwrap();
    keys.0.state.lock().unwrap().checked = None;
    assert!(keys.check(TOKEN).unwrap().restrictions.hide_outputs);
}

#[test]
fn key_that_the_cluster_revokes_is_rejected_although_the_file_cannot_be_written() {
    let data = tempfile::tempdir().unwrap();
    let keys = Keys::open(data.path()).unwrap();
    keys.set_cluster_keys(&[]).unwrap();
    assert!(!keys.were_issued().unwrap());

    let (_, own) = keys.add("own", Scopes::all()).unwrap();
    let (key, shared) = Key::for_cluster("shared", Scopes::all(), Restrictions::default()).unwrap();
    assert!(keys.lacks_cluster_key(&shared));
    keys.set_cluster_keys(&[key]).unwrap();
    assert!(keys.check(&shared).unwrap().is_of_cluster());
    assert_eq!(keys.revoke("shared").unwrap_err().code(), "key.cluster");

    let lock = data.path().join("keys.lock");
    fs::remove_file(&lock).unwrap();
    fs::create_dir(&lock).unwrap();
    assert!(keys.set_cluster_keys(&[]).is_err());
    assert_eq!(keys.check(&shared).unwrap_err().code(), "key.wrong");
    assert!(keys.check(&own).is_ok());
}

#[test]
fn panels_of_a_key_are_in_no_field_that_an_earlier_release_reads() {
    let data = tempfile::tempdir().unwrap();
    let restrictions = Restrictions {
        panels: Some(vec!["ovens".to_owned()]),
        hide_entries: true,
        ..Restrictions::default()
    };
    let keys = Keys::open(data.path()).unwrap();
    let (_, token) = keys.add_restricted("tablet", "read".parse().unwrap(), restrictions.clone()).unwrap();

    assert_eq!(Keys::open(data.path()).unwrap().check(&token).unwrap().restrictions, restrictions);
    assert!(!fs::read_to_string(data.path().join("key-restrictions.json")).unwrap().contains("panels"));
    // An earlier release accepts only hashes that begin with `restricted:`, `blake3:` or `$argon2`.
    assert!(stored(&data)[0]["hash"].as_str().unwrap().starts_with("panels=ovens:"));
}
