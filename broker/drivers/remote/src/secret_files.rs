//! Reads secrets and other files. They are read at each use, so a change needs no restart.

use std::path::Path;

use broker_config::Secret;
use zeroize::Zeroizing;

use crate::failure::{Failure, Result};

/// The text of a file in UTF-8 or UTF-16.
pub async fn read_text(path: &Path) -> Result<String> {
    Ok(broker_config::text_decoding::decode(read_bytes(path).await?))
}

/// The content of a file.
pub async fn read_bytes(path: &Path) -> Result<Vec<u8>> {
    tokio::fs::read(path).await.map_err(|error| Failure::from(error).context(path.display()))
}

/// A secret that is text.
pub async fn read_secret(secret: &Secret) -> Result<Zeroizing<String>> {
    Ok(Zeroizing::new(match secret {
        Secret::Text(text) => text.clone(),
        Secret::File { file } => {
            Zeroizing::new(read_text(file).await?).trim_end_matches(['\r', '\n']).to_owned()
        }
    }))
}

/// Like [`read_secret`], for an optional secret.
pub async fn read_optional_secret(given: Option<&Secret>) -> Result<Option<Zeroizing<String>>> {
    match given {
        Some(given) => read_secret(given).await.map(Some),
        None => Ok(None),
    }
}

/// Reads a possibly binary secret. A file that is not UTF-8 is used verbatim.
pub async fn read_key(given: &Secret) -> Result<Zeroizing<Vec<u8>>> {
    if let Secret::File { file } = given {
        let bytes = Zeroizing::new(read_bytes(file).await?);
        if str::from_utf8(&bytes).is_err() {
            return Ok(bytes);
        }
    }
    Ok(Zeroizing::new(read_secret(given).await?.as_bytes().to_vec()))
}
