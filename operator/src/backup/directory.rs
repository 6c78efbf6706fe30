//! Archive storage in a directory. IO.

use std::io::{self, ErrorKind};
use std::path::Path;

use bytes::BytesMut;
use futures::{StreamExt as _, TryStreamExt as _};
use operator_core::backup::{Failure, Reason};
use tokio::fs::{self, File};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::ByteStream;

/// Suffix of a file that is still being written.
pub(super) const PARTIAL: &str = ".partial";
const PIECE_BYTES: usize = 256 << 10;

fn io_failure(act: &str, path: &Path, error: &io::Error) -> Failure {
    let (reason, advice) = match error.kind() {
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded | ErrorKind::FileTooLarge => (
            Reason::DestinationFull,
            "enlarge the volume or remove files; it needs space for the retained archives plus one",
        ),
        ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem => {
            (Reason::AccessDenied, "check its owner and mode; a Job runs as user 10001")
        }
        _ => (Reason::DestinationFailed, "check the path and its volume"),
    };
    reason.with_message(format!("cannot {act} {}: {error}: {advice}", path.display()))
}

pub(super) async fn list(dir: &Path) -> Result<Vec<String>, Failure> {
    let failed = |error| io_failure("list", dir, &error);
    let mut entries = fs::read_dir(dir).await.map_err(failed)?;
    let mut names = Vec::new();
    while let Some(entry) = entries.next_entry().await.map_err(failed)? {
        names.extend(entry.file_name().into_string());
    }
    Ok(names)
}

/// Like [`list`], but a missing directory is empty.
pub(super) async fn list_if_exists(dir: &Path) -> Result<Vec<String>, Failure> {
    match fs::try_exists(dir).await {
        Ok(false) => Ok(Vec::new()),
        _ => list(dir).await,
    }
}

/// Creates a directory with mode 0700, unless it exists.
pub(super) async fn create(dir: &Path) -> Result<(), Failure> {
    let mut builder = fs::DirBuilder::new();
    #[cfg(unix)]
    builder.mode(0o700);
    builder.recursive(true).create(dir).await.map_err(|error| io_failure("create", dir, &error))
}

pub(super) async fn read(path: &Path) -> Result<ByteStream, Failure> {
    let file = File::open(path).await.map_err(|error| io_failure("read", path, &error))?;
    let pieces = futures::stream::try_unfold(file, |mut file| async move {
        let mut piece = BytesMut::with_capacity(PIECE_BYTES);
        Ok((file.read_buf(&mut piece).await? > 0).then(|| (piece.freeze(), file)))
    });
    let path = path.to_owned();
    Ok(pieces.map_err(move |error: io::Error| io_failure("read", &path, &error)).boxed())
}

/// Atomically writes a file with mode 0600.
pub(super) async fn write(path: &Path, pieces: ByteStream) -> Result<(), Failure> {
    let failed = |error| io_failure("write", path, &error);
    let mut partial = path.as_os_str().to_owned();
    partial.push(PARTIAL);
    // A leftover file may have different permissions.
    let _ = fs::remove_file(&partial).await;
    let written = async {
        let file = crate::os::create_private_file(partial.as_ref()).map(File::from_std);
        write_stream(file.map_err(failed)?, path, pieces).await?;
        fs::rename(&partial, path).await.map_err(failed)
    };
    if let Err(failure) = written.await {
        let _ = fs::remove_file(&partial).await;
        return Err(failure);
    }
    // Some network file systems cannot sync a directory.
    if let Ok(dir) = File::open(path.with_file_name(".")).await {
        let _ = dir.sync_all().await;
    }
    Ok(())
}

async fn write_stream(mut file: File, path: &Path, mut pieces: ByteStream) -> Result<(), Failure> {
    let failed = |error| io_failure("write", path, &error);
    while let Some(piece) = pieces.try_next().await? {
        file.write_all(&piece).await.map_err(failed)?;
    }
    // Only `flush` reports the failure of the last write.
    file.flush().await.map_err(failed)?;
    file.sync_all().await.map_err(failed)
}

pub(super) async fn remove(path: &Path) -> Result<(), Failure> {
    match fs::remove_file(path).await {
        Err(error) if error.kind() != ErrorKind::NotFound => {
            Err(io_failure("remove", path, &error))
        }
        _ => Ok(()),
    }
}
