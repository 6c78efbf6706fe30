//! Fuzzes Dunlin's own path validation, which handles certificate chains that webpki can't parse.
//!
//! The input is a chain whose certificates are separated by [`BETWEEN`]. A single byte selects a
//! certificate from `certificates.pem`; anything longer is DER. That file's private keys were
//! discarded, so an accepted chain must contain the signed bytes of a valid certificate from it,
//! and of its intermediates.

use std::sync::LazyLock;

use broker_certificates::{CertificateFields, Purpose, Trust, hosts, name, pem};
use rustls_pki_types::CertificateDer;

use super::Target;
use crate::allocation::measure;

pub(super) const TARGET: Target = Target {
    name: "chain",
    check,
    seeds,
    words: &[
        BETWEEN,
        b"\x01\x01\xff",
        b"\x30\x00",
        b"\x30\x81",
        b"\xa0\x03\x02\x01\x02",
        b"\x1e\x02",
    ],
    bytes_max: 4096,
};

const BETWEEN: &[u8] = b"\n\n\n";
/// The allocation budget of one verification in bytes: per certificate, per byte, and for
/// signatures. A cyclic path search would exceed it.
const BYTES_MAX: (usize, usize, usize) = (16 << 10, 256, 4 << 20);

/// A certificate that `make.sh` has made.
struct Fixture {
    name: &'static str,
    /// The intermediates that a valid certificate requires.
    needs: Option<Vec<&'static str>>,
    der: CertificateDer<'static>,
}

static MADE: LazyLock<Vec<Fixture>> = LazyLock::new(|| {
    let read = |entry: &'static str| {
        let mut words = entry.lines().next()?.split(' ');
        let (der, _) = pem::parse_blocks(entry.as_bytes()).ok()?.pop()?;
        Some(Fixture { name: words.next()?, needs: words.next().map(|_| words.collect()), der })
    };
    include_str!("certificates.pem").split("# ").filter_map(read).collect()
});

/// The first two certificates are trusted.
static TRUST: LazyLock<Trust> = LazyLock::new(|| {
    Trust::strict(&[MADE[0].der.clone(), MADE[1].der.clone()]).expect("both are roots")
});

/// Each certificate in DER, followed by all others; and the good chains wholly in DER.
fn seeds() -> Vec<Vec<u8>> {
    let all: Vec<Vec<u8>> = (0..MADE.len()).map(|at| vec![b'A' + at as u8]).collect();
    let mut seeds = Vec::new();
    for made in MADE.iter() {
        seeds.push([&[made.der.to_vec()], &all[..]].concat().join(BETWEEN));
        let Some(needs) = &made.needs else { continue };
        let above = MADE.iter().filter(|one| needs.contains(&one.name));
        let chain: Vec<_> = [made].into_iter().chain(above).map(|one| one.der.to_vec()).collect();
        seeds.push(chain.join(BETWEEN));
    }
    seeds
}

fn chain(mut input: &[u8]) -> Vec<CertificateDer<'_>> {
    let mut chain = Vec::new();
    loop {
        let end = input.windows(BETWEEN.len()).position(|part| part == BETWEEN);
        chain.push(match &input[..end.unwrap_or(input.len())] {
            [letter] => MADE[usize::from(letter.wrapping_sub(b'A')) % MADE.len()].der.clone(),
            der => der.into(),
        });
        let Some(end) = end else { return chain };
        input = &input[end + BETWEEN.len()..];
    }
}

impl Fixture {
    /// The bytes that its issuer has signed. Each is longer than 127 bytes.
    fn signed(&self) -> &[u8] {
        let header = |der: &[u8]| 2 + usize::from(der[1] & 0x7F);
        let inside = &self.der[header(&self.der)..];
        let digits = &inside[2..header(inside)];
        let length = digits.iter().fold(0, |all, digit| all << 8 | usize::from(*digit));
        &inside[..header(inside) + length]
    }

    /// Whether a certificate begins with these signed bytes, behind a header of any length.
    fn is(&self, der: &[u8]) -> bool {
        (2..=10).any(|at| der.get(at..).is_some_and(|rest| rest.starts_with(self.signed())))
    }
}

fn check(input: &[u8]) {
    let chain = chain(input);
    let (own, sent) = (&chain[0], &chain[1..]);
    let now = CertificateFields::parse(&MADE[0].der).expect("it is a root").not_before + 86_400;
    let is_sent = |name: &&str| {
        MADE.iter().any(|made| made.name == *name && sent.iter().any(|der| made.is(der)))
    };
    let good = MADE.iter().find(|made| {
        made.is(own) && made.needs.as_ref().is_some_and(|needs| needs.iter().all(is_sent))
    });
    let is_unchanged = |der: &CertificateDer<'_>| MADE.iter().any(|made| made.der == *der);
    let trust = &*TRUST;
    for purpose in [Purpose::Client, Purpose::Server] {
        let (verdict, taken) = measure(|| trust.verify(own, sent, purpose, now));
        let (each, per_byte, signatures) = BYTES_MAX;
        assert!(taken.allocated <= each * chain.len() + per_byte * input.len() + signatures);
        match verdict {
            Ok(()) => assert!(good.is_some(), "{} is accepted", name::printable_subject(own)),
            // Longer chains may exhaust the path search budget.
            Err(fault) if chain.len() <= 4 && chain.iter().all(is_unchanged) => {
                assert!(good.is_none(), "{} {fault}", name::printable_subject(own));
            }
            Err(fault) => assert!(!fault.to_string().contains(char::is_control)),
        }
    }
    // A listener logs these fields of a rejected certificate.
    assert!(!name::printable_subject(own).contains(char::is_control));
    drop((name::common_name(own), name::subject_name(own), hosts::all_names(own)));
}
