//! Decisions about identity sources: chain, cache, circuit breaker and limits. Pure.
