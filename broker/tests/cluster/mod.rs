//! Cluster tests with real broker processes.

mod failover;
mod faults;
mod foreign_brokers;
mod partition;
mod placement;
mod previous;
mod routing;
mod shared;
mod wills;
