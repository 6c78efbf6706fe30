//! Rules, sinks and bridges as checked records.
