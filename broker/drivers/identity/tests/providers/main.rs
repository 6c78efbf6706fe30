//! Tests of each identity provider against real and misbehaving servers.

#![cfg(all(feature = "postgresql", feature = "mysql", feature = "redis", feature = "ldap"))]
#![cfg(test)]

mod faulty_servers;
mod http_service;
mod http_template;
mod jwt;
mod ldap;
mod redis;
mod restrictions;
mod sql;
mod support;
