//! Bridges of real broker processes.

mod cloud;
mod cloud_server;
mod faults;
mod mosquitto;
mod rig;
mod rings;
mod sections;
mod settings;
