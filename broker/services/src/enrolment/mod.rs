//! Enrolment over Secure Transport (EST, RFC 7030): devices obtain and renew certificates.
//!
//! Layer: beside the admin API, on its own thread. `registrar`, `tokens`, `request` and `pkcs7` are
//! pure. `handler` uses them to process a request, and `serve` owns the sockets.

mod ca;
mod files;
mod handler;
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
pub use registrar::{Applicant, Grant, Now, Operation, PresentedCert, Registrar};
pub use report::{Report, report};
pub use serve::{Endpoint, EndpointError};
pub use tokens::Tokens;
