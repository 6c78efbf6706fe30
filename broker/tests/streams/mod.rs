//! Streams in real broker processes.

mod acl;
mod clocks;
mod groups;
mod orphans;
mod reader;
mod replay;
pub(crate) mod rig;
mod storage;
