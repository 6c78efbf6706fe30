//! Streams in real broker processes.

mod acl;
mod groups;
mod reader;
mod replay;
pub(crate) mod rig;
mod storage;
