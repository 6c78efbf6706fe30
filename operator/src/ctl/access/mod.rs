//! The commands that test access control: `can`, `validate` and `diff`.

mod can;
mod declared;
mod diff;
mod expectations;
mod overlay;
mod validate;

pub(super) use can::{CanArgs, check_access, check_in_files, identity_facts, query_decision};
pub(super) use diff::{DiffArgs, diff};
pub(super) use validate::{ValidateArgs, validate};
