//! Streaming encryption and decryption of archives in the `age` format.

use std::io::{self, Write};
use std::sync::Arc;

use age::{DecryptError, Decryptor};
use bytes::{Bytes, BytesMut};
use futures::{AsyncReadExt as _, StreamExt as _, TryStreamExt as _};
use operator_core::backup::{Failure, Reason};
use parking_lot::Mutex;

use super::ByteStream;
use super::archive::{damaged_error, fill_buffer, prepend};
use super::keys::{EncryptionKeys, PrivateKeys};

const MAGIC: &[u8] = b"age-encryption.org/";
const ARMOR: &[u8] = b"-----BEGIN AGE";
const HEADER_END: &[u8] = b"\n--- ";
/// The `age` crate does not limit the header size itself.
const HEADER_BYTES_MAX: usize = 64 << 10;
/// The size of the format's chunks.
const CHUNK_BYTES: usize = 64 << 10;

/// Buffered ciphertext that the stream has not yielded yet.
#[derive(Clone, Default)]
struct Written(Arc<Mutex<Vec<u8>>>);

impl Write for Written {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Encrypts `plain`. If that stream fails, the final chunk is never written.
pub(super) fn encrypt(plain: ByteStream, seal: &EncryptionKeys) -> Result<ByteStream, Failure> {
    let failed = |error| Reason::JobFailed.with_message(format!("cannot encrypt: {error}"));
    let written = Written::default();
    let writer = seal.encryptor()?.wrap_output(written.clone()).map_err(failed)?;
    let pieces = futures::stream::try_unfold(Some((plain, writer)), move |open| {
        let written = written.clone();
        async move {
            let Some((mut plain, mut writer)) = open else { return Ok(None) };
            let next = match plain.try_next().await? {
                Some(piece) => writer.write_all(&piece).map(|()| Some((plain, writer))),
                None => writer.finish().map(|_| None),
            };
            let piece = Bytes::from(std::mem::take(&mut *written.0.lock()));
            Ok(Some((piece, next.map_err(failed)?)))
        }
    });
    Ok(pieces.boxed())
}

/// Returns the plaintext of an archive, decrypting it if necessary.
pub(super) async fn decrypt_any(
    pieces: ByteStream,
    keys: &PrivateKeys,
) -> Result<ByteStream, Failure> {
    let (mut read, mut pieces) = (BytesMut::new(), pieces.fuse().boxed());
    fill_buffer(&mut read, &mut pieces, MAGIC.len()).await?;
    if read.starts_with(ARMOR) {
        let message = "ASCII-armoured archives are not supported: encrypt it without --armor";
        return Err(Reason::ArchiveDamaged.with_message(message));
    }
    if !read.starts_with(MAGIC) {
        return Ok(prepend(read.freeze(), pieces));
    }
    while read.len() < HEADER_BYTES_MAX
        && let Some(piece) = pieces.try_next().await?
    {
        read.extend_from_slice(&piece);
    }
    let mut header = read.windows(HEADER_END.len()).take(HEADER_BYTES_MAX);
    if !header.any(|bytes| bytes == HEADER_END) {
        return Err(damaged_error("its header is unterminated"));
    }
    let input = prepend(read.freeze(), pieces).map_err(io::Error::other).into_async_read();
    let refused = |error| match error {
        DecryptError::NoMatchingKeys => keys.no_match_error(),
        DecryptError::Io(error) => read_failure(error),
        _ => damaged_error("its header is invalid"),
    };
    let file = Decryptor::new_async_buffered(input).await.map_err(refused)?;
    let reader = file.decrypt_async(keys.identities()?).map_err(refused)?;
    let plain = futures::stream::try_unfold(reader, |mut reader| async move {
        let mut piece = vec![0; CHUNK_BYTES];
        let length = reader.read(&mut piece).await.map_err(read_failure)?;
        piece.truncate(length);
        Ok((length > 0).then(|| (piece.into(), reader)))
    });
    Ok(plain.boxed())
}

/// Extracts the destination's error. Any other error means that the archive is damaged.
fn read_failure(error: io::Error) -> Failure {
    error
        .downcast()
        .unwrap_or_else(|_| damaged_error("its encrypted data is modified or truncated"))
}
