//! Security tests: TLS, certificates, revocation, identity providers and roles.

mod authorisation;
mod certificate_expiry;
mod enrolment;
mod external_logins;
mod revocation;
mod revocation_lists;
mod roles;
mod tls_refusals;
mod tls_server;
