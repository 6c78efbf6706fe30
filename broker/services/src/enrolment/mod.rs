//! Enrolment over Secure Transport (EST, RFC 7030): devices get and renew their own certificates.
//!
//! Layer: beside the admin API, on a thread of its own. `registrar`, `tokens`, `rate`, `request`
//! and `pkcs7` are pure. `desk` answers one request with them, and `serve` owns the sockets.

mod authority;
mod desk;
mod files;
mod http;
mod pkcs7;
mod refusal;
mod registrar;
mod report;
mod request;
mod serve;
mod single_use;
mod tokens;

pub use files::EnrolmentFileError;
pub use refusal::Refusal;
pub use registrar::{Applicant, Grant, Now, Operation, Registrar, Shown};
pub use report::{Report, report};
pub use serve::{Endpoint, EndpointError};
pub use tokens::Tokens;
