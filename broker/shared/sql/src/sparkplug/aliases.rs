//! Resolves Sparkplug metric aliases to the names declared in the birth certificate.
//!
//! The birth is read again for each message, so there is no cache to go stale.

use std::fmt;
use std::sync::Arc;

use super::{Fields, Item, Topic, Verb};
use crate::error::{Result, fail};
use crate::{Meter, Value, number};

/// Access to a broker's retained birth certificates.
pub trait Births: fmt::Debug + Send + Sync {
    /// Calls `read` with the payload that is retained on this topic, if there is one.
    fn with_birth(&self, certificate: &str, read: &mut dyn FnMut(&[u8]));

    /// Calls `read` with the last birth on this topic before the queued message `id`.
    fn with_birth_before(
        &self,
        _certificate: &str,
        _id: u64,
        _read: &mut dyn FnMut(&[u8]),
    ) -> History {
        History::Empty
    }
}

/// When a message arrived, which determines its birth.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Arrival {
    /// It is being published, so the latest birth is its own.
    Now,
    /// It is shown to a user, without names if the latest birth has a later timestamp.
    Displayed,
    /// It has waited in a queue, with this ID.
    Queued(u64),
    /// It is a replay, so only its timestamp tells whether the latest birth is its own.
    Unknown,
}

/// The result of a search for an earlier birth.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum History {
    /// It was read.
    Found,
    /// The edge node or device has no recent birth, so the retained one applies.
    Empty,
    /// It is gone, and a later birth may use the aliases for other metrics.
    Superseded,
}

/// Adds `name` to the metrics of a decoded payload that have only an alias.
///
/// A queued message uses the birth that was current when it arrived. Otherwise the retained
/// birth applies; to an older message only if its timestamp is not later than the payload's.
///
/// # Errors
/// The budget is exceeded, or the birth of a queued or replayed message is gone.
pub fn resolve_aliases(
    payload: &mut Value,
    topic: &str,
    arrival: Arrival,
    births: Option<&dyn Births>,
    meter: &Meter,
) -> Result<()> {
    let topic = Topic::parse(topic).ok();
    let topic =
        topic.filter(|it| matches!(it, Topic::Edge { verb: Verb::Data | Verb::Command, .. }));
    let (Some(topic), Some(births), Value::Map(payload)) = (topic, births, payload) else {
        return Ok(());
    };
    // The clock of a host or an edge node may be behind the birth's.
    let sent = payload.get("timestamp").filter(|_| arrival != Arrival::Now);
    let sent = sent.and_then(unsigned).unwrap_or(u64::MAX);
    let Some(Value::Array(metrics)) = Arc::make_mut(payload).get_mut("metrics") else {
        return Ok(());
    };
    let mut names = Vec::new();
    for alias in metrics.iter().filter_map(unnamed_metric_alias) {
        meter.push(&mut names, (alias, Value::Undefined))?;
    }
    let Some(certificate) = topic.certificate_topic().filter(|_| !names.is_empty()) else {
        return Ok(());
    };
    meter.charge_steps(8 * names.len() + certificate.len())?;
    names.sort_unstable_by_key(|(alias, _)| *alias);
    names.dedup_by_key(|(alias, _)| *alias);
    let mut found = Ok(true);
    let mut read = |birth: &[u8], sent| {
        found = super::decompress(birth, meter)
            .and_then(|birth| fill_names(&mut names, &birth, sent, meter));
    };
    let history = match arrival {
        Arrival::Now | Arrival::Displayed | Arrival::Unknown => History::Empty,
        Arrival::Queued(id) => {
            births.with_birth_before(&certificate, id, &mut |birth| read(birth, u64::MAX))
        }
    };
    if history == History::Empty {
        births.with_birth(&certificate, &mut |birth| read(birth, sent));
    }
    match found.map(|is_current| is_current && history != History::Superseded) {
        Ok(true) => {}
        Ok(false) if arrival != Arrival::Displayed => {
            return fail("the birth that declares this message's aliases is no longer stored");
        }
        Err(error) if error.is_over_budget => return Err(error),
        // A malformed birth must not fail this message.
        Ok(false) | Err(_) => return Ok(()),
    }
    for metric in Arc::make_mut(metrics) {
        let name = unnamed_metric_alias(metric).and_then(|alias| slot(&mut names, alias));
        if let (Some(name @ Value::Text(_)), Value::Map(metric)) = (name, metric) {
            *meter.entry(Arc::make_mut(metric), meter.key("name")?)? = name.clone();
        }
    }
    Ok(())
}

fn unsigned(value: &Value) -> Option<u64> {
    number::to_i128(value).ok()?.try_into().ok()
}

fn unnamed_metric_alias(metric: &Value) -> Option<u64> {
    let Value::Map(metric) = metric else { return None };
    // Some encoders write an empty name beside the alias.
    let has_name = metric.get("name").is_some_and(|name| name.as_str() != Some(""));
    metric.get("alias").filter(|_| !has_name).and_then(unsigned)
}

fn slot(names: &mut [(u64, Value)], alias: u64) -> Option<&mut Value> {
    let at = names.binary_search_by_key(&alias, |(alias, _)| *alias).ok()?;
    Some(&mut names[at].1)
}

/// Fills in the names. Returns whether the birth is no newer than `sent`.
fn fill_names(names: &mut [(u64, Value)], birth: &[u8], sent: u64, meter: &Meter) -> Result<bool> {
    let (mut fields, mut born) = (Fields::of(birth), None);
    while let Some(field) = fields.next(meter)? {
        match field {
            ("timestamp", Item::Number(timestamp)) => born = Some(timestamp),
            ("metrics", Item::Message(metric)) => {
                if let Some((alias, name)) = alias_and_name(metric, meter)?
                    && let Some(slot) = slot(names, alias)
                {
                    *slot = match slot {
                        Value::Undefined => meter.text(name)?,
                        // A flagged birth may use an alias twice.
                        _ => Value::Null,
                    };
                }
            }
            _ => {}
        }
    }
    Ok(born.is_none_or(|born| born <= sent))
}

/// The alias and the name of a birth's metric.
fn alias_and_name<'a>(mut metric: Fields<'a>, meter: &Meter) -> Result<Option<(u64, &'a [u8])>> {
    let (mut alias, mut name) = (None, None);
    while alias.zip(name).is_none()
        && let Some(field) = metric.next(meter)?
    {
        match field {
            ("alias", Item::Number(number)) => alias = Some(number),
            ("name", Item::Text(text)) => name = Some(text),
            _ => {}
        }
    }
    Ok(alias.zip(name))
}
