//! Tests of incremental backups, with a synthetic stream and an in-memory destination.

use std::collections::BTreeSet;
use std::io::{self, Write as _};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use broker_admin_api::BackupHeader;
use broker_backup::{BackupReader, BackupWriter, Chunks, KnownPacks, Packer};
use bytes::Bytes;
use futures::FutureExt as _;
use futures::executor::block_on;
use operator_core::backup::pack_retention::{Catalogue, PackFile, PackIndex, PackSettings};
use operator_core::backup::{Failure, Identities, Reason, Series};

use super::archive;
use super::encryption_test::{keys, pair, seal};
use super::keys::{EncryptionKeys, PrivateKeys};
use super::memory_store::MemoryStore;
use super::packs::{once, read_to_end};
use super::store::ArchiveStore;
use super::tasks::BackUp;

const CHUNK_BYTES: usize = 2000;

/// A stream of numbered chunks.
struct Numbers(Vec<u32>);

fn chunk(number: u32) -> String {
    format!("<{number:08}>").repeat(CHUNK_BYTES / 10)
}

impl Chunks for Numbers {
    fn sizes(&self) -> Vec<u32> {
        vec![CHUNK_BYTES as u32; self.0.len()]
    }

    fn key(&self, index: usize) -> Vec<u8> {
        self.0[index].to_le_bytes().into()
    }

    fn write(&self, index: usize, out: &mut dyn io::Write) -> io::Result<Vec<u8>> {
        out.write_all(chunk(self.0[index]).as_bytes()).map(|()| self.key(index))
    }
}

fn state(numbers: impl IntoIterator<Item = u32>) -> String {
    format!("before{}after", String::from_iter(numbers.into_iter().map(chunk)))
}

/// A broker's response.
fn download(stream: Numbers, secret: u8, known: Option<Bytes>) -> io::Result<Vec<u8>> {
    let (cluster_id, written_by, broker_version, created_at, log_index, log_term) =
        Default::default();
    let header = BackupHeader {
        cluster_id,
        written_by,
        broker_version,
        created_at,
        log_index,
        log_term,
        contains_secrets: true,
    };
    let Some(known) = known else {
        let mut out = BackupWriter::new(Vec::new(), &header)?;
        out.write_all(state(stream.0).as_bytes())?;
        return out.finish();
    };
    let mut out = BackupWriter::incremental(Vec::new(), &header)?;
    out.write_all(b"before")?;
    Packer::new(&[secret], KnownPacks::decode(&known).unwrap()).write(&stream, &mut out)?;
    out.write_all(b"after")?;
    out.finish()
}

#[derive(Default)]
struct Site {
    memory: Arc<MemoryStore>,
    keep: u32,
    packs: PackSettings,
    secret: u8,
    seal: Option<EncryptionKeys>,
}

impl Site {
    fn keeping(keep: u32) -> Self {
        Self { keep, ..Self::default() }
    }

    fn store(&self) -> ArchiveStore {
        ArchiveStore::Memory(Arc::clone(&self.memory))
    }

    async fn start(&self, numbers: impl IntoIterator<Item = u32>) -> Result<String, Failure> {
        let Self { keep, packs, secret, .. } = *self;
        let series = Series { cluster: "iot/fleet".into(), backup: "nightly".into() };
        let task = BackUp { series, keep, packs, predecessor: None, brokers: vec![] };
        let stream = Numbers(Vec::from_iter(numbers));
        let open = |known| async move {
            Ok((String::new(), once(download(stream, secret, known).unwrap())))
        };
        Ok(task
            .run_with(&self.store(), self.seal.as_ref(), &Identities::default(), open)
            .await?
            .name)
    }

    /// Returns the archive's name and the bytes written.
    fn back_up(&self, numbers: impl IntoIterator<Item = u32>) -> (String, usize) {
        self.memory.written.store(0, Relaxed);
        (block_on(self.start(numbers)).unwrap(), self.memory.written.load(Relaxed))
    }

    fn restore_with(&self, name: &str, keys: &PrivateKeys) -> Result<Bytes, Failure> {
        let (store, mut reader) = (self.store(), BackupReader::default());
        let (_, full) = block_on(archive::open(&store, name, block_on(store.read(name))?, keys))?;
        reader.push(&block_on(read_to_end(full))?).unwrap();
        Ok(reader.finish().unwrap().1)
    }

    fn restore(&self, name: &str) -> Result<Bytes, Failure> {
        self.restore_with(name, &keys(&[]))
    }

    fn names(&self, suffix: &str) -> Vec<String> {
        self.memory.files.lock().keys().filter(|name| name.ends_with(suffix)).cloned().collect()
    }

    fn contains(&self, number: u32) -> bool {
        let (files, text) = (self.memory.files.lock(), format!("<{number:08}>"));
        files.values().any(|file| String::from_utf8_lossy(file).contains(&text))
    }

    fn damage(&self, name: &str, damage: Damage) {
        let mut files = self.memory.files.lock();
        let content = damage(files.remove(name).unwrap());
        files.extend(content.map(|content| (name.to_owned(), content)));
    }
}

