//! Parses and translates `mosquitto.conf` and the files that it refers to.
//!
//! Pure: the caller supplies files through a [`ConfSource`]. [`conf::read`] returns the lines with
//! includes resolved, [`MosquittoConfig`] is their validated model, and [`translate`] produces the
//! broker configuration, with a [`Warning`] for each difference in behaviour. A setting that cannot
//! be safely ignored is a [`ConfError`], with file and line. [`policy_records`] reads the password, ACL
//! and dynamic-security files, and [`read_database`] reads `mosquitto.db` or the SQLite plugin's
//! file.
//!
//! Follows the observed behaviour of Mosquitto 2.0.11, and accepts directives up to 2.1.

mod acl_file;
pub mod conf;
mod database;
mod directive;
mod dynamic_security;
mod error;
mod go_auth;
mod model;
mod password_file;
mod policy;
mod policy_merge;
mod translate;

#[cfg(test)]
mod acl_file_test;
#[cfg(test)]
mod conf_test;
#[cfg(test)]
mod dynamic_security_test;
#[cfg(test)]
mod go_auth_test;
#[cfg(test)]
mod model_test;
#[cfg(test)]
mod password_file_test;
#[cfg(test)]
mod policy_merge_test;

pub use acl_file::{Access, AclFile, AclRule};
pub use conf::{ConfSource, Line, Position};
pub use database::{
    BridgeSession, Database, DatabaseError, DatabaseFile, SessionName, is_database, read_database,
    wal_path, write_database,
};
pub use directive::{DIRECTIVES, Directive, Scope, Support, ValueType, find};
pub use dynamic_security::adapt_document;
pub use error::{ConfError, ConfErrors};
pub use go_auth::GoAuth;
pub use model::{Bridge, Listener, MosquittoConfig, Plugin, Security, Setting, Settings};
pub use password_file::{PasswordEntry, PasswordFile, StoredPassword, read_password_file};
pub use policy::{
    EVERYTHING_ROLE, NamedText, PATTERN_ROLE, ParsedPolicy, PolicyTexts, policy_records,
};
pub use translate::{ConfAnalysis, DATA_DIR, Options, Translation, Warning, analyse, translate};
