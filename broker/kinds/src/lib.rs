//! Runs the resources that users declare: integrations, schemas, extensions and streams.

pub mod extensions;
pub mod integrations;
pub mod schemas;
