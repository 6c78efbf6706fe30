//! Archive naming, selection and retention. Pure.
//!
//! Names have the form `<namespace>_<cluster>_<backup>_<time>_<end of clusterID>.backup`. The
//! destination's listing is the only catalogue, so a restore needs no status.

use jiff::civil::DateTime;
use jiff::tz::Offset;
use jiff::{SignedDuration, Timestamp};
use operator_api::MqttBackup;
use serde::{Deserialize, Serialize};

use super::{Failure, Reason};

const SUFFIX: &str = ".backup";
/// The suffix of an encrypted archive, after `.backup`.
pub const ENCRYPTED_SUFFIX: &str = ".age";
const TIME: &str = "%Y%m%dT%H%M%SZ";
/// The digits of a clusterID in a name: 40 of its random bits.
const TAG_LENGTH: usize = 8;

/// The archives of one MqttBackup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Series {
    /// The cluster, as `namespace/name`.
    pub cluster: String,
    /// The name of the MqttBackup.
    pub backup: String,
}

/// Selects an archive.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ArchiveSelector {
    /// The newest.
    Latest,
    /// The newest up to this time.
    Time(Timestamp),
    /// The file of this name.
    Name(String),
}

impl ArchiveSelector {
    /// Reads `foundedFrom.backup.at`.
    ///
    /// # Errors
    /// It is neither `latest`, nor a time, nor the name of an archive.
    pub fn parse(text: Option<&str>) -> Result<Self, Failure> {
        match text {
            None | Some("latest") => Ok(Self::Latest),
            Some(name) if stem(name).is_some() => Ok(Self::Name(name.to_owned())),
            Some(time) => time.parse().map(Self::Time).map_err(|_| {
                Reason::InvalidSource.with_message(format!(
                    "foundedFrom.backup.at is {time:?}: use latest, an archive name (*{SUFFIX}), \
                     or a time such as 2026-03-01T12:00:00Z"
                ))
            }),
        }
    }
}

/// A parsed archive name.
struct Entry<'a> {
    name: &'a str,
    series: Series,
    at: Timestamp,
    tag: &'a str,
}

impl<'a> Entry<'a> {
    fn parse(name: &'a str) -> Option<Self> {
        let parts: Vec<&str> = stem(name)?.split('_').collect();
        let [namespace, cluster, backup, at, tag] = parts[..] else { return None };
        let at = Offset::UTC.to_timestamp(DateTime::strptime(TIME, at).ok()?).ok()?;
        let series = Series { cluster: format!("{namespace}/{cluster}"), backup: backup.into() };
        (tag.len() == TAG_LENGTH).then_some(Self { name, series, at, tag })
    }
}

/// An archive's name without its suffixes.
fn stem(name: &str) -> Option<&str> {
    name.strip_suffix(ENCRYPTED_SUFFIX).unwrap_or(name).strip_suffix(SUFFIX)
}

fn tag(cluster_id: &str) -> String {
    let end = cluster_id.get(cluster_id.len().saturating_sub(TAG_LENGTH)..).unwrap_or_default();
    format!("{end:0>TAG_LENGTH$}")
}

impl Series {
    /// The archives that `backup` writes.
    #[must_use]
    pub fn of(backup: &MqttBackup) -> Self {
        let namespace = backup.metadata.namespace.as_deref().unwrap_or_default();
        Self {
            cluster: format!("{namespace}/{}", backup.spec.cluster_ref.name),
            backup: backup.metadata.name.clone().unwrap_or_default(),
        }
    }

    /// Whether the archive of this name belongs to the series.
    #[must_use]
    pub fn contains(&self, name: &str) -> bool {
        Entry::parse(name).is_some_and(|entry| entry.series == *self)
    }

    /// The directory, next to the archives, that contains their packs.
    #[must_use]
    pub fn pack_directory(&self) -> String {
        format!("{}_{}.packs", self.cluster.replace('/', "_"), self.backup)
    }

    /// The times of the series' archives in Unix seconds, oldest first.
    #[must_use]
    pub fn archive_times(&self, listing: &[String]) -> Vec<i64> {
        self.entries(listing).iter().map(|entry| entry.at.as_second()).collect()
    }

