//! Bridge tests with real broker processes.

mod cloud;
mod cloud_server;
mod edge_guide;
mod faults;
mod mosquitto;
pub(crate) mod rig;
mod rings;
mod sections;
mod settings;
