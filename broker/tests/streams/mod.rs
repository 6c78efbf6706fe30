//! Streams in real broker processes.

mod groups;
mod reader;
mod replay;
pub(crate) mod rig;
mod rights;
mod storage;
