//! Decides whether a broker's resource usage has levelled off. Pure.

/// The measured resources, each with the growth that counts as noise. The log alone varies by the
/// 64 MiB between two snapshots.
const RESOURCES: [(&str, u64); 4] = [
    ("bytes of anonymous memory", 2 << 20),
    ("bytes of snapshots", 1 << 20),
    ("bytes on disk", 64 << 20),
    ("descriptors", 16),
];

/// One sample of a broker, in the order of [`RESOURCES`].
pub(super) type Usage = [u64; RESOURCES.len()];

/// Describes each resource that still grows, given evenly spaced samples.
///
/// The first third is the warm-up. The peak of the last third may exceed that of the middle third
/// by a tenth, plus the noise. Peaks are compared because usage falls with every snapshot.
pub(super) fn still_growing(samples: &[Usage]) -> Vec<String> {
    let (middle, last) = samples[samples.len() / 3..].split_at(samples.len() / 3);
    let growing = RESOURCES.iter().enumerate().filter_map(|(at, (resource, noise))| {
        let peak = |part: &[Usage]| part.iter().map(|usage| usage[at]).max();
        let (before, after) = (peak(middle)?, peak(last)?);
        (after > before + before / 10 + noise)
            .then(|| format!("from {before} to {after} {resource}"))
    });
    growing.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_memory(mebibytes: impl Fn(u64) -> u64) -> Vec<String> {
        let samples = (0..60).map(|minute| [mebibytes(minute) << 20, 0, 0, 50]);
        still_growing(&samples.collect::<Vec<_>>())
    }

    #[test]
    fn a_warm_up_and_a_sawtooth_level_off() {
        assert_eq!(with_memory(|minute| 50 * minute.min(25)), [""; 0]);
        assert_eq!(with_memory(|minute| 100 + 50 * (minute % 7)), [""; 0]);
    }

    #[test]
    fn a_leak_is_found_below_a_sawtooth_and_after_a_high_start() {
        assert_eq!(with_memory(|minute| 11 + minute / 2).len(), 1);
        assert_eq!(with_memory(|minute| 5 * minute + 50 * (minute % 7)).len(), 1);
        assert_eq!(with_memory(|minute| if minute < 5 { 900 } else { minute }).len(), 1);
    }

    #[test]
    fn only_the_growing_resource_is_named() {
        let samples = [100, 100, 200].map(|descriptors| [1 << 30, 0, 0, descriptors]);
        assert_eq!(still_growing(&samples), ["from 100 to 200 descriptors"]);
    }
}
