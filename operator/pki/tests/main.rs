//! Integration tests for CAs, their rotation and CRLs.
#![expect(clippy::unwrap_used, reason = "a failed step fails the test")]

mod external_input;
mod rotation;
mod signed_crl;
