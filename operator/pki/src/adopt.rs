//! Creates a cluster's CAs under an existing root that devices already trust.

use jiff::Timestamp;

use crate::ca_set::generate_key;
use crate::ca_signing::Signer;
use crate::certificate::{first_certificate, is_signed_by, parse, read_pair};
use crate::{PkiError, Purpose, SecretData, read_external_ca};

/// An external root CA.
#[derive(Clone, Copy)]
pub struct ExternalRoot<'a> {
    /// Its certificate, PEM.
    pub certificate: &'a [u8],
    /// Its key, PEM of PKCS#8.
    pub key: &'a [u8],
    /// Whether it signed client certificates that must stay valid. If so, it serves as the client
    /// intermediate, and the result includes its key.
    pub signs_clients: bool,
}

/// Signs new intermediates with the root. Returns the Secret that [`read_external_ca`] reads.
///
/// # Errors
/// A message that explains why the root is unusable.
pub fn adopt_root(
    root: ExternalRoot<'_>,
    cluster_name: &str,
    now: Timestamp,
) -> Result<SecretData, String> {
    let (pem, key) = read_pair(root.certificate, root.key)?;
    if !is_signed_by(root.certificate, root.certificate)? {
        return Err("the certificate is not self-signed".to_owned());
    }
    let der = first_certificate(root.certificate)?;
    let parsed = parse(&der)?;
    let limits = parsed.basic_constraints().ok().flatten().map(|extension| extension.value);
    if !limits.is_some_and(|limits| limits.ca && limits.path_len_constraint != Some(0)) {
        return Err("the certificate may not sign intermediates".to_owned());
    }
    let signer = Signer { certificate: pem.certificate.clone(), key };
    let words = |error: PkiError| error.to_string();
    let mut data = SecretData::from([("root.crt".to_owned(), root.certificate.to_vec())]);
    for purpose in Purpose::ALL {
        let (certificate, key) = if purpose == Purpose::Client && root.signs_clients {
            (pem.certificate.clone(), pem.key.to_string())
        } else {
            let key = generate_key("intermediate key").map_err(words)?;
            let name = format!("{cluster_name} {purpose} CA");
            (signer.intermediate(&name, purpose, &key, now).map_err(words)?, key.serialize_pem())
        };
        data.insert(format!("{purpose}.crt"), certificate.into_bytes());
        data.insert(format!("{purpose}.key"), key.into_bytes());
    }
    read_external_ca(&data, now).map_err(words)?;
    Ok(data)
}
