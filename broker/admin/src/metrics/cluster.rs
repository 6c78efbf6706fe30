//! Metrics for Raft, peer links, the write-ahead log and the policy.

use std::sync::atomic::{AtomicU64, Ordering};

use super::Metrics;
use super::exposition::{Kind, Page, Written};
use broker_cluster::RefusalKind;
use broker_cluster::raft::RaftRole;

impl Metrics {
    pub(super) fn write_cluster(&self, page: &mut Page) -> Written {
        self.write_raft(page)?;
        self.write_loop_latency(page)?;
        self.write_peers(page)?;
        self.write_raft_log(page)?;
        self.write_proposals(page)?;
        self.write_durable_sessions(page)?;
        self.write_stored_wills(page)?;
        self.write_queue_ages(page)?;
        self.write_storage(page)?;
        self.write_policy(page)
    }

    fn write_raft(&self, page: &mut Page) -> Written {
        let raft = self.parts.raft.status();
        let is = |role: RaftRole| u64::from(raft.role == role);
        page.family(
            Kind::Gauge,
            "raft_role",
            "1 for this node's current Raft role.",
            "role",
            &[
                ("leader", is(RaftRole::Leader)),
                ("follower", is(RaftRole::Follower)),
                ("learner", is(RaftRole::Learner)),
            ],
        )?;
        let voters = raft.members.iter().filter(|member| member.is_voter).count() as u64;
        page.family(
            Kind::Gauge,
            "raft_members",
            "Members of the Raft group.",
            "part",
            &[("voter", voters), ("learner", raft.members.len() as u64 - voters)],
        )?;
        page.metric(Kind::Gauge, "raft_term", "Current Raft term.", raft.term)?;
        let index = |index: Option<u64>| index.unwrap_or(0);
        let last = index(raft.last_log_index);
        page.metric(
            Kind::Gauge,
            "raft_last_log_index",
            "Index of the last local Raft log entry.",
            last,
        )?;
        let applied = index(raft.last_applied_index);
        page.metric(Kind::Gauge, "raft_applied_index", "Last applied Raft index.", applied)?;
        let help = "1 while this node is in contact with a leader that has a quorum.";
        page.metric(Kind::Gauge, "raft_hears_leader", help, u64::from(raft.has_leader_contact))?;
        let has_leader = u64::from(raft.leader.is_some());
        page.metric(Kind::Gauge, "raft_has_leader", "1 while a leader is known.", has_leader)
    }

    fn write_loop_latency(&self, page: &mut Page) -> Written {
        let help = "Duration of cluster thread iterations, which delay heartbeats.";
        page.histogram("cluster_turn_seconds", help, &self.parts.loop_latency.wall.snapshot())?;
        let help = "CPU time of cluster thread iterations.";
        page.histogram("cluster_turn_cpu_seconds", help, &self.parts.loop_latency.cpu.snapshot())
    }

    fn write_peers(&self, page: &mut Page) -> Written {
        let links = self.parts.links.status();
        page.family(
            Kind::Gauge,
            "peer_links",
            "Links to other brokers.",
            "direction",
            &[("dialled", links.live.len() as u64), ("accepted", links.accepted.len() as u64)],
        )?;
        page.metric(
            Kind::Gauge,
            "peer_discovery_problems",
            "Unresolvable peer names and failed discovery watches.",
            links.discovery_problems,
        )?;
        let dropped = links.frames_dropped;
        page.metric(
            Kind::Counter,
            "peer_frames_dropped_total",
            "Frames dropped for a slow peer.",
            dropped,
        )?;
        let overloaded = links.links_overloaded;
        page.metric(
            Kind::Counter,
            "peer_links_overloaded_total",
            "Links closed due to a slow peer.",
            overloaded,
        )?;
        let help = "Peer links that have closed.";
        page.metric(Kind::Counter, "peer_links_closed_total", help, links.links_closed)?;
        let refused: Vec<_> = RefusalKind::ALL
            .into_iter()
            .zip(links.refused)
            .map(|(kind, count)| (kind.as_str(), count))
            .collect();
        page.family(
            Kind::Counter,
            "peer_refusals_total",
            "Peer connection attempts rejected by either side.",
            "reason",
            &refused,
        )?;
        let level = u64::from(*self.parts.raft.feature_level().borrow());
        page.metric(Kind::Gauge, "feature_level", "The cluster's feature level.", level)
    }

