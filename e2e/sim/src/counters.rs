//! Counters of the situations that a simulation has exercised. Pure.

use std::sync::{Arc, Mutex, PoisonError};

macro_rules! counters {
    ($($count:ident: $name:literal,)*) => {
        /// A coverage counter for a fault, its effects, or a case that an invariant checks. A
        /// counter that stays at zero over many seeds indicates a gap in the tests.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Count {
            $(#[doc = $name] $count,)*
        }

        impl Count {
            /// All counters, in output order.
            pub const ALL: [Self; [$($name),*].len()] = [$(Self::$count),*];

            /// The display name.
            #[must_use]
            pub const fn name(self) -> &'static str {
                [$($name),*][self as usize]
            }
        }
    };
}

counters! {
    Killed: "brokers killed",
    AllKilled: "all brokers killed",
    DiskLost: "disks lost",
    CutOff: "brokers cut off",
    NotHeard: "brokers that nobody hears",
    HearsNobody: "brokers that hear nobody",
    PairCut: "pairs of brokers cut",
    PairCutOneWay: "pairs cut in one direction",
    LinkReset: "links reset",
    LinkOutage: "short link outages",
    LinkFlapping: "outages of flapping links",
    FollowersCut: "lasting cuts between followers",
    LinksSlow: "brokers with slow links",
    DialsBlocked: "sets of one-way links",
    DiskSlow: "disks slow",
    DiskHung: "disks hung",
    DiskFull: "disks filled by another program",
    DiskSmall: "small disks filled by a stream",
    KilledInWrite: "brokers killed between two writes",
    WriteFailed: "failed writes",
    SyncFailed: "failed syncs",
    BitFlipped: "flipped bits",
    FileTruncated: "truncated files",
    FileMissing: "missing files",
    FileStale: "stale files",
    DirectoryStale: "data directories restored from a stale copy",
    SectorUnreadable: "unreadable sectors",
    DamageDuringJoin: "leaders damaged during a join",
    StandaloneDamaged: "stand-alone brokers damaged",
    ClockAhead: "clock jumps forward",
    ClockBack: "clock jumps backward",
    DefinitionRemoved: "stream definitions removed for a while",
    HandedOver: "leadership handed over",
    VoteMoved: "votes moved",
    TakenOut: "brokers taken out of the cluster for a while",
    StartedAgain: "starts with what was synced",
    StartedEmpty: "starts with an empty disk, the first ones aside",
    ConsensusStopped: "processes ended by their disk",
    WorkersStalled: "workers held up",
    Elections: "elections won",
    SnapshotsSent: "parts of snapshots sent",
    FramesHeld: "frames held up by a partition",
    FramesOvertaken: "frames overtaken by one of another link",
    LinksGivenUp: "links given up",
    ClocksApart: "clusters whose clocks are a second apart or more",
    AcknowledgedQos1: "QoS 1 messages acknowledged",
    AcknowledgedQos2: "QoS 2 messages acknowledged",
    RetainedAcknowledged: "retained messages acknowledged",
    Denied: "messages refused for want of a right",
    Revoked: "rights revoked and enforced",
    OutcomeUnknown: "messages whose outcome the cluster could not tell",
    SentAgain: "messages sent again on a new connection",
    TakenOver: "sessions taken over from a live connection",
    Resumed: "durable sessions gone on with",
    LateSubscriptions: "subscriptions of new sessions, under harm",
    LateReceived: "messages that these received",
    LiveChecked: "messages due to a live session without durability",
    InMemory: "clusters whose sessions are in memory",
    LastValueChecked: "values that a new subscriber was to end with",
    RetainedRead: "retained messages read at the end",
    Probed: "messages that brokers took at the end",
    SessionsKept: "sessions gone on with before their time was over",
    SessionsOver: "sessions looked for when their time was over",
    SessionsFoundOver: "sessions that were over after some time away",
    AgainstSchema: "messages that an enforced schema had to stop",
    PassedSchema: "messages that arrived on the topics of schemas",
    HookPoisoned: "extensions that always fail on some messages",
    HookPaused: "extensions that are paused at times",
    HookNeverLoaded: "extensions that load only at the end",
    Wills: "wills whose order was checked",
    Replayed: "messages read from streams",
    ReadersOvertaken: "readers that retention overtook",
    ArchivesRead: "complete replays of a stream written before the faults",
    StatesCompared: "state checksums",
    ReadyProbed: "durable publishes through a ready broker",
}

/// The values of all counters.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Counts([u64; Count::ALL.len()]);

impl Default for Counts {
    fn default() -> Self {
        Self([0; Count::ALL.len()])
    }
}

impl Counts {
    /// The value of a counter.
    #[must_use]
    pub const fn get(&self, count: Count) -> u64 {
        self.0[count as usize]
    }

    /// Adds another simulation's counts.
    pub fn add(&mut self, other: &Self) {
        for (own, other) in self.0.iter_mut().zip(other.0) {
            *own += other;
        }
    }
}

/// A shared handle to one simulation's counters.
#[derive(Debug, Clone, Default)]
pub(crate) struct Tally(Arc<Mutex<Counts>>);

impl Tally {
    /// Increments a counter.
    pub(crate) fn count(&self, count: Count) {
        let mut counts = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        counts.0[count as usize] += 1;
    }

    pub(crate) fn read(&self) -> Counts {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}
