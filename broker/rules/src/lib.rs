//! The SQL of rules, its functions, and templates.
