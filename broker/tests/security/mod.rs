//! Who gets in: TLS, certificates, revocation, sources of identity and roles.

mod authorisation;
mod certificate_expiry;
mod enrolment;
mod outside_logins;
mod revocation;
mod revocation_lists;
mod roles;
mod tls_refusals;
mod tls_server;
