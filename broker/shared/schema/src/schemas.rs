//! A broker's set of schemas, with lookup by topic.

use std::sync::Arc;

use broker_sql::sparkplug::{Births, CERTIFICATES};
use mqtt_protocol::topic::{FilterTrie, validate_filter};
use smallvec::SmallVec;

use crate::{Checks, Schema, sparkplug};

/// Schemas, ordered by name. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct Schemas(Arc<Set>);

#[derive(Debug, Default)]
struct Set {
    all: Vec<Arc<Schema>>,
    /// Positions in `all`.
    filters: FilterTrie<usize>,
    births: Option<Arc<dyn Births>>,
}

impl Schemas {
    /// Creates the set. If names are duplicated, the first schema wins.
    pub fn new(schemas: impl IntoIterator<Item = Arc<Schema>>) -> Self {
        Self::with_births(schemas, None)
    }

    /// As [`Self::new`], but resolves Sparkplug metric aliases from `births`.
    pub fn with_births(
        schemas: impl IntoIterator<Item = Arc<Schema>>,
        births: Option<Arc<dyn Births>>,
    ) -> Self {
        let mut all: Vec<_> = schemas.into_iter().collect();
        all.sort_by(|a, b| a.name().cmp(b.name()));
        all.dedup_by(|a, b| a.name() == b.name());
        let mut filters = FilterTrie::new();
        for (position, schema) in all.iter().enumerate() {
            // The spec of a broken schema may be invalid.
            for filter in schema.spec().topics.iter().filter(|it| validate_filter(it).is_ok()) {
                filters.insert(filter, position);
                let certificates = sparkplug::is_aware(schema.spec())
                    .then(|| format!("{CERTIFICATES}{filter}"))
                    .filter(|filter| validate_filter(filter).is_ok());
                if let Some(filter) = certificates {
                    filters.insert(&filter, position);
                }
            }
        }
        Self(Arc::new(Set { all, filters, births }))
    }

    /// The source of Sparkplug births.
    pub fn stored_births(&self) -> Option<&Arc<dyn Births>> {
        self.0.births.as_ref()
    }

    /// A retained birth can be trusted only if the broker is Sparkplug Aware for the topic.
    pub(crate) fn births_of(&self, topic: &str) -> Option<&dyn Births> {
        let is_aware = |position: &usize| sparkplug::is_aware(self.all()[*position].spec());
        self.0.births.as_deref().filter(|_| self.positions_for_topic(topic).iter().any(is_aware))
    }

    /// All schemas. A [`crate::SchemaReport`] refers to them by index in this slice.
    #[inline]
    pub fn all(&self) -> &[Arc<Schema>] {
        &self.0.all
    }

    /// The position of the schema with this name.
    pub fn position(&self, name: &str) -> Option<usize> {
        self.all().binary_search_by(|schema| schema.name().cmp(name)).ok()
    }

    /// The schema with this name.
    pub fn get(&self, name: &str) -> Option<&Arc<Schema>> {
        self.all().get(self.position(name)?)
    }

    /// Whether any schema has a topic filter.
    pub fn has_topics(&self) -> bool {
        !self.0.filters.is_empty()
    }

    /// The checks for a topic, if any. They are immutable, so a route can cache them.
    #[inline]
    pub fn for_topic(&self, topic: &str) -> Option<Checks> {
        let positions = self.positions_for_topic(topic);
        (!positions.is_empty()).then(|| Checks { schemas: self.clone(), positions })
    }

    /// The positions of the schemas of a topic, in order.
    #[inline]
    pub(crate) fn positions_for_topic(&self, topic: &str) -> SmallVec<usize, 2> {
        let mut positions = SmallVec::<usize, 2>::new();
        self.0.filters.for_each_match(topic, |position| positions.push(*position));
        if positions.len() > 1 {
            positions.sort_unstable();
            positions.dedup();
        }
        positions
    }
}
