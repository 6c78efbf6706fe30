//! Cargo unites the features of the selected packages only, so `--package broker-core` compiles
//! libraries again with fewer of them. This package asks for all features that the workspace's
//! tests use. Selected beside another one, it prevents that, and is not built itself.