    /// Oldest first.
    fn entries<'a>(&self, listing: &'a [String]) -> Vec<Entry<'a>> {
        let all = listing.iter().filter_map(|name| Entry::parse(name));
        let mut own: Vec<_> = all.filter(|entry| entry.series == *self).collect();
        own.sort_by_key(|entry| entry.at);
        own
    }

    /// The name of the next archive of the cluster `cluster_id`, which was restored from the
    /// cluster `predecessor`. It is later than all others, even after the clock was set back.
    ///
    /// # Errors
    /// The series belongs to an earlier cluster of this name. An empty successor must not push the
    /// good archives out.
    pub fn next_name(
        &self,
        listing: &[String],
        cluster_id: &str,
        predecessor: Option<&str>,
        now: Timestamp,
    ) -> Result<String, Failure> {
        let (entries, own) = (self.entries(listing), tag(cluster_id));
        let inherited = predecessor.map(tag);
        let is_kin =
            |entry: &Entry<'_>| entry.tag == own || Some(entry.tag) == inherited.as_deref();
        let Self { cluster, backup } = self;
        let at = match entries.last() {
            None => now,
            Some(newest) if entries.iter().any(is_kin) => {
                newest.at.checked_add(SignedDuration::from_secs(1)).unwrap_or(now).max(now)
            }
            Some(newest) => {
                return Err(Reason::ForeignArchive.with_message(format!(
                    "the destination holds archives of an earlier cluster {cluster}, such as {}, \
                     and they stay untouched. To restore them, delete this cluster with its \
                     volumes and create it with foundedFrom: {{backup: {{name: {backup}}}}}. To \
                     back this cluster up, give the MqttBackup another name or destination",
                    newest.name
                )));
            }
        };
        Ok(format!("{}_{backup}_{}_{own}{SUFFIX}", cluster.replace('/', "_"), at.strftime(TIME)))
    }

    /// The archives of the series beyond the newest `keep`. The newest one always stays.
    #[must_use]
    pub fn expired_archives<'a>(&self, listing: &'a [String], keep: u32) -> Vec<&'a str> {
        let newest_first = self.entries(listing).into_iter().rev();
        newest_first.skip(keep.max(1) as usize).map(|entry| entry.name).collect()
    }

    /// The archive before the one of this name.
    #[must_use]
    pub fn previous_archive<'a>(&self, listing: &'a [String], name: &str) -> Option<&'a str> {
        let names = self.entries(listing).into_iter().map(|entry| entry.name);
        names.take_while(|older| *older != name).last()
    }

    /// The archive that `at` chooses.
    ///
    /// # Errors
    /// There is none. The message names archives that exist.
    pub fn select_archive<'a>(
        &self,
        listing: &'a [String],
        at: &ArchiveSelector,
    ) -> Result<&'a str, Failure> {
        let entries = self.entries(listing);
        let picked = match at {
            ArchiveSelector::Latest => entries.last().map(|entry| entry.name),
            ArchiveSelector::Time(time) => {
                entries.iter().rfind(|entry| entry.at <= *time).map(|e| e.name)
            }
            ArchiveSelector::Name(name) => {
                listing.iter().find(|listed| *listed == name).map(String::as_str)
            }
        };
        if let Some(picked) = picked {
            return Ok(picked);
        }
        if let (Some(oldest), Some(newest)) = (entries.first(), entries.last()) {
            return Err(Reason::ArchiveMissing.with_message(format!(
                "no archive matches foundedFrom.backup.at: choose one from {} to {}",
                oldest.name, newest.name
            )));
        }
        let other = listing.iter().filter_map(|name| Entry::parse(name)).max_by_key(|e| e.at);
        let advice =
            other.map_or("check the destination, or take a backup first".into(), |other| {
                format!(
                    "to restore another one, set foundedFrom.backup.at to {} and \
                 foundedFrom.backup.cluster to {}",
                    other.name, other.series.cluster
                )
            });
        Err(Reason::ArchiveMissing.with_message(format!(
            "the destination contains no archive of cluster {} from MqttBackup {}: {advice}",
            self.cluster, self.backup
        )))
    }
}
