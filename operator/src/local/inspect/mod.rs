//! `mqtt-operator local get | status | down`: inspect or stop a local operator. IO: reads the state
//! directory.

mod down;
mod folder;
mod get;
mod status;
pub(crate) mod table;

pub(super) use down::down;
pub(crate) use folder::StateFolder;
pub(super) use get::get;
pub(super) use status::status;
