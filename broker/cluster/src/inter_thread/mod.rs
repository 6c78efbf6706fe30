//! Messages and shared state between a broker's threads.
//!
//! Layer: above the core, below workers, hub, listeners and admin API. Only types and counters; the
//! threads are in `worker`, `hub` and `run`.

mod admin_queries;
mod clock;
mod connection_limits;
mod control_api_messages;
mod counters;
mod lease;
mod memory_gauges;
mod message;
mod readiness_gate;

pub use admin_queries::{
    CertificateBatch, ConnectionTraffic, EngineTask, PresentedCertificate, WorkerView,
};
pub use clock::Clock;
pub use connection_limits::{Admission, AdmissionLimits, AdmissionReading, ConnectionPermit};
pub use control_api_messages::{ControlAction, ControlQueue, ControlRequest, UserAddresses};
pub use counters::{ListenerCounters, ListenerReading, WorkerCounters, WorkerReading};
pub use lease::Lease;
pub use memory_gauges::{MemoryCounters, MemoryReading};
pub use message::{
    AcceptedSocket, ClientSocket, ConnectionSlot, HUB_QUEUE_MESSAGES_MAX, InterestUpdateId,
    ListenerId, MemorySocket, ToHub, ToWorker, Traffic, WORKER_QUEUE_MESSAGES_MAX, WORKERS_MAX,
    WorkerHandle, WorkerId,
};
pub use readiness_gate::{ReadinessGate, ReadinessGateHandle, ReadinessGateState};
