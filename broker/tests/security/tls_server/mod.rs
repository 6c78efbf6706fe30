//! The server's side of TLS: chains by server name, bad files at a reload, revocation checks as time
//! passes, session tickets, and storms.

mod bad_files;
mod client_names;
mod devices;
mod fairness;
mod names;
mod records;
mod revocation;
mod rig;
mod storm;
mod tickets;
