//! Raft's disk and wire encoding, independent of openraft's types so that it survives upgrades.
//! Pure.
//!
//! Each value is a version byte followed by postcard. Formats never change: a new format gets a new
//! version, and the old one stays readable.

mod log;
mod rpc;

#[cfg(test)]
mod layout_test;

use std::io;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

pub(super) use log::{LogIdForm, SnapshotMetaForm, VoteForm};
pub(super) use rpc::{AppendForm, AppendResponse};

/// The version of all these formats.
const VERSION: u8 = 1;

/// A type with a stable serialised form.
pub(super) trait Layout: Sized {
    type Form: Serialize + DeserializeOwned;

    fn to_form(&self) -> Self::Form;
    fn from_form(form: Self::Form) -> io::Result<Self>;
}

/// Encodes a value through its serialised form.
pub(super) fn encode<T: Layout>(value: &T) -> io::Result<Bytes> {
    encode_form(&value.to_form())
}

/// Decodes a value through its serialised form. `what` names it in errors.
pub(super) fn decode<T: Layout>(what: &str, bytes: &[u8]) -> io::Result<T> {
    T::from_form(decode_form(what, bytes)?)
}

/// Encodes a directly serialisable type.
pub(super) fn encode_form<T: Serialize>(form: &T) -> io::Result<Bytes> {
    // Size the buffer first, because growing it would copy all entries again.
    let length = postcard::serialized_size(form).map_err(io::Error::other)?;
    let mut bytes = Vec::with_capacity(1 + length);
    bytes.push(VERSION);
    postcard::to_extend(form, &mut bytes).map_err(io::Error::other)?;
    Ok(bytes.into())
}

/// Decodes a directly serialisable type, ignoring trailing bytes.
pub(super) fn decode_form<T: DeserializeOwned>(what: &str, bytes: &[u8]) -> io::Result<T> {
    match bytes.split_first() {
        Some((&VERSION, encoded)) => {
            postcard::from_bytes(encoded).map_err(|error| invalid_data(&format!("{what}: {error}")))
        }
        Some((version, _)) => Err(invalid_data(&format!(
            "{what} has version {version}, this broker reads version {VERSION}: run a newer one"
        ))),
        None => Err(invalid_data(&format!("{what} is empty"))),
    }
}

/// Decodes the value that follows a `Form`, or returns the default.
pub(super) fn decode_trailer<Form: DeserializeOwned, T: DeserializeOwned + Default>(
    bytes: &[u8],
) -> T {
    decode_form::<(Form, T)>("trailer", bytes).map(|(_, trailer)| trailer).unwrap_or_default()
}

fn invalid_data(text: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, text)
}

impl<T: Layout> Layout for Option<T> {
    type Form = Option<T::Form>;

    fn to_form(&self) -> Self::Form {
        self.as_ref().map(T::to_form)
    }

    fn from_form(form: Self::Form) -> io::Result<Self> {
        form.map(T::from_form).transpose()
    }
}

impl<T: Layout> Layout for Vec<T> {
    type Form = Vec<T::Form>;

    fn to_form(&self) -> Self::Form {
        self.iter().map(T::to_form).collect()
    }

    fn from_form(form: Self::Form) -> io::Result<Self> {
        form.into_iter().map(T::from_form).collect()
    }
}
