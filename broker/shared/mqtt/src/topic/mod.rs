//! Topic Names and Topic Filters: validation, matching, and the trees that match many at once.
//!
//! Pure. Spec: MQTT 5.0 sections 4.7 and 4.8.

mod error;
mod filter;
mod filter_node;
mod filter_trie;
mod level_index;
mod level_text;
mod matching;
mod name;
mod rewrite;
#[cfg(test)]
mod topic_test;
mod topic_tree;

pub use error::TopicError;
pub use filter::is_shared;
pub use filter::{ShareName, TopicFilter};
pub use filter_trie::FilterTrie;
pub use level_index::LevelIndex;
pub use matching::{
    InvalidFilter, LEVELS_MAX, TOPIC_BYTES_MAX, agree_on_dollar, covers, has_wildcard, matches,
    overlaps, validate_filter,
};
pub use name::TopicName;
pub use rewrite::{Rewrite, RewriteAction, rewrite};
pub use topic_tree::TopicTree;

/// The first level of the broker's own topics. Clients may publish only their bridge state there,
/// which the broker itself never publishes.
pub const SYS_PREFIX: &str = "$SYS";
