//! Formats and rounds byte quantities. Pure.

use std::fmt;

pub(super) const MIB: u64 = 1 << 20;
pub(super) const GIB: u64 = 1 << 30;

/// Shows bytes as a Kubernetes quantity, rounded up to whole Mi, or from 10Gi on to whole Gi.
#[derive(Clone, Copy, Debug)]
pub struct Bytes(pub u64);

impl fmt::Display for Bytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            0 => f.write_str("0"),
            bytes if bytes >= 10 * GIB || bytes.is_multiple_of(GIB) => {
                write!(f, "{}Gi", bytes.div_ceil(GIB))
            }
            bytes => write!(f, "{}Mi", bytes.div_ceil(MIB)),
        }
    }
}

/// The next multiple of `step`. It saturates.
pub(super) fn round_up(amount: f64, step: u64) -> u64 {
    ((amount / step as f64).ceil() as u64).saturating_mul(step)
}
