//! Certificate revocation lists (CRLs) of client CAs, loaded from a file and from URLs.

mod fetch;
mod parse;
mod store;

use std::io::Read as _;
use std::path::Path;
use std::sync::Arc;

use broker_certificates::pem::to_ascii;
use zeroize::Zeroizing;

pub(super) use self::fetch::{refresh_loop, restore_cached};
pub(super) use self::parse::Crl;
pub(super) use self::store::CrlStore;
#[cfg(test)]
pub(super) use self::store::merge;
use super::ca_reload::TrustDefects;
use super::error::TlsError;
use super::files::warn_of_damage;

/// Maximum file or download size: about 500,000 entries in PEM.
const BYTES_MAX: usize = 32 * 1024 * 1024;

/// Reads the CRL file, if configured. It must contain at least one CRL.
pub(super) fn read_crl_file(
    path: Option<&Path>,
    intake: &mut TrustDefects,
) -> Result<Vec<Arc<Crl>>, TlsError> {
    let Some(path) = path else { return Ok(Vec::new()) };
    let failed = |source| TlsError::Read { path: path.to_owned(), source };
    let mut bytes = Vec::new();
    let file = std::fs::File::open(path).map_err(failed)?;
    file.take(BYTES_MAX as u64 + 1).read_to_end(&mut bytes).map_err(failed)?;
    if bytes.len() > BYTES_MAX {
        return Err(TlsError::TooLong { path: path.to_owned(), max: BYTES_MAX as u64 });
    }
    let text = to_ascii(Zeroizing::new(bytes));
    warn_of_damage(path, &text);
    intake.check_file_content(path, &text);
    let (what, lists) = ("revocation list", Crl::parse_all(&text));
    lists.map_err(|reason| TlsError::Pem { path: path.to_owned(), what, reason })
}
