//! Each source against its real server, and against servers that misbehave.

#![cfg(all(feature = "postgresql", feature = "mysql", feature = "redis", feature = "ldap"))]
#![cfg(test)]

mod broken;
mod jwt;
mod ldap;
mod redis;
mod restrictions;
mod service;
mod sql;
mod support;
