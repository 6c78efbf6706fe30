//! Metrics for streams, consumer groups and readers.

use broker_admin_api::{StreamGroupStatus, StreamStatus};

use super::Metrics;
use super::exposition::Kind::{Counter, Gauge};
use super::exposition::{Page, Written};
use super::integrations::seconds_since;

type Named<'a> = (&'a str, &'a StreamStatus);

impl Metrics {
    pub(super) fn write_streams(&self, page: &mut Page) -> Written {
        let all = self.parts.kinds.integrations.stream_status();
        if all.is_empty() {
            return Ok(());
        }
        let up = all.iter().map(|s| ([s.name.as_str()], s.problem.is_none().into()));
        let help = "0 while the stream's latest definition cannot be applied.";
        page.labelled(Gauge, "stream_up", help, ["stream"], up)?;
        let all = Vec::from_iter(all.iter().filter_map(|s| Some((&*s.name, s.stream.as_ref()?))));
        write_contents(page, &all)?;
        write_groups(page, &all)?;
        let readings = self.worker_readings();
        let engines = || readings.iter().map(|reading| &reading.engine);
        let help = "Stream subscriptions on this broker.";
        page.metric(Gauge, "stream_readers", help, engines().map(|e| e.stream_readers).sum())?;
        let sent = engines().map(|e| e.stream_messages_sent).sum();
        page.metric(Counter, "stream_messages_sent_total", "Messages sent to readers.", sent)?;
        let overtaken = engines().map(|e| e.stream_readers_overtaken).sum();
        let help = "Times that retention removed a reader's unread messages.";
        page.metric(Counter, "stream_readers_overtaken_total", help, overtaken)?;
        let state = self.parts.raft.state();
        let help = "Chunks that this broker can't read.";
        page.metric(Gauge, "stream_chunks_damaged", help, state.streams().damaged_count())?;
        let help = "Damaged chunks repaired from a peer.";
        page.metric(Counter, "stream_chunks_repaired_total", help, state.streams().repaired_count())
    }
}

fn write_contents(page: &mut Page, all: &[Named<'_>]) -> Written {
    let mut family = |kind, name: &str, help: &str, value: fn(&StreamStatus) -> u64| {
        let values = all.iter().map(|(stream, status)| ([*stream], value(status)));
        page.labelled(kind, name, help, ["stream"], values)
    };
    family(Gauge, "stream_messages", "Stored messages.", |s| s.messages)?;
    family(Gauge, "stream_bytes", "Stored bytes.", |s| s.bytes)?;
    family(Gauge, "stream_bytes_max", "Size limit.", |s| s.bytes_max)?;
    let help = "Age of the stream's oldest message.";
    family(Gauge, "stream_oldest_age_seconds", help, |s| seconds_since(s.oldest_at))?;
    family(Counter, "stream_appended_total", "Messages appended.", |s| s.appended)?;
    family(Counter, "stream_refused_total", "Messages rejected when full.", |s| s.refused)
}

fn write_groups(page: &mut Page, all: &[Named<'_>]) -> Written {
    let mut family = |kind, name: &str, help: &str, value: fn(&StreamGroupStatus) -> u64| {
        let values = all.iter().flat_map(|(stream, status)| {
            status.groups.iter().map(move |group| ([*stream, &group.name], value(group)))
        });
        page.labelled(kind, name, help, ["stream", "group"], values)
    };
    let help = "Messages after the group's position, plus those in flight.";
    family(Gauge, "stream_group_lag_messages", help, |g| g.lag)?;
    let help = "Approximate age of the group's oldest unfinished message.";
    family(Gauge, "stream_group_lag_seconds", help, |g| seconds_since(g.oldest_at))?;
    family(Gauge, "stream_group_members", "Group members.", |g| g.members)?;
    let help = "Messages not yet acknowledged by group members.";
    family(Gauge, "stream_group_in_flight_messages", help, |g| g.in_flight)?;
    let help = "Messages that exhausted their delivery attempts.";
    family(Counter, "stream_group_given_up_total", help, |g| g.given_up)?;
    let help = "Messages removed by retention before the group read them.";
    family(Counter, "stream_group_missed_total", help, |g| g.missed)
}
