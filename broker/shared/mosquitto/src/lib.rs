//! Parses and translates `mosquitto.conf` and the files that it refers to.
//!
//! Pure: the caller supplies files through a [`Source`]. [`conf::read`] returns the lines with
//! includes resolved, [`MosquittoConfig`] is their validated model, and [`translate`] produces the
//! broker configuration, with a [`Warning`] for each difference in behaviour. A setting that cannot
//! be safely ignored is a [`Fault`], with file and line. [`policy_records`] reads the password, ACL
//! and dynamic-security files, and [`read_database`] reads `mosquitto.db` or the SQLite plugin's
//! file.
//!
//! Follows the observed behaviour of Mosquitto 2.0.11, and accepts directives up to 2.1.

mod acl_file;
mod beside;
pub mod conf;
mod database;
mod directive;
mod document;
mod fault;
mod go_auth;
mod model;
mod password_file;
mod policy;
mod translate;

#[cfg(test)]
mod acl_file_test;
#[cfg(test)]
mod beside_test;
#[cfg(test)]
mod conf_test;
#[cfg(test)]
mod document_test;
#[cfg(test)]
mod go_auth_test;
#[cfg(test)]
mod model_test;
#[cfg(test)]
mod password_file_test;

pub use acl_file::{Access, AclFile, AclRule};
pub use conf::{Line, Position, Source};
pub use database::{
    BridgeSession, Database, DatabaseError, DatabaseFile, SessionName, is_database, log_path,
    read_database, write_database,
};
pub use directive::{DIRECTIVES, Directive, Fate, Scope, Shape, find};
pub use document::adapt_document;
pub use fault::{Fault, Faults};
pub use go_auth::GoAuth;
pub use model::{Bridge, Listener, MosquittoConfig, Plugin, Security, Setting, Settings};
pub use password_file::{PasswordEntry, PasswordFile, StoredPassword, read_password_file};
pub use policy::{EVERYTHING_ROLE, Named, PATTERN_ROLE, PolicyTexts, ReadPolicy, policy_records};
pub use translate::{DATA_FOLDER, Options, Survey, Translation, Warning, survey, translate};
