//! Random bytes from the operating system. IO.

use ring::rand::{SecureRandom, SystemRandom};

/// Returns secure random bytes.
///
/// # Panics
/// The system random number generator fails, so no secret can be generated.
pub(crate) fn secure_bytes<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    SystemRandom::new().fill(&mut bytes).expect("invariant: the system gives random bytes");
    bytes
}

/// A random number below 1.
pub(crate) fn fraction() -> f64 {
    f64::from(u32::from_le_bytes(secure_bytes())) / (f64::from(u32::MAX) + 1.0)
}
