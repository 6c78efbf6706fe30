//! The commands below `$CONTROL`, and their answers. Pure.
