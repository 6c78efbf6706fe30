//! Rotations on an injected clock. The operator is killed after every write, brokers load their
//! files at different moments, and after each event every party must still accept every other.

mod corporate_pki;
mod external_ca;
mod invalid_ca;
mod managed_ca;
mod world;