    fn write_raft_log(&self, page: &mut Page) -> Written {
        let log = self.parts.raft.log_stats();
        let read = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        page.metric(
            Kind::Counter,
            "log_syncs_total",
            "Fsyncs of the write-ahead log.",
            read(&log.syncs),
        )?;
        page.metric(
            Kind::Counter,
            "log_records_total",
            "Write-ahead log records written.",
            read(&log.records),
        )?;
        page.metric(Kind::Counter, "log_bytes_total", "WAL bytes written.", read(&log.bytes))?;
        let help = "Time to write and sync a write-ahead log batch.";
        page.histogram("log_sync_seconds", help, &log.sync.snapshot())
    }

    fn write_proposals(&self, page: &mut Page) -> Written {
        let stats = self.parts.raft.proposal_stats();
        let help = "Time to commit and apply a Raft proposal from this broker.";
        page.histogram("proposal_seconds", help, &stats.committed.snapshot())?;
        page.family(
            Kind::Counter,
            "proposals_failed_total",
            "Raft proposals from this broker whose commit was not confirmed.",
            "reason",
            &stats.failed(),
        )
    }

    /// Totals over all reachable brokers, so any broker reports on the whole cluster.
    pub(super) fn write_cluster_totals(&self, page: &mut Page) -> Written {
        let all = self.parts.totals.cluster();
        let members = self.parts.raft.status().members.len() as u64;
        page.family(
            Kind::Gauge,
            "cluster_nodes",
            "Brokers in the cluster.",
            "state",
            &[("member", members), ("heard", all.nodes)],
        )?;
        let clients = all.sum.clients_connected;
        page.metric(Kind::Gauge, "cluster_clients_connected", "Clients on all brokers.", clients)?;
        let away = self.parts.raft.state().totals().offline;
        page.metric(
            Kind::Gauge,
            "cluster_sessions",
            "Sessions on all brokers, including offline sessions.",
            all.sum.sessions + away.sessions,
        )?;
        page.metric(
            Kind::Gauge,
            "cluster_subscriptions",
            "Subscriptions on all brokers.",
            all.sum.subscriptions + away.subscriptions,
        )
    }

    fn write_stored_wills(&self, page: &mut Page) -> Written {
        let (wills, bytes) = self.parts.raft.state().wills().totals();
        page.family(
            Kind::Gauge,
            "kept_wills",
            "Replicated wills of in-memory sessions.",
            "unit",
            &[("messages", wills), ("bytes", bytes)],
        )
    }

    fn write_durable_sessions(&self, page: &mut Page) -> Written {
        let totals = self.parts.raft.state().totals();
        page.metric(
            Kind::Gauge,
            "durable_sessions",
            "Durable sessions, online and offline.",
            totals.sessions,
        )?;
        page.family(
            Kind::Gauge,
            "durable_queued",
            "Queued and unacknowledged messages of durable sessions.",
            "unit",
            &[("messages", totals.messages), ("bytes", totals.bytes)],
        )?;
        page.family(
            Kind::Gauge,
            "durable_delayed",
            "Replicated $delayed messages (QoS 1 and 2).",
            "unit",
            &[("messages", totals.delayed_messages), ("bytes", totals.delayed_bytes)],
        )?;
        page.metric(
            Kind::Counter,
            "durable_operations_total",
            "Durable session operations applied on this broker.",
            totals.operations,
        )?;
        page.metric(
            Kind::Counter,
            "durable_full_total",
            "Messages that did not fit in a durable session's queue.",
            totals.full,
        )
    }

    fn write_policy(&self, page: &mut Page) -> Written {
        let policy = self.parts.raft.policy().borrow().policy.clone();
        let enforced = *self.parts.hub.watch_enforced().borrow();
        let counts = policy.counts();
        page.family(
            Kind::Gauge,
            "policy_records",
            "Policy records.",
            "kind",
            &[
                ("clients", counts.clients as u64),
                ("groups", counts.groups as u64),
                ("roles", counts.roles as u64),
                ("acls", counts.acls as u64),
            ],
        )?;
        let revision = enforced.map(|revision| revision.short()).unwrap_or_default();
        page.family(
            Kind::Gauge,
            "policy_info",
            "The revision that every worker enforces.",
            "revision",
            &[(revision.as_str(), 1)],
        )?;
        let is_behind = u64::from(enforced != Some(policy.revision()));
        page.metric(
            Kind::Gauge,
            "policy_behind",
            "1 while a worker enforces an older revision.",
            is_behind,
        )
    }
}
