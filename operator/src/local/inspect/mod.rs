//! `mqtt-operator local get | status | down`: inspect or stop a local operator. IO: reads the state
//! directory.

mod down;
mod get;
mod state_reader;
mod status;
pub(crate) mod table;

pub(super) use down::down;
pub(super) use get::get;
pub(crate) use state_reader::StateReader;
pub(super) use status::status;
