//! End-to-end tests of `mqtt-operator local`, with real brokers if they are built, and scripts as
//! faulty brokers.

mod support;

mod aws_iot;
mod broken_programs;
mod capacity;
mod enrolment;
mod expiry;
mod extensions;
mod inputs;
mod inspection;
mod lifecycle;
mod lost;
mod manifests;
mod migration;
mod outside_certificates;
mod outside_users;
mod pipelines;
mod read_back;
mod rollout;
mod rotation;
mod schemas;
mod secrecy;
mod trouble;
