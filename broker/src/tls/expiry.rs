//! When the certificates in the broker's files expire: a metric, and a warning at 30, 14 and 7 days.
//! IO: files and the log. The time is a parameter.
//!
//! The thresholds are the operator's, for brokers that have no operator.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use super::facts::{Facts, date};
use super::files::{FilesMark, TlsFiles, read};
use super::identity::subject_name;
use super::outside::OutsideFiles;
use super::pem::certificates;
use crate::sync::lock;

const HOUR: i64 = 3_600;
const DAY: i64 = 24 * HOUR;
/// The shortest life of a certificate that is renewed 30 days before its end.
const FULL_LIFE: i64 = 90 * DAY;
/// Days left, the most urgent first.
const THRESHOLDS: [i64; 4] = [0, 7, 14, 30];
/// A file or folder with more certificates than this is a general trust store, such as a system's.
const BUNDLE_MAX: usize = 16;

/// The dates of all certificate files.
pub(super) struct Expiry {
    paths: Vec<PathBuf>,
    state: Mutex<State>,
}

struct State {
    mark: FilesMark,
    found: Vec<Dated>,
}

#[derive(Debug)]
struct Dated {
    /// The configured file or folder.
    path: PathBuf,
    subject: String,
    facts: Facts,
    /// The last threshold that the log has told.
    told: Option<i64>,
}

impl Dated {
    /// The last threshold that it has passed. Renewal is due with a third of the life left, so the
    /// thresholds shrink with a life below 90 days, and leave a punctual renewal the time to arrive.
    fn threshold(&self, now: i64) -> Option<i64> {
        let life = (self.facts.not_after - self.facts.not_before).max(0);
        let scaled = |seconds: i64| seconds * life.min(FULL_LIFE) / FULL_LIFE;
        let overdue = (life / 3 - scaled(HOUR).max(300)).max(0);
        let left = self.facts.not_after - now;
        THRESHOLDS.into_iter().find(|days| left <= scaled(days * DAY).min(overdue))
    }

    fn tell(&self, days: i64) {
        let (file, subject) = (self.path.display(), &self.subject);
        let not_after = date(self.facts.not_after);
        let advice = "put a renewed one into the file; it is read without a restart";
        match days {
            0 => tracing::warn!(%file, subject, not_after, advice, "a certificate has expired"),
            _ => {
                tracing::warn!(%file, subject, not_after, days, advice, "a certificate expires soon")
            }
        }
    }
}

impl Expiry {
    /// Reads the files with certificates.
    pub(super) fn of(files: &TlsFiles) -> Self {
        let mut paths = Vec::new();
        for listener in files.server.iter().chain(files.own.iter().map(|(_, own)| own)) {
            paths.push(&listener.server_certificate);
            paths.extend(listener.named_certificates.iter().map(|named| &named.certificate));
            paths.extend(listener.client_ca.iter().chain(&listener.client_ca_folder));
        }
        paths.extend(files.outside.iter().map(OutsideFiles::ca_file).chain(&files.enrolment));
        if let Some(member) = &files.cluster {
            paths.extend([&member.admin_ca, &member.peer.certificate, &member.peer.ca]);
        }
        let mut paths: Vec<PathBuf> = paths.into_iter().cloned().collect();
        paths.sort();
        paths.dedup();
        let state = State { mark: FilesMark::of(&paths), found: scan(&paths) };
        Self { paths, state: Mutex::new(state) }
    }

    /// Reads the files again if they changed and `are_in_use` agrees, and logs each threshold once.
    /// While new files are refused, the old certificates serve and so their dates count.
    pub(super) fn look(&self, now: i64, are_in_use: impl FnOnce() -> bool) {
        let mark = FilesMark::of(&self.paths);
        let is_new = mark != lock(&self.state).mark;
        let fresh = (is_new && are_in_use()).then(|| scan(&self.paths));
        let mut state = lock(&self.state);
        if let Some(mut found) = fresh {
            for new in &mut found {
                let mut known = state.found.iter();
                let same = known.find(|old| old.path == new.path && old.facts == new.facts);
                new.told = same.and_then(|old| old.told);
            }
            *state = State { mark, found };
        }
        for one in &mut state.found {
            if let Some(days) = one.threshold(now).filter(|days| one.told != Some(*days)) {
                one.tell(days);
                one.told = Some(days);
            }
        }
    }

