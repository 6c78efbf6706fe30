//! Clients of the servers that know identities.
