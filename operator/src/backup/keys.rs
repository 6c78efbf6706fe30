//! The keys of encrypted archives, as people give them. No message repeats a key's text.

// The library deprecates X25519, the only kind of key that most versions of the `age` program have.
#![allow(deprecated)]

use std::path::{Path, PathBuf};

use age::{Decryptor, Encryptor, Identity, Recipient, pq, x25519};
use operator_api::backup::Encryption;
use operator_core::backup::{Failure, Reason};
use operator_core::user::SecretData;

type Private = Box<dyn Identity + Send + Sync>;
type Public = Box<dyn Recipient + Send + Sync>;

const PUBLIC_START: &str = "age1";
const PRIVATE_START: &str = "AGE-SECRET-KEY-";
/// As many as an MqttBackup can name. They fit into the longest header that is read.
const RECIPIENTS_MAX: usize = 16;

/// The lines of a key file with their numbers, without comments and empty ones.
fn lines(file: &[u8]) -> Vec<(usize, String)> {
    let text = match file {
        // Windows PowerShell writes a program's output in UTF-16.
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
        Reason::KeyMissing.because(match path.to_uppercase().contains(PRIVATE_START) {
            true => "a private key stands in place of a file's name: name the key file".to_owned(),
            false => format!("could not read the key file {path}: {error}"),
        })
    })
}

/// The keys that may open an archive. A fault of theirs counts only if the archive is encrypted.
pub struct PrivateKeys {
    keys: Result<Vec<Private>, Failure>,
    /// How the user gives a further key.
    advice: String,
}

