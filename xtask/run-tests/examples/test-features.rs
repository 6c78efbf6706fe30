//! An empty build target. When a build selects any example, Cargo resolves the features that the
//! tests use, so `make test` finds the libraries and binaries of `make run` up to date.

fn main() {}
