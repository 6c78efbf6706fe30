//! Tests of each identity provider against real and misbehaving servers.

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
