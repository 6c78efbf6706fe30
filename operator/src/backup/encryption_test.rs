//! Tests of encrypted archives and their keys.

// As in `keys`.
#![allow(deprecated)]

use std::process::Command;

use age::secrecy::ExposeSecret as _;
use age::{pq, x25519};
use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _};
use operator_api::backup::Encryption;
use operator_core::backup::{Failure, Reason};
use operator_core::user::SecretData;
use serde_json::json;

use super::ByteStream;
use super::encryption::{decrypt_any, encrypt};
use super::keys::{EncryptionKeys, PrivateKeys};

/// One whole chunk and a little.
const PLAIN: &[u8] = &[b'p'; (64 << 10) + 100];

/// A public key and its private key.
pub(super) fn pair() -> (String, String) {
    let key = x25519::Identity::generate();
    (key.to_public().to_string(), key.to_string().expose_secret().to_owned())
}

fn spec(recipients: &[&str], secret: Option<&str>) -> Encryption {
    let secret = secret.map(|name| json!({"name": name}));
    serde_json::from_value(json!({"recipients": recipients, "privateKeysSecretRef": secret}))
        .unwrap()
}

fn secret(files: &[&[u8]]) -> Option<SecretData> {
    Some(files.iter().enumerate().map(|(n, file)| (format!("{n}.txt"), file.to_vec())).collect())
}

pub(super) fn keys(files: &[&[u8]]) -> PrivateKeys {
    PrivateKeys::from_spec(Some(&spec(&[], Some("keys"))), |_| secret(files))
}

pub(super) fn seal(recipients: &[&str]) -> Result<EncryptionKeys, Failure> {
    EncryptionKeys::from_spec(Some(&spec(recipients, None)), |_| None).map(Option::unwrap)
}

fn pieces(bytes: &[u8]) -> ByteStream {
    let all: Vec<_> = bytes.chunks(1000).map(Bytes::copy_from_slice).map(Ok).collect();
    futures::stream::iter(all).boxed()
}

async fn whole(pieces: ByteStream) -> Result<Vec<u8>, Failure> {
    Ok(pieces.try_collect::<Vec<_>>().await?.concat())
}

async fn sealed(plain: &[u8], seal: &EncryptionKeys) -> Vec<u8> {
    whole(encrypt(pieces(plain), seal).unwrap()).await.unwrap()
}

async fn opened(file: &[u8], keys: &PrivateKeys) -> Result<Vec<u8>, Failure> {
    whole(decrypt_any(pieces(file), keys).await?).await
}

#[tokio::test]
async fn each_recipient_and_the_seal_itself_open_an_archive_and_no_other_key_does() {
    let (first, second, other) = (pair(), pair(), pair());
    let seal = seal(&[&first.0, &second.0]).unwrap();
    let file = sealed(PLAIN, &seal).await;
    assert!(!file.windows(16).any(|bytes| bytes == &PLAIN[..16]));
    let several = keys(&[other.1.as_bytes(), second.1.as_bytes()]);
    for keys in [&seal.reader, &keys(&[first.1.as_bytes()]), &several] {
        assert!(opened(&file, keys).await.unwrap() == PLAIN);
    }
    for (keys, advice) in [
        (keys(&[other.1.as_bytes()]), "add its key file to Secret keys"),
        (keys(&[]), "Secret keys is missing"),
        (PrivateKeys::from_spec(None, |_| None), "encryption.privateKeysSecretRef"),
        (PrivateKeys::from_files(&[]), "--key-file"),
        (PrivateKeys::from_files(&["no/such/file".into()]), "no/such/file"),
        (PrivateKeys::from_files(&[first.1.clone().into()]), "but got a private key"),
    ] {
        let failure = opened(&file, &keys).await.unwrap_err();
        assert!(!failure.message.contains(&first.1[20..40]));
        assert!(
            failure.reason == Reason::KeyMissing && failure.message.contains(advice),
            "{failure}"
        );
    }
}

#[tokio::test]
async fn post_quantum_keys_work_but_cannot_be_mixed_with_other_keys() {
    let key = pq::Identity::generate();
    let public = key.to_public().to_string();
    let file = sealed(b"plain", &seal(&[&public]).unwrap()).await;
    let keys = keys(&[key.to_string().expose_secret().as_bytes()]);
    assert_eq!(opened(&file, &keys).await.unwrap(), b"plain");
    assert!(seal(&[&public, &pair().0]).err().unwrap().message.contains("post-quantum"));
}

#[tokio::test]
async fn an_unencrypted_archive_opens_whatever_the_keys_are() {
    for keys in [keys(&[]), keys(&[b"no key"]), keys(&[pair().1.as_bytes()])] {
        assert!(opened(PLAIN, &keys).await.unwrap() == PLAIN);
    }
}

