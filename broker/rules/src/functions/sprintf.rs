//! `sprintf`, whose format is Erlang's: `~`, `width.precision.filler`, and a letter.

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
        out.meter.step(16)?;
        format = rest;
        let Some(control) = Control::read(&mut format) else {
            return fail("the format ends inside a `~`");
        };
        let mut text = out.meter.buffer();
        match control.letter {
            '~' => text.push("~"),
            'n' => text.push("\n"),
            _ => values.next().map_or_else(
                || fail("the format needs more values"),
                |value| control.write(value, &mut text),
            ),
        }?;
        let length = String::from_utf8_lossy(&text.bytes).chars().count();
        let missing = control.width.unwrap_or(0).saturating_sub(length);
        check_length(missing.saturating_add(out.bytes.len() + text.bytes.len()))?;
        let (before, after) = if control.aligns_left { (0, missing) } else { (missing, 0) };
        let filler = control.filler.to_string();
        (0..before).try_for_each(|_| out.push(&filler))?;
        out.push(&text.bytes)?;
        (0..after).try_for_each(|_| out.push(&filler))?;
    }
    if values.next().is_some() { fail("the format needs fewer values") } else { out.push(format) }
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

    fn write(&self, value: &Value, out: &mut Buffer) -> Result<()> {
        match self.letter {
            's' => {
                let mut whole = out.meter.buffer();
                stringify(value, &mut whole)?;
                out.meter.afford(6 * whole.bytes.len())?;
                let text = String::from_utf8_lossy(&whole.bytes);
                let end =
                    self.precision.or(self.width).and_then(|most| text.char_indices().nth(most));
                out.push(&text[..end.map_or(text.len(), |(at, _)| at)])
            }
            'p' | 'w' => json::write(value, out),
            _ => out.push(self.short(value, out.meter)?),
        }
    }

    /// The letters that write a number or a character.
    fn short(&self, value: &Value, meter: &Meter) -> Result<String> {
        let decimals = self.precision.unwrap_or(6).min(DECIMALS_MAX);
        let float = || match number::approximate(value) {
            Some(float) if float.is_finite() => {
                number::pay_for_digits(float, decimals, meter).map(|()| float)
            }
            _ => fail(format!("expected a number, found {}", value.kind())),
        };
        meter.step(256)?;
        match self.letter {
            'f' => Ok(format!("{:.decimals$}", float()?)),
            'e' => {
                let text = format!("{:.*e}", decimals.saturating_sub(1), float()?);
                Ok(if text.contains("e-") { text } else { text.replace('e', "e+") })
            }
            'b' => self.in_base(value),
            'B' => Ok(self.in_base(value)?.to_uppercase()),
            'c' => match u32::try_from(number::exact(value)?).ok().and_then(char::from_u32) {
                Some(character) => Ok(character.into()),
                None => fail("the number is not a character"),
            },
            'i' => Ok(String::new()),
            _ => fail("the format may use ~s, ~p, ~w, ~f, ~e, ~b, ~B, ~c, ~i, ~n and ~~"),
        }
    }

    fn in_base(&self, value: &Value) -> Result<String> {
        let base @ 2..=36 = self.precision.unwrap_or(10) as u128 else {
            return fail("a base is 2 to 36");
        };
        let number = number::exact(value)?;
        let rests = std::iter::successors(Some(number.unsigned_abs()), |&rest| {
            (rest >= base).then_some(rest / base)
        });
        let mut reversed: Vec<_> =
            rests.filter_map(|rest| char::from_digit((rest % base) as u32, 36)).collect();
        reversed.extend((number < 0).then_some('-'));
        Ok(reversed.iter().rev().collect())
    }
}