impl PrivateKeys {
    /// The keys of an MqttBackup. `secret` reads a Secret by its name.
    pub(crate) fn of(
        encryption: Option<&Encryption>,
        secret: impl FnOnce(&str) -> Option<SecretData>,
    ) -> Self {
        let Some(named) = encryption.and_then(|keys| keys.private_keys_secret_ref.as_ref()) else {
            let advice = "put its key file into a Secret, and name that in the MqttBackup's \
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
    pub fn in_files(paths: &[PathBuf]) -> Self {
        let files = paths.iter().map(|path| Ok((path.display().to_string(), read(path)?)));
        Self { keys: private_keys(files), advice: "give its key file with --key-file".into() }
    }

    pub(super) fn all(&self) -> Result<impl Iterator<Item = &dyn Identity>, Failure> {
        Ok(self.keys.as_ref().map_err(Failure::clone)?.iter().map(|key| &**key as &dyn Identity))
    }

    pub(super) fn none_fits(&self) -> Failure {
        let advice = &self.advice;
        Reason::KeyMissing
            .because(format!("the archive is encrypted, and no private key fits: {advice}"))
    }
}

fn private_keys(
    files: impl Iterator<Item = Result<(String, Vec<u8>), Failure>>,
) -> Result<Vec<Private>, Failure> {
    let mut keys = Vec::new();
    for file in files {
        let (place, file) = file?;
        // People keep the public key beside the private one.
        for (number, line) in lines(&file).iter().filter(|(_, l)| !l.starts_with(PUBLIC_START)) {
            let classic = line.parse::<x25519::Identity>().map(|key| Box::new(key) as Private);
            let key =
                classic.or_else(|_| line.parse::<pq::Identity>().map(|key| Box::new(key) as _));
            keys.push(key.map_err(|_| {
                Reason::InvalidKey.because(format!(
                    "line {number} of {place} is no private key: use a file of age-keygen, whose \
                     key starts with AGE-SECRET-KEY-. Passphrases, plugins and SSH keys don't work"
                ))
            })?);
        }
    }
    Ok(keys)
}

/// The keys that a new archive is encrypted for, and those that read it back.
pub struct Seal {
    recipients: Vec<Public>,
    pub(super) reader: PrivateKeys,
}

impl Seal {
    /// The seal of an MqttBackup; `None` only if it asks for no encryption.
    pub(crate) fn of(
        encryption: Option<&Encryption>,
        secret: impl FnOnce(&str) -> Option<SecretData>,
    ) -> Result<Option<Self>, Failure> {
        let Some(spec) = encryption else { return Ok(None) };
        let place = |(index, key): (usize, &String)| {
            (format!("encryption.recipients[{index}]"), key.trim().to_owned())
        };
        let is_named = spec.private_keys_secret_ref.is_some();
        let reader = is_named.then(|| PrivateKeys::of(encryption, secret));
        Self::new(&spec.recipients.iter().enumerate().map(place).collect::<Vec<_>>(), reader)
            .map(Some)
    }

    /// The seal for the values of `--encrypt-to`: public keys, or files of them. `None`: no value.
    ///
    /// # Errors
    /// A file can't be read or holds no key, or a key is malformed.
    pub fn for_arguments(values: &[String]) -> Result<Option<Self>, Failure> {
        let mut keys = Vec::new();
        for value in values {
            let is_key = value.starts_with(PUBLIC_START) || value.contains(PRIVATE_START);
            if is_key && !Path::new(value).exists() {
                keys.push(("the value of --encrypt-to".to_owned(), value.trim().to_owned()));
                continue;
            }
            let found = lines(&read(value.as_ref())?);
            if found.is_empty() {
                let message = format!("{value} holds no public key: write one on each line");
                return Err(Reason::InvalidKey.because(message));
            }
            keys.extend(found.into_iter().map(|(n, key)| (format!("line {n} of {value}"), key)));
        }
        (!values.is_empty()).then(|| Self::new(&keys, None)).transpose()
    }

    /// `keys` are public keys, each after its place. Without a `reader`, the archive is also
    /// encrypted for a new key, which lives only as long as the seal.
    fn new(keys: &[(String, String)], reader: Option<PrivateKeys>) -> Result<Self, Failure> {
        if !(1..=RECIPIENTS_MAX).contains(&keys.len()) {
            return Err(
                Reason::InvalidKey.because(format!("name 1 to {RECIPIENTS_MAX} public keys"))
            );
        }
        let recipients = keys.iter().map(|(place, key)| public_key(place, key));
        let mut recipients = recipients.collect::<Result<Vec<_>, _>>()?;
        let reader = reader.unwrap_or_else(|| {
            let (public, private): (Public, Private) = if keys[0].1.parse::<pq::Recipient>().is_ok()
            {
                let key = pq::Identity::generate();
                (Box::new(key.to_public()), Box::new(key))
            } else {
                let key = x25519::Identity::generate();
                (Box::new(key.to_public()), Box::new(key))
            };
            recipients.push(public);
            PrivateKeys { keys: Ok(vec![private]), advice: "check the destination".into() }
        });
        let seal = Self { recipients, reader };
        seal.try_out().map(|()| seal)
    }

    /// Encrypts and opens an empty file, so that a wrong key shows before anything is written.
    fn try_out(&self) -> Result<(), Failure> {
        let file = self.encryptor()?.wrap_output(Vec::new()).and_then(|writer| writer.finish());
        let (file, keys) = (file.unwrap_or_default(), self.reader.all()?);
        Decryptor::new(&file[..]).and_then(|file| file.decrypt(keys)).map(drop).map_err(|_| {
            let advice = &self.reader.advice;
            Reason::KeyMissing
                .because(format!("no private key fits encryption.recipients: {advice}"))
        })
    }

    pub(super) fn encryptor(&self) -> Result<Encryptor, Failure> {
        let recipients = self.recipients.iter().map(|key| &**key as &dyn Recipient);
        Encryptor::with_recipients(recipients).map_err(|_| {
            let message = "the public keys can't be used together: name only post-quantum keys \
                           (age1pq1…), or none of them";
            Reason::InvalidKey.because(message)
        })
    }
}

fn public_key(place: &str, key: &str) -> Result<Public, Failure> {
    let classic = key.parse::<x25519::Recipient>().map(|key| Box::new(key) as Public);
    classic.or_else(|_| key.parse::<pq::Recipient>().map(|key| Box::new(key) as _)).map_err(|_| {
        Reason::InvalidKey.because(format!(
            "{place} is no public key: copy the line that `age-keygen -y KEY-FILE` prints"
        ))
    })
}
