//! `mqtt-operator local` as people use it: the program itself, real brokers where they are built, broken ones from scripts.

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
