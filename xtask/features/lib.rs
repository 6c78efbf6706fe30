//! Enables all dependency features that the workspace's tests use. Cargo unifies features across
//! selected packages only, so `--package broker-core` would rebuild libraries with fewer features.
//! Selecting this package too prevents that; it is not built itself.
