//! Says what to do about certificates that OpenSSL takes and rustls refuses. Pure.

/// The advice for an error's text, to follow "the certificate". Drivers pass on only the text.
pub fn certificate_advice(error: &str) -> Option<&'static str> {
    let known = [
        ("UnsupportedCertVersion", "is of X.509 version 1: reissue it with a subjectAltName"),
        ("CaUsedAsEndEntity", "is an authority's: reissue it with basicConstraints CA:FALSE"),
        ("not valid for any names", "names no host: reissue it with a subjectAltName"),
        (
            "UnsupportedSignatureAlgorithm",
            "or one above it has a signature that is not supported, such as ECDSA with SHA-512: \
             reissue it with SHA-256 or SHA-384",
        ),
        (
            "UnsupportedCriticalExtension",
            "or one above it has an unknown critical extension, such as certificatePolicies: \
             reissue it without the mark `critical`",
        ),
    ];
    known.into_iter().find(|(sign, _)| error.contains(sign)).map(|(_, advice)| advice)
}

#[cfg(test)]
mod tests {
    use crate::failure::Failure;

    #[test]
    fn a_failure_names_the_fault_of_a_certificate_in_words() {
        let key = rcgen::KeyPair::generate().unwrap();
        let mut params = rcgen::CertificateParams::default();
        let mut unknown = rcgen::CustomExtension::from_oid_content(&[1, 2, 3], vec![5, 0]);
        unknown.set_criticality(true);
        params.custom_extensions.push(unknown);
        let certificate = params.self_signed(&key).unwrap();
        let error = rustls::server::ParsedCertificate::try_from(certificate.der()).err().unwrap();
        let text = Failure::from(std::io::Error::other(error)).text();
        assert!(
            text.starts_with("the certificate or one above it has an unknown critical"),
            "{text}"
        );
    }
}
