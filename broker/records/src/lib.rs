//! The replicated catalogue: records with owners, digests, changes and their audit. Pure.
