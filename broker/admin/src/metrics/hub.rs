//! Hub metrics: client ID claims, subscription interest and forwarding between brokers.

use super::Metrics;
use super::exposition::{Kind, Page, Written};
use broker_cluster::hub::HubReading;

impl Metrics {
    pub(super) fn write_hub(&self, page: &mut Page) -> Written {
        self.write_drain(page)?;
        let hub = self.parts.hub.read();
        page.family(
            Kind::Gauge,
            "claims",
            "Client ID ownership claims.",
            "state",
            &[("known", hub.claims_known), ("arbitrated", hub.claims_arbitrated)],
        )?;
        page.family(
            Kind::Counter,
            "claims_refused_total",
            "Connections rejected by the client ID arbiter.",
            "reason",
            &[("unavailable", hub.claims_unavailable), ("superseded", hub.claims_superseded)],
        )?;
        page.family(
            Kind::Gauge,
            "interest_filters",
            "Advertised topic filters.",
            "of",
            &[("own", hub.local_filters), ("peers", hub.peer_filters)],
        )?;
        let given_up = hub.interest_given_up;
        page.metric(
            Kind::Counter,
            "interest_given_up_total",
            "Timeouts waiting for an unresponsive peer.",
            given_up,
        )?;
        write_handovers(page, &hub)?;
        let malformed = hub.malformed_frames;
        page.metric(
            Kind::Counter,
            "peer_frames_malformed_total",
            "Malformed frames from peers.",
            malformed,
        )?;
        let waiting = hub.messages_waiting;
        page.metric(Kind::Gauge, "hub_messages_waiting", "Messages waiting for workers.", waiting)?;
        write_forwarding(page, &hub)
    }

    fn write_drain(&self, page: &mut Page) -> Written {
        let is_draining = u64::from(self.parts.hub.drain().borrow().is_some());
        let help = "1 while this broker is draining.";
        page.metric(Kind::Gauge, "draining", help, is_draining)
    }
}

fn write_handovers(page: &mut Page, hub: &HubReading) -> Written {
    page.metric(
        Kind::Counter,
        "handover_messages_dropped_total",
        "Messages dropped in the handover of oversized sessions.",
        hub.dropped_in_handover,
    )?;
    page.metric(
        Kind::Counter,
        "handovers_incomplete_total",
        "Session handovers that may have lost concurrent messages.",
        hub.handovers_incomplete,
    )
}

fn write_forwarding(page: &mut Page, hub: &HubReading) -> Written {
    let help = "Forwarded bytes that peers have not acknowledged.";
    page.metric(Kind::Gauge, "forward_buffer_bytes", help, hub.unacknowledged_bytes)?;
    page.family(
        Kind::Counter,
        "forward_bytes_total",
        "Message bytes forwarded between brokers.",
        "direction",
        &[("sent", hub.forwarded_bytes), ("received", hub.received_bytes)],
    )?;
    page.family(
        Kind::Counter,
        "forward_batches_dropped_total",
        "Batches dropped between brokers.",
        "reason",
        &[
            ("no_link", hub.dropped_no_link),
            ("slow_peer", hub.dropped_slow_peer),
            ("slow_worker", hub.dropped_slow_worker),
        ],
    )
}
