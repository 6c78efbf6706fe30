//! Cluster tests with real broker processes.

mod failover;
mod faults;
mod partition;
mod placement;
mod previous;
mod routing;
mod shared;
mod strangers;
mod wills;
