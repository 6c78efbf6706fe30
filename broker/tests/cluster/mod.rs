//! Clusters of brokers as processes.

mod failover;
mod faults;
mod partition;
mod placement;
mod previous;
mod routing;
mod shared;
mod strangers;
mod wills;
