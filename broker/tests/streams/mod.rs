//! Streams in real broker processes.

mod acl;
mod clocks;
mod full_disks;
mod groups;
mod orphans;
mod reader;
mod replay;
pub(crate) mod rig;
mod storage;
