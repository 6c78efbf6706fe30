//! Messages and shared state between a broker's threads.
//!
//! Layer: above the core, below workers, hub, listeners and admin API. Only types and counters; the
//! threads are in `worker`, `hub` and `run`.

mod admission;
mod clock;
mod control;
mod counters;
mod inspect;
mod lease;
mod memory;
mod message;
mod readiness_gate;

pub use admission::{Admission, AdmissionLimits, AdmissionReading, ConnectionPermit};
pub use clock::Clock;
pub use control::{ControlAction, ControlQueue, ControlRequest, UserAddresses};
pub use counters::{ListenerCounters, ListenerReading, WorkerCounters, WorkerReading};
pub use inspect::{CertificateBatch, EngineTask, PresentedCertificate, WorkerView};
pub use lease::Lease;
pub use memory::{MemoryCounters, MemoryReading};
pub use message::{
    AcceptedSocket, ClientSocket, ConnectionSlot, HUB_QUEUE_MESSAGES_MAX, InterestUpdateId,
    ListenerId, MemorySocket, ToHub, ToWorker, WORKER_QUEUE_MESSAGES_MAX, WORKERS_MAX,
    WorkerHandle, WorkerId,
};
pub use readiness_gate::{Gate, GateHandle, GateState};