#[tokio::test]
async fn key_files_may_have_comments_marks_and_any_line_ends() {
    let (public, private) = pair();
    let file = sealed(b"plain", &seal(&[&public]).unwrap()).await;
    let usual = format!("# created: today\n# public key: {public}\n{private}\n");
    let windows = format!("\u{feff}{}", usual.replace('\n', "\r\n"));
    let wide = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let loose = format!("\n{public}\n  {private}\t# the old one");
    let texts = [usual.replace('\n', "\r"), usual, windows, loose].map(String::into_bytes);
    for text in texts.into_iter().chain([wide]) {
        assert_eq!(opened(&file, &keys(&[&text])).await.unwrap(), b"plain");
    }
}

#[test]
fn a_malformed_or_mismatched_key_is_rejected_and_not_echoed() {
    let ((public, private), dir) = (pair(), tempfile::tempdir().unwrap());
    let named = |file: &str| {
        EncryptionKeys::from_spec(Some(&spec(&[&public], Some("keys"))), |_| {
            secret(&[file.as_bytes()])
        })
    };
    let given = |value: &str| EncryptionKeys::from_arguments(&[value.to_owned()]);
    let in_file = |text: &str| {
        let path = dir.path().join("recipients");
        std::fs::write(&path, text).unwrap();
        given(path.to_str().unwrap())
    };
    assert!(named(&private).unwrap().is_some());
    assert!(in_file(&format!("# ours\r\n{public}\r\n")).unwrap().is_some());
    for (outcome, words) in [
        (named(&pair().1), "no private key matches"),
        (named(&format!("#\r\n{}", &private[..70])), "line 2 of 0.txt in Secret keys"),
        (seal(&[&public, &public[..60]]).map(Some), "recipients[1] is not a public key"),
        (seal(&[]).map(Some), "specify 1 to 16"),
        (given(&private), "--encrypt-to is not a public key"),
        (given(""), "cannot read"),
        (in_file("# nothing\n"), "contains no public key"),
        (in_file(&private), "line 1 of"),
    ] {
        let message = outcome.err().expect(words).message;
        assert!(message.contains(words) && !message.contains(&private[20..40]), "{message}");
    }
}

#[tokio::test]
async fn damage_is_detected_and_distinguished_from_a_destination_failure() {
    let seal = seal(&[&pair().0]).unwrap();
    let file = sealed(PLAIN, &seal).await;
    let (mut changed, end) = (file.clone(), file.len());
    changed[end - 50] ^= 1;
    let endless = [b"age-encryption.org/v1\n-> a ", PLAIN].concat();
    let longer = [&file[..], b"more"].concat();
    // The second cut removes exactly the last chunk.
    for bad in [&file[..end - 1], &file[..end - 116], &file[..60], &changed, &endless, &longer] {
        assert_eq!(opened(bad, &seal.reader).await.unwrap_err().reason, Reason::ArchiveDamaged);
    }
    let gone = Reason::DestinationFailed.with_message("gone");
    let broken = |bytes| pieces(bytes).chain(futures::stream::iter([Err(gone.clone())])).boxed();
    let read = decrypt_any(broken(&file[..end - 1]), &seal.reader).await.unwrap();
    assert_eq!(whole(read).await.unwrap_err(), gone);
    assert_eq!(whole(encrypt(broken(PLAIN), &seal).unwrap()).await.unwrap_err(), gone);
}

#[tokio::test]
async fn an_endless_archive_is_streamed_in_chunks() {
    let seal = seal(&[&pair().0]).unwrap();
    let endless = futures::stream::repeat(Ok(Bytes::from_static(PLAIN))).boxed();
    let plain = decrypt_any(encrypt(endless, &seal).unwrap(), &seal.reader).await.unwrap();
    assert_eq!(whole(plain.take(2).boxed()).await.unwrap().len(), 128 << 10);
}

#[tokio::test]
async fn the_age_program_opens_our_archives_and_we_open_its_output() {
    if !test_kit::has(&["age", "age-keygen"]) {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let run = |program, arguments: &[&str]| {
        let output = Command::new(program).args(arguments).current_dir(&dir).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        output.stdout
    };
    run("age-keygen", &["-o", "key"]);
    let public = String::from_utf8(run("age-keygen", &["-y", "key"])).unwrap();
    let keys = PrivateKeys::from_files(&[dir.path().join("key")]);
    for plain in [PLAIN, &PLAIN[..64 << 10]] {
        let ours = sealed(plain, &seal(&[&public]).unwrap()).await;
        std::fs::write(dir.path().join("ours"), ours).unwrap();
        assert!(run("age", &["-d", "-i", "key", "ours"]) == plain);
        std::fs::write(dir.path().join("plain"), plain).unwrap();
        assert!(
            opened(&run("age", &["-r", public.trim(), "plain"]), &keys).await.unwrap() == plain
        );
    }
    let armored = run("age", &["--armor", "-r", public.trim(), "plain"]);
    assert!(opened(&armored, &keys).await.unwrap_err().message.contains("without --armor"));
}