type Damage = fn(Vec<u8>) -> Option<Vec<u8>>;

const DAMAGES: [Damage; 4] = [
    |_| None,
    |_| Some(Vec::new()),
    |file| Some(file[..file.len() - 1].to_vec()),
    |mut file| {
        let middle = file.len() / 2;
        file[middle] ^= 1;
        Some(file)
    },
];

#[test]
fn one_percent_of_growth_writes_under_five_percent_even_while_the_start_expires() {
    let site = Site::keeping(2);
    let (_, full) = site.back_up(0..1000);
    for stream in [0..1010, 10..1020, 20..1030, 29..1040] {
        let (name, written) = site.back_up(stream.clone());
        assert!(written < full / 20, "{stream:?}: {written} of {full}");
        assert!(site.restore(&name).unwrap() == state(stream));
    }
    assert!(site.restore(&site.names(".backup")[0]).unwrap() == state(20..1030));
    assert!(!site.contains(19), "only expired archives had it");
}

#[test]
fn an_erased_chunk_is_deleted_with_the_last_archive_from_before_the_erasure() {
    let (site, erased) = (Site::keeping(2), (0..400).map(|n| if n == 100 { 9999 } else { n }));
    site.back_up(0..400);
    for is_kept in [true, false] {
        let (name, _) = site.back_up(erased.clone());
        assert!(site.restore(&name).unwrap() == state(erased.clone()));
        assert_eq!(site.contains(100), is_kept);
    }
}

#[test]
fn a_damaged_pack_fails_a_restore_until_the_next_backup_replaces_it() {
    let site = Site::keeping(9);
    let (first, _) = site.back_up(0..260);
    // From here on, new packs have three chunks instead of two.
    site.back_up(0..400);
    for damage in DAMAGES {
        let packs = site.names(".pack");
        site.damage(&packs[0], damage);
        assert_eq!(site.restore(&first).unwrap_err().reason, Reason::ArchiveDamaged);
        site.back_up(0..400);
        assert!(site.restore(&first).unwrap() == state(0..260));
        assert_eq!(site.names(".pack").len(), packs.len());
    }
}

#[test]
fn an_archive_with_a_damaged_index_keeps_its_packs_until_it_expires() {
    for damage in DAMAGES {
        let site = Site::keeping(2);
        let (first, _) = site.back_up(0..4);
        site.damage(&site.names(".index")[0], damage);
        site.back_up(2..6);
        assert!(site.restore(&first).unwrap() == state(0..4));
        site.back_up(2..6);
        assert_eq!([".pack", ".index"].map(|suffix| site.names(suffix).len()), [4, 2]);
    }
}

#[test]
fn a_damaged_archive_is_never_converted_to_a_valid_backup() {
    for damage in DAMAGES {
        let site = Site::keeping(1);
        let (name, _) = site.back_up(0..4);
        site.damage(&name, damage);
        assert!(site.restore(&name).is_err());
    }
}

#[test]
fn a_backup_resumes_after_an_interruption_at_any_point() {
    for steps in 0.. {
        let site = Site::keeping(1);
        site.back_up(0..4);
        let mut backup = site.start(2..6).boxed_local();
        if (0..steps).any(|_| (&mut backup).now_or_never().is_some()) {
            break;
        }
        drop(backup);
        assert!(site.names(".backup").iter().all(|name| site.restore(name).is_ok()), "{steps}");
        let missing = (2..6).filter(|number| !site.contains(*number)).count();
        let (name, written) = site.back_up(2..6);
        assert_eq!(written / CHUNK_BYTES, missing, "{steps}");
        assert!(site.restore(&name).unwrap() == state(2..6));
        assert_eq!(site.names("").len(), 4 + 2, "{steps}");
    }
}

#[test]
fn concurrent_backups_leave_only_restorable_archives() {
    for seed in 0..150_u64 {
        let mut random = seed;
        let mut below = |limit: usize| {
            random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (random >> 33) as usize % limit
        };
        let site = Site::keeping(1 + seed as u32 % 2);
        site.back_up(0..2);
        let mut running =
            Vec::from([0..2, 1..3, 2..4].map(|stream| site.start(stream).boxed_local()));
        while !running.is_empty() {
            let next = below(running.len());
            if (0..below(40)).any(|_| (&mut running[next]).now_or_never().is_some()) {
                drop(running.remove(next));
            }
            let newest = site.names(".backup").pop().unwrap();
            assert_eq!(site.restore(&newest).err(), None, "seed {seed}");
        }
        assert!(site.names(".backup").iter().all(|name| site.restore(name).is_ok()), "seed {seed}");
    }
}

#[test]
fn a_full_destination_is_freed_of_the_failed_backup_and_of_deleted_archives() {
    let site = Site::keeping(9);
    let (first, _) = site.back_up(0..8);
    site.back_up(8..10);
    site.memory.bytes_max.store(site.memory.bytes() + 5 * CHUNK_BYTES / 2, Relaxed);
    assert_eq!(block_on(site.start(8..16)).unwrap_err().reason, Reason::DestinationFull);
    assert_eq!(site.names(".pack").len(), 10);
    site.memory.files.lock().remove(&first);
    site.back_up(8..16);
}

