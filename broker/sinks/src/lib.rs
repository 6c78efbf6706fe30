//! Drivers that write batches to the targets of rules.
