//! Parsing of archive encryption keys. Error messages never contain key material.

// The crate deprecates X25519, the only key type that most versions of the `age` tool support.
#![allow(deprecated)]

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use age::{Decryptor, Encryptor, Identity, Recipient, pq, x25519};
use operator_api::backup::Encryption;
use operator_core::backup::{Failure, Reason};
use operator_core::user::SecretData;
use ring::digest::{SHA256, digest};

type Private = Arc<dyn Identity + Send + Sync>;
type Public = Box<dyn Recipient + Send + Sync>;

const PUBLIC_START: &str = "age1";
const PRIVATE_START: &str = "AGE-SECRET-KEY-";
/// The MqttBackup limit. This many recipients fit within the maximum header size.
const RECIPIENTS_MAX: usize = 16;

/// Returns the numbered lines of a key file, skipping comments and blank lines.
fn key_lines(file: &[u8]) -> Vec<(usize, String)> {
    let text = match file {
        // Windows PowerShell redirects output as UTF-16.
        [0xff, 0xfe, rest @ ..] => {
            let units = rest.as_chunks().0.iter().map(|unit| u16::from_le_bytes(*unit));
            String::from_utf16_lossy(&units.collect::<Vec<_>>())
        }
        _ => String::from_utf8_lossy(file).replace('\u{feff}', ""),
    };
    let text = text.replace("\r\n", "\n");
    let lines = text.split(['\n', '\r']).map(|line| line.split('#').next().unwrap_or(line).trim());
    (1..).zip(lines.map(str::to_owned)).filter(|(_, line)| !line.is_empty()).collect()
}

fn read(path: &Path) -> Result<Vec<u8>, Failure> {
    std::fs::read(path).map_err(|error| {
        let path = path.display().to_string();
        Reason::KeyMissing.with_message(match path.to_uppercase().contains(PRIVATE_START) {
            true => "expected the path of a key file, but got a private key".to_owned(),
            false => format!("cannot read the key file {path}: {error}"),
        })
    })
}

/// Decryption keys. An invalid key is an error only if the archive is encrypted.
#[derive(Clone)]
pub struct PrivateKeys {
    keys: Result<Vec<Private>, Failure>,
    /// A hint on how to supply another key.
    advice: String,
}

impl PrivateKeys {
    /// The keys of an MqttBackup. `secret` reads a Secret by its name.
    pub(crate) fn from_spec(
        encryption: Option<&Encryption>,
        secret: impl FnOnce(&str) -> Option<SecretData>,
    ) -> Self {
        let Some(named) = encryption.and_then(|keys| keys.private_keys_secret_ref.as_ref()) else {
            let advice = "store its key file in a Secret, and reference it in the MqttBackup's \
                encryption.privateKeysSecretRef";
            return Self { keys: Ok(Vec::new()), advice: advice.into() };
        };
        let (name, entries) = (&named.name, secret(&named.name).unwrap_or_default());
        let advice = match entries.is_empty() {
            true => format!("Secret {name} is missing or empty: create it with the key file"),
            false => format!("add its key file to Secret {name}"),
        };
        let files =
            entries.into_iter().map(|(key, file)| Ok((format!("{key} in Secret {name}"), file)));
        Self { keys: private_keys(files), advice }
    }

    /// The keys in the files of `--key-file`.
    #[must_use]
    pub fn from_files(paths: &[PathBuf]) -> Self {
        let files = paths.iter().map(|path| Ok((path.display().to_string(), read(path)?)));
        Self { keys: private_keys(files), advice: "specify its key file with --key-file".into() }
    }

    pub(super) fn identities(&self) -> Result<impl Iterator<Item = &dyn Identity>, Failure> {
        Ok(self.keys.as_ref().map_err(Failure::clone)?.iter().map(|key| &**key as &dyn Identity))
    }

    pub(super) fn no_match_error(&self) -> Failure {
        let advice = &self.advice;
        Reason::KeyMissing
            .with_message(format!("the archive is encrypted, and no private key matches: {advice}"))
    }
}

fn private_keys(
    files: impl Iterator<Item = Result<(String, Vec<u8>), Failure>>,
) -> Result<Vec<Private>, Failure> {
    let mut keys = Vec::new();
    for file in files {
        let (place, file) = file?;
        // Key files often contain the public key too.
        for (number, line) in key_lines(&file).iter().filter(|(_, l)| !l.starts_with(PUBLIC_START))
        {
            let classic = line.parse::<x25519::Identity>().map(|key| Arc::new(key) as Private);
            let key =
                classic.or_else(|_| line.parse::<pq::Identity>().map(|key| Arc::new(key) as _));
            keys.push(key.map_err(|_| {
                Reason::InvalidKey.with_message(format!(
                    "line {number} of {place} is not a private key: use an age-keygen file, whose \
                     key starts with AGE-SECRET-KEY-. Passphrases, plugins and SSH keys are not \
                     supported"
                ))
            })?);
        }
    }
    Ok(keys)
}