#[test]
fn a_backup_that_fills_the_destination_at_any_point_needs_no_extra_space_to_retry() {
    let started = || Some(Site::keeping(9)).inspect(|site| drop(site.back_up(0..2))).unwrap();
    let (_, needed) = started().back_up(0..4);
    for free in (0..needed - 50).step_by(100) {
        let site = started();
        let used = site.memory.bytes();
        site.memory.bytes_max.store(used + free, Relaxed);
        assert_eq!(block_on(site.start(0..4)).unwrap_err().reason, Reason::DestinationFull);
        site.memory.bytes_max.store(used + needed + CHUNK_BYTES / 2, Relaxed);
        assert_eq!(block_on(site.start(0..4)).err(), None, "{free} of {needed}");
        assert!(site.names(".backup").iter().all(|name| site.restore(name).is_ok()), "{free}");
    }
}

#[test]
fn no_failed_request_damages_an_archive_or_leaks_a_pack() {
    for request in 1.. {
        let site = Site::keeping(2);
        site.back_up(0..2);
        site.back_up(1..3);
        site.memory.fails_in.store(request, Relaxed);
        let _ = block_on(site.start(2..4));
        if site.memory.fails_in.load(Relaxed) > 0 {
            break;
        }
        for _ in 0..2 {
            let archives = site.names(".backup");
            assert!(archives.len() >= 2, "{request}");
            assert!(archives.iter().all(|name| site.restore(name).is_ok()), "{request}");
            site.back_up(3..5);
        }
        assert_eq!(site.names(".pack").len(), 2, "{request}");
    }
}

#[test]
fn encrypted_packs_are_shared_without_a_private_key_but_never_across_keys() {
    let (mut site, old, new) = (Site::keeping(1), pair(), pair());
    site.back_up(0..2);
    for (own, other) in [(&old, &new), (&new, &old)] {
        site.seal = seal(&[&own.0]).ok();
        site.back_up(0..2);
        assert!(!site.contains(0));
        site.damage(&site.names(".pack")[0], DAMAGES[3]);
        // Each backup has its own ephemeral key.
        site.seal = seal(&[&own.0]).ok();
        let (name, written) = site.back_up(0..2);
        assert_eq!(written / CHUNK_BYTES, 1);
        assert!(site.restore_with(&name, &keys(&[own.1.as_bytes()])).unwrap() == state(0..2));
        for pack in site.names(".pack") {
            let failure = site.restore_with(&pack, &keys(&[other.1.as_bytes()])).unwrap_err();
            assert_eq!(failure.reason, Reason::KeyMissing);
        }
    }
}

#[test]
fn pack_names_cannot_be_derived_from_the_content() {
    let [one, other] = [1, 2].map(|secret| {
        let site = Site { secret, ..Site::keeping(1) };
        site.back_up(0..1);
        Vec::from_iter(site.names(".pack")[0].split('-').map(str::to_owned))
    });
    assert!(one[1][..16] != other[1][..16] && one[1][16..] != other[1][16..] && one[3] != other[3]);
}

#[test]
fn self_contained_and_incremental_archives_share_a_series() {
    let mut site = Site::keeping(2);
    for (is_self_contained, packs) in [(true, 0), (false, 3), (true, 3), (true, 0)] {
        site.packs.is_self_contained = Some(is_self_contained);
        site.back_up(0..3);
        assert!(
            site.names(".backup").iter().all(|name| site.restore(name).unwrap() == state(0..3))
        );
        assert_eq!(site.names(".pack").len(), packs);
    }
}

#[test]
fn a_terabyte_of_packs_is_verified_over_four_backups() {
    let name = |n: u32| format!("1-{:02x}{n:046x}-{}-{n:032x}.pack", n % 256, 1 << 30);
    let (listing, mut verified) = (Vec::from_iter((0..1024).map(name)), BTreeSet::new());
    for round in 7..11 {
        let files = listing.iter().filter_map(|name| PackFile::parse(name)).collect();
        let (index, text) = PackIndex { round, files }.encode(1, 0);
        let mut catalogue = Catalogue::new(&[1], &listing);
        catalogue.add_index(&index, text.as_bytes());
        verified
            .extend(catalogue.reusable_packs(256 << 30).into_iter().filter(|(_, is_due)| *is_due));
        assert!(catalogue.reusable_packs(0).iter().all(|(_, is_due)| !is_due));
        assert_eq!(verified.len() as u64, (round - 6) * 256);
    }
}

#[test]
fn a_series_of_single_files_stays_so_and_a_new_one_uses_packs_once_it_has_a_stream() {
    for (first, packs) in [(Some(true), 0), (None, 3)] {
        let mut site = Site::keeping(1);
        site.packs.is_self_contained = first;
        site.back_up([]);
        site.packs.is_self_contained = None;
        site.back_up([]);
        site.back_up(0..3);
        assert_eq!(site.names(".pack").len(), packs);
    }
}
