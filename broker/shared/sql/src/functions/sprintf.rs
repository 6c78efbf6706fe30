//! The SQL function `sprintf`, with Erlang's format: `~`, `width.precision.filler` and a letter.

use super::types::DECIMALS_MAX;
use crate::error::{Result, fail};
use crate::limits::check_length;
use crate::meter::{Buffer, Meter};
use crate::operator::stringify;
use crate::{Value, json, number};

struct Control {
    aligns_left: bool,
    width: Option<usize>,
    precision: Option<usize>,
    filler: char,
    letter: char,
}

pub(super) fn sprintf(mut format: &str, values: &[Value], out: &mut Buffer) -> Result<()> {
    let mut values = values.iter();
    while let Some((before, rest)) = format.split_once('~') {
        out.push(before)?;
        out.meter.charge_steps(16)?;
        format = rest;
        let Some(control) = Control::read(&mut format) else {
            return fail("the format ends inside a `~`");
        };
        let mut text = out.meter.buffer();
        match control.letter {
            '~' => repeat('~', control.repeat_count(), &mut text),
            'n' => repeat('\n', control.repeat_count(), &mut text),
            _ => values.next().map_or_else(
                || fail("the format needs more values"),
                |value| control.write(value, &mut text),
            ),
        }?;
        control.align(&text.bytes, out)?;
    }
    if values.next().is_some() { fail("the format needs fewer values") } else { out.push(format) }
}

fn repeat(character: char, times: usize, out: &mut Buffer) -> Result<()> {
    check_length(times.saturating_add(out.bytes.len()))?;
    (0..times).try_for_each(|_| out.push(character.encode_utf8(&mut [0; 4])))
}

/// Rounds as Erlang does: to 21 digits, then half up. `last` maps the first digit's exponent to
/// that of the last digit to keep. Returns the digits and the first exponent.
fn rounded(float: f64, last: impl Fn(i32) -> i32) -> (String, i32) {
    let text = format!("{:.20e}", float.abs()).replace('.', "");
    let (digits, first) = text.split_once('e').unwrap_or_default();
    let first = first.parse().unwrap_or(0);
    let kept = match last(first) - (first - 20) {
        dropped @ ..=0 => digits.to_owned() + &"0".repeat(dropped.unsigned_abs() as usize),
        dropped => {
            let unit = 10u128.pow(dropped.unsigned_abs().min(30));
            ((digits.parse().unwrap_or(0) + unit / 2) / unit).to_string()
        }
    };
    (kept, first)
}

fn eat(text: &mut &str, wanted: char) -> bool {
    text.strip_prefix(wanted).map(|rest| *text = rest).is_some()
}

fn character(text: &mut &str) -> Option<char> {
    text.chars().next().filter(|&first| eat(text, first))
}

/// Takes up to `most` digits from the start of a text.
pub(super) fn digits<'a>(text: &mut &'a str, most: usize) -> &'a str {
    let taken;
    (taken, *text) = text.split_at(text.bytes().take(most).take_while(u8::is_ascii_digit).count());
    taken
}

impl Control {
    fn read(text: &mut &str) -> Option<Self> {
        let aligns_left = eat(text, '-');
        let width = digits(text, 9).parse().ok();
        let precision = if eat(text, '.') { digits(text, 9).parse().ok() } else { None };
        let filler = if eat(text, '.') { character(text)? } else { ' ' };
        eat(text, 't');
        Some(Self { aligns_left, width, precision, filler, letter: character(text)? })
    }

    /// The repeat count of a character.
    fn repeat_count(&self) -> usize {
        self.precision.or(self.width).unwrap_or(1)
    }

    /// Pads text to the field width. Asterisks replace a number that does not fit.
    fn align(&self, text: &[u8], out: &mut Buffer) -> Result<()> {
        check_length(out.bytes.len() + text.len())?;
        let Some(width) = self.width.filter(|_| !matches!(self.letter, 'p' | 'i')) else {
            return out.push(text);
        };
        match width.checked_sub(String::from_utf8_lossy(text).chars().count()) {
            None => repeat('*', width, out),
            Some(missing) if self.aligns_left => {
                out.push(text).and_then(|()| repeat(self.filler, missing, out))
            }
            Some(missing) => repeat(self.filler, missing, out).and_then(|()| out.push(text)),
        }
    }

    fn write(&self, value: &Value, out: &mut Buffer) -> Result<()> {
        match self.letter {
            's' => {
                let mut whole = out.meter.buffer();
                stringify(value, &mut whole)?;
                out.meter.check_fits(6 * whole.bytes.len())?;
                let text = String::from_utf8_lossy(&whole.bytes);
                let end =
                    self.precision.or(self.width).and_then(|most| text.char_indices().nth(most));
                let text = &text[..end.map_or(text.len(), |(at, _)| at)];
                out.push(text)?;
                let missing = self.precision.unwrap_or(0).saturating_sub(text.chars().count());
                repeat(self.filler, missing, out)
            }
            'c' => match u32::try_from(number::to_i128(value)?).ok().and_then(char::from_u32) {
                Some(character) => repeat(character, self.repeat_count(), out),
                None => fail("the number is not a character"),
            },
            'p' | 'w' => json::write(value, out),
            _ => out.push(self.format_number(value, out.meter)?),
        }
    }

    /// Handles the numeric format specifiers.
    fn format_number(&self, value: &Value, meter: &Meter) -> Result<String> {
        let decimals = self.precision.unwrap_or(6).min(DECIMALS_MAX);
        let float = || match number::to_nearest_f64(value) {
            Some(float) if float.is_finite() => {
                number::charge_formatting(float, decimals + 21, meter).map(|()| float)
            }
            _ => fail(format!("expected a number, found {}", value.kind())),
        };
        meter.charge_steps(256)?;
        match self.letter {
            'f' => {
                let float = float()?;
                let digits = rounded(float, |_| -(decimals as i32)).0;
                Ok(number::insert_decimal_point(float, digits.trim_start_matches('0'), decimals))
            }
            'e' => {
                let (float, decimals) = (float()?, decimals.saturating_sub(1));
                let (mut digits, first) = rounded(float, |first| first - decimals as i32);
                let exponent = first + i32::from(digits.len() > decimals + 1);
                digits.truncate(decimals + 1);
                Ok(format!(
                    "{}e{exponent:+}",
                    number::insert_decimal_point(float, &digits, decimals)
                ))
            }
            'b' => self.format_in_base(value),
            'B' => Ok(self.format_in_base(value)?.to_uppercase()),
            'i' => Ok(String::new()),
            _ => fail("the format may use ~s, ~p, ~w, ~f, ~e, ~b, ~B, ~c, ~i, ~n and ~~"),
        }
    }

    fn format_in_base(&self, value: &Value) -> Result<String> {
        let base @ 2..=36 = self.precision.unwrap_or(10) as u128 else {
            return fail("the base must be 2 to 36");
        };
        let number = number::to_i128(value)?;
        let rests = std::iter::successors(Some(number.unsigned_abs()), |&rest| {
            (rest >= base).then_some(rest / base)
        });
        let mut reversed: Vec<_> =
            rests.filter_map(|rest| char::from_digit((rest % base) as u32, 36)).collect();
        reversed.extend((number < 0).then_some('-'));
        Ok(reversed.iter().rev().collect())
    }
}
