//! Parsers for Kubernetes durations and quantities. Pure.

use std::time::Duration;

/// Parses a duration such as `168h`, `1h30m`, `365d` or `20ms`. A field's schema may exclude
/// milliseconds.
///
/// Returns `None` on overflow, or unless it consists of integers with `d`, `h`, `m`, `s` or `ms`.
#[must_use]
pub fn duration(text: &str) -> Option<Duration> {
    let mut rest = text.strip_prefix('+').unwrap_or(text);
    let mut sum = Duration::ZERO;
    loop {
        let (number, tail) = rest.split_at(rest.find(|c: char| !c.is_ascii_digit())?);
        let number: u64 = number.parse().ok()?;
        let unit;
        (unit, rest) = tail.split_at(tail.find(|c: char| c.is_ascii_digit()).unwrap_or(tail.len()));
        sum = sum.checked_add(match unit {
            "d" => Duration::from_secs(number.checked_mul(86_400)?),
            "h" => Duration::from_secs(number.checked_mul(3_600)?),
            "m" => Duration::from_secs(number.checked_mul(60)?),
            "s" => Duration::from_secs(number),
            "ms" => Duration::from_millis(number),
            _ => return None,
        })?;
        if rest.is_empty() {
            return Some(sum);
        }
    }
}

/// Formats a duration in the largest unit that divides it, such as `90m` or `7d`.
pub(crate) fn format_duration(time: Duration) -> String {
    let millis = time.as_millis();
    let units = [("d", 86_400_000), ("h", 3_600_000), ("m", 60_000), ("s", 1_000), ("ms", 1)];
    let unit = units.into_iter().find(|(_, size)| millis >= *size && millis.is_multiple_of(*size));
    unit.map_or_else(|| "0s".to_owned(), |(name, size)| format!("{}{name}", millis / size))
}

/// Parses a byte quantity such as `65536`, `64Ki`, `10M` or `1Gi`.
///
/// Returns `None` on overflow, or unless it is an integer with a supported unit.
#[must_use]
pub fn bytes(text: &str) -> Option<u64> {
    let digits = text.len() - text.trim_start_matches(|c: char| c.is_ascii_digit()).len();
    let (number, unit) = text.split_at(digits);
    let factor: u64 = match unit {
        "" => 1,
        "k" => 1_000,
        "M" => 1_000_000,
        "G" => 1_000_000_000,
        "T" => 1_000_000_000_000,
        "Ki" => 1 << 10,
        "Mi" => 1 << 20,
        "Gi" => 1 << 30,
        "Ti" => 1 << 40,
        _ => return None,
    };
    number.parse::<u64>().ok()?.checked_mul(factor)
}

/// Parses a quantity such as `1.5Gi`, `100m`, `2` or `1e3` into billionths, the precision of
/// Kubernetes.
///
/// Returns `None` if it is malformed or too large.
#[must_use]
pub fn quantity(text: &str) -> Option<i128> {
    let (sign, text) = match text.strip_prefix('-') {
        Some(rest) => (-1, rest),
        None => (1, text.strip_prefix('+').unwrap_or(text)),
    };
    let end = text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len());
    let (number, unit) = text.split_at(end);
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let digits: i128 = format!("{whole}{fraction}").parse().ok()?;
    let (factor, power) = unit_factor(unit)?;
    let power = power.checked_add(9 - i32::try_from(fraction.len()).ok()?)?;
    let ten = 10_i128.checked_pow(power.unsigned_abs())?;
    let exact = digits.checked_mul(factor)?;
    // Fractions of a billionth are rounded up.
    let value = if power < 0 {
        exact / ten + i128::from(exact % ten > 0)
    } else {
        exact.checked_mul(ten)?
    };
    Some(sign * value)
}

/// Returns a unit's factor and power of ten.
fn unit_factor(unit: &str) -> Option<(i128, i32)> {
    let binary = ["Ki", "Mi", "Gi", "Ti", "Pi", "Ei"];
    if let Some(at) = binary.iter().position(|known| *known == unit) {
        return Some((1 << (10 * (at + 1)), 0));
    }
    let decimal = ["n", "u", "m", "", "k", "M", "G", "T", "P", "E"];
    if let Some(at) = decimal.iter().position(|known| *known == unit) {
        return Some((1, 3 * i32::try_from(at).ok()? - 9));
    }
    Some((1, unit.strip_prefix(['e', 'E'])?.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_sums_of_whole_units() {
        assert_eq!(duration("1h30m"), Some(Duration::from_secs(5400)));
        assert_eq!(duration("10s"), Some(Duration::from_secs(10)));
        assert_eq!(duration("+365d"), Some(Duration::from_hours(8760)));
        assert_eq!(duration("1m20ms"), Some(Duration::from_millis(60_020)));
        for bad in ["", "+", "10", "h", "1h5", "1.5h", "1y", "1sm", "-1h", "99999999999999999999h"]
        {
            assert_eq!(duration(bad), None, "{bad}");
        }
    }

    #[test]
    fn byte_sizes_accept_decimal_and_binary_units() {
        assert_eq!(bytes("64Ki"), Some(65536));
        assert_eq!(bytes("10M"), Some(10_000_000));
        assert_eq!(bytes("7"), Some(7));
        for bad in ["", "Ki", "1.5Gi", "1m", "99999999999Ti", "-1"] {
            assert_eq!(bytes(bad), None, "{bad}");
        }
    }

    #[test]
    fn quantities_are_read_by_value() {
        for (one, other) in [
            ("1.5Gi", "1536Mi"),
            ("0.5Gi", "512Mi"),
            ("1.5G", "1500M"),
            ("1000m", "1"),
            ("0.1", "100m"),
            (".5", "500m"),
            ("2.", "2"),
            ("+1", "1"),
            ("1e3", "1k"),
            ("1E3", "1000"),
            ("1E", "1000P"),
            ("12e-1", "1200m"),
            ("1500u", "1.5m"),
            ("0.1n", "1n"),
            ("1Ei", "1024Pi"),
            ("-1.5", "-1500m"),
        ] {
            assert!(quantity(one).is_some(), "{one}");
            assert_eq!(quantity(one), quantity(other), "{one} {other}");
        }
        assert_ne!(quantity("1G"), quantity("1Gi"));
        for bad in ["", "Gi", ".", "1.5GB", "1.2.3", "1e", "1 Gi", "--1", "1e99999999999", "1e99"] {
            assert_eq!(quantity(bad), None, "{bad}");
        }
    }
}
