//! The migration report: differences between the two brokers. It contains no secrets.

use std::collections::{BTreeMap, BTreeSet};

/// The kind of a difference, the most urgent first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Difference {
    /// A client can no longer connect, publish or subscribe.
    LostAccess,
    /// A client has more access than before.
    Wider,
    /// A feature or some data is not migrated.
    Gap,
    /// A setting has no equivalent.
    Unsupported,
    /// A setting has an equivalent that behaves differently.
    Different,
    /// Anything else.
    Note,
    /// A setting has an exact equivalent.
    Translated,
}

/// Differences, each with the users, rules or lines that it concerns.
#[derive(Debug, Clone, Default)]
pub struct Report {
    /// Counts of the things that were carried over.
    pub imported: Vec<String>,
    findings: BTreeMap<Difference, BTreeMap<String, BTreeSet<String>>>,
}

/// The name by which `--accept-wider` accepts a difference: the first significant words of its text.
pub(crate) fn widening_name(text: &str) -> String {
    const SKIPPED: &str = "a an and are by cannot do does dunlin enforce for has in is its may not of on or s that the these to what";
    let clause = text.split(", ").next().unwrap_or_default().to_ascii_lowercase();
    let words = clause.split(|c: char| !c.is_ascii_alphanumeric());
    let words = words.filter(|word| !word.is_empty() && !SKIPPED.split(' ').any(|it| it == *word));
    Vec::from_iter(words.take(4)).join("-")
}

impl Report {
    /// Records a difference.
    pub fn add(&mut self, kind: Difference, text: impl Into<String>) {
        self.findings.entry(kind).or_default().entry(text.into()).or_default();
    }

    /// Records a difference that concerns `item`.
    pub fn entry_for(&mut self, kind: Difference, text: &str, item: impl ToString) {
        let items = self.findings.entry(kind).or_default().entry(text.to_owned()).or_default();
        items.insert(item.to_string().replace(char::is_control, "?"));
    }

    /// Moves the translated items that turn out to be omitted to another difference.
    pub(crate) fn reclassify(
        &mut self,
        kind: Difference,
        text: &str,
        is_lost: impl Fn(&str) -> bool,
    ) {
        let translated = self.findings.entry(Difference::Translated).or_default();
        let lost = translated.values_mut().flat_map(|items| items.extract_if(.., |it| is_lost(it)));
        let lost = Vec::from_iter(lost);
        translated.retain(|_, items| !items.is_empty());
        lost.into_iter().for_each(|item| self.entry_for(kind, text, item));
    }

    /// The [names](widening_name) of the differences that allow more.
    pub(crate) fn widenings(&self) -> BTreeSet<String> {
        self.findings
            .get(&Difference::Wider)
            .into_iter()
            .flatten()
            .map(|it| widening_name(it.0))
            .collect()
    }

    /// The differences of one kind as a Markdown list, with at most `items_max` items below each.
    #[must_use]
    pub fn bullets(&self, kind: Difference, items_max: usize) -> String {
        let mut text = String::new();
        for (finding, items) in self.findings.get(&kind).into_iter().flatten() {
            let name =
                (kind == Difference::Wider).then(|| format!(" (`{}`)", widening_name(finding)));
            text += &format!("- {finding}{}\n", name.unwrap_or_default());
            text.extend(items.iter().take(items_max).map(|item| format!("  - `{item}`\n")));
            if items.len() > items_max {
                text += &format!("  - and {} more\n", items.len() - items_max);
            }
        }
        text
    }

    /// The whole report as Markdown, with at most `items_max` items below each difference.
    #[must_use]
    pub fn render(&self, items_max: usize) -> String {
        let sections = [
            ("Who loses access", self.bullets(Difference::LostAccess, items_max)),
            ("Carried over", self.imported.iter().map(|line| format!("- {line}\n")).collect()),
            ("Allows more than before", self.bullets(Difference::Wider, items_max)),
            ("Gaps", self.bullets(Difference::Gap, items_max)),
            ("Unsupported", self.bullets(Difference::Unsupported, items_max)),
            ("Different", self.bullets(Difference::Different, items_max)),
            ("Notes", self.bullets(Difference::Note, items_max)),
            ("Translated", self.bullets(Difference::Translated, items_max)),
        ];
        let filled = sections.iter().filter(|(_, list)| !list.is_empty());
        filled.map(|(title, list)| format!("## {title}\n\n{list}\n")).collect()
    }

    /// Adds the counts of retained messages and sessions.
    pub fn count_state(&mut self, state: &broker_core::cluster_state::PlainState) {
        let sessions = || state.sessions.iter().map(|session| &session.state);
        self.imported.push(format!(
            "retained messages: {}, sessions: {}, subscriptions: {}, queued messages: {}",
            state.retained.len(),
            state.sessions.len(),
            sessions().map(|own| own.subscriptions.len()).sum::<usize>(),
            sessions().map(|own| own.in_flight.len() + own.queue.len()).sum::<usize>(),
        ));
    }
}
