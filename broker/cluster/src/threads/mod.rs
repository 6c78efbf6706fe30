//! Messages and shared state between a broker's threads.
//!
//! Layer: above the core, below workers, hub, listeners and admin API. Only types and counters; the
//! threads are in `worker`, `hub` and `run`.

mod admission;
mod clock;
mod control;
mod counters;
mod gate;
mod inspect;
mod lease;
mod memory;
mod message;

pub use admission::{Admission, AdmissionLimits, AdmissionReading, ConnectionPermit};
pub use clock::Clock;
pub use control::{ControlOrder, ControlQueue, ControlRequest, UserAddresses};
pub use counters::{ListenerCounters, ListenerReading, WorkerCounters, WorkerReading};
pub use gate::{Gate, GateHandle, GateState};
pub use inspect::{CertificateBatch, EngineTask, ShownCertificate, WorkerView};
pub use lease::Lease;
pub use memory::{MemoryCounters, MemoryReading};
pub use message::{
    AcceptedSocket, ClientSocket, ConnectionSlot, HUB_QUEUE_MESSAGES_MAX, InterestUpdateId,
    ListenerId, MemorySocket, ToHub, ToWorker, WORKER_QUEUE_MESSAGES_MAX, WORKERS_MAX,
    WorkerHandle, WorkerId,
};