    /// For each file, the earliest end in it as Unix time.
    pub(super) fn ends(&self) -> Vec<(String, u64)> {
        let state = lock(&self.state);
        let files = state.found.chunk_by(|one, other| one.path == other.path);
        let ends = files.filter_map(|all| all.iter().min_by_key(|one| one.facts.not_after));
        let seconds = |one: &Dated| u64::try_from(one.facts.not_after).unwrap_or(0);
        ends.map(|one| (one.path.display().to_string(), seconds(one))).collect()
    }
}

fn scan(paths: &[PathBuf]) -> Vec<Dated> {
    paths.iter().flat_map(|path| in_use(path)).collect()
}

/// The certificates of a file or folder. One that was signed again with its key replaces the older
/// one. Of a general trust store only the last counts, because some members are always near their end.
fn in_use(path: &Path) -> Vec<Dated> {
    let files = match std::fs::read_dir(path) {
        Ok(entries) => entries.flatten().map(|entry| entry.path()).collect(),
        Err(_) => vec![path.to_owned()],
    };
    // What can't be read is reported by whoever needs it.
    let readable = |file: &PathBuf| certificates(file, &read(file).ok()?).ok();
    let ders = files.iter().filter(|file| file.is_file()).filter_map(readable).flatten();
    let dated = ders.filter_map(|der| {
        let subject = subject_name(&der).unwrap_or_default().to_string();
        Some(Dated { path: path.to_owned(), subject, facts: Facts::of(&der)?, told: None })
    });
    let mut all: Vec<Dated> = dated.collect();
    all.sort_by_key(|one| one.facts.not_after);
    let keyed =
        all.into_iter().map(|one| ((one.facts.subject.clone(), one.facts.key.clone()), one));
    let newest = keyed.collect::<HashMap<_, _>>().into_values();
    if newest.len() > BUNDLE_MAX {
        return newest.max_by_key(|one| one.facts.not_after).into_iter().collect();
    }
    newest.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The files of a listener whose certificate lives for so many days from 2030 on, and that start.
    fn living(folder: &Path, days: u64) -> (Expiry, i64) {
        let mut params = rcgen::CertificateParams::default();
        params.not_before = rcgen::date_time_ymd(2030, 1, 1);
        params.not_after = params.not_before + std::time::Duration::from_hours(24 * days);
        let certificate = params.self_signed(&rcgen::KeyPair::generate().unwrap()).unwrap();
        let paths = vec![folder.join("tls.crt")];
        std::fs::write(&paths[0], certificate.pem()).unwrap();
        let state = Mutex::new(State { mark: FilesMark::of(&paths), found: scan(&paths) });
        (Expiry { paths, state }, params.not_before.unix_timestamp())
    }

    #[test]
    fn thresholds_are_passed_at_30_14_and_7_days_and_later_in_a_short_life() {
        let folder = tempfile::tempdir().unwrap();
        for (life, expected) in [(365, [30 * 24, 14 * 24, 7 * 24, 0]), (9, [71, 33, 16, 0])] {
            let (expiry, start) = living(folder.path(), life);
            let hours = i64::try_from(life).unwrap() * 24;
            let mut passed = Vec::new();
            for hour in 0..=hours {
                let before = lock(&expiry.state).found[0].told;
                expiry.look(start + hour * HOUR, || true);
                if lock(&expiry.state).found[0].told != before {
                    passed.push(hours - hour);
                }
            }
            assert_eq!(passed, expected);
        }
    }
}
