//! EMQX's durations and sizes.

use operator_migration::{Error, Setting};

/// A duration such as `1h30m`, in milliseconds.
pub(crate) fn duration_millis(setting: &Setting<'_>) -> Result<Option<u64>, Error> {
    setting.parse_with("a duration such as 15s or 2h", parse_millis)
}

pub(crate) fn parse_millis(text: &str) -> Option<u64> {
    let units = [
        ("ms", 1),
        ("s", 1_000),
        ("m", 60_000),
        ("h", 3_600_000),
        ("d", 86_400_000),
        ("w", 604_800_000),
        ("", 1),
    ];
    parse_with_units(text, &units)
}

/// A size such as `1MB`, in bytes.
pub(crate) fn size_bytes(setting: &Setting<'_>) -> Result<Option<u64>, Error> {
    let units = [
        ("kb", 1 << 10),
        ("mb", 1 << 20),
        ("gb", 1 << 30),
        ("k", 1 << 10),
        ("m", 1 << 20),
        ("b", 1),
        ("", 1),
    ];
    setting.parse_with("a size such as 1MB", |text| parse_with_units(text, &units))
}

fn parse_with_units(mut text: &str, units: &[(&str, u32)]) -> Option<u64> {
    if text == "infinity" {
        return Some(u64::MAX);
    }
    let mut sum = 0.0;
    loop {
        let (number, rest) = text.split_at(
            text.find(|it: char| !it.is_ascii_digit() && it != '.').unwrap_or(text.len()),
        );
        let (rest, factor) = units
            .iter()
            .find_map(|(unit, factor)| Some((rest.trim_start().strip_prefix(unit)?, factor)))?;
        sum += number.parse::<f64>().ok()? * f64::from(*factor);
        if rest.is_empty() {
            return Some(sum as u64);
        }
        text = rest;
    }
}