/// The recipients of a new archive, and the private keys used to verify it.
pub struct EncryptionKeys {
    recipients: Vec<Public>,
    pub(super) reader: PrivateKeys,
    /// Identifies the set of configured public keys.
    pub(super) fingerprint: [u8; 32],
}

impl EncryptionKeys {
    /// Loads the keys of an MqttBackup; `None` only if encryption is disabled.
    pub(crate) fn from_spec(
        encryption: Option<&Encryption>,
        secret: impl FnOnce(&str) -> Option<SecretData>,
    ) -> Result<Option<Self>, Failure> {
        let Some(spec) = encryption else { return Ok(None) };
        let place = |(index, key): (usize, &String)| {
            (format!("encryption.recipients[{index}]"), key.trim().to_owned())
        };
        let is_named = spec.private_keys_secret_ref.is_some();
        let reader = is_named.then(|| PrivateKeys::from_spec(encryption, secret));
        Self::new(&spec.recipients.iter().enumerate().map(place).collect::<Vec<_>>(), reader)
            .map(Some)
    }

    /// Parses `--encrypt-to` values: public keys or key files. Returns `None` if there are none.
    ///
    /// # Errors
    /// A file can't be read or holds no key, or a key is malformed.
    pub fn from_arguments(values: &[String]) -> Result<Option<Self>, Failure> {
        let mut keys = Vec::new();
        for value in values {
            let is_key = value.starts_with(PUBLIC_START) || value.contains(PRIVATE_START);
            if is_key && !Path::new(value).exists() {
                keys.push(("the value of --encrypt-to".to_owned(), value.trim().to_owned()));
                continue;
            }
            let found = key_lines(&read(value.as_ref())?);
            if found.is_empty() {
                let message = format!("{value} contains no public key: list one per line");
                return Err(Reason::InvalidKey.with_message(message));
            }
            keys.extend(found.into_iter().map(|(n, key)| (format!("line {n} of {value}"), key)));
        }
        (!values.is_empty()).then(|| Self::new(&keys, None)).transpose()
    }

    /// `keys` are (location, public key) pairs. Without a `reader`, an ephemeral recipient is added
    /// so that the archive can be verified.
    fn new(keys: &[(String, String)], reader: Option<PrivateKeys>) -> Result<Self, Failure> {
        if !(1..=RECIPIENTS_MAX).contains(&keys.len()) {
            return Err(Reason::InvalidKey
                .with_message(format!("specify 1 to {RECIPIENTS_MAX} public keys")));
        }
        let recipients = keys.iter().map(|(place, key)| parse_public_key(place, key));
        let mut recipients = recipients.collect::<Result<Vec<_>, _>>()?;
        let reader = reader.unwrap_or_else(|| {
            let (public, private): (Public, Private) = if keys[0].1.parse::<pq::Recipient>().is_ok()
            {
                let key = pq::Identity::generate();
                (Box::new(key.to_public()), Arc::new(key))
            } else {
                let key = x25519::Identity::generate();
                (Box::new(key.to_public()), Arc::new(key))
            };
            recipients.push(public);
            PrivateKeys { keys: Ok(vec![private]), advice: "check the destination".into() }
        });
        let sorted = BTreeSet::from_iter(keys.iter().map(|(_, key)| key.to_lowercase()));
        let hash = digest(&SHA256, String::from_iter(sorted).as_bytes());
        let fingerprint = std::array::from_fn(|at| hash.as_ref()[at]);
        let seal = Self { recipients, reader, fingerprint };
        seal.check_round_trip().map(|()| seal)
    }

    /// Encrypts and decrypts an empty file, to detect a wrong key before anything is written.
    fn check_round_trip(&self) -> Result<(), Failure> {
        let file = self.encryptor()?.wrap_output(Vec::new()).and_then(|writer| writer.finish());
        let (file, keys) = (file.unwrap_or_default(), self.reader.identities()?);
        Decryptor::new(&file[..]).and_then(|file| file.decrypt(keys)).map(drop).map_err(|_| {
            let advice = &self.reader.advice;
            Reason::KeyMissing
                .with_message(format!("no private key matches encryption.recipients: {advice}"))
        })
    }

    pub(super) fn encryptor(&self) -> Result<Encryptor, Failure> {
        let recipients = self.recipients.iter().map(|key| &**key as &dyn Recipient);
        Encryptor::with_recipients(recipients).map_err(|_| {
            let message = "incompatible public keys: post-quantum keys (age1pq1…) cannot be mixed \
                with other keys";
            Reason::InvalidKey.with_message(message)
        })
    }
}

fn parse_public_key(place: &str, key: &str) -> Result<Public, Failure> {
    let classic = key.parse::<x25519::Recipient>().map(|key| Box::new(key) as Public);
    classic.or_else(|_| key.parse::<pq::Recipient>().map(|key| Box::new(key) as _)).map_err(|_| {
        Reason::InvalidKey.with_message(format!(
            "{place} is not a public key: use the output of `age-keygen -y KEY-FILE`"
        ))
    })
}
